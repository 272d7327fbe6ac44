"""Applies the maps of routes: decides which documents they apply to, and produces the parts that are sent."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.aio.tasks.cancellation import CancelledAfterStoring
from gateway.aio.tasks.threads import Worker
from gateway.config.document_edits import EditStep
from gateway.config.document_models import DocumentsSpec, EndpointSpec, SourceModel
from gateway.core.contracts.document_transport import (
    ConfirmationFollows,
    OutgoingDocument,
)
from gateway.core.documents.document import Document, DocumentKind, DocumentTooLargeError, join_chunks
from gateway.core.documents.document_editing import Content
from gateway.core.documents.patients import AssignedPatients
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.map_contents import MapContents
from gateway.features.documents.omitted_segments import OmittedSegments
from gateway.features.documents.records import StoredDocument, id_text
from gateway.features.documents.route_declarations import RouteDeclarations
from gateway.features.documents.route_edits import RouteEdits
from gateway.features.documents.translation import (
    OutputPart,
    Translation,
    edited_map,
    inapplicable_maps,
    read_head,
    translate_document,
)
from gateway.pipeline.edit.consistency import may_write
from gateway.pipeline.edit.run import EditOutput
from gateway.pipeline.plan.documents import document_translator
from gateway.pipeline.translate.documents.document import DocumentTranslator
from gateway.pipeline.translate.documents.document_spec import DocumentSpec
from gateway.pipeline.translate.documents.document_zone import SourceZone

_NO_ROUTES: Final = DocumentsSpec(keep_ns=0, max_bytes=0, sources={}, destinations={}, routes=())
_DATE_ONLY: Final = "maps keep only the date of its times: set `time_zone` on the source"

_log = logging.getLogger("gateway.documents")


class DocumentTranslations:
    """The maps and edits of the current configuration. `use` replaces them when the configuration changes."""

    def __init__(self, types: Mapping[str, DocumentKind]) -> None:
        """`types` has the parser of each document type."""
        self._types: Final = types
        self._translators: dict[str, DocumentTranslator] = {}
        self._edited_maps: dict[str, str] = {}  # `edited_map` → the map, if it applies to the same documents
        self._zones = SourceZones({})
        self.edits = RouteEdits(_NO_ROUTES, types)
        self._declarations = RouteDeclarations(_NO_ROUTES, types)
        self._contents = MapContents({}, ())
        self.omitted: Final = OmittedSegments()
        self.generation = 0  # increases with each configuration
        self._worker: Worker | None = None  # None until the first translation

    def __bool__(self) -> bool:
        return bool(self._translators)

    def use(self, section: DocumentsSpec, patients: AssignedPatients | None) -> None:
        """Switch to the maps and edits of this section's routes.

        `patients` has the assignment of devices to patients.
        """
        self.generation += 1
        self._zones = SourceZones(section.sources)
        self.edits = RouteEdits(section, self._types)
        self._declarations = RouteDeclarations(section, self._types)
        self._translators = {
            name: document_translator(
                document_map,
                gateway=section.gateway,
                site=section.site,
                patients=patients,
                systems=section.systems,
            )
            for name, document_map in section.maps.items()
        }
        self._contents = MapContents(
            {name: translator.spec for name, translator in self._translators.items()},
            ((name, route.map) for route in section.routes if route.map for name in route.to),
        )
        self._edited_maps = {
            edited_map(route.map, route.edit_id): route.map
            for route in section.routes
            if route.map and route.edit and not _may_change_fit(route.edit, self._translators[route.map].spec)
        }

    def warning(self, source: str) -> str:
        """Return a source's warnings from maps. See `SourceZones.warning`."""
        return self._zones.warning(source)

    def health_warnings(self) -> list[str]:
        """Return the warnings that maps have given about sources, and those about dropped times of day."""
        return [f"source {name}: {reason}" for name, reason in sorted(self._zones.for_health)]

    def unfit(
        self, document: Document, load: Callable[[int], bytes], *, names: Iterable[str] | None = None
    ) -> frozenset[str]:
        """Return the names of the maps that do not apply to this document.

        Blocks if the document is in the spool.
        """
        candidates = self._translators if names is None else names
        unfit = inapplicable_maps(document, [(name, self._translators[name]) for name in candidates], load)
        return unfit.union(entry for entry, name in self._edited_maps.items() if name in unfit)

    def check_size(self, document: Document, load: Callable[[int], bytes], maps: Sequence[str]) -> None:
        """Raise `ValueError` if all of `maps` would reject the document because of its size. May block."""
        translators, reasons = self._translators, []
        for name in dict.fromkeys(maps):
            if name not in translators:  # the document is sent itself, or edited first
                return
            try:
                translators[name].check_size(document, load)
            except DocumentTooLargeError as error:
                reasons.append(f"map {name}: {error}")
            else:
                return
        if reasons:
            raise ValueError(reasons[0])

    async def written(
        self,
        stored: StoredDocument,
        translation: Translation,
        chunks: Callable[[], Iterator[bytes]],
        *,
        needs_topic: bool = True,
        destination: str = "",
        edited: Mapping[str, Sequence[EditOutput]],
    ) -> dict[int, OutgoingDocument]:
        """Translate a document and return the parts to send, by key.

        `chunks()` yields the document's content. `edited` has the results of `RouteEdits.parts`, by entry of
        the translation. Raises the same errors as `translation.translate_document`.
        """
        if self._worker is None:
            self._worker = Worker("documents-maps")
        return await self._worker.run(
            partial(
                self._written,
                stored,
                translation,
                self._translators,
                chunks,
                needs_topic=needs_topic,
                edited=edited,
                contents=self._contents,
                destination=destination,
            )
        )

    def close(self) -> None:
        """Stop the worker thread. Call this after all sending has ended."""
        if self._worker is not None:
            self._worker.close()
            self._worker = None

    def _written(
        self,
        stored: StoredDocument,
        translation: Translation,
        translators: Mapping[str, DocumentTranslator],
        chunks: Callable[[], Iterator[bytes]],
        *,
        needs_topic: bool,
        edited: Mapping[str, Sequence[EditOutput]],
        contents: MapContents,
        destination: str,
    ) -> dict[int, OutgoingDocument]:
        def load(bytes_min: int) -> bytes:
            return join_chunks(chunks(), bytes_min)

        document, malformed = stored.document, set[str]()
        zone = self._zones.for_source(stored.source)._replace(on_malformed=malformed.add)
        complete = self.edits.completion(stored.source, document.type)
        messages = translate_document(
            document,
            translation,
            translators,
            load,
            zone,
            needs_topic=needs_topic,
            edit=lambda entry: edited.get(entry, ()),
            complete=complete,
            on_mapped=partial(self.omitted.count, contents, destination),
            declared=partial(self._declarations.declared, stored, load, destination),
        )
        self.omitted.count_times(destination, len(malformed))
        types = contents.of_destination(destination).resource_types
        return {key: self._outgoing(stored, message, chunks, types) for key, message in messages.items()}

    def _outgoing(
        self,
        stored: StoredDocument,
        message: OutputPart,
        chunks: Callable[[], Iterator[bytes]],
        written_types: frozenset[str],
    ) -> OutgoingDocument:
        document, number, edited = message.document, message.number, message.edited
        label, file_name = stored.label, stored.file_name
        if document is not stored.document:
            content = edited.content if edited else Content.of(document.data or b"")  # a map's is in memory
            chunks, stem = content.chunks, file_name.rpartition(".")[0] or file_name
            label, _ = FieldReader(self._types.get(document.type), ()).read(
                document, partial(read_head, content)
            )
            if edited is None:
                file_name = stem and f"{stem}.{document.type}"
            elif edited.suffix:
                file_name = (stem or document.type) + edited.suffix
        return OutgoingDocument(
            id=f"{id_text(stored.position).replace('/', '-')}-{number}",
            origin=f"{id_text(stored.id)}-{number}",
            document=document,
            label=label,
            file_name=file_name,
            original_digest=stored.document.digest if edited else "",
            has_edited_input=message.has_edited_input,
            written_types=written_types,
            may_be_repeated=False,
            chunks=chunks,
            topic=message.topic,
        )


