"""The driver for a controller behind one connection. A subclass supplies the protocol."""

from __future__ import annotations

import abc
import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Final, Generic, Protocol, TypeVar

import msgspec

from gateway.aio.tasks.backoff import Backoff
from gateway.config.site import DeviceSpec, LinkSpec
from gateway.config.tag import Write
from gateway.core.bounded import QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import LinkError
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.core.values.limit import Limit
from gateway.kit.connection import ClientConnection
from gateway.kit.device_health import DeviceHealth
from gateway.kit.line_queue import URGENCY, LineQueue, Urgency
from gateway.kit.polling import Polling
from gateway.kit.reading import OnReading, Reading
from gateway.kit.writes.commands import CommandExecutor, DeviceCommands
from gateway.kit.writes.read_back import ReadBack
from gateway.kit.writes.write_outcome import OnSending, write_outcome

COMMANDS_AT_ONCE: Final = 16
KEEP_ALIVE_S: Final = 5.0  # the mode is checked this often, however slow the scans are
_MODE_SHARE: Final = 5  # on a slow line, the mode takes at most a fifth of the time


class ControllerTarget(Protocol):
    """The write settings and the position of a writable tag."""

    @property
    def write(self) -> Write: ...
    @property
    def layout(self) -> Layout: ...
    @property
    def column(self) -> int: ...


class ControllerScan(Protocol):
    """The requests for a list of variables on one connection. Its columns are positions in that list."""

    async def read(self, client: Any, take: OnReading) -> object:
        """Read all variables, and call `take` for each response. Raises `LinkError`."""
        ...

    def last_bytes(self, column: int) -> bytes | None:
        """Return the bytes that were last read for a variable, or None."""
        ...


ClientT = TypeVar("ClientT")
ScanT = TypeVar("ScanT", bound=ControllerScan)
TargetT = TypeVar("TargetT", bound=ControllerTarget)
TargetT_co = TypeVar("TargetT_co", covariant=True)


class ControllerPlan(Protocol[TargetT_co]):
    """The compiled link. All of its devices are parts of the same controller."""

    @property
    def link(self) -> LinkSpec: ...
    @property
    def devices(self) -> Sequence[DeviceSpec]: ...
    @property
    def periods_ns(self) -> Mapping[Layout, int]: ...
    @property
    def variables(self) -> Mapping[Layout, Sequence[Any]]: ...
    @property
    def limits(self) -> Mapping[Layout, Mapping[int, Limit]]: ...
    @property
    def targets(self) -> Mapping[tuple[str, str], TargetT_co]: ...


