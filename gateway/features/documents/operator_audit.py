"""Audit log of operator actions on documents: one record for the request and one for its outcome.

Records contain no patient data.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final, Literal

import msgspec

from gateway.core.clock import Clock
from gateway.core.formatting import rfc3339
from gateway.core.tasks import RunInThread
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.features.documents.api import ContentRequest, DocumentRequest
from gateway.features.documents.records import id_text
from gateway.features.documents.storage.decisions import Decision
from gateway.features.documents.storage.disk_reserve import DiskReserve
from gateway.features.documents.storage.search import DocumentQuery

_ON_FULL_DISK: Final = frozenset({"delete", "forget", "search", "show"})  # needed to free space


class DocumentAuditRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One step of a request, stored as one line of JSON in `audit/documents-*`."""

    time: str
    by: str
    peer: str = ""  # the client's address
    did: str
    destination: str
    outcome: Literal["asked", "done", "failed"]
    why: str = ""
    ids: tuple[str, ...] = ()
    since: str = ""
    until: str = ""
    types: tuple[str, ...] = ()
    # field paths searched; the search texts are omitted as possible patient data
    places: tuple[str, ...] = ()
    documents: int = 0  # number of documents affected
    reason: str = ""  # why it failed
    ignore_routes: bool = False  # the options of a retry or replay
    allow_outdated: bool = False
    with_later_versions: bool = False
    sent_unrouted: tuple[str, ...] = ()  # document IDs
    sent_outdated: tuple[str, ...] = ()
    held_back: tuple[str, ...] = ()


class DocumentAudit:
    """Writes operator actions on documents to the audit log. For use on the event loop."""

    def __init__(
        self,
        filesystem: FileSystem,
        state: Path,
        *,
        clock: Clock,
        run_in_thread: RunInThread,
        reserve: DiskReserve | None = None,
    ) -> None:
        self._reserve: Final = reserve
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        self._series: Final = Series(filesystem, state / "audit", "documents")

    async def open(self) -> None:
        """Open the audit log. Raises `StorageError`."""

        def open_series() -> None:
            self._series.open()

        await self._run_in_thread(open_series)

    async def write(
        self,
        request: DocumentRequest,
        outcome: Literal["asked", "done", "failed"],
        *,
        documents: int = 0,
        decisions: Sequence[Decision] = (),
        reason: str = "",
        affected: Sequence[Position] = (),
    ) -> None:
        """Record a step of a queue action. The record is on disk when this returns. Raises `StorageError`.

        `affected` has the documents that it has discarded or dead-lettered, so that their history shows it.
        """
        line = self._line(request.query, by=request.by, did=request.action, outcome=outcome)
        await self._append(
            msgspec.structs.replace(
                line,
                ids=tuple(map(id_text, affected)) or line.ids,
                destination=request.destination,
                why=request.why,
                peer=request.peer,
                documents=documents,
                ignore_routes=request.overrides.ignores_routes,
                allow_outdated=request.overrides.sends_outdated,
                with_later_versions=request.overrides.adds_later_versions,
                sent_unrouted=tuple(item.id for item in decisions if item.is_sent and item.is_unrouted),
                sent_outdated=tuple(item.id for item in decisions if item.is_sent and item.is_outdated),
                held_back=tuple(item.id for item in decisions if not item.is_sent and item.is_outdated),
                reason=reason,
            )
        )

    async def write_search(
        self, query: DocumentQuery, *, by: str, peer: str = "", outcome: Literal["asked", "failed"] = "asked"
    ) -> None:
        """Record a search in document content, whether allowed or denied. Durable like `write`."""
        line = self._line(query, by=by, did="search", outcome=outcome)
        await self._append(msgspec.structs.replace(line, peer=peer))

    async def write_access(
        self, request: ContentRequest, outcome: Literal["done", "failed"], *, reason: str = ""
    ) -> None:
        """Record an access to a document's content, whether allowed or denied.

        The record is on disk when this returns. Raises `StorageError`.
        """
        line = self._line(DocumentQuery(ids=(request.id,)), by=request.by, did="show", outcome=outcome)
        await self._append(msgspec.structs.replace(line, why=request.why, peer=request.peer, reason=reason))

    async def write_record(self, record: DocumentAuditRecord) -> None:
        """Write a record with the current time. Durable like `write`."""
        await self._append(msgspec.structs.replace(record, time=rfc3339(self._clock.wall_ns())))

    def _line(
        self, query: DocumentQuery, *, by: str, did: str, outcome: Literal["asked", "done", "failed"]
    ) -> DocumentAuditRecord:
        return DocumentAuditRecord(
            time=rfc3339(self._clock.wall_ns()),
            by=by,
            did=did,
            destination=query.destination,
            outcome=outcome,
            ids=tuple(map(id_text, query.ids)),
            since=rfc3339(query.since_ns) if query.since_ns else "",
            until=rfc3339(query.until_ns) if query.until_ns < 1 << 63 else "",
            types=query.types,
            places=tuple(query.where),
        )

    async def _append(self, line: DocumentAuditRecord) -> None:
        data, reserve = msgspec.json.encode(line) + b"\n", self._reserve
        if reserve is not None and line.did in _ON_FULL_DISK:
            await self._run_in_thread(lambda: reserve.append(self._series, data))
        else:
            await self._run_in_thread(lambda: self._series.append(data, sync=True))

    def close(self) -> None:
        """Close the audit file."""
        self._series.close()
