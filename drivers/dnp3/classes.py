"""The class that events of a point have for one master: as configured, until it assigns another."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.dnp3.database import StaticData
from drivers.dnp3.shown import ServedPoint
from drivers.dnp3.wire.event_buffer import CLASSES
from drivers.dnp3.wire.layouts import CLASSES as CLASS_GROUP
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Indications, Qualifier


class Classes:
    """Of one master; others are told as before."""

    def __init__(self, data: StaticData) -> None:
        self.changes = 0  # how often classes were assigned
        self._data: Final = data
        self._assigned: Final[dict[ServedPoint, int]] = {}  # at most all points

    def of(self, one: ServedPoint) -> int:
        """0: this master wants no events of it."""
        return self._assigned.get(one, one.event_class)

    def assign(self, objects: Sequence[Objects]) -> Indications:
        """Take a class and the points behind it, as often as they come; nothing at all where one is refused.

        A point that is configured without events has none to assign: it takes only class 0.
        """
        found: dict[ServedPoint, int] = {}
        number: int | None = None
        for one in objects:
            if one.group == CLASS_GROUP:
                number = one.variation - 1
                if number not in (0, *CLASSES):
                    return Indications.OBJECT_UNKNOWN
                continue
            is_all = one.qualifier == Qualifier.ALL
            points = self._data.points(one.group, None if is_all else one.indexes)
            if number is None or not points or (not is_all and len(points) < len(one.indexes)):
                return Indications.PARAMETER_ERROR
            if number and not all(point.event_class for point in points):
                return Indications.PARAMETER_ERROR
            found |= dict.fromkeys(points, number)
        self._assigned.update(found)
        self.changes += 1
        return Indications(0) if found else Indications.PARAMETER_ERROR
