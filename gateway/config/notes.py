"""What servers note themselves of the points that they show, and tell their clients as events."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

import msgspec

from gateway.config.models import Exposure
from gateway.config.site import ExposedPoint, ExposeRule
from gateway.core.point import INNER, Point, ValueType


class NotedEvent(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that is noted of one point. `point`: what its events are events of, in the journal."""

    exposure: Exposure
    exposed: ExposedPoint
    note: str  # one of `Exposed.notes`
    point: Point


def noted_of(rules: Iterable[ExposeRule]) -> Iterator[NotedEvent]:
    """Everything that servers note of what these entries of `expose` show.

    Names say of which point, so that what waits for clients keeps its meaning over a reload; where a server
    shows a point several times they are numbered.
    """
    times: Counter[tuple[str, str]] = Counter()
    for rule in rules:
        device = f"{INNER}server {rule.model.server}"
        for one in rule.points:
            for note in one.model.notes:
                tag = f"{one.point.name} {note}"
                times[device, tag] += 1
                if times[device, tag] > 1:
                    tag = f"{tag} {times[device, tag]}"
                point = Point(
                    device=device,
                    tag=tag,
                    type=one.point.type,
                    priority=one.point.priority,
                )
                yield NotedEvent(exposure=rule.model, exposed=one, note=note, point=point)


def event_point(server: str) -> Point:
    """What the events are values of that a server keeps for its clients, by the name of its link."""
    return Point(device=f"{INNER}server {server}", tag="events", type=ValueType.BYTES)
