"""Client writes to the FHIR server: each is recorded as pending, persisted as a document, and then served.

A write interrupted by a crash or a full disk is finished later. A client that repeats a request after a lost
response gets the resource that the first request created.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from drivers.fhir.definitions.resource import Resource, read_json, write_json
from drivers.fhir.server.local_destination import identity_query
from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore, StoredResource, comparable_content, instant, new_id
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import DocumentIntake
from gateway.core.documents.document_resending import ResendingIntake
from gateway.core.errors import StorageError, StorageFull
from gateway.core.poison import PoisonInputError, isolated

_log = logging.getLogger("gateway.documents")

UNCONFIRMED_CREATIONS_MAX: Final = 1000
_CreationKey: TypeAlias = tuple[str, bytes]  # the client's name and a digest of the content


class Creation(NamedTuple):
    """The result of a create request."""

    held: StoredResource
    is_new: bool  # False if an earlier request created it
    on_sent: Callable[[], None]  # call this once the response has been sent to the client


class ResourceWrites:
    """The write path of the server, for use on the event loop.

    On `StorageError`, the client should retry later.
    """

    def __init__(
        self, store: ResourceStore, *, thread: DetachedWorker, intake: DocumentIntake, clock: Clock
    ) -> None:
        """Create the write path. `thread` runs all access to the store."""
        self._store: Final = store
        self._thread: Final = thread
        self._intake: Final = intake
        self._clock: Final = clock
        self._lock: Final = asyncio.Lock()
        self._has_pending = True  # there may be pending writes that are not served yet
        # (type, id) of creations whose response has not reached the client
        self._unconfirmed: Final[dict[_CreationKey, tuple[str, str]]] = {}

    @asynccontextmanager
    async def exclusive(self) -> AsyncIterator[None]:
        """Serialise writes, so that a checked condition still holds when the resource is written."""
        async with self._lock:
            if self._has_pending:
                await self._catch_up()
            yield

    async def catch_up(self) -> None:
        """Finish any interrupted writes."""
        async with self.exclusive():
            pass

    async def create(self, resource: Resource, *, by: str) -> Creation:
        """Create a resource, or return the one that an earlier request created from the same content.

        The earlier one is reused if its response was not delivered, or if the content has its own identifier.
        May also raise `ValueError`, like `DocumentIntake.accept`.
        """
        key = await self._thread.run(partial(_creation_key, resource, by))
        existing = await self._thread.run(partial(self._find_duplicate, resource, self._unconfirmed.get(key)))
        if existing is not None:
            await self.repeat(resource, existing, by=by)
        stored = existing or await self.write({**resource, "id": new_id()}, by=by)
        self._remember(key, stored)
        return Creation(stored, existing is None, lambda: self._discard(key))

    async def write(self, resource: Resource, *, by: str) -> StoredResource:
        """Write a resource that has an id. May also raise `ValueError`, like `DocumentIntake.accept`."""
        now_ns = self._clock.wall_ns()
        resource = _with_last_updated(resource, instant(now_ns))
        data = write_json(resource)
        with isolated(StorageError):
            number = await self._thread.run(partial(self._store.record_pending, data, by, trial=resource))
        self._has_pending = True  # stays set until the resource is stored, however this method exits
        try:
            await self._intake.accept(data, sender=by, is_repetition_possible=True)
        # it certainly did not become a document; after other errors that is unknown
        except (ValueError, StorageFull):
            await self._thread.run(partial(self._store.finish_pending, number, None, now_ns))
            self._has_pending = False
            raise
        stored = await self._thread.run(partial(self._store.finish_pending, number, resource, now_ns))
        self._has_pending = False
        assert stored is not None
        return stored

    async def repeat(self, resource: Resource, stored: StoredResource, *, by: str) -> None:
        """Handle a write that changes nothing: only destinations that rejected the resource get it again.

        May also raise `ValueError`, like `DocumentIntake.accept`.
        """
        if isinstance(self._intake, ResendingIntake):
            for data in await self._thread.run(partial(_earlier_documents, resource, stored, self._store)):
                await self._intake.resend(data, sender=by)

    async def _catch_up(self) -> None:
        """Replay the pending writes. The journal ignores documents that it already has."""
        for number, sender, data in await self._thread.run(self._store.pending_writes):
            try:
                with isolated(ValueError, StorageError):
                    await self._intake.accept(data, sender=sender, is_repetition_possible=True)
            except ValueError as error:  # the current routes reject it; its sender never got a response
                await self._drop(number, "a FHIR resource was rejected", error)
                continue
            try:
                with isolated(StorageError):
                    await self._publish(number, await self._thread.run(partial(read_json, data)), sender)
            except PoisonInputError as error:
                await self._drop(
                    number, "a FHIR resource is stored as a document, but cannot be served", error
                )
        self._has_pending = False

    async def _publish(self, number: int, resource: Resource, sender: str) -> None:
        stored = await self._thread.run(
            partial(self._store.finish_pending, number, resource, self._clock.wall_ns())
        )
        assert stored is not None
        self._remember(_creation_key(resource, sender), stored)

    async def _drop(self, number: int, message: str, error: ValueError) -> None:
        await self._thread.run(partial(self._store.finish_pending, number, None, self._clock.wall_ns()))
        _log.warning(message, extra={"reason": str(error)})

    def _find_duplicate(
        self, resource: Resource, unconfirmed: tuple[str, str] | None
    ) -> StoredResource | None:
        """Return the stored resource that an earlier, identical create made, unless it has changed since.

        Runs in the worker thread.
        """
        candidates = [] if unconfirmed is None else [self._store.get(*unconfirmed)]
        query = identity_query(resource)
        if query is not None:
            same = read_query(resource["resourceType"], f"{query}&_sort=-_lastUpdated", is_lenient=False)
            candidates += self._store.search(same).resources
        content = comparable_content(resource)
        return next(
            (item for item in candidates if item and comparable_content(read_json(item.content)) == content),
            None,
        )

    def _remember(self, key: _CreationKey, stored: StoredResource) -> None:
        self._unconfirmed[key] = stored.type, stored.id
        if len(self._unconfirmed) > UNCONFIRMED_CREATIONS_MAX:
            del self._unconfirmed[next(iter(self._unconfirmed))]

    def _discard(self, key: _CreationKey) -> None:
        self._unconfirmed.pop(key, None)


def _with_last_updated(resource: Resource, time: str) -> Resource:
    meta = resource.get("meta")
    return {**resource, "meta": {**(meta if isinstance(meta, dict) else {}), "lastUpdated": time}}


def _earlier_documents(resource: Resource, current: StoredResource, store: ResourceStore) -> set[bytes]:
    """Return the possible bytes of the document that wrote the stored resource; none if `resource` has other
    content.

    The server replaces the `versionId` of a request, so the document had that of this request, or none.
    """
    stored = read_json(current.content)
    if comparable_content(stored) != comparable_content(resource):
        return set()
    stored["meta"].pop("versionId", None)
    time = store.document_time(current)
    return {write_json(_with_last_updated(item, time)) for item in (stored, {**resource, "id": current.id})}


def _creation_key(resource: Resource, by: str) -> _CreationKey:
    return by.rpartition(" at ")[0], hashlib.sha256(comparable_content(resource)).digest()
