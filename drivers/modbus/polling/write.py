"""Writing a value to one point: choosing its output, retrying, and reading back."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import TypeAlias

import msgspec

from drivers.modbus.polling.guards import Expectation
from drivers.modbus.polling.output import (
    READ_BACK_WAIT_S,
    BitWrite,
    Failure,
    Output,
    OutputWriter,
    SendRequest,
    Step,
    outcome_of,
)
from drivers.modbus.polling.requests import Reply
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import (
    Response,
)
from drivers.modbus.wire.pdu import Table
from gateway.core.clock import Clock
from gateway.core.command import SET, Action, Command, CommandResult, Operation, Outcome, RejectionCause
from gateway.core.point import Value
from gateway.core.values.pulse_settings import PulseSettings, on_time_ns
from gateway.kit.writes.pulses import Effect

BeginPulse: TypeAlias = Callable[[Command, Output, int], Awaitable[Failure | None]]
"""Callback `await begin_pulse(command, output, duration_ns)`; see `Pulses.begin`."""


class ByPower(msgspec.Struct, frozen=True):
    """Write support for a point whose power-of-ten scale factor is read from the device before each write."""

    register: int  # protocol address of the scale factor, in the point's table
    read: Callable[[bytes], int | None]  # extracts the exponent from response data; None if invalid
    target: Callable[[int], WriteTarget]  # returns the write target for an exponent


class WriteTarget(msgspec.Struct, frozen=True, kw_only=True):
    """The compiled write settings of a point. Its address is the one that is read."""

    unit: int
    table: Table
    start: int
    count: int  # registers or coils
    encode: Callable[[Value], bytes]  # registers in wire order, or coils packed; raises ValueError
    decode: Callable[[bytes], Value]  # decodes the data of a read response
    outputs: tuple[Output, ...]  # one output, or the coils for on and off
    mask: int = 0  # the point's bits in its register, in wire order; 0: whole registers
    pulse: PulseSettings | None = None
    verify_within_ns: int = 0  # 0: no read-back
    # if set, `encode` and `decode` come from the target for the current exponent
    by_power: ByPower | None = None
    attempts: int = 1  # maximum number of writes; retried only if a readback shows no effect
    expectations: tuple[Expectation, ...] = ()  # checked before each command

    @property
    def reads_first(self) -> bool:
        """Whether a write depends on other registers, which are read just before it."""
        return bool(self.expectations) or self.by_power is not None

    def steps(self, value: Value, action: Action = SET) -> Steps:
        """Prepare the steps to write `value`. Raises ValueError with a "found X, expected Y" message."""
        if self.outputs[0].mask and self.outputs[0].bit_write is BitWrite.REFUSE:
            raise ValueError("found part of a register, expected bit_write: mask or rmw on the device")
        data = b"" if self.by_power is not None else self.encode(value)
        return Steps(
            self, data, on_time_ns(self.pulse, action, is_on=any(data), is_pair=len(self.outputs) > 1)
        )

    def read_pdu(self) -> bytes:
        """Return the request that reads the point back."""
        return pdu.read(self.table, start=self.start, count=self.count)


def _failed_read(command: Command, event: Reply, subject: str) -> CommandResult:
    """Return the result of a command that was not written because a preceding read failed."""
    failure = outcome_of(event)
    outcome = Outcome.EXPIRED if failure[0] is Outcome.EXPIRED else Outcome.REJECTED
    return command.result(outcome, f"cannot read {subject}: {failure[1]}")


class Steps:
    """The execution of one write command on one target."""

    __slots__ = ("_data", "_pulse_ns", "_target")

    def __init__(self, target: WriteTarget, data: bytes, pulse_ns: int) -> None:
        self._pulse_ns = pulse_ns
        self._target = target
        self._data = data

    @property
    def effect(self) -> Effect:
        """What the write does to its outputs."""
        if self._pulse_ns or len(self._target.outputs) > 1:
            return Effect.OPERATES
        return Effect.TURNS_OFF if self._data and not any(self._data) else Effect.SETS

    async def execute(
        self,
        command: Command,
        writer: OutputWriter,
        begin_pulse: BeginPulse,
        on_sent: Callable[[], None],
    ) -> CommandResult:
        """Write the value, call `on_sent`, and read it back if so configured.

        A write with an unknown outcome is repeated only if `attempts` allows it and a readback shows that it
        had no effect.
        """
        send_request = writer.send_request
        if self._target.reads_first and (rejection := await self.prepare(command, send_request)):
            return rejection
        attempts = self._target.attempts
        unknown_result: CommandResult | None = None  # an earlier attempt that may still take effect
        while True:
            error = await self._write(command, writer, begin_pulse)
            if error is None:
                break
            failure = command.result(error.outcome, error.reason, cause=error.cause)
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
        if not self._target.verify_within_ns or command.action.operation is Operation.PULSE:
            return command.result(Outcome.SENT, "")
        on_sent()
        return await self._verify(command, send_request, writer.clock)

    async def prepare(self, command: Command, send_request: SendRequest) -> CommandResult | None:
        """Read `expect` and the scale factor. Return a failure result, or None if the write may follow."""
        rejection, by_power = await self._check_device(command, send_request), self._target.by_power
        if rejection is not None or by_power is None:
            return rejection
        return await self._read_scale_factor(command, send_request, by_power)

    async def _check_device(self, command: Command, send_request: SendRequest) -> CommandResult | None:
        """Read the registers of `expect`. Return a failure result, or None if they match."""
        for expectation in self._target.expectations:
            span, data = expectation.span, b""
            if not expectation.obstacle:
                request = pdu.read(span.table, start=span.start, count=span.count)
                event = await send_request(self._step(request, command.deadline_monotonic_ns))
                if not isinstance(event, Response):
                    return _failed_read(command, event, f"{span} to check that the map fits the device")
                data = event.data
            if reason := expectation.mismatch(data):
                return command.result(Outcome.REJECTED, reason)
        return None

    async def _read_scale_factor(
        self, command: Command, send_request: SendRequest, by: ByPower
    ) -> CommandResult | None:
        """Read the device's scale factor and encode the value with it. Return a failure result, or None."""
        request = pdu.read(self._target.table, start=by.register, count=1)
        event = await send_request(self._step(request, command.deadline_monotonic_ns))
        if not isinstance(event, Response):
            return _failed_read(command, event, "the scale factor")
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
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.VALUE)
        return None

    async def _write(self, command: Command, writer: OutputWriter, begin_pulse: BeginPulse) -> Failure | None:
        """Send the write. Return None if the device confirmed it."""
        outputs, data, deadline_ns = self._target.outputs, self._data, command.deadline_monotonic_ns
        is_on = any(data)
        output = outputs[0 if is_on else -1]
        if self._pulse_ns:
            return await begin_pulse(command, output, self._pulse_ns)
        if len(outputs) == 1:
            if output.mask != self._target.mask:  # a bool that is read and written at different bits
                data = output.state(is_on=is_on)
            return await writer.write(output, data, deadline_ns, command)
        opposite = outputs[-1 if is_on else 0]  # turned off first, so that the two are never on together
        if failure := await writer.write(opposite, opposite.state(is_on=False), deadline_ns, command):
            return failure
        if failure := await writer.write(output, output.state(is_on=True), deadline_ns, command):
            return Failure(
                Outcome.UNKNOWN, f"{opposite} is off, but turning on {output} failed: {failure.reason}"
            )
        return None

    def _step(self, request: bytes, deadline_ns: int) -> Step:
        return Step(self._target.unit, request, deadline_ns)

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
            if clock.monotonic_ns() + READ_BACK_WAIT_S * 1e9 >= deadline_ns:
                return command.result(Outcome.UNKNOWN, reason, value)
            await asyncio.sleep(READ_BACK_WAIT_S)

    def _is_as_written(self, read_data: bytes) -> bool:
        target = self._target
        if target.table.has_bits:
            return pdu.unpack_bits(read_data, target.count) == pdu.unpack_bits(self._data, target.count)
        if target.mask:
            return int.from_bytes(read_data, "big") & target.mask == int.from_bytes(self._data, "big")
        return read_data == self._data
