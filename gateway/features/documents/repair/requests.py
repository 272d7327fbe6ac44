"""Handles searches, requests for responses, and corrections."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from functools import partial
from typing import Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.config.document_models import DocumentsSpec
from gateway.config.parsing.scalars import choice
from gateway.core.documents.clinical_identity import PatientIdentity
from gateway.core.documents.document import DocumentKind
from gateway.core.documents.document_subjects import Subject
from gateway.core.errors import GatewayError, StorageError
from gateway.core.formatting import rfc3339
from gateway.core.poison import isolated
from gateway.disk.record import Position
from gateway.features.documents.delivery.commit_wait import wait_readable
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.operations import DocumentOperationError
from gateway.features.documents.operator_audit import DocumentAudit
from gateway.features.documents.records import LANE, StoredDocument, id_text
from gateway.features.documents.repair.access import RepairAccess, User, audited_paths
from gateway.features.documents.repair.copies import CopySender
from gateway.features.documents.repair.image_register import ImageRegister
from gateway.features.documents.repair.patient_index import Hits, PatientIndex
from gateway.features.documents.repair.payloads import (
    Correction,
    CorrectionResult,
    FoundDocuments,
    ReceiverResponse,
    ReceiverResponses,
    RejectedMessage,
    RejectedMessages,
    SentAcknowledgement,
)
from gateway.features.documents.repair.studies import Studies, study_view
from gateway.features.documents.repair.study_requests import StudyRequests
from gateway.features.documents.requests import DocumentRequests
from gateway.features.documents.resending.subjects import SubjectReader
from gateway.features.documents.storage.rejected import StoredRejection
from gateway.features.documents.storage.responses import SENDER
from gateway.features.documents.storage.search import DocumentQuery
from gateway.features.documents.storage.side_database import Gaps, gaps_of
from gateway.features.documents.views import document_view

_log = logging.getLogger("gateway.documents")

BATCHES_PER_REQUEST: Final = 10  # of the index; the client then shows the progress and asks again


class RepairRequests:
    """For use on the event loop. Methods raise `ValueError` for a bad request, or `GatewayError`."""

    def __init__(
        self,
        service: DocumentService,
        documents: DocumentRequests,
        *,
        audit: DocumentAudit,
        types: Mapping[str, DocumentKind],
        section: Callable[[], DocumentsSpec | None],
    ) -> None:
        """`section` returns the active configuration."""
        self._service: Final = service
        self._documents: Final = documents
        self._operations: Final = documents.operations
        self._access: Final = RepairAccess(audit, section)
        self._types: Final = types
        self._store: Final = service.require_open()[0]
        self._reader: Final = SubjectReader(types, self._store.spool)
        self._indexer: Final = Worker("documents-index")
        self._index: Final = PatientIndex(self._store.directory, self._records_after, self._subjects)
        self._register: Final = ImageRegister(self._store.directory, self._reader)
        self._store.observers.append(self._register.add_record)
        self._studies: Final = Studies(
            service,
            self._operations,
            reader=self._reader,
            index=self._index,
            register=self._register,
            indexer=self._indexer,
        )
        self.study_requests: Final = StudyRequests(
            service,
            self._operations,
            self._studies,
            access=self._access,
            types=types,
            repairing=self._repairing,
        )
        self._copies: Final = CopySender(self._operations)
        self._repair_lock: Final = asyncio.Lock()
        self._is_closed = False
        self._is_writing_rejected = False
        self._has_rejected_error = False

    async def run(self) -> None:
        """Write the buffered responses and images, and follow the retention of documents, until cancelled."""
        pruned: Gaps = ()
        while True:
            await asyncio.sleep(1)
            gaps = gaps_of(self._store.journal.segments(LANE))
            await self._service.responses.maintain(gaps, self._store.settings.max_bytes)
            self._maintain_rejected()
            if self._register.has_buffered:
                self._indexer.submit(self._register.flush, done=lambda _: None, failed=_warn_register)
            if gaps != pruned:
                pruned = gaps
                for part in (self._index, self._store.step_results):
                    self._indexer.submit(partial(part.prune, gaps), done=lambda _: None, failed=_warn)
                self._indexer.submit(
                    partial(self._register.prune, gaps), done=lambda _: None, failed=_warn_register
                )

    def close(self) -> None:
        """Interrupt indexing and close the index. Call this before the document service stops."""
        self._is_closed = True
        self._indexer.close()
        self._index.close()
        self._store.observers.remove(self._register.add_record)
        try:
            self._register.close()
        except StorageError as error:
            _warn_register(error)

    # Searching

    async def find(
        self, text: str, query: DocumentQuery, limit: int, user: User, *, groups_studies: bool = False
    ) -> FoundDocuments:
        """Return the documents of `query` that have the text as a name, as a number, or in the label."""
        record = self._access.record(
            user, "search", destination=query.destination, places=("patient", *query.where)
        )
        await self._access.authorise(user, record)
        if not text.strip():
            raise ValueError("text: found nothing, expected a name or a number")
        self._documents.check_field_paths(query)
        hits = await self._search(text)
        if hits is None:
            return FoundDocuments(indexing=await self._indexer.run(self._index.size))
        query = msgspec.structs.replace(query, text=text, text_ids=tuple(hits.ids))
        if groups_studies:
            rows, has_more = await self._studies.page(query, limit=limit)
            matches = [row[0] for row in rows]
        else:
            matches, has_more = await self._operations.page(query, limit=limit)
            rows = [[match] for match in matches]
        ids = [match.id for match in matches]
        patients = await self._indexer.run(partial(self._index.patients_of, ids))
        await self._access.write(record, "done", ids=tuple(map(id_text, ids)), documents=sum(map(len, rows)))
        return FoundDocuments(
            documents=tuple(map(document_view, matches)),
            patients={id_text(id_): tuple(filter(None, map(_describe, patients[id_]))) for id_ in ids},
            studies={id_text(row[0].id): study_view(row) for row in rows if len(row) > 1},
            next=id_text(ids[-1]) if has_more else None,
            unreadable=hits.unreadable,
        )

    async def _search(self, text: str) -> Hits | None:
        end = self._store.journal.end(LANE)
        await wait_readable(self._store)
        for _ in range(BATCHES_PER_REQUEST):
            if (hits := await self._indexer.run(partial(self._index.search, text, upto=end))) is not None:
                return hits
        return None

    def _records_after(self, position: Position) -> Iterator[StoredDocument]:
        for stored in self._store.documents(after=position):
            if self._is_closed:
                raise StorageError("the documents service has stopped")
            yield stored

    def _subjects(self, stored: StoredDocument) -> Sequence[Subject] | None:
        try:
            with isolated(ValueError, StorageError):
                return self._reader.read(stored, needs_all_numbers=True)
        except (ValueError, StorageError):  # each search reports how many there are
            return None

    # Responses

    async def responses(self, id_: Position, user: User) -> ReceiverResponses:
        """Return the responses of a document's receivers."""
        record = self._access.record(user, "responses", ids=(id_text(id_),))
        await self._access.authorise(user, record)
        await self._operations.get(id_)

        def read() -> ReceiverResponses:
            stored, left_out = self._service.responses.read(id_)
            responses = [
                ReceiverResponse(destination=name, time=rfc3339(time_ns), text=_indented(text))
                for name, time_ns, text in stored
                if name != SENDER
            ]
            sent = (
                SentAcknowledgement(time=rfc3339(time_ns), text=_as_lines(text))
                for name, time_ns, text in stored
                if name == SENDER
            )
            reported = {response.destination for response in stored}
            responses += [  # from plug-ins and earlier releases
                ReceiverResponse(destination=refusal.destination, time=None, text=refusal.text)
                for refusal in self._documents.refusals(id_text(id_))
                if refusal.destination not in reported
            ]
            return ReceiverResponses(
                responses=tuple(responses), left_out=left_out, acknowledgement=next(sent, None)
            )

        result = await self._service.finder.run(read)
        await self._access.write(record, "done")
        return result

    async def rejected(self, user: User) -> RejectedMessages:
        """Return the latest messages that the sources have rejected."""
        record = self._access.record(user, "rejections")
        await self._access.authorise(user, record)
        stored = await self._service.finder.run(
            partial(self._service.rejected.read, self._retained_since_ns())
        )
        await self._access.write(record, "done", documents=len(stored))
        return RejectedMessages(messages=tuple(map(_rejected_message, stored)))

    def _retained_since_ns(self) -> int:
        return self._service.now_ns() - self._store.settings.keep_ns

    def _maintain_rejected(self) -> None:
        """Write and expire rejected messages in the background. A failure is logged once, and retried."""

        def finish(error: BaseException | None) -> None:
            if error is not None and not self._has_rejected_error:
                _log.warning("cannot store rejected messages", extra={"reason": str(error)})
            self._has_rejected_error, self._is_writing_rejected = error is not None, False

        rejected, since_ns = self._service.rejected, self._retained_since_ns()
        if not self._is_writing_rejected and rejected.is_due(since_ns):
            self._is_writing_rejected = True
            self._service.finder.submit(partial(rejected.maintain, since_ns), done=finish, failed=finish)

    # Corrections

    @asynccontextmanager
    async def _repairing(self) -> AsyncIterator[None]:
        """Run one repair at a time, and keep its copies from displacing the documents that it still needs."""
        async with self._repair_lock:
            retention = self._store.journal.retention
            with nullcontext() if retention is None else retention.suspended():
                yield

    async def correct(self, id_: Position, correction: Correction, user: User) -> CorrectionResult:
        """Compare a document with its corrected copy, and send that if `correction.send` is true."""
        # most gateways never need the comparison
        from gateway.features.documents.repair.corrections import corrected_copy, store_copy

        name = correction.destination
        record = self._access.record(user, "correct" if correction.send else "show", ids=(id_text(id_),))
        await self._access.authorise(user, record)
        section = self._access.section()
        if name not in section.destinations:
            raise ValueError(f"destination: found {name!r}, expected {choice(name, section.destinations)}")
        if correction.study:
            return await self.study_requests.correct(
                id_, correction, msgspec.structs.replace(record, destination=name)
            )
        try:
            build = partial(corrected_copy, section, self._types, correction)
            copy = await self._operations.with_stored(id_, build)
        except ValueError:  # even this tells something about the content
            await self._access.write(record, "failed", reason="the correction does not apply")
            raise
        record = msgspec.structs.replace(record, destination=name, places=audited_paths(correction))
        await self._access.write(record, "asked" if correction.send else "done")
        if not correction.send:
            newer = await self._copies.newer_copy(copy.original, name)
            warnings = (*([_undoes(newer, name)] if newer else ()), *copy.difference.warnings)
            return msgspec.structs.replace(copy.difference, replaces=newer, warnings=warnings)
        try:
            async with self._repairing():
                await self._copies.check_not_waiting(id_, name)
                if (newer := await self._copies.newer_copy(copy.original, name)) not in {
                    "",
                    correction.replaces,
                }:
                    raise DocumentOperationError(
                        f"{_undoes(newer, name)}. To undo them, use `--replace {newer}`, or compare again in "
                        "the console"
                    )
                copy_id = await store_copy(
                    self._service, self._types[copy.original.document.type], copy.original, copy.content, name
                )
                record = msgspec.structs.replace(record, ids=(*record.ids, id_text(copy_id)))
                obstacle = (await self._copies.send({copy_id: id_}, name)).get(copy_id, "")
        except GatewayError as error:
            await self._access.write(record, "failed", reason=str(error))
            raise
        await self._access.write(
            record, "failed" if obstacle else "done", reason=obstacle, documents=int(not obstacle)
        )
        done = f"the copy {id_text(copy_id)} is " + (
            f"stored, but not sent: {obstacle}" if obstacle else f"queued for {name}"
        )
        return msgspec.structs.replace(
            copy.difference, copy=id_text(copy_id), is_queued=not obstacle, done=done
        )


