"""The `Query` method of the gRPC `StorageService`: finds entries by label in this member's index."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from gateway.cluster.storage.calls import Call
from gateway.cluster.storage.entries import Details
from gateway.cluster.storage.entry_messages import entry_of, range_of
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.generated.error_pb2 import REASON_UNAVAILABLE
from gateway.cluster.storage.given_up_copies import GivenUpCopies
from gateway.cluster.storage.indexer import Indexer
from gateway.cluster.storage.queries import Query

WAIT_S: Final = 10.0  # maximum wait for the index; a client's deadline can shorten it
_details: Final = msgspec.msgpack.Decoder(Details).decode


class QueryService:
    """Implements the `Query` method. `StorageService` implements the other methods."""

    descriptor: Final = messages.DESCRIPTOR.services_by_name["StorageService"]

    def __init__(self, indexer: Indexer, *, given_up: GivenUpCopies | None = None) -> None:
        self._given_up: Final = given_up
        self._indexer: Final = indexer

    async def Query(self, request: messages.QueryRequest, call: Call) -> messages.QueryResponse:  # noqa: N802
        """Return one page of the entries that match a label query."""
        query = Query(request)
        min_revision = request.min_revision
        if self._given_up is not None:
            await self._given_up.need(*range_of(request.range, "range"))
            min_revision = max(min_revision, self._given_up.fetched_at)
        left_s = call.left_s()
        try:
            async with asyncio.timeout(WAIT_S if left_s is None else min(WAIT_S, 0.9 * left_s)):
                await self._indexer.reach(min_revision)
        except TimeoutError:
            if self._indexer.revision < 0:
                text = "there is no index yet"
            elif self._indexer.is_outdated:
                text = "the index is being rebuilt because the store was restored or reloaded"
            else:
                text = f"the index is at revision {self._indexer.revision}, expected {min_revision}"
            raise Failure(
                REASON_UNAVAILABLE, f"{text}. {self._indexer.trouble}".strip(), field="min_revision"
            ) from None
        may_read = call.application.may_read
        page = await self._indexer.query(query, may_read=lambda key: may_read(key.decode()))
        return messages.QueryResponse(
            entries=[
                entry_of(entry.key.decode(), entry.item, _details(entry.details) if entry.details else None)
                for entry in page.entries
            ],
            next_page_token=page.next_page_token,
            revision=page.revision,
        )
