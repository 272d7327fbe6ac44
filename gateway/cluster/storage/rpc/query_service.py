"""The `Query` method of the gRPC `StorageService`: finds entries by label in this member's index."""

from __future__ import annotations

import asyncio
from typing import Final

from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.entries import decode_details
from gateway.cluster.storage.entry_messages import build_entry, range_bounds
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE
from gateway.cluster.storage.paused_copies import mark_page
from gateway.cluster.storage.rpc.calls import Call
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.storage.search.queries import Query

WAIT_S: Final = 10.0  # maximum wait for the index; a client's deadline can shorten it


class QueryService:
    """Implements the `Query` method. `StorageService` implements the other methods."""

    descriptor: Final = messages.DESCRIPTOR.services_by_name["StorageService"]

    def __init__(self, indexer: Indexer, *, dropped_copies: DroppedCopies | None = None) -> None:
        self._dropped_copies: Final = dropped_copies
        self._indexer: Final = indexer

    async def Query(self, request: messages.QueryRequest, call: Call) -> messages.QueryResponse:  # noqa: N802
        """Return one page of the entries that match a label query."""
        query = Query(request)
        min_revision, error = request.min_revision, None
        if self._dropped_copies is not None:
            error = await self._dropped_copies.ensure_current(*range_bounds(request.range, "range"))
            min_revision = max(min_revision, self._dropped_copies.fetched_at)
        left_s = call.time_remaining_s()
        try:
            async with asyncio.timeout(WAIT_S if left_s is None else min(WAIT_S, 0.9 * left_s)):
                await self._indexer.wait_for_revision(min_revision)
        except TimeoutError:
            if self._indexer.revision < 0:
                text = "there is no index yet"
            elif self._indexer.is_outdated:
                text = "the index is being rebuilt because the store was restored or reloaded"
            else:
                text = f"the index is at revision {self._indexer.revision}, expected {min_revision}"
            raise Failure(
                REASON_UNAVAILABLE, f"{text}. {self._indexer.error}".strip(), field="min_revision"
            ) from None
        may_read = call.application.may_read
        page = await self._indexer.query(query, may_read=lambda key: may_read(key.decode()))
        response = messages.QueryResponse(
            entries=[
                build_entry(
                    entry.key.decode(), entry.item, decode_details(entry.details) if entry.details else None
                )
                for entry in page.entries
            ],
            next_page_token=page.next_page_token,
            revision=page.revision,
        )
        mark_page(response, error)
        return response
