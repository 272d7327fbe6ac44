"""Writes data to coils or registers: the choice of request, read-modify-write, and the outcome."""

from __future__ import annotations

import asyncio
import enum
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import AsyncExitStack
from types import MappingProxyType
from typing import Final, NamedTuple, TypeAlias

import msgspec

from drivers.modbus.address import Address
from drivers.modbus.polling.rejections import describe_write_rejection
from drivers.modbus.polling.requests import READ_FUNCTIONS
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import (
    Broadcast,
    Event,
    ExceptionResponse,
    Lost,
    Mismatched,
    Response,
    TimedOut,
)
from drivers.modbus.wire.pdu import ExceptionCode, Table
from gateway.core.clock import Clock
from gateway.core.command import Command, Outcome, RejectionCause
from gateway.core.pair.late_inhibition import inhibition_check, reject_if_inhibited

_ALL_BITS: Final = 0xFFFF
READ_BACK_WAIT_S: Final = 0.05  # delay between readback attempts
# Exception codes after which the write may or may not have taken effect
_MAYBE_DONE: Final = frozenset(
    {
        ExceptionCode.SERVER_DEVICE_FAILURE,
        ExceptionCode.ACKNOWLEDGE,
        ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND,
    }
)


class WriteFunction(enum.Enum):
    """The choice of function code for writes."""

    AUTO = "auto"  # 6 for one register, 16 for more
    SINGLE = "single"  # 6 only
    MULTIPLE = "multiple"  # 16 (15 for coils), even for a single item
    READ_WRITE = "read_write"  # 23; coils as with `AUTO`


class BitWrite(enum.Enum):
    """The method for writing part of a register: a bit, a bit range or one byte."""

    MASK = "mask"  # function 22: the device changes the bits itself
    READ_MODIFY_WRITE = "rmw"  # read-modify-write: a concurrent write by another client is lost
    REFUSE = "refuse"


class Step(msgspec.Struct, frozen=True):
    """One request of a write. It is not sent after the monotonic time `deadline_ns`."""

    unit: int
    pdu: bytes
    deadline_ns: int
    is_withdrawn: Callable[[], bool] | None = None  # called when its turn comes

    @property
    def is_write(self) -> bool:
        """Whether the request can change the device."""
        return self.pdu[0] not in READ_FUNCTIONS


SendRequest: TypeAlias = Callable[[Step], Awaitable[Event | None]]


class Failure(NamedTuple):
    """The result of a write that the device has not confirmed."""

    outcome: Outcome
    reason: str
    cause: RejectionCause | None = None


class Output(msgspec.Struct, frozen=True, kw_only=True):
    """The coils or registers that one write changes. The fields are stored with the end of a pulse."""

    unit: int
    table: Table
    start: int
    count: int  # registers or coils
    mask: int = 0  # the bits in one register, in wire order; 0: whole registers
    function: WriteFunction = WriteFunction.AUTO
    bit_write: BitWrite = BitWrite.REFUSE
    within_ns: int = 0  # the time that the device may need to apply a write
    read_start: int | None = None  # the registers that function 23 reads; None: those that it writes

    def __str__(self) -> str:
        bits = f" mask {self.mask:#06x}" if self.mask else ""
        return f"unit {self.unit} {Address(self.table, self.start)}{bits}"

    @property
    def is_read_first(self) -> bool:
        """Whether a write is a read-modify-write."""
        return bool(self.mask) and self.bit_write is BitWrite.READ_MODIFY_WRITE

    def state(self, *, is_on: bool) -> bytes:
        """Return the data that turns a coil or a bit on or off."""
        return (self.mask * is_on).to_bytes(2, "big") if self.mask else bytes((is_on,))

    def overlaps(self, other: Output) -> bool:
        """Return whether two outputs of one link share a coil or a bit."""
        return (
            (self.unit, self.table) == (other.unit, other.table)
            and self.start < other.start + other.count
            and other.start < self.start + self.count
            and bool((self.mask or _ALL_BITS) & (other.mask or _ALL_BITS))
        )

    def write_pdu(self, data: bytes) -> bytes:
        """Return the request that writes `data`. For read-modify-write, that is the whole register."""
        is_single = self.count == 1 and self.function is not WriteFunction.MULTIPLE
        if self.table is Table.COILS:
            if is_single:
                return pdu.write_single_coil(self.start, on=bool(data[0]))
            return pdu.write_multiple_coils(self.start, pdu.unpack_bits(data, self.count))
        if self.mask and self.bit_write is BitWrite.MASK:
            bits = int.from_bytes(data, "big")
            return pdu.mask_write_register(self.start, and_mask=_ALL_BITS & ~self.mask, or_mask=bits)
        if self.function is WriteFunction.READ_WRITE:
            read_start = self.start if self.read_start is None else self.read_start
            return pdu.read_write_multiple_registers(
                read_start=read_start, read_count=self.count, write_start=self.start, data=data
            )
        if is_single:
            return pdu.write_single_register(self.start, int.from_bytes(data, "big"))
        return pdu.write_multiple_registers(self.start, data)


