"""The driver that reads and writes one Logix controller."""

from __future__ import annotations

import asyncio
from itertools import count, repeat
from typing import Final

import msgspec

from drivers.logix import writing
from drivers.logix.client import LogixClient, connect
from drivers.logix.link_plan import LinkPlan, Target
from drivers.logix.models import LogixLink
from drivers.logix.scanning import Result, Scan
from drivers.logix.transport import Monitor
from drivers.logix.wire.status import CipError
from drivers.logix.wire.types import BY_NAME
from drivers.logix.wire.values import nest, numbers
from gateway.aio.waiting import wait_at_most
from gateway.client.commands import CommandExecutor, DeviceCommands, command_bounds
from gateway.client.connection import ClientConnection
from gateway.client.device_health import DeviceHealth
from gateway.client.link_keys import backoff_of
from gateway.client.polling import Polling, Reading
from gateway.client.read_back import ReadBack
from gateway.client.watches import Watches
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import GatewayError, LinkError
from gateway.core.late_inhibition import is_withdrawn
from gateway.core.limit import apply_limit
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.core.wire_counts import WireCounts

COMMANDS, SELECTIONS = command_bounds("logix", "controllers")
COMMANDS_AT_ONCE: Final = 16
MODE_NS: Final = 1_000_000_000  # how long the controller's mode is cached
KEEP_ALIVE_S: Final = 5.0  # the mode is read at least this often, which also keeps the connection open
_CONNECT_STEPS: Final = 6  # TCP, the session, two identities and two Forward Opens


class _CommandExpiredError(Exception):
    """A command expired or was inhibited while it was waiting for the connection."""