def _may_change_fit(steps: Sequence[EditStep], spec: DocumentSpec) -> bool:
    """Return whether a map may apply to an edited document although it does not apply to the original."""
    if spec.one_of or (spec.each and any(step.insert or step.python for step in steps)):
        return True
    return any(may_write(step, path) for step in steps for path in dict(spec.when))


class PartialDelivery:
    """The delivery of a document as several parts in sequence.

    After an interruption, only the rest is sent.
    """

    def __init__(
        self, parts: Mapping[int, OutgoingDocument], *, may_be_repeated: bool, generation: int = 0
    ) -> None:
        """`may_be_repeated` is true if a crash left it unknown how many parts have arrived."""
        self._waiting: Final = dict(parts)
        self.generation = generation  # the `DocumentTranslations.generation` that wrote the parts
        self._numbers: Final = frozenset(parts)
        self._total: Final = len(parts)
        self._rejected: Final[dict[int, tuple[str, OutgoingDocument]]] = {}
        self._tried = set(parts) if may_be_repeated else set[int]()
        # waiting parts whose confirmation is pending
        self._unconfirmed: Final[dict[int, ConfirmationFollows]] = {}

    def updated(self, parts: Mapping[int, OutgoingDocument], generation: int) -> PartialDelivery:
        """Return the delivery that continues with the parts that a new configuration has written.

        Delivered parts are not sent again, unless the keys of the parts have changed.
        """
        if parts.keys() != self._numbers:
            return PartialDelivery(parts, may_be_repeated=bool(self._tried), generation=generation)
        self.generation = generation
        self._waiting.update({number: parts[number] for number in self._waiting})
        self._rejected.update({number: (why, parts[number]) for number, (why, _) in self._rejected.items()})
        return self

    async def send(self, send: Callable[[OutgoingDocument], Awaitable[str | None]]) -> str | None:
        """Send all remaining parts with `send`, and return or raise like `DocumentDestination.send`.

        A rejected part does not stop the others.
        """
        if self.is_tried:  # the queue was held because of rejected parts, and an operator has released it
            self._waiting.update((number, part) for number, (_, part) in self._rejected.items())
            self._rejected.clear()
        for number, part in list(self._waiting.items()):
            if number in self._unconfirmed:
                continue
            may_be_repeated = number in self._tried
            self._tried.add(number)
            try:
                rejection = await send(msgspec.structs.replace(part, may_be_repeated=may_be_repeated))
            except CancelledAfterStoring:
                stored = {
                    number,
                    *(key for key, confirmation in self._unconfirmed.items() if confirmation.is_stored()),
                }
                if self._rejected or self._waiting.keys() - stored:
                    # not all parts of the document are stored
                    raise asyncio.CancelledError from None
                raise
            except ConfirmationFollows as later:
                self._unconfirmed[number] = later
            else:
                self._record_result(number, rejection)
        if self._unconfirmed:
            parts = list(self._unconfirmed.values())
            raise ConfirmationFollows(
                self._confirm(),
                is_stored=lambda: (
                    not self._rejected and all(confirmation.is_stored() for confirmation in parts)
                ),
            )
        return self._rejection_reason()

    async def _confirm(self) -> str | None:
        """Wait for all confirmations. Parts whose confirmation fails stay waiting and are resent."""
        numbers, responses = (
            list(self._unconfirmed),
            [confirmation.answer for confirmation in self._unconfirmed.values()],
        )
        self._unconfirmed.clear()
        failures = []
        for number, result in zip(
            numbers, await asyncio.gather(*responses, return_exceptions=True), strict=True
        ):
            if isinstance(result, BaseException):
                failures.append(result)
            else:
                self._record_result(number, result)
        if failures:
            raise failures[0]
        return self._rejection_reason()

    def _record_result(self, number: int, rejection: str | None) -> None:
        part = self._waiting.pop(number)
        if rejection is not None:
            self._rejected[number] = rejection, part

    def _rejection_reason(self) -> str | None:
        if not self._rejected:
            return None
        first, _ = next(iter(self._rejected.values()))
        return first if self._total == 1 else f"{len(self._rejected)} of {self._total} parts: {first}"

    @property
    def unsent(self) -> list[OutgoingDocument]:
        """The parts that have not been delivered."""
        return [*self._waiting.values(), *(part for _, part in self._rejected.values())]

    @property
    def is_tried(self) -> bool:
        """Whether every part has been delivered or rejected."""
        return not self._waiting

    @property
    def delivered(self) -> tuple[int, ...]:
        """The keys of the parts that have been delivered."""
        return tuple(sorted(self._numbers.difference(self.left)))

    @property
    def left(self) -> tuple[int, ...]:
        """The keys of the parts that have not been delivered."""
        return tuple(sorted({*self._waiting, *self._rejected}))


