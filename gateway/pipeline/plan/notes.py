"""The journal's layouts for what is no tag: the notes of servers, and the events of features."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from gateway.config.models import ServerLink
from gateway.config.notes import event_point, noted_of
from gateway.config.site import Site
from gateway.core.point import Layout, Point


def note_layouts(site: Site, known: Iterable[Layout]) -> Iterator[Layout]:
    """Of the layouts `known` from before, those that say the same go on being used."""
    before = {layout.points: layout for layout in known}
    noted: dict[str, list[Point]] = {}
    for one in noted_of(site.expose):
        noted.setdefault(one.point.device, []).append(one.point)
    for device, points in noted.items():
        yield before.get(tuple(points)) or Layout(device=device, scan="", points=points)
    for link in site.links.values():
        model = link.model
        if site.journal.history is not None and isinstance(model, ServerLink) and model.records_events:
            point = event_point(link.name)
            yield before.get((point,)) or Layout(device=point.device, scan="", points=[point])
    for point in dict.fromkeys(rule.point for rule in site.events):
        yield before.get((point,)) or Layout(device=point.device, scan="", points=[point])
