"""Counts the segments and times that maps leave out, for the status. The counts hold no patient data."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from functools import cache, partial
from typing import Final

from gateway.core.documents.document import DocumentKind
from gateway.core.documents.document_values import SegmentListingKind
from gateway.features.documents.map_contents import MapContents
from gateway.pipeline.translate.documents.document import DocumentTranslator

_CARRIERS: Final = "carried-by"  # a map's table of the segments that it leaves out → the map that has them


class OmittedSegments:
    """The counts since the start. The map thread replaces them while the event loop reads them."""

    def __init__(self) -> None:
        self._counts: Final[dict[str, Counter[str]]] = {}  # by destination

    def count(
        self, contents: MapContents, destination: str, name: str, translator: DocumentTranslator, data: bytes
    ) -> None:
        """Count the segments of a translated document whose kind the map `name` does not read in it."""
        kind: object = translator.kind
        if not isinstance(kind, SegmentListingKind):
            return
        field = cache(partial(_field, translator.kind, data))
        carried = contents.segments_read_by(name, field)
        if not (segments := [segment for segment in kind.segment_names(data) if segment not in carried]):
            return
        omitted = Counter(f"{segment} segments left out by map {name}" for segment in segments)
        carriers, read = (
            translator.spec.tables.get(_CARRIERS, {}),
            contents.segments_read(destination, field),
        )
        omitted.update(
            f"{segment} segments that map {carriers[segment]} would carry"
            for segment in segments
            if isinstance(carriers, Mapping) and segment in carriers and segment not in read
        )
        self._counts[destination] = self._counts.get(destination, Counter()) + omitted

    def count_times(self, destination: str, count: int) -> None:
        """Count the different malformed times that the maps have left out of a document."""
        if count:
            times = Counter({"malformed times left out": count})
            self._counts[destination] = self._counts.get(destination, Counter()) + times

    def counters(self, destination: str) -> Mapping[str, int]:
        """Return the counts of the routes to a destination, by description."""
        return self._counts.get(destination, {})


def _field(kind: DocumentKind, data: bytes, path: str) -> str:
    return next((str(kind.select(path)(part)) for part in kind.parts(data, "")), "")
