"""Pagination of list and query requests."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Sequence
from typing import Any, TypeAlias

from edge_gateway.calls import Calls
from edge_gateway.entries import Entry, Listing, entry_of
from edge_gateway.filters import Filter
from edge_gateway.generated import storage_service_pb2 as schema

Question: TypeAlias = "tuple[str, schema.ListRequest | schema.QueryRequest]"
"""A paginated request: the RPC method name and its request message."""


def freshness(*, may_be_old: bool) -> schema.Freshness:
    """Return the freshness level to request, which determines whether a stale response is acceptable."""
    return schema.FRESHNESS_MAY_BE_OLD if may_be_old else schema.FRESHNESS_NEWEST


def list_of(prefix: str, *, keys_only: bool, may_be_old: bool) -> Question:
    """Build the request for `AsyncClient.list`."""
    request = schema.ListRequest(keys_only=keys_only, freshness=freshness(may_be_old=may_be_old))
    request.range.prefix = prefix
    return "StorageService/List", request


def query_of(
    prefix: str,
    where: Filter | None,
    *,
    sort: str | Sequence[str],
    min_revision: int | None,
    page_size: int,
) -> Question:
    """Build the request for `AsyncClient.query`."""
    request = schema.QueryRequest(page_size=page_size)
    request.range.prefix = prefix
    if where is not None:
        request.filter.CopyFrom(where.message)
    for name in (sort,) if isinstance(sort, str) else sort:
        request.sort.add(label=name.removeprefix("-"), descending=name.startswith("-"))
    if min_revision is not None:
        request.min_revision = min_revision
    return "StorageService/Query", request


async def pages(calls: Calls, question: Question) -> AsyncGenerator[list[Entry], None]:
    """Yield the entries of each page."""
    async for page in _responses(calls, question):
        yield [entry_of(entry) for entry in page.entries]


async def listing(calls: Calls, question: Question) -> Listing:
    """Read all pages.

    The result has the lowest revision, because a later page can come from a lagging gateway.
    """
    entries: list[Entry] = []
    revisions = []
    async for page in _responses(calls, question):
        entries += map(entry_of, page.entries)
        revisions.append(page.revision)
    return Listing(entries, min(revisions))


async def _responses(calls: Calls, paged_request: Question) -> AsyncGenerator[Any, None]:
    name, request = paged_request
    while True:
        page = await calls.read(name, request)
        yield page
        if not page.next_page_token:
            return
        request.page_token = page.next_page_token
