"""Stores the documents of a file with `split: true`, in bounded memory whatever the size of the file."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from gateway.aio.pacing import Pacer
from gateway.aio.patient_thread import PatientThread
from gateway.core.document import (
    DOCUMENT_BYTES_MAX,
    Document,
    DocumentKind,
    DocumentTooLarge,
    HeadedKind,
    NotSeveral,
    StreamingKind,
)
from gateway.core.errors import StorageError
from gateway.features.documents.router import DocumentService

BATCH_DOCUMENTS: Final = 500  # that share one disk commit
BATCH_BYTES: Final = 1 << 20

Look: TypeAlias = Callable[[Document], tuple[str, Mapping[str, str], frozenset[str]]]
"""(document) → its label, the fields that routes need, and the maps that are for other documents"""


class Origin(NamedTuple):
    """The arguments of `DocumentService.accept` that all documents of a file share."""

    source: str
    sender: str
    file_name: str
    repeated_within_ns: int
    not_to: Collection[str]


class _Part(NamedTuple):
    document: Document
    label: str
    fields: Mapping[str, str]
    unfit: frozenset[str]


class FileSplitter:
    """Splits the files of one source. A file is read twice: first to check it, then to store it."""

    def __init__(self, service: DocumentService, thread: PatientThread, look: Look) -> None:
        """`look` is called on `thread`."""
        self.stored = 0  # documents since the start
        self._service: Final = service
        self._thread: Final = thread
        self._look: Final = look
        self._digest = ""  # of a file that is stored in part
        self._done = 0  # documents of that file

    async def accept(self, whole: Document, kind: DocumentKind | None, origin: Origin) -> bool:
        """Store each document in `whole`. Return False, with nothing stored, if it is a single document.

        Raises `ValueError`, with nothing stored, if one of them is refused. After `StorageError`, a call
        with the same file continues behind the last stored document.
        """
        if kind is None or not await self._thread.run(partial(self._check, whole, kind)):
            return False
        if self._digest != whole.digest:
            self._digest, self._done = whole.digest, 0
        pieces = islice(self._pieces(whole, kind), self._done, None)
        try:
            while batch := await self._thread.run(partial(self._batch, whole.type, pieces)):
                await self._store(batch, origin)
        finally:
            self._service.opened()[0].discard(whole)
        self._digest = ""
        return True

    def _pieces(self, whole: Document, kind: DocumentKind) -> Iterator[bytes]:
        spool = self._service.opened()[0].spool
        extended: object = kind
        if isinstance(extended, StreamingKind):
            yield from extended.split_chunks(spool.chunks(whole))
        elif whole.size_bytes <= DOCUMENT_BYTES_MAX:
            yield from kind.split(spool.read(whole))
        elif not isinstance(extended, HeadedKind):  # such a file is one document
            expected = f"{DOCUMENT_BYTES_MAX} at most to split a file of type {whole.type}"
            raise DocumentTooLarge(f"found {whole.size_bytes} bytes, expected {expected}")

    def _check(self, whole: Document, kind: DocumentKind) -> bool:
        """Return whether there are several documents. Raises `ValueError` if one of them is refused."""
        count, refusal = 0, ""
        try:
            for count, piece in enumerate(self._pieces(whole, kind), 1):
                try:
                    if not refusal:
                        self._look(Document.of(whole.type, piece))
                except ValueError as error:  # the file may still turn out to be one document
                    refusal = f"document {count} of the file: {error}"
        except NotSeveral:
            return False
        if refusal and count > 1:
            raise ValueError(refusal)
        return count > 1

    def _batch(self, type_: str, pieces: Iterable[bytes]) -> list[_Part]:
        batch, size_bytes = [], 0
        for piece in islice(pieces, BATCH_DOCUMENTS):
            document = Document.of(type_, piece)
            batch.append(_Part(document, *self._look(document)))
            size_bytes += len(piece)
            if size_bytes >= BATCH_BYTES:
                break
        return batch

    async def _store(self, batch: Iterable[_Part], origin: Origin) -> None:
        """Store documents in their order, without waiting for the disk after each one."""
        service, pacer = self._service, Pacer()
        inline_bytes_max = service.opened()[0].settings.inline_bytes_max
        commits: list[asyncio.Future[StorageError | None]] = []
        try:
            for document, label, fields, unfit in batch:
                if document.size_bytes > inline_bytes_max or not service.has_room:
                    await self._count(commits)
                    await service.accept(
                        document, fields=fields, label=label, unfit=unfit, **origin._asdict()
                    )
                    self._advance()
                    continue
                commit: asyncio.Future[StorageError | None] = asyncio.get_running_loop().create_future()
                then = partial(_settle, commit)
                service.put(document, fields=fields, label=label, unfit=unfit, then=then, **origin._asdict())
                commits.append(commit)
                await pacer.pause()
        except Exception:
            await self._count(commits)
            raise
        await self._count(commits)

    async def _count(self, commits: list[asyncio.Future[StorageError | None]]) -> None:
        """Wait until these documents are on disk, and empty the list."""
        pending = commits.copy()
        commits.clear()
        for commit in pending:
            if error := await commit:
                raise error
            self._advance()

    def _advance(self) -> None:
        self._done += 1
        self.stored += 1


def _settle(commit: asyncio.Future[StorageError | None], error: StorageError | None) -> None:
    if not commit.done():
        commit.set_result(error)