class _Register:
    """The recent writes to a register, which the device may not have applied yet."""

    __slots__ = ("_pulses", "_writes", "lock")

    def __init__(self) -> None:
        self.lock: Final = asyncio.Lock()  # keeps other writes out of a read-modify-write
        self._writes: list[tuple[int, int, int]] = []  # mask, word and expiry time; the masks are disjoint
        self._pulses: dict[int, tuple[int, asyncio.Event]] = {}  # by mask: the end's time, and its event

    def begin_pulse(self, mask: int, end_ns: int) -> None:
        """Record when the end of a pulse must be written."""
        self._pulses[mask] = end_ns, asyncio.Event()

    def end_pulse(self, mask: int) -> None:
        """Release the writes that wait for the end of a pulse, if there is one."""
        if mask in self._pulses:
            self._pulses.pop(mask)[1].set()

    def pulse_ending_before(self, time_ns: int) -> asyncio.Event | None:
        """Return the event of a pulse whose end is due before `time_ns`, or None."""
        return next((ended for end_ns, ended in self._pulses.values() if end_ns < time_ns), None)

    def record(self, *, mask: int, word: int, until_ns: int) -> None:
        """Record that the bits in `mask` were written."""
        self._writes = [(old & ~mask, bits, ns) for old, bits, ns in self._writes if old & ~mask]
        self._writes.append((mask, word, until_ns))

    def is_outdated(self, word: int, *, ignored: int, read_ns: int) -> bool:
        """Return whether a reading lacks a recent write to any bit outside `ignored`."""
        return any(read_ns < ns and (word ^ bits) & mask & ~ignored for mask, bits, ns in self._writes)


