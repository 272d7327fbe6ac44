"""Converts the values of commands to a device's raw values, and read-back values to the tag's."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from itertools import takewhile

import msgspec

from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.contracts.abilities import implements
from gateway.core.contracts.precheck import PrecheckingTarget
from gateway.core.contracts.pulses import BusyTarget
from gateway.core.contracts.shared_writes import BatchingTarget, CombiningTarget, shares_writes
from gateway.core.point import Value
from gateway.core.ports import CommandTarget, RoundingTarget, is_select_target, validate_command
from gateway.core.values.raw_conversion import RawConversion
from gateway.pipeline.flow.conversion.expressions import TagExpression, Write, from_raw


class ScaledTarget:
    """Wraps a driver to convert command values to device units, and read-back values to tag units."""

    def __init__(
        self,
        target: CommandTarget,
        writes: Mapping[str, Write],
        tags: Mapping[str, TagExpression],
        conversions: Mapping[str, RawConversion] | None = None,
    ) -> None:
        """Wrap `target`. The mappings are keyed by `device/tag`."""
        self._target = target
        self._writes = writes
        self._tags = tags
        self._conversions = conversions or {}

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Execute a command with its value in device units, and convert the read-back value."""
        converted = self._to_device_units(command)
        if isinstance(converted, CommandResult):
            return converted
        return self._to_tag_units(command, await self._target.execute(converted, on_sent))

    def can_combine(self, commands: Sequence[Command]) -> bool:
        """Return whether the driver can send the commands in one write; see `CombiningTarget`."""
        if not implements(self._target, CombiningTarget):
            return False
        converted = self._all_to_device_units(commands)
        return len(converted) == len(commands) and self._target.can_combine(converted)

    def batch_length(self, commands: Sequence[Command]) -> int:
        """Return how many of the first commands one request can carry; see `BatchingTarget`."""
        if not implements(self._target, BatchingTarget):
            return 0
        converted = takewhile(lambda item: isinstance(item, Command), map(self._to_device_units, commands))
        return self._target.batch_length([item for item in converted if isinstance(item, Command)])

    async def execute_combined(self, commands: Sequence[Command]) -> Sequence[CommandResult]:
        """Like `execute`, for commands that `can_combine` or `batch_length` has accepted."""
        converted = self._all_to_device_units(commands)
        assert shares_writes(self._target)
        assert len(converted) == len(commands)
        results = await self._target.execute_combined(converted)
        return [self._to_tag_units(*pair) for pair in zip(commands, results, strict=True)]

    def _all_to_device_units(self, commands: Sequence[Command]) -> list[Command]:
        """Return the commands whose values can be converted, in device units."""
        return [item for item in map(self._to_device_units, commands) if isinstance(item, Command)]

    def _to_tag_units(self, command: Command, result: CommandResult) -> CommandResult:
        if not self._is_converted(command.target):
            return result
        return msgspec.structs.replace(result, value=self._from_raw(command.target, result.value))

    async def precheck(self, commands: Sequence[Command]) -> CommandResult | None:
        """Return the result of the first command that the driver would not send; see `PrecheckingTarget`."""
        if not implements(self._target, PrecheckingTarget):
            return None
        return await self._target.precheck(self._all_to_device_units(commands))

    def busy_reason(self, device: str, tag: str) -> str:
        """Return why the driver would reject a command as busy; see `BusyTarget`."""
        return self._target.busy_reason(device, tag) if implements(self._target, BusyTarget) else ""

    def validate_command(self, command: Command) -> str:
        """Return why the command's value would be rejected, in the command's unit, or "" if it is valid."""
        converted = self._to_device_units(command)
        if isinstance(converted, CommandResult):
            return converted.reason
        reason = validate_command(self._target, converted)
        if not reason or converted.value is command.value:
            return reason
        return f"found {command.value!r}, which is {converted.value!r} for the device: {reason}"

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """Return the value that the device would store after rounding, in the command's unit."""
        name = f"{device}/{tag}"
        rounding = self._target if implements(self._target, RoundingTarget) else None
        if not self._is_converted(name):
            return None if rounding is None else rounding.written_value(device, tag, value)
        written = self._to_raw(name, value)  # already rounded if the device stores integers
        if rounding is not None and (stored := rounding.written_value(device, tag, written)) is not None:
            written = stored
        elif rounding is not None and name not in self._conversions:
            return None
        result = self._from_raw(name, written)
        is_noise = (
            isinstance(result, float)
            and isinstance(value, float)
            and math.isclose(result, value, rel_tol=1e-14)
        )
        return value if is_noise else result

    async def select(self, command: Command) -> CommandResult:
        """Select a command before it is executed. If the driver has no select step, accept it."""
        converted = self._to_device_units(command)
        if isinstance(converted, CommandResult):
            return converted
        if is_select_target(self._target):
            return await self._target.select(converted)
        return command.result(Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None:
        """Cancel a selection, if the driver supports selection."""
        if is_select_target(self._target):
            await self._target.cancel(selection)

    def _to_device_units(self, command: Command) -> Command | CommandResult:
        """Return the command with its value in device units, or a rejection if the conversion fails."""
        if not self._is_converted(command.target):
            return command
        try:
            raw = self._to_raw(command.target, command.value)
            if (conversion := self._conversions.get(command.target)) is not None and conversion.invalid:
                conversion.check_written(command.value, self._rounded(command, raw))
            return msgspec.structs.replace(command, value=raw)
        except ValueError as error:
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.VALUE)

    def _rounded(self, command: Command, raw: Value) -> Value:
        if not implements(self._target, RoundingTarget):
            return raw
        try:
            return self._target.written_value(command.device, command.tag, raw)
        except (ArithmeticError, ValueError):  # the driver rejects the command with its own reason
            return raw

    def _is_converted(self, name: str) -> bool:
        return name in self._writes or name in self._conversions

    def _to_raw(self, name: str, value: Value) -> Value:
        if (write := self._writes.get(name)) is not None:
            try:
                value = write(value)
            except (ArithmeticError, ValueError) as error:
                reason = f"found {value!r}, for which its expression cannot be evaluated ({error})"
                raise ValueError(reason) from None
        conversion = self._conversions.get(name)
        return value if conversion is None else conversion.write(value)

    def _from_raw(self, name: str, value: Value) -> Value:
        return from_raw(value, self._conversions.get(name), self._tags.get(name))