class SourceZones:
    """The zones of one configuration. Each warning is logged once per source and kept for the status."""

    def __init__(self, sources: Mapping[str, EndpointSpec[SourceModel]]) -> None:
        self._names: Final = {name: source.model.time_zone for name, source in sources.items()}
        # The map thread replaces these tuples while the event loop reads them.
        self._warnings: Final[dict[str, tuple[str, ...]]] = {}
        self.for_health = frozenset[tuple[str, str]]()  # (source, reason)

    def for_source(self, source: str) -> SourceZone:
        """Return the zone of a source. A source that was removed from the configuration has none."""
        return SourceZone(
            self._names.get(source),
            warn=partial(self._warn, source, effect="; formats that require a zone get only the date"),
            on_date_only=partial(self._report, source, _DATE_ONLY),
            on_map_warning=partial(self._on_map_warning, source),
        )

    def warning(self, source: str) -> str:
        """Return why times from a source have no zone and what maps warn about, or an empty string."""
        return "; ".join(self._warnings.get(source, ()))

    def _report(self, source: str, reason: str) -> None:
        if source in self._names:
            self.for_health |= {(source, reason)}

    def _on_map_warning(self, source: str, reason: str) -> None:
        self._warn(source, reason)
        self._report(source, reason)

    def _warn(self, source: str, reason: str, effect: str = "") -> None:
        reasons = self._warnings.get(source, ())
        if reason not in reasons:
            self._warnings[source] = (*reasons, reason)
            _log.warning("documents: source %s: %s%s", source, reason, effect)