class OutputWriter:
    """Sends the writes of one link."""

    def __init__(
        self,
        send_request: SendRequest,
        clock: Clock,
        read_modify_write_units: Collection[int] = (),
        neighbours_within_ns: Callable[[Output], int] = lambda _output: 0,
    ) -> None:
        """`neighbours_within_ns` returns the longest `within` of the other bits in an output's register."""
        self._neighbours_within_ns: Final = neighbours_within_ns
        self._started_ns = clock.monotonic_ns()  # earlier writes are unknown
        self.send_request: Final = send_request
        self.clock: Final = clock
        self._tracked_units: Final = read_modify_write_units
        # by unit and address; at most one entry for each writable register
        self.recent_writes: Final[defaultdict[tuple[int, int], _Register]] = defaultdict(_Register)

    def take_over(self) -> None:
        """Expect writes of the partner gateway that a device does not show yet."""
        self._started_ns = self.clock.monotonic_ns()

    def inherit(self, previous: OutputWriter) -> None:
        """Take over what the writer before a reload knew about recent writes."""
        self.recent_writes.update(previous.recent_writes)
        self._started_ns = min(self._started_ns, previous._started_ns)

    async def write(
        self,
        output: Output,
        data: bytes,
        deadline_ns: int,
        command: Command | None = None,
        *,
        pulse_ns: int = 0,
    ) -> Failure | None:
        """Write `data` once, unless `deadline_ns` passes first. Return None if the device confirmed it.

        A write for a `command` is not sent if its tag was inhibited while it waited. A write without one
        ends a pulse, and a write with `pulse_ns` begins one.
        """
        if not output.is_read_first and (
            output.unit not in self._tracked_units or output.table is Table.COILS
        ):
            return await self._send(output, data, deadline_ns, command)
        while True:
            result = await self._write_registers(output, data, deadline_ns, command, pulse_ns)
            if not isinstance(result, asyncio.Event):
                return result
            try:
                async with asyncio.timeout((deadline_ns - self.clock.monotonic_ns()) / 1e9):
                    await result.wait()
            except TimeoutError:
                reason = "expired while waiting for the end of a pulse in the same register"
                return Failure(Outcome.EXPIRED, reason, RejectionCause.BUSY)

    async def _write_registers(
        self, output: Output, data: bytes, deadline_ns: int, command: Command | None, pulse_ns: int
    ) -> Failure | asyncio.Event | None:
        """Write registers and record that, or return the event of a pulse that must end first.

        Otherwise that pulse would last until the device shows this write, or until `within` ends.
        """
        registers = [self.recent_writes[output.unit, output.start + index] for index in range(output.count)]
        async with AsyncExitStack() as locks:
            for register in registers:
                await locks.enter_async_context(register.lock)
            if output.is_read_first:
                if command is None:
                    registers[0].end_pulse(output.mask)
                current = await self._read_word(output, registers[0], deadline_ns)
                if isinstance(current, Failure):
                    return current
                settled_ns = self.clock.monotonic_ns() + output.within_ns
                if command is not None and (ended := registers[0].pulse_ending_before(settled_ns)):
                    return ended
                data = (current & ~output.mask | int.from_bytes(data, "big")).to_bytes(2, "big")
            failure = await self._send(output, data, deadline_ns, command)
            if failure is None or failure.outcome is Outcome.UNKNOWN:
                until_ns = self.clock.monotonic_ns() + output.within_ns
                for index, register in enumerate(registers):
                    word = int.from_bytes(data[2 * index : 2 * index + 2], "big")
                    register.record(mask=output.mask or _ALL_BITS, word=word, until_ns=until_ns)
                if pulse_ns and output.is_read_first:
                    registers[0].begin_pulse(output.mask, self.clock.monotonic_ns() + pulse_ns)
            return failure

    async def _read_word(self, output: Output, register: _Register, deadline_ns: int) -> int | Failure:
        """Read a register until it shows the earlier writes, or their time is over.

        Merging those writes into the word would be faster, but would set again a bit that the device resets.
        """
        if failure := await self._wait_for_unknown_writes(output, deadline_ns):
            return failure
        step = Step(output.unit, pdu.read(output.table, start=output.start, count=1), deadline_ns)
        while True:
            read_ns = self.clock.monotonic_ns()
            event = await self.send_request(step)
            if not isinstance(event, Response):
                outcome, reason = outcome_of(event)
                if outcome is Outcome.UNKNOWN:
                    outcome = Outcome.REJECTED  # only the read is in doubt, nothing was written
                return Failure(outcome, f"cannot read the register before changing it: {reason}")
            word = int.from_bytes(event.data, "big")
            if not register.is_outdated(word, ignored=output.mask, read_ns=read_ns):
                return word
            await asyncio.sleep(READ_BACK_WAIT_S)

    async def _wait_for_unknown_writes(self, output: Output, deadline_ns: int) -> Failure | None:
        """Wait until the register shows any write that the previous process may have made."""
        within_ns = self._neighbours_within_ns(output)
        settled_ns, now_ns = self._started_ns + within_ns, self.clock.monotonic_ns()
        if now_ns >= settled_ns:
            return None
        await asyncio.sleep((min(settled_ns, deadline_ns) - now_ns) / 1e9)
        if settled_ns < deadline_ns:
            return None
        reason = (
            f"expired: a read-modify-write waits for {within_ns / 1e9:g} s after a start, "
            "the longest write.within of the register's other tags"
        )
        return Failure(Outcome.EXPIRED, reason, RejectionCause.BUSY)

    async def _send(
        self, output: Output, data: bytes, deadline_ns: int, command: Command | None
    ) -> Failure | None:
        if command is not None and (rejection := reject_if_inhibited(command)) is not None:
            return Failure(rejection.outcome, rejection.reason, rejection.cause)
        request = output.write_pdu(data)
        is_inhibited = None if command is None else inhibition_check(command)
        event = await self.send_request(Step(output.unit, request, deadline_ns, is_inhibited))
        if event is None and command is not None and (rejection := reject_if_inhibited(command)) is not None:
            return Failure(rejection.outcome, rejection.reason, rejection.cause)
        if isinstance(event, Response):
            return None
        outcome, reason = outcome_of(event)
        if not isinstance(event, ExceptionResponse):
            return Failure(outcome, reason)
        cause = _CAUSES.get(event.code, RejectionCause.DEVICE)
        return Failure(outcome, describe_write_rejection(event.code, request), cause)


_CAUSES: Final[Mapping[int, RejectionCause]] = MappingProxyType(
    {
        ExceptionCode.ILLEGAL_DATA_VALUE: RejectionCause.VALUE,
        ExceptionCode.SERVER_DEVICE_BUSY: RejectionCause.BUSY,
        ExceptionCode.GATEWAY_PATH_UNAVAILABLE: RejectionCause.OFFLINE,
    }
)


def outcome_of(event: Event | None) -> tuple[Outcome, str]:
    """Return the command outcome and reason for a failed request."""
    if event is None:
        return Outcome.EXPIRED, "the command expired while queued for the link"
    if isinstance(event, ExceptionResponse):
        outcome = Outcome.UNKNOWN if event.code in _MAYBE_DONE else Outcome.REJECTED
        return outcome, pdu.describe_exception(event.code)
    if isinstance(event, TimedOut):
        if event.was_sent:
            damage = f": {event.describe_damage()}" if event.damaged_bytes else ""
            return Outcome.UNKNOWN, f"sent, but the response timed out{damage}"
        return Outcome.EXPIRED, "timed out before it was sent"
    if isinstance(event, Lost):
        if event.was_sent:
            return Outcome.UNKNOWN, "sent, but the link went down before the response arrived"
        return Outcome.REJECTED, "the link went down before the command was sent"
    if isinstance(event, Broadcast):
        return Outcome.UNKNOWN, "sent as a broadcast, which no device confirms"
    assert isinstance(event, Mismatched)
    return Outcome.UNKNOWN, f"unexpected response: found {event.found}, expected {event.expected}"
