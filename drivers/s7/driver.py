"""The driver that reads and writes one S7 controller."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from itertools import takewhile
from typing import Final, TypeVar

from drivers.s7.address import variable_at
from drivers.s7.block_lengths import BlockLengths
from drivers.s7.client import S7Client, connect
from drivers.s7.errors import Cause, ControllerError
from drivers.s7.frames import describe_frame
from drivers.s7.items import Item, writes_per_request
from drivers.s7.link_plan import LinkPlan, Target
from drivers.s7.mode import ModeWatch
from drivers.s7.models import S7Link
from drivers.s7.scanning import QUALITY_BY_CAUSE, Scan
from drivers.s7.variable import Variable
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.contracts.address_doubts import AddressDoubt
from gateway.core.contracts.resume import ResumePositions
from gateway.core.driver import LinkReport
from gateway.core.errors import LinkError
from gateway.core.frames import FrameDirection, FrameLog
from gateway.core.point import Layout, Value, ValueType
from gateway.core.ports import Sink
from gateway.kit.batching_controller import BatchingController
from gateway.kit.expectations import ExpectedWords, UnreadableError
from gateway.kit.link_keys import backoff_of
from gateway.kit.reading import OnReading
from gateway.kit.writes.commands import command_limits
from gateway.kit.writes.write_outcome import OnSending, WriteError

T = TypeVar("T")

COMMANDS, SELECTIONS = command_limits("s7", "controllers")
MODE_NS: Final = 1_000_000_000  # how long the CPU mode is cached
REJECTED_RETRY_NS: Final = 10_000_000_000  # delay before a rejected variable is requested again


class S7Driver(BatchingController[S7Client, Scan, Variable]):
    """The `LinkDriver` for one S7 controller."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        link = parts.link.model
        assert isinstance(link, S7Link)
        backoff, bounds = backoff_of(link.reconnect), (COMMANDS, SELECTIONS)
        super().__init__(
            parts, sink=sink, clock=clock, backoff=backoff, bounds=bounds, timeout_ns=link.timeout_ns
        )
        self.frames: Final = FrameLog(describe_frame)
        self._link: Final = link
        self._mode: Final = ModeWatch(clock, period_ns=MODE_NS)
        self._parts: Final = parts
        self._lengths: BlockLengths | None = None  # it needs a place to store them

    def use_positions(self, positions: ResumePositions) -> None:
        """Check the lengths of data blocks, and store them as positions. Implements `ResumingDriver`."""
        self._lengths = BlockLengths(self._parts, positions, self.clock, self.scan_again)

    def address_doubts(self) -> Iterable[AddressDoubt]:
        """Return the tags of the data blocks that have changed. Implements `AddressCheckingDriver`."""
        return () if self._lengths is None else self._lengths.doubts()

    def doubt_reason(self, device: str, tag: str) -> str:
        """Return why a writable tag may have moved, or "". Implements `AddressCheckingDriver`."""
        if (target := self._parts.targets.get((device, tag))) is None:
            return ""
        reason = "" if self._lengths is None else self._lengths.reason(target.layout, target.column)
        return reason or self._expectations.last_mismatch(
            self._parts.expected_for(target.layout, target.column)
        )

    def report(self, now_ns: int) -> LinkReport:
        """Return the link's status, which is degraded while a data block is in doubt."""
        # It names no tag, because the release of one that somebody has inhibited would lift that inhibit.
        remedy = "correct their addresses, and confirm the others, which `gateway release` lists"
        warnings = [f"{doubt.reason}: {remedy}" for doubt in self.address_doubts()]
        return super().report(now_ns).with_losses(*warnings)

    def connect(self) -> AbstractAsyncContextManager[S7Client]:
        """Return a context manager that opens a connection."""
        return connect(self._link, self.counts, self._record, self.line)

    def on_connected(self) -> None:
        """Request the mode and the lengths again, because this may be another CPU or program."""
        self._mode.on_connect()
        if self._lengths is not None:
            self._lengths.on_connect()

    def on_dropped(self, error: LinkError) -> None:
        """Log the error among the frames, and check whether the mode request has caused it."""
        self._record("fault", b"", str(error))
        self._mode.read_failed()

    def _record(self, direction: FrameDirection, packet: bytes, reason: str = "") -> None:
        if self.frames.until_ns:
            self.frames.add(self.clock.monotonic_ns(), direction, packet, reason)

    def describe(self, client: S7Client) -> tuple[str, Mapping[str, int]]:
        """Return the warning and the counters for the status."""
        return self._mode.warning, {"negotiated PDU size in bytes": client.pdu_length}

    def denial(self) -> str:
        """Return the reason if the controller's settings forbid every read, else an empty string."""
        reason = ""
        for block in (block for scan in self.scans.values() for block in scan.blocks):
            if not block.rejection_reason or block.rejected_quality != q.BAD | q.CONFIG_FAULT:
                return ""
            reason = reason or block.rejection_reason
        return reason

    # Reading

    def make_scan(self, client: S7Client, variables: Sequence[Variable]) -> Scan:
        """Plan the requests for the connection's PDU size."""
        return Scan(
            variables, client, clock=self.clock, retry_ns=REJECTED_RETRY_NS, on_read=self._mode.read_succeeded
        )

    async def _read(self, layout: Layout, columns: tuple[int, ...] | None, take: OnReading) -> None:
        if (lengths := self._lengths) is None:
            return await super()._read(layout, columns, take)
        await self._check_lengths(self.client, lengths, lengths.due(layout, columns))
        return await super()._read(layout, columns, lambda reading: take(lengths.marked(layout, reading)))

    async def _check_lengths(self, client: S7Client, lengths: BlockLengths, blocks: Sequence[int]) -> None:
        """Request the lengths, but only from a CPU that reports its mode: others may disconnect."""
        try:
            if blocks and not self._mode.is_reported:
                await self._update_mode(client)
            for db in blocks if self._mode.is_reported else ():
                await lengths.check(client, db)
        except LinkError as error:
            self._drop(client, error)
            raise

    async def read_words(self, client: S7Client, entry: ExpectedWords) -> bytes:
        """Read an entry of `expect`. A data block that is missing or too short has another layout."""
        try:
            return await client.read(variable_at(entry.at, "word"), entry.size)
        except ControllerError as error:
            if error.is_address:
                return b""
            raise UnreadableError(str(error), QUALITY_BY_CAUSE[error.cause]) from error

    async def halted_reason(self, client: S7Client) -> str:
        """Return why the program is not running, or an empty string."""
        await self._mode.update(client)
        return f"the CPU is in {self._mode.halted}" if self._mode.halted else ""

    async def wait_for_keep_alive(self, client: S7Client) -> None:
        """Wait, for as long as the CPU has not reported its mode: the request disconnects some models."""
        while True:
            await super().wait_for_keep_alive(client)
            if self._mode.is_reported:
                return

    async def borrow(self, read: Callable[[S7Client, str], Awaitable[T]]) -> T:
        """Run `read` with the link's client and `ModeWatch.halted`. Raises `LinkError`.

        If the caller is cancelled, `read` still completes: an abandoned request would break the connection.
        """
        client = self.client

        async def run() -> T | LinkError:
            try:
                await self._update_mode(client)
                return await read(client, self._mode.halted)
            except LinkError as error:
                self._drop(client, error)
                return error

        result = await asyncio.shield(run())
        if isinstance(result, LinkError):
            raise result
        return result

    # Writing

    async def layout_error(self, client: S7Client, target: Target, checked: set[Hashable]) -> str:
        """Check `expect`, or else the length of the target's data block."""
        if (lengths := self._lengths) is not None:
            blocks = [db for db in lengths.blocks_of(target.layout, [target.column]) if db not in checked]
            await self._check_lengths(client, lengths, blocks)
            checked.update(blocks)
            if reason := lengths.reason(target.layout, target.column):
                return reason
        return await super().layout_error(client, target, checked)

    def check_value(self, target: Target, value: Value) -> str:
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
            return value  # `check_value` reports it

    def bit_at(self, address: str) -> Variable:
        """Return the bit at an address."""
        return variable_at(address, "bool")

    async def write_variable(
        self, client: S7Client, variable: Variable, value: Value, sending: OnSending
    ) -> None:
        """Write a value, after checking the declared length of a string."""
        try:
            await client.check_declared(variable)
            await client.write(variable, variable.encode(value), sending)
        except ControllerError as error:
            raise _write_error(variable, error) from error

    def count_for_request(self, client: S7Client, variables: Sequence[Variable]) -> int:
        """Return how many of the first variables are single numbers that one request can write."""
        numbers = takewhile(_is_number, variables[: min(client.items_max, client.write_items_max)])
        return writes_per_request((variable.size for variable in numbers), client.pdu_length)

    async def write_variables(
        self, client: S7Client, values: Sequence[tuple[Variable, Value]], sending: OnSending
    ) -> list[WriteError | None]:
        """Write numbers in one Write Var job, and return the error of each."""
        writes = [
            (Item(variable.area, variable.db, variable.byte, variable.size), variable.encode(value))
            for variable, value in values
        ]
        try:
            errors = await client.write_together(writes, sending)
        except ControllerError as error:
            raise WriteError(str(error), was_not_executed=error.cause is not Cause.FAULT) from error
        return [
            None if error is None else _write_error(variable, error)
            for (variable, _), error in zip(values, errors, strict=False)
        ]


def _is_number(variable: Variable) -> bool:
    return variable.value_type in {ValueType.INT, ValueType.FLOAT}


def _write_error(variable: Variable, error: ControllerError) -> WriteError:
    return WriteError(
        f"{variable}: {error}",
        was_not_executed=error.cause is not Cause.FAULT,
        is_transient=error.cause is Cause.BUSY,
    )