def _undoes(newer: str, name: str) -> str:
    return f"this would undo the changes of the copy {newer} for {name}: correct that copy to keep them"


def _warn(error: BaseException) -> None:
    _log.warning("cannot remove deleted documents from an index", extra={"reason": str(error)})


def _warn_register(error: BaseException) -> None:
    _log.warning("cannot update the image counts of studies", extra={"reason": str(error)})


def _describe(patient: PatientIdentity) -> str:
    """Return a patient's main name and number, such as `Miller Ann, 4711 (HOSP)`."""
    parts = [" ".join(name.replace("^", " ").split()) for name in patient.names[:1]]
    for number in patient.identifiers[:1]:
        authority = number.authority or number.authority_id
        parts.append(f"{number.value} ({authority})" if authority else number.value)
    return ", ".join(parts)


def _rejected_message(stored: StoredRejection) -> RejectedMessage:
    return RejectedMessage(
        source=stored.source,
        time=rfc3339(stored.time_ns),
        sender=stored.sender,
        reason=stored.reason,
        size_bytes=stored.size_bytes,
        text=_as_lines(stored.content.decode(errors="backslashreplace")),
        is_truncated=len(stored.content) < stored.size_bytes,
        acknowledgement=_as_lines(stored.acknowledgement.decode(errors="backslashreplace")),
    )


def _as_lines(message: str) -> str:
    return message.replace("\r\n", "\n").replace("\r", "\n").rstrip("\n")


def _indented(response: str) -> str:
    """Indent a JSON body that follows a status line."""
    status, _, body = response.partition("\n")
    try:
        return f"{status}\n{msgspec.json.format(body, indent=2)}"
    except (msgspec.DecodeError, RecursionError):  # any other body is shown as it is
        return response
