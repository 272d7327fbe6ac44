"""The stored objects as searches and retrievals see them: their index, their content and the audit log."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, NamedTuple, TypeVar

from drivers.dicom.index import ObjectIndex
from drivers.dicom.index_updater import IndexUpdater
from gateway.aio.http.server_session import RequestError
from gateway.core.contracts.document_transport import AccessAudit, RandomAccessArchive

T = TypeVar("T")

# Limit (DICOMweb): Time that a search or retrieval waits for the query index.
# Beyond: Status 503, with Retry-After.
INDEX_TIMEOUT_S: Final = 30.0


class Holdings(NamedTuple):
    """Access to the stored objects."""

    updater: IndexUpdater
    archive: RandomAccessArchive
    audit: AccessAudit

    async def query(self, work: Callable[[ObjectIndex], T]) -> T:
        """Run `work` on the up-to-date index. Raises `RequestError` or `StorageError`."""
        try:
            async with asyncio.timeout(INDEX_TIMEOUT_S):
                return await self.updater.query(work)
        except TimeoutError:
            raise RequestError(503, "the query index is busy or still being built: try again later") from None
