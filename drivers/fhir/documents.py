"""FHIR resources as JSON for the engine that translates documents. See `core/document.py`.

Places are element paths such as `code.coding[0].system`, a small part of FHIRPath.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

from drivers.fhir.bundle_index import IndexedRoot
from drivers.fhir.conversions import CONVERSIONS
from drivers.fhir.references import compile_nodes
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.transactions import without_repetitions
from gateway.core.document import ABSENT, Absent, Leaf, Select
from gateway.core.document_values import PopulatedValue
from gateway.pipeline.translate.json_document import JsonDocuments
from gateway.pipeline.translate.json_nodes import Find, Node

TYPE: Final = "resourceType"
_TIME: Final = re.compile(r"([\d-]+)T\d\d(:\d\d)?(:[\d.]+)?(Z|[+-].*)?", re.ASCII)


class FhirDocuments:
    """Implements `DocumentKind`, `NodeKind`, `BodyKind` and `ConvertingKind`."""

    conversions: Final = CONVERSIONS

    def __init__(self) -> None:
        self._json: Final = JsonDocuments()
        self._type: Final = self._json.select(TYPE)

    def parts(self, data: bytes, each: str) -> Sequence[Any]:
        """As JSON has them."""
        return self._json.parts(data, each)

    def split(self, data: bytes) -> Sequence[bytes]:
        """As JSON has it: NDJSON."""
        return self._json.split(data)

    def split_chunks(self, chunks: Iterable[bytes]) -> Iterator[bytes]:
        """As `StreamingKind.split_chunks`, for NDJSON."""
        return self._json.split_chunks(chunks)

    def look(self, data: bytes) -> Any:
        """As JSON has it."""
        return self._json.look(data)

    def title(self, part: Any) -> str:
        """The type of the resource, if there is such a type: other texts may be a patient's."""
        found = self._type(part)
        return found if isinstance(found, str) and found in RESOURCE_TYPES else ""

    def select(self, path: str) -> Select:
        """As JSON has it."""
        return self._json.select(path)

    def write(self, paths: Sequence[str]) -> Callable[[Sequence[Leaf | Absent]], bytes]:
        """Return the writer of a resource. Deleted values are left out, because FHIR has no null."""
        if TYPE not in paths:
            raise ValueError(f"found no {TYPE}, expected it among what is set: {TYPE}: Observation")
        write = self._json.write(paths)
        return lambda values: write([ABSENT if one is None else one for one in values])

    def nodes_of(self, data: bytes, each: str) -> Sequence[Node]:
        """Return the nodes as for JSON, with a root that keeps the index for `resolve()`."""
        nodes = self._json.nodes_of(data, each)
        if not nodes:
            return nodes
        root = IndexedRoot(nodes[0].root)
        return [Node(root, one.item if each else root) for one in nodes]

    def nodes(self, path: str) -> Find:
        """As JSON has them, and behind `resolve()` the resource to which a reference leads."""
        return compile_nodes(path)

    def value(self, node: Node) -> Leaf | Absent:
        """As JSON has it."""
        return self._json.value(node)

    def values(self, data: bytes) -> Iterable[PopulatedValue]:
        """As `ListingKind.values`. The steps start at the nearest resource: `Patient.name[0].family`."""
        return self._json.values(data, TYPE)

    def write_body(self, template: Any) -> Callable[[Any], bytes]:
        """A resource; it says which one it is."""
        write = self._json.write_body(template)
        if TYPE not in template and "$include" not in template:
            raise ValueError(f"found no {TYPE}, expected it in the body: {TYPE}: Bundle")
        return lambda body: write(without_repetitions(body))

    def time_from(self, text: str) -> str:
        """A dateTime is ISO 8601."""
        return text

    def time_to(self, text: str) -> str:
        """A dateTime of FHIR R4: one with hours needs a zone and seconds.

        Missing minutes and seconds are zero-filled. A zone is never invented: without one, the date is left.
        """
        found = _TIME.fullmatch(text)
        if found is None:
            return text
        date, minutes, seconds, zone = found.groups()
        if zone is None:
            return date
        return (
            text if seconds is not None else f"{text.removesuffix(zone)}{'' if minutes else ':00'}:00{zone}"
        )


KIND: Final = FhirDocuments()
