"""The driver that reads and writes one S7 controller."""

from __future__ import annotations

import asyncio
from collections import Counter
from itertools import count, repeat
from typing import Final

import msgspec

from drivers.s7.blocks import Block
from drivers.s7.client import S7Client, connect
from drivers.s7.errors import Cause, ControllerError
from drivers.s7.frames import describe_frame
from drivers.s7.items import write_items
from drivers.s7.link_plan import LinkPlan, Target
from drivers.s7.mode import ModeWatch
from drivers.s7.models import S7Link
from drivers.s7.scanning import Scan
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
from gateway.core.errors import LinkError
from gateway.core.frames import FrameDirection, FrameLog
from gateway.core.late_inhibition import is_withdrawn
from gateway.core.limit import apply_limit
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.core.wire_counts import WireCounts

COMMANDS, SELECTIONS = command_bounds("s7", "controllers")
COMMANDS_AT_ONCE: Final = 16
MODE_NS: Final = 1_000_000_000  # how long the CPU mode is cached
REJECTED_RETRY_NS: Final = 10_000_000_000  # delay before a rejected variable is requested again


class _CommandExpiredError(Exception):
    """A command expired or was inhibited while it was waiting for the connection."""


class S7Driver(DeviceCommands[Target, None]):
    """The `LinkDriver` for one S7 controller."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        link = parts.link.model
        assert isinstance(link, S7Link)
        self._parts: Final = parts
        self._clock: Final = clock
        self._counts: Final = Counter[str]()
        self.frames: Final = FrameLog(describe_frame)
        self._connection: Final = ClientConnection(
            parts.link.name,
            link.peer(),
            lambda: connect(link, self._counts, self._record),
            clock=clock,
            backoff=backoff_of(link.reconnect),
        )
        devices = {spec.name: DeviceHealth(spec.name, demote=spec.model.demote) for spec in parts.devices}
        self._polling: Final = Polling(parts.periods_ns, self._read, sink=sink, clock=clock, devices=devices)
        self._scans: dict[Layout, Scan] = {}
        self._watches: Final = {layout: Watches() for layout in parts.layouts}
        self._mode: Final = ModeWatch(clock, period_ns=MODE_NS)
        self._pdu_bytes = 0
        self._is_responding = False  # whether a read has succeeded on this connection
        self._read_error = ""  # why the last read lost the connection
        at_once = dict.fromkeys(devices, COMMANDS_AT_ONCE)
        commands = CommandExecutor(
            self, parts.targets, at_once=at_once, bounds=(COMMANDS, SELECTIONS), clock=clock
        )
        self.execute, self.levels, self.value_objection = (
            commands.execute,
            commands.levels,
            commands.value_objection,
        )
        self.written_value = commands.written_value
        self.read_now = self._polling.read_now
        self.read_tags = self._polling.read_tags

    async def run(self) -> None:
        """Keep the controller connected and poll it until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._connection.keep(self._on_connected))
            await self._connection.first_attempt()
            tasks.create_task(self._polling.run())

    def _record(self, direction: FrameDirection, packet: bytes, reason: str = "") -> None:
        if self.frames.until_ns:
            self.frames.add(self._clock.monotonic_ns(), direction, packet, reason)

    def _drop(self, error: LinkError) -> None:
        self._record("fault", b"", str(error))
        self._connection.drop(str(error))

    async def _on_connected(self, client: S7Client) -> None:
        """Reset all per-connection state, because another PLC program may have been loaded, then wait until
        cancelled.
        """
        self._scans = {
            layout: Scan(variables, client, clock=self._clock, retry_ns=REJECTED_RETRY_NS)
            for layout, variables in self._parts.variables.items()
        }
        self._mode.on_connect()
        self._pdu_bytes = client.pdu_length
        self._is_responding = not self._scans
        self._polling.read_now()
        await asyncio.Event().wait()

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's current status."""
        counts = self._counts
        wire = WireCounts(requests=counts["requests"], errors=counts["errors"], timeouts=counts["timeouts"])
        report = self._polling.report(self._connection, wire)
        if not report.is_up:
            return report
        if not self._is_responding:
            reason = self._read_error or "connected, but no response to a read yet"
            return msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=reason)
        if reason := self._denial():
            return msgspec.structs.replace(report, state=LinkState.DOWN, reason=reason)
        counters = {"negotiated PDU size in bytes": self._pdu_bytes}
        return msgspec.structs.replace(
            report, warning=report.warning or self._mode.warning, counters=counters
        )

    def _denial(self) -> str:
        """Return the reason if the controller's settings forbid every read, else an empty string."""
        reason = ""
        for block in (block for scan in self._scans.values() for block in scan.blocks):
            if not block.rejection_reason or block.rejected_quality != q.BAD | q.CONFIG_FAULT:
                return ""
            reason = reason or block.rejection_reason
        return reason

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - all share one controller
        """Return why the controller cannot accept commands, or an empty string if it can."""
        return "" if self._connection.state is LinkState.UP else self._connection.reason_down

    # Reading

    def last_bytes(self, layout: Layout, column: int) -> bytes | None:
        """Return the bytes of a variable in the last scan, or None if it was not read."""
        if not self._is_responding or layout not in self._scans:
            return None
        block = next(block for block in self._scans[layout].blocks if column in block.columns)
        return block.last_bytes(self._parts.variables[layout][column])

    async def _read(self, layout: Layout) -> Reading:
        client = self._connection.client
        scan = self._scans.get(layout)
        if scan is None:
            raise LinkError("the link is not connected yet")
        try:
            await self._update_mode(client)
            values = await self._read_values(client, scan)
        except LinkError as error:
            self._is_responding, self._read_error = False, str(error)
            self._drop(error)
            raise
        self._is_responding = True
        reading = self._build_reading(layout, scan.blocks, values)
        if watches := self._watches[layout]:
            quality = reading.quality
            watches.notify(
                count(), reading.values, quality if isinstance(quality, tuple) else repeat(quality)
            )
        return reading

    async def _update_mode(self, client: S7Client) -> None:
        halted = self._mode.halted
        await self._mode.update(client)
        if self._mode.halted != halted:
            self._polling.read_now()  # so that slowly scanned values change their quality too

    async def _read_values(self, client: S7Client, scan: Scan) -> list[Value]:
        try:
            values = await scan.read(client)
        except LinkError:
            self._mode.read_failed()
            raise
        self._mode.read_succeeded()
        return values

    def _build_reading(self, layout: Layout, blocks: list[Block], values: list[Value]) -> Reading:
        """Assign a quality to each value.

        A CPU in STOP still responds with its last values, so these are marked stale.
        """
        mode = self._mode.halted
        usual = q.UNCERTAIN | q.STALE if mode else q.GOOD
        reason = f"the CPU is in {mode}" if mode else ""
        limits = self._parts.limits[layout]
        if not limits and None not in values:
            return Reading(values=tuple(values), quality=usual, reason=reason)
        qualities = [q.BAD | q.INVALID if value is None else usual for value in values]
        for block in blocks:
            for column in block.columns if block.rejection_reason else ():
                qualities[column], reason = block.rejected_quality, reason or block.rejection_reason
        reason = reason or next((block.invalid_reason for block in blocks if block.invalid_reason), "")
        for column, limit in limits.items():
            values[column], qualities[column] = apply_limit(values[column], qualities[column], limit)
        return Reading(values=tuple(values), quality=tuple(qualities), reason=reason)

    # Writing

    def objection(self, target: Target, value: Value) -> str:
        """Return why `value` cannot be written to the target, or an empty string if it can."""
        try:
            target.variable.encode(value)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: Target, value: Value) -> Value:
        """Return `value` as a read will return it: rounded to the type and the scale, and in normal form."""
        try:
            return target.variable.stored(value)
        except ValueError:
            return value  # `objection` reports it

    # S7 has none
    async def operate(self, command: Command, target: Target, selection: None) -> CommandResult | None:  # noqa: ARG002
        """Write a command's value.

        Return the failure result, or None if the controller acknowledged the write.
        """
        variable, data = target.variable, target.variable.encode(command.value)
        is_sent = False

        def sending() -> None:
            nonlocal is_sent
            if is_withdrawn(command, self._clock):
                raise _CommandExpiredError
            is_sent = True

        try:
            client = self._connection.client
            await client.check_declared(variable)
            await client.write(variable, data, sending)
        except _CommandExpiredError:
            return command.result(Outcome.EXPIRED, "the command expired while waiting for other requests")
        except ControllerError as rejection:
            reason, is_busy = f"{variable}: {rejection}", rejection.cause is Cause.BUSY
            if is_sent and rejection.cause is Cause.FAULT:
                return command.result(Outcome.UNKNOWN, reason)
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.DEVICE, is_passing=is_busy)
        except LinkError as error:
            self._drop(error)
            if is_sent:
                is_split = len(write_items(variable, data, client.pdu_length)) > 1
                partial = "; a part of the value may have been written" if is_split else ""
                return command.result(Outcome.UNKNOWN, f"{error}{partial}")
            return command.result(Outcome.REJECTED, str(error), cause=RefusalCause.OFFLINE)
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
