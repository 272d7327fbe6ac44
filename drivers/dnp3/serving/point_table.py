"""The points of one outstation, which a reload can replace while its masters stay connected."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from drivers.dnp3.serving.database import StaticData
from drivers.dnp3.serving.outstation_events import OutstationEvents
from drivers.dnp3.serving.outstation_parts import OutstationParts
from drivers.dnp3.serving.reporting import EventsOf
from drivers.dnp3.serving.served_point import ServedPoint
from gateway.core.point import Layout
from gateway.kit.served_columns import served_columns


class PointTable:
    """Gives the points to everything that looks them up. What masters have set for an address stays."""

    def __init__(self, data: StaticData, notes: OutstationEvents) -> None:
        self.outputs: Final[dict[tuple[int, int], ServedPoint]] = {}  # see `operating.Outputs`
        self._data: Final = data
        self._notes: Final = notes
        self._events_of: EventsOf = lambda _layout: {}

    def events_of(self, layout: Layout) -> Mapping[int, tuple[ServedPoint, ...]]:
        """Return the points with events by column. Implements `EventsOf`."""
        return self._events_of(layout)

    def replace(self, parts: OutstationParts, stale_ns: Mapping[Layout, int]) -> None:
        """Serve the points of a configuration."""
        self._data.set_points(
            [point for point in parts.shown if not point.is_command_only], stale_ns, parts.says
        )
        self._notes.set_notes(parts.notes)
        self.outputs.clear()
        self.outputs.update(
            {(point.family.command, point.index): point for point in parts.shown if point.is_writable}
        )
        points = [*parts.shown, *(generated.shown for generated in parts.notes)]
        self._events_of = served_columns((point.point.name, point) for point in points if point.event_class)
