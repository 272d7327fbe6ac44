"""Journal layouts for data other than tags: server notes and feature events."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from gateway.config.model import uid_of
from gateway.config.models import ServerLink
from gateway.config.server_events import event_point, server_events
from gateway.config.site import Site
from gateway.core.identity import Uids
from gateway.core.point import Layout, Point


def note_layouts(site: Site, previous: Iterable[Layout]) -> Iterator[Layout]:
    """Yield the layouts for notes and events, reusing unchanged ones from `previous`."""
    before = {layout.points: layout for layout in previous}
    points_by_device: dict[str, list[Point]] = {}
    for server_note in server_events(site.expose):
        points_by_device.setdefault(server_note.point.device, []).append(server_note.point)
    for device, points in points_by_device.items():
        yield before.get(tuple(points)) or Layout(device=device, scan="", points=points)
    for link in site.links.values():
        model = link.model
        if site.journal.history is not None and isinstance(model, ServerLink) and model.records_events:
            point, uids = (
                event_point(link.name),
                Uids(event_point(uid_of(model)).device if uid_of(model) else ""),
            )
            layout = before.get((point,))
            if layout is None or layout.uids != uids:
                layout = Layout(device=point.device, scan="", points=[point], uids=uids)
            yield layout
    for point in dict.fromkeys(rule.point for rule in site.events):
        yield before.get((point,)) or Layout(device=point.device, scan="", points=[point])
