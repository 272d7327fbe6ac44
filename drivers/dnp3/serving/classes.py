"""The event class of each point for one master: as configured, unless the master assigns another."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.dnp3.serving.database import StaticData
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.wire.event_buffer import CLASSES
from drivers.dnp3.wire.layouts import CLASSES as CLASS_GROUP
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Indications, Qualifier


class Classes:
    """The event class assignments of one master. They do not affect other masters."""

    def __init__(self, data: StaticData) -> None:
        self.changes = 0  # number of assignment requests applied
        self._data: Final = data
        self._assigned: Final[dict[tuple[int, int], int]] = {}  # by static group and index

    def event_class(self, served: ServedPoint) -> int:
        """Return a point's event class for this master; 0 means no events."""
        return self._assigned.get((served.family.static, served.index), served.event_class)

    def assign(self, objects: Sequence[Objects]) -> Indications:
        """Apply an ASSIGN_CLASS request, in which each class header is followed by its points.

        Nothing is applied if any part is rejected. A point that is configured without events accepts only
        class 0.
        """
        assignments: dict[tuple[int, int], int] = {}
        number: int | None = None
        for header in objects:
            if header.group == CLASS_GROUP:
                number = header.variation - 1
                if number not in (0, *CLASSES):
                    return Indications.OBJECT_UNKNOWN
                continue
            is_all = header.qualifier == Qualifier.ALL
            points = self._data.points(header.group, None if is_all else header.indexes)
            if number is None or not points or (not is_all and len(points) < len(header.indexes)):
                return Indications.PARAMETER_ERROR
            if number and not all(point.event_class for point in points):
                return Indications.PARAMETER_ERROR
            assignments |= {(header.group, point.index): number for point in points}
        self._assigned.update(assignments)
        self.changes += 1
        return Indications(0) if assignments else Indications.PARAMETER_ERROR
