"""Runs a document source, and accepts its documents. Destinations are in `destinations`."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Final

from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import UPLINK, EndpointSpec, SourceModel
from gateway.core.contracts.document_transport import (
    AcknowledgedAtSource,
    ArchivedContent,
    ArchivedDocument,
    CommittingDestination,
    DocumentDestination,
    DocumentIntake,
    DocumentSource,
    RejectingSource,
)
from gateway.core.documents.document import Document
from gateway.core.documents.document_envelope import NO_ENVELOPE, sender_envelope
from gateway.core.errors import StorageError
from gateway.core.poison import isolated
from gateway.disk.record import Position
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.delivery.split_files import FileSplitter, Origin
from gateway.features.documents.fields import FieldReader, sanitise_label
from gateway.features.documents.records import LANE, id_text, parse_id
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.storage.rejected import StoredRejection
from gateway.features.documents.storage.repetitions import OBJECT_ID
from gateway.pipeline.plan.plugins import load_source_factory

ALWAYS_NS: Final = 1 << 62
NO_FIELDS: Final[Mapping[str, str]] = MappingProxyType({})
NO_MAPS: Final = frozenset[str]()
INLINE_BYTES_MAX: Final = 20_000  # a larger document is parsed in a worker thread
SIZE_CHECK_BYTES: Final = 200_000  # a smaller document cannot exceed the limits of maps


def apply_acknowledgement(destinations: Mapping[str, object], data: bytes, *, sender: str) -> list[str]:
    """Return the destinations that may have sent the acknowledgement `data`, and apply it if there is exactly
    one.

    If a document went to several destinations, those that match the sender's address are preferred, then
    those that are still waiting for an acknowledgement.
    """
    matches = {
        name: match
        for name, destination in destinations.items()
        if isinstance(destination, AcknowledgedAtSource)
        and (match := destination.match_acknowledgement(data, sender=sender))
    }
    ranks = {name: (match.is_same_host, match.is_open) for name, match in matches.items()}
    best = [name for name, rank in ranks.items() if rank == max(ranks.values())]
    if len(best) == 1:
        matches[best[0]].apply()
    return best


_UNANSWERED_MAX: Final = 4096  # stored documents whose source may still report its acknowledgement


def _key_of(data: bytes) -> int:
    """Return a hash that tells the documents in progress apart. Their headers have their IDs."""
    return hash((len(data), data[:512]))


class RunningSource:
    """A running source: its driver, and the intake through which the driver submits documents."""

    def __init__(
        self,
        spec: EndpointSpec[SourceModel],
        service: DocumentService,
        reader: Callable[[], FieldReader],
        translations: DocumentTranslations,
        destinations: Callable[[], Mapping[str, DocumentDestination]] = lambda: {},
        starting: Callable[[], Mapping[str, DocumentDestination]] = lambda: {},
    ) -> None:
        """`destinations` returns the running destinations by name, for acknowledgements that arrive here.

        `starting` returns those that a reload is about to start.
        """
        self._starting: Final = starting
        self._destinations: Final = destinations
        self._translations: Final = translations
        self.spec: Final = spec
        self.transport: Final[DocumentSource] = (
            UplinkSource() if spec.driver == UPLINK else load_source_factory(spec.driver)(spec.model)
        )
        self._accepted = 0
        self._refused = 0
        self._unanswered: Final[OrderedDict[int, Position]] = OrderedDict()  # by `_key_of` their content
        self._service: Final = service
        self._thread: Final = DetachedWorker("documents-in")
        self._reader: Final = reader  # returns the field reader for the current routes
        self._files: Final = FileSplitter(service, self._thread, self._inspect_blocking)

    @property
    def accepted(self) -> int:
        """The number of documents stored since the start."""
        return self._accepted + self._files.stored

    @property
    def refused(self) -> int:
        """The number of documents permanently rejected since the start."""
        transport = self.transport
        return self._refused + (transport.refused if isinstance(transport, RejectingSource) else 0)

    async def run(self) -> None:
        """Run the source's driver. See `DocumentSource.run`."""
        await self.transport.run(self)

    def close(self) -> None:
        """Close the driver and the worker thread. Call this after `run` has ended."""
        self.transport.close()
        self._thread.close()

    async def accept(
        self,
        chunks: Iterable[bytes] | bytes,
        *,
        sender: str = "",
        file_name: str = "",
        is_repetition_possible: bool = False,
        may_be_several: bool = False,
        label: str = "",
        not_to: Collection[str] = (),
        envelope: Mapping[str, str] = NO_ENVELOPE,
    ) -> None:
        """Implement `DocumentIntake.accept`. The document is not routed to the destinations in `not_to`."""
        document = await self._service.receive(self.spec.model.type, chunks, thread=self._thread)
        envelope = {**sender_envelope(sender), **envelope}
        within_ns = ALWAYS_NS if is_repetition_possible else 0
        origin = Origin(self.spec.name, sender, file_name, within_ns, not_to, envelope)
        try:
            with isolated(ValueError, StorageError, OSError):
                if may_be_several and await self._files.accept(document, self._reader().kind, origin):
                    return
                title, fields, unfit = (
                    (sanitise_label(label), NO_FIELDS, NO_MAPS)
                    if not may_be_several and self._can_skip_parsing(label)
                    else await self._inspect(document, envelope)
                )
                repeat_to = await self._require_commitments(document, {**fields, **envelope}, unfit)
                await self._service.accept(
                    document,
                    fields=fields,
                    label=title,
                    unfit=unfit,
                    repeat_to=repeat_to,
                    on_new=partial(self._on_new, _key_of(chunks)) if isinstance(chunks, bytes) else None,
                    **origin._asdict(),
                )
        except ValueError as error:
            self._refused += 1
            if not isinstance(self.transport, RejectingSource):  # such a source knows its own response
                self.record_rejection(document.data or b"", sender=sender or file_name, reason=str(error))
            self._service.require_open()[0].discard(document)
            raise
        self._accepted += 1

    async def _require_commitments(
        self, document: Document, fields: Mapping[str, str], unfit: Collection[str]
    ) -> Collection[str]:
        """Invalidate earlier commitments to an object. Return the destinations that must commit again."""
        if OBJECT_ID not in fields:
            return ()
        store, _ = self._service.require_open()
        routed = self._service.preview_routing(document.type, fields, source=self.spec.name, unfit=unfit)
        committing = {
            name: transport
            for name, transport in {**self._destinations(), **self._starting()}.items()
            if name in routed
            and isinstance(transport, CommittingDestination)
            and transport.reports_commitments
        }
        try:
            for transport in committing.values():
                await self._thread.run(
                    partial(transport.require_commitment, fields, after=store.journal.end(LANE))
                )
        except StorageError:
            store.discard(document)
            raise
        return committing.keys()

    async def resend(self, data: bytes, *, sender: str) -> None:
        """Implement `ResendingIntake.resend`: accept the document again if a destination is missing it."""
        store, _ = self._service.require_open()
        digest = (await self._thread.run(partial(Document.of, self.spec.model.type, data))).digest
        configured = (name for name, queue in store.queues.items() if queue.is_configured)
        if store.repetitions.is_missing(digest, configured):
            await self.accept(data, sender=sender, is_repetition_possible=True)

    async def accept_acknowledgement(
        self, data: bytes, *, sender: str, is_repetition_possible: bool, label: str
    ) -> bool:
        """Implement `AcknowledgementIntake.accept_acknowledgement`."""
        with isolated(ValueError):
            origins = apply_acknowledgement(self._destinations(), data, sender=sender)
        await self.accept(
            data, sender=sender, is_repetition_possible=is_repetition_possible, label=label, not_to=origins
        )
        return len(origins) == 1

    def accept_short(
        self, data: bytes, *, sender: str, label: str, then: Callable[[StorageError | None], None]
    ) -> bool:
        """Implement `DocumentIntake.accept_short`, the fast path for small documents."""
        service = self._service
        if len(data) > INLINE_BYTES_MAX or not service.has_capacity:
            return False

        def on_stored(error: StorageError | None) -> None:
            self._accepted += error is None
            then(error)

        document = service.in_memory(self.spec.model.type, data)
        try:
            title, fields, unfit = (
                (sanitise_label(label), NO_FIELDS, NO_MAPS)
                if self._can_skip_parsing(label)
                else self._inspect_blocking(document)
            )
            service.put(
                document,
                fields=fields,
                label=title,
                source=self.spec.name,
                sender=sender,
                repeated_within_ns=ALWAYS_NS,
                unfit=unfit,
                then=on_stored,
                on_new=partial(self._on_new, _key_of(data)),
            )
        except Exception:  # noqa: BLE001 - `accept` hits the same exception and reports it
            return False
        return True

    def _on_new(self, key: int, position: Position) -> None:
        self._unanswered[key] = position
        if len(self._unanswered) > _UNANSWERED_MAX:
            self._unanswered.popitem(last=False)

    def record_acknowledgement(self, data: bytes, acknowledgement: bytes) -> None:
        """Implement `ReportingIntake.record_acknowledgement`. That of a duplicate is not stored."""
        if (position := self._unanswered.pop(_key_of(data), None)) is not None:
            self._service.responses.add_acknowledgement(
                position, acknowledgement, time_ns=self._service.now_ns()
            )

    def record_rejection(
        self, data: bytes, *, sender: str, reason: str, acknowledgement: bytes = b""
    ) -> None:
        """Implement `ReportingIntake.record_rejection`."""
        self._service.rejected.add(
            StoredRejection(
                self.spec.name, self._service.now_ns(), sender, reason, len(data), data, acknowledgement
            )
        )

    def read_archive(self, *, after: str) -> Iterator[ArchivedDocument]:
        """Implement `DocumentArchive.read_archive`: yield this type's documents and their corrections."""
        start = parse_id(after) if after else (0, 0)
        for stored in self._service.documents(after=start):
            if stored.origin is None and stored.document.type == self.spec.model.type:
                yield ArchivedDocument(id=id_text(stored.position), fields=stored.fields)

    def content(self, document: str, *, by: str = "") -> Iterator[bytes]:
        """Implement `DocumentArchive.content`: audit the access and return the document's chunks."""
        content = self.locate(document, by=by)
        if content is None:
            raise StorageError(f"document {document} no longer exists")
        return content.chunks()

    def locate(self, document: str, *, by: str) -> ArchivedContent | None:
        """Implement `RandomAccessArchive.locate`: audit the access and return the document's content."""
        epoch, number = parse_id(document)
        stored = next(self._service.documents(after=(epoch, number - 1)), None)
        if stored is None or stored.position != (epoch, number):
            return None
        store, _ = self._service.require_open()
        self._service.trail.read(stored.position, source=self.spec.name, by=by)
        spool = store.spool
        return ArchivedContent(partial(spool.chunks, stored.document), spool.path_of(stored.document))

    def record_search(self, field_paths: Sequence[str], *, by: str) -> None:
        """Implement `DocumentArchive.record_search`: record a search in the audit log."""
        self._service.trail.record_search(field_paths, source=self.spec.name, by=by)

    async def record_access(
        self,
        action: str,
        *,
        by: str,
        resources: Sequence[str] = (),
        places: Sequence[str] = (),
        destination: str = "",
        documents: int = 0,
        failure: str = "",
    ) -> None:
        """Implement `AccessAudit.record_access`: record an access in the audit log."""
        details = {
            "resources": resources,
            "places": places,
            "destination": destination,
            "documents": documents,
        }
        if failure:
            details |= {"outcome": "failed", "reason": failure}
        await self._service.trail.record_access(action, source=self.spec.name, by=by, details=details)

    def _load(self, document: Document, max_bytes: int = 0) -> bytes:
        store, _ = self._service.require_open()
        return store.spool.read(document, max_bytes)

    def _can_skip_parsing(self, label: str) -> bool:
        """Return whether parsing can be skipped: the source supplied a label, and no route or map needs
        fields.
        """
        return bool(label) and not self._translations and not self._reader().paths

    async def _inspect(
        self, document: Document, envelope: Mapping[str, str]
    ) -> tuple[str, Mapping[str, str], frozenset[str]]:
        is_long = document.size_bytes > INLINE_BYTES_MAX
        if is_long or document.data is None:
            return await self._thread.run(partial(self._inspect_blocking, document, envelope))
        return self._inspect_blocking(document, envelope)

    def _inspect_blocking(
        self, document: Document, envelope: Mapping[str, str] = NO_ENVELOPE
    ) -> tuple[str, Mapping[str, str], frozenset[str]]:
        """Return a document's label, the fields that routes need, and the names of the maps that do not apply
        to it.
        """
        load = partial(self._load, document)
        label, fields = self._reader().read(document, load)
        unfit = self._translations.unfit(document, load)
        if document.size_bytes > SIZE_CHECK_BYTES and self._translations:
            routed = self._service.preview_routing(
                document.type, {**fields, **envelope}, source=self.spec.name, unfit=unfit
            )
            self._translations.check_size(
                document, load, [name for translation in routed.values() for name in translation.maps]
            )
        return label, fields, unfit


class UplinkSource:
    """A `DocumentSource` that does nothing: the uplink submits its messages itself, see
    `Documents.intake_of`.
    """

    last_error: Final = ""

    async def run(self, intake: DocumentIntake) -> None:  # noqa: ARG002 - required by the protocol
        """Wait until cancelled."""
        await asyncio.Event().wait()

    def close(self) -> None:
        """Do nothing: the uplink keeps running."""
