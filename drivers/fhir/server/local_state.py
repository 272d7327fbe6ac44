"""Completes transactions against the gateway's own FHIR server."""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import (
    Resource,
    read_json,
)
from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore, is_stored_type
from drivers.fhir.updates.completion import complete


class LocalState:
    """`ServerState` for the local store.

    Its methods never suspend, and raise `StorageError` or `InvalidSearchError`.
    """

    def __init__(self, store: ResourceStore) -> None:
        self._store: Final = store

    async def search(self, type_: str, query: str) -> list[Resource]:
        """Return all results of a search. See `ServerState.search`."""
        return self._all(type_, query) if is_stored_type(type_) else []

    async def matching(self, type_: str, condition: str) -> list[Resource]:
        """Return the newest resource that matches a condition, which is the one to update.

        See `ServerState.matching`.
        """
        if not is_stored_type(type_):
            return []
        newest = read_query(type_, f"{condition}&_sort=-_lastUpdated&_count=1", is_lenient=False)
        return [read_json(resource.content) for resource in self._store.search(newest).resources]

    async def read(self, type_: str, id_: str) -> Resource | None:
        """Read a resource by its id. Return None if it does not exist."""
        stored = self._store.get(type_, id_)
        return None if stored is None else read_json(stored.content)

    def _all(self, type_: str, query: str) -> list[Resource]:
        parsed = read_query(type_, query, is_lenient=True)
        page = self._store.search(parsed)
        results = list(page.resources)
        while page.following is not None:
            page = self._store.search(parsed._replace(cursor=page.following))
            results += page.resources
        return [read_json(stored.content) for stored in results]


def complete_locally(bundle: Resource, store: ResourceStore, *, now_s: float) -> Resource:
    """Return the completed transaction.

    Call this on the store's thread. It may also raise `UpdateRejectedError`.
    """
    completion = complete(bundle, LocalState(store), now_s=now_s, is_exclusive=True)
    try:
        completion.send(None)
    except StopIteration as done:
        completed: Resource = done.value.bundle
        return completed
    completion.close()
    raise AssertionError("a step of the completion waited for something other than the server's state")
