"""Stores the documents of a file with `split: true`, in bounded memory whatever the size of the file."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.tasks.pacing import Pacer
from gateway.aio.tasks.waiting import set_result_unless_done
from gateway.core.documents.document import (
    DOCUMENT_BYTES_MAX,
    Document,
    DocumentKind,
    DocumentTooLargeError,
    HeadedKind,
    SingleDocumentError,
    StreamingKind,
)
from gateway.core.errors import StorageError
from gateway.features.documents.delivery.router import DocumentService

BATCH_DOCUMENTS: Final = 500  # documents per disk commit
BATCH_BYTES: Final = 1 << 20

Inspect: TypeAlias = Callable[[Document], tuple[str, Mapping[str, str], frozenset[str]]]
"""A function that returns a document's label, the fields that routes need, and the maps that do not apply."""


class Origin(NamedTuple):
    """The arguments of `DocumentService.accept` that all documents of a file share."""

    source: str
    sender: str
    file_name: str
    repeated_within_ns: int
    not_to: Collection[str]
    envelope: Mapping[str, str]


class _Part(NamedTuple):
    document: Document
    label: str
    fields: Mapping[str, str]
    unfit: frozenset[str]


class FileSplitter:
    """Splits the files of one source. A file is read twice: first to check it, then to store it."""

    def __init__(self, service: DocumentService, thread: DetachedWorker, inspect: Inspect) -> None:
        """`inspect` is called on `thread`."""
        self.stored = 0  # documents stored since the start
        self._service: Final = service
        self._thread: Final = thread
        self._inspect: Final = inspect
        self._digest = ""  # digest of a partly stored file
        self._done = 0  # documents of that file that are already stored

    async def accept(self, file: Document, kind: DocumentKind | None, origin: Origin) -> bool:
        """Store each document in `file`. Return False, with nothing stored, if it is a single document.

        Raises `ValueError`, with nothing stored, if one of the documents is rejected. After a `StorageError`,
        a call with the same file resumes after the last stored document.
        """
        if kind is None or not await self._thread.run(partial(self._check, file, kind)):
            return False
        if self._digest != file.digest:
            self._digest, self._done = file.digest, 0
        contents = islice(self._split(file, kind), self._done, None)
        try:
            while batch := await self._thread.run(partial(self._batch, file.type, contents)):
                await self._store(batch, origin)
        finally:
            self._service.require_open()[0].discard(file)
        self._digest = ""
        return True

    def _split(self, file: Document, kind: DocumentKind) -> Iterator[bytes]:
        spool = self._service.require_open()[0].spool
        extended: object = kind
        if isinstance(extended, StreamingKind):
            yield from extended.split_chunks(spool.chunks(file))
        elif file.size_bytes <= DOCUMENT_BYTES_MAX:
            yield from kind.split(spool.read(file))
        elif not isinstance(extended, HeadedKind):  # such a file is one document
            expected = f"at most {DOCUMENT_BYTES_MAX} to split a file of type {file.type}"
            raise DocumentTooLargeError(f"found {file.size_bytes} bytes, expected {expected}")

    def _check(self, file: Document, kind: DocumentKind) -> bool:
        """Return whether the file contains anything else than one whole document.

        Raises `ValueError` if one of them is rejected.
        """
        count, rejection, content = 0, "", b""
        try:
            for count, content in enumerate(self._split(file, kind), 1):
                try:
                    if not rejection:
                        self._inspect(Document.of(file.type, content))
                except ValueError as error:  # the file may still turn out to be one document
                    rejection = f"document {count} of the file: {error}"
        except SingleDocumentError:
            return False
        is_split = count > 1 or 0 < len(content) < file.size_bytes
        if rejection and is_split:
            raise ValueError(rejection)
        return is_split

    def _batch(self, type_: str, contents: Iterable[bytes]) -> list[_Part]:
        batch, size_bytes = [], 0
        for content in islice(contents, BATCH_DOCUMENTS):
            document = Document.of(type_, content)
            batch.append(_Part(document, *self._inspect(document)))
            size_bytes += len(content)
            if size_bytes >= BATCH_BYTES:
                break
        return batch

    async def _store(self, batch: Iterable[_Part], origin: Origin) -> None:
        """Store documents in order, without waiting for the disk after each one."""
        service, pacer = self._service, Pacer()
        inline_bytes_max = service.require_open()[0].settings.inline_bytes_max
        commits: list[asyncio.Future[StorageError | None]] = []
        try:
            for document, label, fields, unfit in batch:
                if document.size_bytes > inline_bytes_max or not service.has_capacity:
                    await self._await_commits(commits)
                    await service.accept(
                        document, fields=fields, label=label, unfit=unfit, **origin._asdict()
                    )
                    self._advance()
                    continue
                commit: asyncio.Future[StorageError | None] = asyncio.get_running_loop().create_future()
                on_committed = partial(set_result_unless_done, commit)
                service.put(
                    document, fields=fields, label=label, unfit=unfit, then=on_committed, **origin._asdict()
                )
                commits.append(commit)
                await pacer.pause()
        except Exception:
            await self._await_commits(commits)
            raise
        await self._await_commits(commits)

    async def _await_commits(self, commits: list[asyncio.Future[StorageError | None]]) -> None:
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