class LogixDriver(DeviceCommands[Target, None]):
    """The `LinkDriver` for one Logix controller."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        link = parts.link.model
        assert isinstance(link, LogixLink)
        self._parts: Final = parts
        self._clock: Final = clock
        self._connection: Final[ClientConnection[LogixClient]] = ClientConnection(
            parts.link.name,
            link.peer(),
            lambda: connect(link, self._monitor),
            clock=clock,
            open_timeout_s=_CONNECT_STEPS * link.timeout_ns / 1e9,
            backoff=backoff_of(link.reconnect),
        )
        self._monitor: Final[Monitor] = Monitor(clock, self._connection.traffic)
        self.frames: Final = self._monitor.frames
        devices = {spec.name: DeviceHealth(spec.name, demote=spec.model.demote) for spec in parts.devices}
        self._polling: Final = Polling(parts.periods_ns, self._read, sink=sink, clock=clock, devices=devices)
        self._scans: dict[Layout, Scan] = {}
        self._watches: Final = {layout: Watches() for layout in parts.layouts}
        self._mode_due_ns = 0
        self._mode_lock: Final = asyncio.Lock()
        self._is_responding = False  # whether a scan has succeeded since the last failure
        self._read_error = ""
        # One write at a time, so that writes arrive in order although each first checks its type.
        self._write_lock: Final = asyncio.Lock()
        at_once = dict.fromkeys(devices, COMMANDS_AT_ONCE)
        commands = CommandExecutor(
            self, parts.targets, at_once=at_once, bounds=(COMMANDS, SELECTIONS), clock=clock
        )
        self.execute, self.levels = commands.execute, commands.levels
        self.value_objection, self.written_value = commands.value_objection, commands.written_value
        self.read_now = self._polling.read_now
        self.read_tags = self._polling.read_tags

    @property
    def client(self) -> LogixClient:
        """The open connection, which a browser may share. Raises `LinkError` while disconnected."""
        return self._connection.client

    async def run(self) -> None:
        """Keep the controller connected and poll it until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._connection.keep(self._on_connected, lost=self._scans_lost))
            await self._connection.first_attempt()
            tasks.create_task(self._polling.run())

    async def _on_connected(self, client: LogixClient) -> None:
        """Start with new scans, because another program may have been loaded, and keep the link alive."""
        self._scans = {}
        self._mode_due_ns = self._clock.monotonic_ns() + MODE_NS
        self._is_responding = not self._parts.layouts
        self._polling.read_now()
        while True:
            await wait_at_most(KEEP_ALIVE_S, client.transport.closed)
            if client.transport.reason:
                raise LinkError(client.transport.reason)
            await self._update_mode(client)

    def _scans_lost(self) -> None:
        """Let every scan fail now, so that slowly scanned values do not stay good without a connection."""
        self._scans = {}
        self._polling.read_now()

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's current status."""
        counts = self._monitor.counts
        wire = WireCounts(requests=counts["requests"], errors=counts["errors"], timeouts=counts["timeouts"])
        report = self._polling.report(self._connection, wire)
        if not report.is_up or self._connection.state is not LinkState.UP:
            return report
        if not self._is_responding:
            reason = self._read_error or "connected, but no response to a read yet"
            return msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=reason)
        client = self.client
        warning = _halt_reason(client)
        if client.identity_error:
            warning = f"program mode cannot be detected: {client.identity_error}"
        elif client.identity.is_adapter:
            warning = "found a communication module, expected a controller; check `slot` or `path`"
        counters = {"connection size in bytes": client.size}
        return msgspec.structs.replace(report, warning=report.warning or warning, counters=counters)

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - all share one controller
        """Return why the controller cannot accept commands, or an empty string if it can."""
        return "" if self._connection.state is LinkState.UP else self._connection.reason_down

    def held(self, layout: Layout, column: int) -> bytes | None:
        """Return the type field and the data that were last read for a tag."""
        return self._scans[layout].held(column) if layout in self._scans else None

    # Reading

    async def _update_mode(self, client: LogixClient) -> None:
        async with self._mode_lock:
            if (now_ns := self._clock.monotonic_ns()) >= self._mode_due_ns:
                halted = client.identity.halted
                if (await client.identify()).halted != halted:
                    self._polling.read_now()  # so that slowly scanned values change their quality too
                self._mode_due_ns = now_ns + MODE_NS * 9 // 10  # so that each scan of 1 s reads the mode

    async def _read(self, layout: Layout) -> Reading:
        client = self.client
        if layout not in self._scans:
            self._scans[layout] = Scan(self._parts.variables[layout], clock=self._clock)
        scan = self._scans[layout]
        try:
            await self._update_mode(client)
            result = await scan.read(client)
        except LinkError as error:
            self._is_responding, self._read_error = False, str(error)
            raise
        self._is_responding, self._read_error = True, ""
        reading = self._build_reading(layout, result, _halt_reason(client))
        if watches := self._watches[layout]:
            quality = reading.quality
            watches.notify(
                count(), reading.values, quality if isinstance(quality, tuple) else repeat(quality)
            )
        return reading

    def _build_reading(self, layout: Layout, result: Result, halted: str) -> Reading:
        """Assign a quality to each value. A halted controller still responds, with its last values."""
        values, faults = result
        usual = q.UNCERTAIN | q.STALE if halted else q.GOOD
        limits = self._parts.limits[layout]
        if not limits and not faults:
            return Reading(values=tuple(values), quality=usual, reason=halted)
        qualities = [usual] * len(values)
        for column, fault in faults.items():
            qualities[column] = fault.quality
        for column, limit in limits.items():
            values[column], qualities[column] = apply_limit(values[column], qualities[column], limit)
        reason = faults[min(faults)].reason if faults else ""
        if len(faults) > 1:
            reason += f" ({len(faults):,} tags have no value)"
        return Reading(values=tuple(values), quality=tuple(qualities), reason=halted or reason)

    # Writing

    def objection(self, target: Target, value: Value) -> str:
        """Return why `value` cannot be written to the target, or an empty string if it can."""
        try:
            writing.encode(target.variable, value)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: Target, value: Value) -> Value:
        """Return `value` as the controller will store it, rounded to single precision for a REAL."""
        data_type = target.variable.type
        if data_type.name != "REAL" or self.objection(target, value):
            return value
        stored = numbers(BY_NAME["REAL"], data_type.elements)(writing.encode(target.variable, value), 0)
        return nest(stored, data_type.dimensions) if data_type.dimensions else stored[0]

    async def operate(self, command: Command, target: Target, selection: None) -> CommandResult | None:  # noqa: ARG002
        """Write a command's value. Return the failure result, or None if the controller confirmed it."""
        sent = 0

        def sending() -> None:
            nonlocal sent
            if not sent and is_withdrawn(command, self._clock):
                raise _CommandExpiredError
            sent += 1

        try:
            async with self._write_lock:
                await writing.write(self.client, target.variable, command.value, sending)
        except _CommandExpiredError:
            return command.result(Outcome.EXPIRED, "the command expired while waiting for other requests")
        except ValueError as error:
            return command.result(Outcome.REJECTED, str(error), cause=RefusalCause.VALUE)
        except LinkError as error:
            if sent:
                partial = "; a part of the value was already written" if sent > 1 else ""
                return command.result(Outcome.UNKNOWN, f"{error}{partial}")
            return command.result(Outcome.REJECTED, str(error), cause=RefusalCause.OFFLINE)
        except GatewayError as error:
            reason, status = f"{target.variable}: {error}", error if isinstance(error, CipError) else None
            if sent > 1:
                return command.result(Outcome.UNKNOWN, f"{reason}; a part of the value was already written")
            if sent and not (status and status.was_not_executed):
                return command.result(Outcome.UNKNOWN, reason)
            is_passing = status is not None and status.is_temporary
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.DEVICE, is_passing=is_passing)
        return None

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        """Return how to verify a write by reading it back, or None if verification is not configured."""
        if target.write.verify != "readback":
            return None
        return ReadBack(
            watches=self._watches[target.layout],
            column=target.column,
            expected=self.rounded(target, value),
            within_ns=target.write.within_ns,
            ask=lambda: self._polling.read_now(target.layout.device),
            is_exact=True,
        )


def _halt_reason(client: LogixClient) -> str:
    halted = client.identity.halted
    return f"the controller's program is not running: {halted}" if halted else ""
