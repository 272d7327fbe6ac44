"""Publish rules whose messages become documents without the quality that a map reads."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from gateway.config.document_models import UPLINK, DocumentsSpec
from gateway.config.documents import DocumentMap
from gateway.config.faults import Collector, locate
from gateway.config.site import PublishRule
from gateway.config.tree import Node, Sequence


def warn_of_missing_quality(
    documents: DocumentsSpec, publish: Iterable[PublishRule], section: Node | None, faults: Collector
) -> None:
    """Such a map cannot tell good values from others."""
    if not isinstance(section, Sequence):
        return
    for rule in publish:
        source = documents.sources.get(rule.uplink)
        is_told = rule.model.format != "json" or "quality" in rule.model.fields.values()
        if source is None or source.driver != UPLINK or is_told:
            continue
        for name in _maps_of(documents, rule.uplink):
            missing = _places(documents.maps[name]) - rule.model.fields.keys()
            if missing:
                node = section.items[rule.index]
                place = locate(node, ("fields",), node.place)
                found = f"fields without quality, while the map '{name}' reads {', '.join(sorted(missing))}"
                faults.warn(
                    (place, found, "quality among them: else nobody can tell good values from others")
                )


def _maps_of(documents: DocumentsSpec, source: str) -> list[str]:
    """Of routes for documents of this source, each once."""
    names = [route.map for route in documents.routes if not route.sources or source in route.sources]
    return sorted({name for name in names if name in documents.maps})


def _places(map_: DocumentMap) -> set[str]:
    """The outermost names of what it reads."""

    def all_places() -> Iterator[str]:
        yield from map_.read.when
        for field in map_.read.fields.values():
            yield from (field.at, *field.when)

    return {place.split(".")[0].split("[")[0] for place in all_places()}