class PolledController(DeviceCommands[TargetT, None], abc.ABC, Generic[ClientT, ScanT, TargetT]):
    """A `LinkDriver` that keeps the connection, polls, follows the mode, writes and reads back.

    The client puts `async with line:` around each request, and adds "requests", "errors" and "timeouts" to
    `counts`. A `LinkError` from any request closes the connection and makes all values bad.
    """

    def __init__(
        self,
        plan: ControllerPlan[TargetT],
        *,
        sink: Sink,
        clock: Clock,
        address: str,
        backoff: Backoff | None,
        bounds: tuple[QueueLimit, QueueLimit],
        open_timeout_s: float = 5.0,
    ) -> None:
        self.clock: Final = clock
        self.counts: Final = Counter[str]()
        self.line: Final = LineQueue("the connection", clock)
        self.connection: Final[ClientConnection[ClientT]] = ClientConnection(
            plan.link.name, address, self.connect, clock=clock, open_timeout_s=open_timeout_s, backoff=backoff
        )
        self.scans: Final[dict[Layout, ScanT]] = {}  # of this connection
        self._plan: Final = plan
        self._client: ClientT | None = None  # None as soon as a request has failed
        self._named_scans: Final[dict[Layout, tuple[tuple[int, ...], ScanT]]] = {}  # the last of each layout
        self._read_since_scan: Final[dict[Layout, dict[int, tuple[ScanT, int]]]] = {}  # by named reads
        self._mode_lock: Final = asyncio.Lock()
        self._mode_due_ns = 0
        self._is_responding = False  # whether a read has succeeded on this connection
        self._error = ""  # why a request lost the connection, until a read succeeds
        devices = {spec.name: DeviceHealth(spec.name, demote=spec.model.demote) for spec in plan.devices}
        lines = dict.fromkeys(devices, self.line)
        self._polling: Final = Polling.of_requests(
            plan.periods_ns, self._read, sink=sink, clock=clock, devices=devices, lines=lambda: lines,
            limits=plan.limits,
        )  # fmt: skip
        at_once = dict.fromkeys(devices, COMMANDS_AT_ONCE)
        commands = CommandExecutor(self, plan.targets, at_once=at_once, bounds=bounds, clock=clock)
        self._executor: Final = commands
        self.execute, self.levels = commands.execute, commands.levels
        self.validate_command, self.written_value = commands.validate_command, commands.written_value
        self.read_now = self._polling.read_now
        self.scan_again = self._polling.scan_again
        self.read_tags = self.read_named = self._polling.read_tags

    # The protocol

    @abc.abstractmethod
    def connect(self) -> AbstractAsyncContextManager[ClientT]:
        """Return a context manager that opens a connection."""

    @abc.abstractmethod
    def make_scan(self, client: ClientT, variables: Sequence[Any]) -> ScanT:
        """Plan the requests for some of a layout's variables."""

    @abc.abstractmethod
    async def halted_reason(self, client: ClientT) -> str:
        """Return why the program is not running, or "". It precedes scans, so cache it briefly."""

    @abc.abstractmethod
    async def write(self, client: ClientT, target: TargetT, value: Value, sending: OnSending) -> None:
        """Write a value, as `write_outcome` describes."""

    @abc.abstractmethod
    def describe(self, client: ClientT) -> tuple[str, Mapping[str, int]]:
        """Return the protocol's warning and counters for the status."""

    def on_connected(self) -> None:
        """Reset the state of the previous connection. Another program may have been loaded since."""

    def on_dropped(self, error: LinkError) -> None:
        """Record the error that closes the connection."""

    async def wait_for_keep_alive(self, client: ClientT) -> None:  # noqa: ARG002 - used by subclasses
        """Wait until the mode is to be checked between scans. Raise `LinkError` if the connection closes."""
        await asyncio.sleep(KEEP_ALIVE_S)

    def denial(self) -> str:
        """Return the reason if the controller's settings forbid every read, or else ""."""
        return ""

    # The driver

    @property
    def client(self) -> ClientT:
        """The open connection, which a browser may share. Raises `LinkError` while disconnected."""
        if self._client is None:
            is_closing = self.connection.state is LinkState.UP and self._error
            raise LinkError(self._error if is_closing else self.connection.reason_down)
        return self._client

    async def run(self) -> None:
        """Keep the controller connected and poll it until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.connection.keep_open(self._keep_alive, lost=self._on_lost))
            await self.connection.first_attempt()
            tasks.create_task(self._polling.run())

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's current status."""
        counts = self.counts
        wire = WireCounts(requests=counts["requests"], errors=counts["errors"], timeouts=counts["timeouts"])
        report = self._polling.report(self.connection, wire)
        if not report.is_up:
            return report
        if self._client is None or not self._is_responding:
            reason = self._error or "connected, but no response to a read yet"
            return msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=reason)
        if len(self.scans) == len(self._plan.variables) and (reason := self.denial()):
            return msgspec.structs.replace(report, state=LinkState.DOWN, reason=reason)
        warning, counters = self.describe(self._client)
        warning = "; ".join(filter(None, (warning, report.warning)))
        return msgspec.structs.replace(report, warning=warning, counters={**counters, **report.counters})

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - all share one controller
        """Return why the controller cannot accept commands, or an empty string if it can."""
        return "" if self.connection.state is LinkState.UP else self.connection.reason_down

    def last_bytes(self, layout: Layout, column: int) -> bytes | None:
        """Return the bytes that were last read for a tag on this connection, or None."""
        if column in (named := self._read_since_scan.get(layout, {})):
            scan, row = named[column]
            return scan.last_bytes(row)
        return self.scans[layout].last_bytes(column) if layout in self.scans else None

    async def operate(self, command: Command, target: TargetT, selection: None) -> CommandResult | None:  # noqa: ARG002
        """Write a command's value. Return the failure result, or None if the controller confirmed it."""
        return await self._send(
            command, lambda client, sending: self.write(client, target, command.value, sending)
        )

    def read_back(self, target: TargetT, value: Value) -> ReadBack | None:
        """Return how to verify a write by reading it back, or None if verification is not configured."""
        if target.write.verify != "readback":
            return None
        expected, within_ns = self.rounded(target, value), target.write.within_ns
        return self._polling.read_back(
            target.layout, target.column, expected, within_ns=within_ns, is_exact=True
        )

    # Helpers

    async def _send(
        self, command: Command, write: Callable[[ClientT, OnSending], Awaitable[None]]
    ) -> CommandResult | None:
        async def write_or_drop(sending: OnSending) -> None:
            client = self.client
            try:
                await write(client, sending)
            except LinkError as error:
                self._drop(client, error)
                raise

        return await write_outcome(command, self.clock, write_or_drop)

    async def _keep_alive(self, client: ClientT) -> None:
        self._client, self._is_responding = client, not self._plan.variables
        self._mode_due_ns = 0
        self.on_connected()
        self._polling.link_up()
        self._polling.read_now()  # also after failed attempts, before the link was ever up
        try:
            while True:
                await self.wait_for_keep_alive(client)
                await self._update_mode(client)
        except LinkError as error:
            self._drop(client, error)
            raise

    def _drop(self, client: ClientT, error: LinkError) -> None:
        if client is self._client:  # the first error is the cause of the others
            self._error = str(error)
            self.on_dropped(error)
            self.connection.drop(self._error)
            self._on_lost(self._error)

    def _on_lost(self, reason: str = "") -> None:
        self._client = None
        self.scans.clear()
        self._named_scans.clear()
        self._read_since_scan.clear()
        self._polling.link_lost(reason or self.connection.reason_down)

    async def _update_mode(self, client: ClientT) -> None:
        urgency = URGENCY.get()
        URGENCY.set(Urgency.NAMED_READ)  # every scan waits for it
        async with self._mode_lock:
            if (started_ns := self.clock.monotonic_ns()) >= self._mode_due_ns:
                self._polling.set_mode("", await self.halted_reason(client))
                took_ns = self.clock.monotonic_ns() - started_ns if self._is_responding else 0
                self._mode_due_ns = started_ns + min(_MODE_SHARE * took_ns, round(KEEP_ALIVE_S * 1e9))
        URGENCY.set(urgency)

    async def _read(self, layout: Layout, columns: tuple[int, ...] | None, take: OnReading) -> None:
        client = self.client
        scan = self._scan_of(client, layout, columns)

        def on_response(reading: Reading) -> None:
            if client is not self._client:
                return
            self._is_responding, self._error = True, ""
            if columns is not None:
                rows = reading.column_numbers()
                sources = self._read_since_scan.setdefault(layout, {})
                sources.update((columns[row], (scan, row)) for row in rows)
                reading = msgspec.structs.replace(reading, columns=[columns[row] for row in rows])
            take(reading)

        try:
            if columns is None or not self._is_responding:
                await self._update_mode(client)
            if columns is None:
                self._read_since_scan.pop(layout, None)
            await scan.read(client, on_response)
        except LinkError as error:
            self._drop(client, error)
            raise

    def _scan_of(self, client: ClientT, layout: Layout, columns: tuple[int, ...] | None) -> ScanT:
        variables = self._plan.variables[layout]
        if columns is None:
            if layout not in self.scans:
                self.scans[layout] = self.make_scan(client, variables)
            return self.scans[layout]
        if layout not in self._named_scans or self._named_scans[layout][0] != columns:
            self._named_scans[layout] = columns, self.make_scan(client, [variables[c] for c in columns])
        return self._named_scans[layout][1]
