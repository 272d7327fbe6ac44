"""Events that servers generate themselves about exposed points and report to their clients."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

import msgspec

from gateway.config.models import Exposure
from gateway.config.site import ExposedPoint, ExposeRule
from gateway.core.changes.served_table import HELD_PREFIX
from gateway.core.point import INTERNAL_PREFIX, Point, ValueType


class ServerEvent(msgspec.Struct, frozen=True, kw_only=True):
    """One kind of server-generated event for one exposed point.

    `point` is the journal point that carries these events.
    """

    exposure: Exposure
    exposed: ExposedPoint
    note: str  # one of `Exposed.notes`
    point: Point


def server_events(rules: Iterable[ExposeRule]) -> Iterator[ServerEvent]:
    """Yield all server-generated event kinds for the points of these `expose` rules.

    Names are derived from the exposed point, so that queued events keep their meaning after a reload. They
    are numbered if a server exposes a point several times.
    """
    occurrences: Counter[tuple[str, str]] = Counter()
    for rule in rules:
        device = f"{INTERNAL_PREFIX}server {rule.model.server}"
        for exposed in rule.points:
            for event_kind in () if exposed.device.startswith(HELD_PREFIX) else exposed.model.notes:
                tag = f"{exposed.point.name} {event_kind}"
                occurrences[device, tag] += 1
                if occurrences[device, tag] > 1:
                    tag = f"{tag} {occurrences[device, tag]}"
                point = Point(
                    device=device,
                    tag=tag,
                    type=exposed.point.type,
                    priority=exposed.point.priority,
                )
                yield ServerEvent(exposure=rule.model, exposed=exposed, note=event_kind, point=point)


def status_points(rules: Sequence[ExposeRule]) -> frozenset[str]:
    """Return the journal points whose events these rules send as status events, before all measurements."""
    changes = (item.point for rule in rules for item in rule.points if item.model.is_status)
    generated = (event.point for event in server_events(rules) if event.exposed.model.is_status)
    return frozenset(point.name for point in (*changes, *generated))


def event_point(server: str) -> Point:
    """Return the journal point for the events that a server stores for its clients.

    `server` is the link's name.
    """
    return Point(device=f"{INTERNAL_PREFIX}server {server}", tag="events", type=ValueType.BYTES)
