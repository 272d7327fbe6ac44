"""Writing a value to one point: building the requests, interpreting responses, and reading back."""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Awaitable, Callable, Mapping
from types import MappingProxyType
from typing import Final, TypeAlias

import msgspec

from drivers.modbus.rejections import describe_write_rejection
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
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.point import Value

_VERIFY_WAIT_S: Final = 0.05  # delay between readback attempts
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


SendRequest: TypeAlias = Callable[[Step], Awaitable[Event | None]]


class ByPower(msgspec.Struct, frozen=True):
    """Write support for a point whose power-of-ten scale factor is read from the device before each write."""

    register: int  # protocol address of the scale factor, in the point's table
    read: Callable[[bytes], int | None]  # extracts the exponent from response data; None if invalid
    target: Callable[[int], WriteTarget]  # returns the write target for an exponent


class WriteTarget(msgspec.Struct, frozen=True, kw_only=True):
    """The compiled write settings of a point."""

    unit: int
    table: Table
    start: int
    count: int  # registers or coils
    encode: Callable[[Value], bytes]  # registers in wire order, or coils packed; raises ValueError
    decode: Callable[[bytes], Value]  # decodes the data of a read response
    function: WriteFunction = WriteFunction.AUTO
    mask: int = 0  # the point's bits in its register, in wire order; 0: whole registers
    bit_write: BitWrite = BitWrite.REFUSE
    verify_within_ns: int = 0  # 0: no read-back
    # if set, `encode` and `decode` come from the target for the current exponent
    by_power: ByPower | None = None
    attempts: int = 1  # maximum number of writes; retried only if a readback shows no effect

    def steps(self, value: Value) -> Steps:
        """Prepare the steps to write `value`. Raises ValueError with a "found X, expected Y" message."""
        if self.mask and self.bit_write is BitWrite.REFUSE:
            raise ValueError("found part of a register, expected bit_write: mask or rmw on the device")
        return Steps(self, b"" if self.by_power is not None else self.encode(value))

    def read_pdu(self) -> bytes:
        """Return the request that reads the point back."""
        return pdu.read(self.table, start=self.start, count=self.count)


