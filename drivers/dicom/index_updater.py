"""Keeps the query index of a DICOM source up to date with the stored objects.

The journal keeps the attributes as they were read when an object arrived, so some objects are read again. The
journal lacks unreadable attributes. Older releases also missed those after unusual private data, and decoded
ISO 2022 code extensions incorrectly. They did not record `SERIES_DETAILS`, so one object of each of their
series is read for these.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
import time
from collections.abc import Callable
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final, TypeVar

from drivers.dicom.index import ObjectIndex, remove_index
from drivers.dicom.matching import INDEXED
from drivers.dicom.wire.attributes import ATTRIBUTES
from drivers.dicom.wire.dataset import UnreadableError, read_stream
from drivers.dicom.wire.terms import PROCEDURE_STEP
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.contracts.document_transport import ArchivedDocument, DocumentArchive
from gateway.core.errors import StorageError
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.poison import PoisonInputError, isolated

_log = logging.getLogger("gateway.documents")
T = TypeVar("T")

QUICK_CHECK_S: Final = 0.1  # a check for new objects that takes longer is not repeated for each query
RETRY_S: Final = 5.0
CLEAN_S: Final = 60.0  # interval for removing deleted objects from the index
BATCH_MAX: Final = 500  # objects added to the index per transaction
_DISK_ERRORS: Final = (sqlite3.Error, StorageError, OSError)
_KEEPS_ATTRIBUTES: Final = "cannot reread a DICOM object: the index keeps its stored attributes"

READER: Final = "the query index"  # the reader's name in the audit log


class IndexUpdater:
    """Maintains the query index. The source runs `run` as a task.

    An object that cannot be indexed is skipped. It remains stored and is retried at each start.
    """

    def __init__(self, thread: DetachedWorker) -> None:
        """All index operations run on `thread`."""
        self._thread: Final = thread
        self._index: ObjectIndex | None = None
        self._added: Final = asyncio.Event()
        self._pending = 0  # objects stored since the index was last complete
        self._indexed = 0
        self._skipped = ""  # the last object that could not be indexed, and why
        self._failure = ""
        self._queries: list[asyncio.Future[None]] = []  # waiting for the next check for new objects
        self._check_at_s = 0.0

    async def query(self, work: Callable[[ObjectIndex], T]) -> T:
        """Index the objects that any source has stored so far, then run `work` on the index's thread.

        Waits while the index is being built. Raises `StorageError`.
        """
        if self._failure:
            raise StorageError(f"the query index is being rebuilt: {self._failure}")
        if self._pending or time.monotonic() >= self._check_at_s:
            checked = asyncio.get_running_loop().create_future()
            self._queries = [*(waiter for waiter in self._queries if not waiter.done()), checked]
            self._added.set()
            await checked
        if self._index is None:
            raise StorageError("the query index is not open")
        try:
            return await self._thread.run(partial(work, self._index))
        except sqlite3.Error as error:
            raise StorageError(f"the query index cannot be read: {error}") from error

    def wake(self) -> None:
        """Signal that an object was stored."""
        self._pending += 1
        self._added.set()

    async def remove(self, document: str) -> None:
        """Remove an object that is no longer stored."""
        if self._index is not None:
            await self._thread.run(partial(self._index.remove, document))

    def component(self, source: str) -> Component:
        """Return the state of the index for the health model."""
        state = ComponentState.DEGRADED if self._skipped else ComponentState.OK
        return Component(
            kind=ComponentKind.INDEX,
            name=source,
            state=ComponentState.DOWN if self._failure else state,
            reason=self._failure or self._skipped,
            pending=self._pending,
            unit="objects",
            progress=self._indexed,
        )

    async def run(self, path: Path, archive: DocumentArchive) -> None:
        """Index the stored objects, then each new one, until cancelled. A damaged index is rebuilt."""
        is_damaged = False
        while True:
            try:
                with isolated(*_DISK_ERRORS):
                    if is_damaged:
                        await self._thread.run(partial(remove_index, path))
                    self._index = await self._thread.run(partial(ObjectIndex, path))
                    await self._fill(self._index, archive)
            except (*_DISK_ERRORS, PoisonInputError) as error:
                if str(error) != self._failure:
                    _log.warning("rebuilding the DICOM query index", extra={"reason": str(error)})
                self._failure, is_damaged = str(error), True
            finally:
                index, self._index = self._index, None
                if index is not None:
                    await self._thread.run(index.close)  # a cancelled call may still be using it
            await asyncio.sleep(RETRY_S)

    async def _fill(self, index: ObjectIndex, archive: DocumentArchive) -> None:
        await self._thread.run(index.retry_skipped)
        await self._thread.run(index.upgrade)
        add_backlog = partial(self._add_next, index, archive, partial(redecode, archive), has_details=False)
        while await self._thread.run(add_backlog):  # an older release may have stored these
            pass
        await self._thread.run(lambda: index.remove_before(_oldest(archive)))
        for document in await self._thread.run(index.series_without_details):
            await self._thread.run(partial(self._add_details, index, archive, document))
        add_new = partial(self._add_next, index, archive, partial(complete, archive), has_details=True)
        clean_at_s = time.monotonic() + CLEAN_S
        while True:
            self._added.clear()
            pending, queries, began_s = self._pending, self._queries, time.monotonic()
            self._queries = []
            while await self._thread.run(add_new):
                began_s = time.monotonic()
            # The last call reads past all newer documents of other types, which can be many.
            check_s = time.monotonic() - began_s
            self._check_at_s = 0.0 if check_s < QUICK_CHECK_S else time.monotonic() + 10 * check_s
            for waiter in queries:
                if not waiter.done():
                    waiter.set_result(None)
            self._pending -= pending
            if time.monotonic() >= clean_at_s:
                await self._thread.run(lambda: index.remove_before(_oldest(archive)))
                clean_at_s = time.monotonic() + CLEAN_S
            if self._skipped and not await self._thread.run(index.has_skipped):
                self._skipped = ""
            self._failure = ""
            await wait_at_most(CLEAN_S, self._added)

    def _add_next(
        self,
        index: ObjectIndex,
        archive: DocumentArchive,
        prepare: Callable[[ArchivedDocument], ArchivedDocument],
        *,
        has_details: bool,
    ) -> int:
        """Index the next batch of objects and return their number. Blocks."""
        documents = list(islice(archive.read_archive(after=index.last()), BATCH_MAX))
        try:
            with isolated(*_DISK_ERRORS):
                index.add([prepare(document) for document in documents], has_details=has_details)
        except PoisonInputError:
            for document in documents:
                try:
                    with isolated(*_DISK_ERRORS, PoisonInputError):
                        index.add([prepare(document)], has_details=has_details)
                except PoisonInputError as error:
                    self._skip(index, document, str(error))
        self._indexed += len(documents)
        return len(documents)

    def _add_details(self, index: ObjectIndex, archive: DocumentArchive, document: str) -> None:
        """Read an indexed object again. After a failure, the next start retries it. Blocks."""
        try:
            with isolated(*_DISK_ERRORS, PoisonInputError):
                reread = _reread(archive, ArchivedDocument(id=document, fields={}))
                if reread.fields:
                    index.add_details(reread)
        except PoisonInputError as error:
            _log.warning(_KEEPS_ATTRIBUTES, extra={"document": document, "reason": str(error)})
        self._indexed += 1

    def _skip(self, index: ObjectIndex, document: ArchivedDocument, reason: str) -> None:
        index.skip(document.id, document.fields)
        if not self._skipped.endswith(reason):
            fields = {"document": document.id, "reason": reason}
            _log.warning("cannot add a DICOM object to the query index", extra=fields)
        self._skipped = f"document {document.id} is missing from the query index: {reason}"


def _oldest(archive: DocumentArchive) -> str:
    return next((document.id for document in archive.read_archive(after="")), "")


def complete(archive: DocumentArchive, document: ArchivedDocument) -> ArchivedDocument:
    """Return the document, read again if its attributes end before the series. Blocks.

    Raises `PoisonInputError` if they are unreadable, because queries would report them as empty.
    """
    if "SeriesInstanceUID" in document.fields or document.fields.get("SOPClassUID") == PROCEDURE_STEP:
        return document
    return _reread(archive, document)


def redecode(archive: DocumentArchive, document: ArchivedDocument) -> ArchivedDocument:
    """Return the document like `complete`, and also read it again unless its attributes are plain ASCII."""
    if all(text.isascii() and "\x1b" not in text for text in document.fields.values()):
        return complete(archive, document)
    return _reread(archive, document)


def _reread(archive: DocumentArchive, document: ArchivedDocument) -> ArchivedDocument:
    try:
        data_set = read_stream(lambda: archive.content(document.id, by=READER))
        fields = {name: text for name in INDEXED if (text := data_set.text(*ATTRIBUTES[name]))}
    except UnreadableError as error:
        raise PoisonInputError(str(error)) from None
    except (StorageError, ValueError) as error:
        _log.warning(_KEEPS_ATTRIBUTES, extra={"document": document.id, "reason": type(error).__name__})
        return document
    return ArchivedDocument(id=document.id, fields=fields)
