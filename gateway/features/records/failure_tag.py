"""The tag that tells a device that its trigger has no complete record."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from gateway.core.command import CommandResult
from gateway.core.point import Point, Value, ValueType
from gateway.features.records.plan import Column
from gateway.features.records.reader import Reader


class FailureTag:
    """Writes a record's `failure` tag when it must change. Without such a tag, it does nothing."""

    def __init__(
        self, column: Column | None, reader: Reader, write: Callable[[Point, Value], Awaitable[CommandResult]]
    ) -> None:
        self._column: Final = column
        self._reader: Final = reader
        self._write: Final = write
        self._written: bool | None = None  # the last confirmed write; None if it is unknown

    def forget(self) -> None:
        """Assume nothing about the tag, because the partner of a pair may write it."""
        self._written = None

    def begin_cycle(self) -> None:
        """Note that the trigger has changed. The device may clear the tag itself at that moment."""
        if self._written:
            self._written = None

    async def show(self, *, has_failed: bool) -> str | None:
        """Set or clear the tag. Return the reason if that fails."""
        if self._column is None:
            return None
        point, reading = self._column.point, self._reader.current(self._column)
        if self._written is has_failed and not (reading.is_current and bool(reading.value) is not has_failed):
            return None
        value = has_failed if point.type is ValueType.BOOL else int(has_failed)
        self._written = None
        result = await self._write(point, value)
        if not result.outcome.is_confirmed:
            return f"{point.name} = {value!r} is {result.outcome.value}: {result.reason}"
        self._written = has_failed
        return None