class Steps:
    """The execution of one write command on one target."""

    __slots__ = ("_data", "_target")

    def __init__(self, target: WriteTarget, data: bytes) -> None:
        self._target = target
        self._data = data

    async def execute(
        self,
        command: Command,
        send_request: SendRequest,
        on_sent: Callable[[], None],
        clock: Clock,
        lock: asyncio.Lock | None = None,
    ) -> CommandResult:
        """Write the value, call `on_sent`, and read it back if so configured.

        A write with an unknown outcome is repeated only if `attempts` allows it and a readback shows that it
        had no effect. The lock `lock` is held until the write is answered.
        """
        if self._target.by_power is not None:
            failure = await self._read_scale_factor(command, send_request, self._target.by_power)
            if failure is not None:
                return failure
        attempts = self._target.attempts
        unknown_result: CommandResult | None = None  # an earlier attempt that may still take effect
        while True:
            if lock is None:
                failure = await self._write(command, send_request)
            else:
                async with lock:
                    failure = await self._write(command, send_request)
            if failure is None:
                break
            attempts -= 1
            if failure.outcome is not Outcome.UNKNOWN or self._target.attempts == 1:
                if unknown_result is None:
                    return failure
                return command.result(Outcome.UNKNOWN, f"{unknown_result.reason}; on retry: {failure.reason}")
            unknown_result = failure
            event = await send_request(self._step(self._target.read_pdu(), command.deadline_monotonic_ns))
            if not isinstance(event, Response):
                return failure
            value = self._target.decode(event.data)
            if self._is_as_written(event.data):
                return command.result(Outcome.VERIFIED, f"{failure.reason}, but the read-back matches", value)
            if not attempts:
                return command.result(Outcome.UNKNOWN, f"{failure.reason}; the read-back is {value!r}", value)
        if not self._target.verify_within_ns:
            return command.result(Outcome.SENT, "")
        on_sent()
        return await self._verify(command, send_request, clock)

    async def _read_scale_factor(
        self, command: Command, send_request: SendRequest, by: ByPower
    ) -> CommandResult | None:
        """Read the device's scale factor and encode the value with it. Return a failure result, or None."""
        request = pdu.read(self._target.table, start=by.register, count=1)
        event = await send_request(self._step(request, command.deadline_monotonic_ns))
        if not isinstance(event, Response):
            outcome = outcome_of(event)[0]
            outcome = Outcome.EXPIRED if outcome is Outcome.EXPIRED else Outcome.REJECTED
            return command.result(outcome, f"cannot read the scale factor: {outcome_of(event)[1]}")
        power = by.read(event.data)
        if power is None:
            raw_factor = int.from_bytes(event.data, "big")
            reason = f"the scale factor is {raw_factor:#06x}, which is not an exponent from -10 to 10"
            return command.result(Outcome.REJECTED, reason)
        try:
            self._target = by.target(power)
            self._data = self._target.encode(command.value)
        except ValueError as error:
            reason = f"with a scale factor of 10^{power}: {error}"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.VALUE)
        return None

    async def _write(self, command: Command, send_request: SendRequest) -> CommandResult | None:
        """Send the write. Return None if the device confirmed it, otherwise the failure result."""
        deadline_ns = command.deadline_monotonic_ns
        request = self._write_pdu()
        if request is None:  # read, modify, write
            event = await send_request(self._step(self._target.read_pdu(), deadline_ns))
            if not isinstance(event, Response):
                outcome, reason = outcome_of(event)
                if outcome is Outcome.UNKNOWN:
                    outcome = Outcome.REJECTED  # only the read is in doubt, nothing was written
                return command.result(outcome, f"cannot read the register before changing it: {reason}")
            request = self._modified_pdu(event.data)
        event = await send_request(self._step(request, deadline_ns))
        return None if isinstance(event, Response) else _failure(command, event, request)

    def _step(self, request: bytes, deadline_ns: int) -> Step:
        return Step(self._target.unit, request, deadline_ns)

    def _write_pdu(self) -> bytes | None:
        target, data = self._target, self._data
        if target.table is Table.COILS:
            if target.count > 1 or target.function is WriteFunction.MULTIPLE:
                return pdu.write_multiple_coils(target.start, pdu.unpack_bits(data, target.count))
            return pdu.write_single_coil(target.start, on=bool(data[0]))
        if target.mask:
            if target.bit_write is BitWrite.READ_MODIFY_WRITE:
                return None
            return pdu.mask_write_register(
                target.start, and_mask=0xFFFF & ~target.mask, or_mask=int.from_bytes(data, "big")
            )
        return self._register_pdu(data)

    def _modified_pdu(self, current_data: bytes) -> bytes:
        register = int.from_bytes(current_data, "big") & ~self._target.mask | int.from_bytes(
            self._data, "big"
        )
        return self._register_pdu(register.to_bytes(2, "big"))

    def _register_pdu(self, data: bytes) -> bytes:
        target = self._target
        if len(data) == 2 and target.function is not WriteFunction.MULTIPLE:
            return pdu.write_single_register(target.start, int.from_bytes(data, "big"))
        return pdu.write_multiple_registers(target.start, data)

    async def _verify(self, command: Command, send_request: SendRequest, clock: Clock) -> CommandResult:
        target = self._target
        deadline_ns = clock.monotonic_ns() + target.verify_within_ns
        while True:
            event = await send_request(self._step(target.read_pdu(), deadline_ns))
            if isinstance(event, Response):
                value = target.decode(event.data)
                if self._is_as_written(event.data):
                    return command.result(Outcome.VERIFIED, "", value)
                reason = (
                    f"confirmed by the device, but the read-back is {value!r}, expected {command.value!r}"
                )
            else:
                value = None
                reason = f"confirmed by the device, but the read-back failed: {outcome_of(event)[1]}"
            if clock.monotonic_ns() + _VERIFY_WAIT_S * 1e9 >= deadline_ns:
                return command.result(Outcome.UNKNOWN, reason, value)
            await asyncio.sleep(_VERIFY_WAIT_S)

    def _is_as_written(self, read_data: bytes) -> bool:
        target = self._target
        if target.table is Table.COILS:
            return pdu.unpack_bits(read_data, target.count) == pdu.unpack_bits(self._data, target.count)
        if target.mask:
            return int.from_bytes(read_data, "big") & target.mask == int.from_bytes(self._data, "big")
        return read_data == self._data


def _failure(command: Command, event: Event | None, request: bytes) -> CommandResult:
    """Return the command result for a failed write, with a configuration hint if one applies."""
    outcome, reason = outcome_of(event)
    if not isinstance(event, ExceptionResponse):
        return command.result(outcome, reason)
    cause = _CAUSES.get(event.code, RefusalCause.DEVICE)
    return command.result(outcome, describe_write_rejection(event.code, request), cause=cause)


_CAUSES: Final[Mapping[int, RefusalCause]] = MappingProxyType(
    {
        ExceptionCode.ILLEGAL_DATA_VALUE: RefusalCause.VALUE,
        ExceptionCode.SERVER_DEVICE_BUSY: RefusalCause.BUSY,
        ExceptionCode.GATEWAY_PATH_UNAVAILABLE: RefusalCause.OFFLINE,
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
