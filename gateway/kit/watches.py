"""Callbacks of commands that wait to read back the value they wrote."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from gateway.core.point import Value
from gateway.core.quality import Quality

WATCHES_MAX: Final = 256

ValueCallback: TypeAlias = Callable[[Value, Quality], None]


class Watches(dict[int, list[ValueCallback]]):
    """The read-back callbacks of one layout, by column.

    Empty, and therefore false, while no command waits.
    """

    def watch(self, column: int, callback: ValueCallback) -> bool:
        """Register a callback for each new value of a column. Return False if there are too many watches."""
        if sum(map(len, self.values())) >= WATCHES_MAX:
            return False
        self.setdefault(column, []).append(callback)
        return True

    def unwatch(self, column: int, callback: ValueCallback) -> None:
        """Remove a callback that `watch` registered."""
        self[column].remove(callback)
        if not self[column]:
            del self[column]

    def notify(self, columns: Iterable[int], values: Iterable[Value], qualities: Iterable[Quality]) -> None:
        """Pass new values to the callbacks of their columns."""
        for column, value, quality in zip(columns, values, qualities, strict=False):
            for callback in tuple(self.get(column, ())):
                callback(value, quality)
