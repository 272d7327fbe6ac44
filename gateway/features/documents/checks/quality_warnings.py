"""Warns about publish rules whose messages become documents without the quality field that a map reads."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from gateway.config.document_models import UPLINK, DocumentsSpec
from gateway.config.faults import Collector, locate
from gateway.config.mapfiles.documents import DocumentMap
from gateway.config.parsing.tree import Node, Sequence
from gateway.config.site import PublishRule


def warn_of_missing_quality(
    documents: DocumentsSpec, publish: Iterable[PublishRule], section: Node | None, errors: Collector
) -> None:
    """Warn about each publish rule that omits the quality, so that a map cannot distinguish good values from
    bad.
    """
    if not isinstance(section, Sequence):
        return
    for rule in publish:
        source = documents.sources.get(rule.uplink)
        has_quality = rule.model.format != "json" or "quality" in rule.model.fields.values()
        if source is None or source.driver != UPLINK or has_quality:
            continue
        for name in _maps_of(documents, rule.uplink):
            missing = _top_level_fields(documents.maps[name]) - rule.model.fields.keys()
            if missing:
                node = section.items[rule.index]
                position = locate(node, ("fields",), node.place)
                problem = f"fields without quality, while the map '{name}' reads {', '.join(sorted(missing))}"
                errors.warn(
                    (
                        position,
                        problem,
                        "a quality field: otherwise good values cannot be distinguished from bad ones",
                    )
                )


def _maps_of(documents: DocumentsSpec, source: str) -> list[str]:
    """Return the distinct names of the maps on routes from this source."""
    names = [route.map for route in documents.routes if not route.sources or source in route.sources]
    return sorted({name for name in names if name in documents.maps})


def _top_level_fields(map_: DocumentMap) -> set[str]:
    """Return the top-level names of the field paths that a map reads."""

    def all_places() -> Iterator[str]:
        yield from map_.read.when
        for field in map_.read.fields.values():
            if field.at is not None:  # a field with a `body` has no path
                yield field.at
            yield from field.when

    return {field_path.split(".")[0].split("[")[0] for field_path in all_places()}
