"""The gateway's part of the Query/Retrieve service: see `child/archive.py` for the DICOM process's part."""

from __future__ import annotations

import asyncio
import logging
from itertools import count
from pathlib import Path
from typing import Final

from drivers.dicom.child.channel import Message
from drivers.dicom.index_updater import IndexUpdater
from drivers.dicom.wire.terms import CANCELLED, SUCCESS
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.contracts.document_transport import AccessAudit, RandomAccessArchive
from gateway.core.errors import StorageError

_log = logging.getLogger("gateway.documents")

ARCHIVE_MESSAGES: Final = frozenset({"index", "search", "fetch", "retrieval"})
# Limit (DICOM): Time that a query or retrieval waits for the query index.
# Beyond: The status `A700`, or `A701` for a retrieval.
INDEX_TIMEOUT_S: Final = 20.0


class ArchiveRequests:
    """Handles the `ARCHIVE_MESSAGES` of one source's DICOM process."""

    def __init__(self, index: IndexUpdater, thread: DetachedWorker) -> None:
        self._index: Final = index
        self._thread: Final = thread
        self._numbers: Final = count(1)

    async def handle(self, message: Message, archive: RandomAccessArchive, folder: Path) -> Message | None:
        """Return the response to a request, or None for a notification. `folder` is for temporary files."""
        match message.get("tell") or message["ask"]:
            case "index":
                return {"reason": await self._await_index()}
            case "fetch":
                return await self._fetch(message["document"], archive, folder, by=message["by"])
            case "search":
                archive.record_search(message["places"], by=message["by"])
            case _:
                assert isinstance(archive, AccessAudit)
                await _record_retrieval(message, archive)
        return None

    async def _await_index(self) -> str:
        """Wait until the index has all stored objects. Return why it has not, or an empty string."""
        try:
            async with asyncio.timeout(INDEX_TIMEOUT_S):
                await self._index.query(lambda _index: None)
        except TimeoutError:
            return "it is busy or still being built"
        except StorageError as error:
            return str(error)
        return ""

    async def _fetch(self, document: str, archive: RandomAccessArchive, folder: Path, *, by: str) -> Message:
        """Write a stored object to a temporary file, which the DICOM process deletes."""
        path = folder / f"{document.replace('/', '-')}-{next(self._numbers)}.out"

        def write() -> bool:
            if (content := archive.locate(document, by=by)) is None:
                return False
            with path.open("wb") as file:
                file.writelines(content.chunks())
            return True

        try:
            if await self._thread.run(write):
                return {"path": str(path)}
        except (OSError, StorageError) as error:  # it stays in the index, so that no retrieval hides the gap
            path.unlink(missing_ok=True)
            return {"reason": f"it cannot be copied: {getattr(error, 'strerror', None) or error}"}
        await self._index.remove(document)
        return {"reason": "it is no longer stored"}


async def _record_retrieval(message: Message, audit: AccessAudit) -> None:
    """Audit the outcome of a C-MOVE or C-GET, and log it unless it is Success."""
    by, destination, status, sent = message["by"], message["to"], message["status"], message["sent"]
    failure = ""
    if status != SUCCESS:
        failure = f"status {status:04X}, {sent} of {message['total']} objects sent: {message['reason']}"
        level = logging.INFO if status == CANCELLED else logging.WARNING
        facts = {"by": by, "to": destination or by, "reason": failure}
        _log.log(level, "a DICOM retrieval did not end with Success", extra=facts)
    try:
        await audit.record_access("retrieve", by=by, destination=destination, documents=sent, failure=failure)
    except StorageError as error:
        _log.warning("cannot audit the outcome of a DICOM retrieval", extra={"by": by, "reason": str(error)})
