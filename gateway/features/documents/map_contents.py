"""Finds the segments that the maps of a configuration read, and the resource types that they write."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

from gateway.pipeline.translate.documents.document_spec import DocumentSpec

_WORD: Final = re.compile(r"\b[A-Z0-9]+\b")
_NAME: Final = re.compile(r"[\w-]+")
_ESCAPE: Final = re.compile(r"\\.")
_RESOURCE_TYPE: Final = re.compile(r"'resourceType': '(\w+)'")
# a map's table of message types → the segments that it reads only in others; `by` is the field with the type
_LEFT_OUT: Final = "left-out"


class MapContent(NamedTuple):
    """The names in a map's fields and outputs, and in the shapes that these use."""

    words: frozenset[str]  # in upper case, such as the names of segments
    resource_types: frozenset[str]


class MapContents:
    """The contents of the maps of one configuration. The map thread reads them when they are first needed."""

    def __init__(self, specs: Mapping[str, DocumentSpec], routes: Iterable[tuple[str, str]]) -> None:
        """`routes` has pairs of a destination and a map."""
        self._specs: Final = specs
        self._routes: Final = frozenset(routes)
        self._of_maps: Final[dict[str, MapContent]] = {}
        self._of_destinations: Final[dict[str, MapContent]] = {}

    def of_destination(self, destination: str) -> MapContent:
        """Return the contents of all maps in the routes to a destination."""
        if destination not in self._of_destinations:
            maps = [self.of_map(name) for target, name in self._routes if target == destination]
            self._of_destinations[destination] = MapContent(
                frozenset(word for content in maps for word in content.words),
                frozenset(type_ for content in maps for type_ in content.resource_types),
            )
        return self._of_destinations[destination]

    def segments_read(self, destination: str, field: Callable[[str], str]) -> frozenset[str]:
        """Return the words of a destination's maps, without the segments that each skips in a document.

        `field` returns the document's text at a field path.
        """
        names = (name for target, name in self._routes if target == destination)
        return frozenset[str]().union(*(self.segments_read_by(name, field) for name in names))

    def segments_read_by(self, name: str, field: Callable[[str], str]) -> frozenset[str]:
        """As `segments_read`, for one map."""
        table = self._specs[name].tables.get(_LEFT_OUT)
        skipped = (
            str(table.get(field(str(table["by"])), "")).split()
            if isinstance(table, Mapping) and "by" in table
            else []
        )
        return self.of_map(name).words.difference(skipped)

    def of_map(self, name: str) -> MapContent:
        """Return the content of a map."""
        if name not in self._of_maps:
            self._of_maps[name] = _content_of(self._specs[name])
        return self._of_maps[name]


def _content_of(spec: DocumentSpec) -> MapContent:
    words, types, unused = set[str](), set[str](), dict(spec.shapes)
    pending: list[object] = [spec.each, spec.fields, *(output.body for output in spec.outputs)]
    while pending:
        text = _ESCAPE.sub(" ", repr(pending.pop()))
        words.update(_WORD.findall(text))
        types.update(_RESOURCE_TYPE.findall(text))
        pending += [unused.pop(name) for name in unused.keys() & _NAME.findall(_RESOURCE_TYPE.sub("", text))]
    return MapContent(frozenset(words), frozenset(types))
