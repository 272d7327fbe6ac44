"""Commands that wait for a point to show what they wrote."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeAlias

from gateway.core.point import Value
from gateway.core.quality import Quality

WATCHES_MAX: Final = 256

Tell: TypeAlias = Callable[[Value, Quality], None]


class Watches(dict[int, list[Tell]]):
    """Of one layout, by column. It is empty, and so false, while nobody waits."""

    def watch(self, column: int, tell: Tell) -> bool:
        """Have each new value of a point told; False where too many wait for one already."""
        if sum(map(len, self.values())) >= WATCHES_MAX:
            return False
        self.setdefault(column, []).append(tell)
        return True

    def unwatch(self, column: int, tell: Tell) -> None:
        """No more."""
        self[column].remove(tell)
        if not self[column]:
            del self[column]

    def tell(self, columns: Iterable[int], values: Iterable[Value], qualities: Iterable[Quality]) -> None:
        """These points have new values."""
        for column, value, quality in zip(columns, values, qualities, strict=False):
            for tell in tuple(self.get(column, ())):
                tell(value, quality)
