"""Warns about sources without `time_zone` whose times go to a format that requires a zone."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from gateway.config.document_models import DocumentsSpec
from gateway.core.documents.document import DocumentKind
from gateway.pipeline.translate.documents.document_zone import ZonedKind


def sources_without_zone(spec: DocumentsSpec, types: Mapping[str, DocumentKind]) -> Iterator[tuple[str, str]]:
    """Yield each such source with the first map that keeps only the date of its local times."""
    for name, source in spec.sources.items():
        type_ = source.model.type
        if source.model.time_zone is not None or not isinstance(types.get(type_), ZonedKind):
            continue
        maps = (
            route.map
            for route in spec.routes
            if route.map in spec.maps and name in route.carried_sources(spec.sources)
            if spec.maps[route.map].read.type == type_
            if any(_needs_zone(types.get(output.type)) for output in spec.maps[route.map].write)
        )
        if map_ := next(maps, None):
            yield name, map_


def _needs_zone(kind: DocumentKind | None) -> bool:
    try:
        return kind is not None and kind.time_to("2026-01-31T08:00") == "2026-01-31"
    except ValueError:  # no map can write this type, which the map's own check reports
        return False
