"""What callers of the FHIR server write: noted, then on disk as a document, then shown.

What a crash or a full disk interrupts is finished later. Whoever repeats a request because no answer came
gets the resource that the first one made.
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
from drivers.fhir.server.keeping import own_query
from drivers.fhir.server.queries import read_query
from drivers.fhir.server.store import ResourceStore, StoredResource, content_of, instant, new_id
from gateway.aio.patient_thread import PatientThread
from gateway.core.clock import Clock
from gateway.core.document_resending import ResendingIntake
from gateway.core.document_transport import DocumentIntake
from gateway.core.errors import StorageError, StorageFull
from gateway.core.poison import PoisonInput, isolated

_log = logging.getLogger("gateway.documents")

UNTOLD_MAX: Final = 1000
_CreationKey: TypeAlias = tuple[str, bytes]  # who wants it, and a digest of what


class Creation(NamedTuple):
    """What became of a request for a new resource."""

    held: StoredResource
    is_new: bool  # else an earlier request made it
    told: Callable[[], None]  # to be called once the caller has the answer


class ResourceWrites:
    """For the event loop. Everything raises `StorageError`: then the caller is to try again later."""

    def __init__(
        self, store: ResourceStore, *, thread: PatientThread, intake: DocumentIntake, clock: Clock
    ) -> None:
        """`thread`: on which the store is used."""
        self._store: Final = store
        self._thread: Final = thread
        self._intake: Final = intake
        self._clock: Final = clock
        self._lock: Final = asyncio.Lock()
        self._is_behind = True  # something may be noted that is not shown yet
        self._untold: Final[
            dict[_CreationKey, tuple[str, str]]
        ] = {}  # → (type, id) that its creator does not know

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """One write after the other: a condition holds until what it is for is written."""
        async with self._lock:
            if self._is_behind:
                await self._catch_up()
            yield

    async def catch_up(self) -> None:
        """Finish what was interrupted."""
        async with self.turn():
            pass

    async def create(self, resource: Resource, *, by: str) -> Creation:
        """A new resource, or the one that an earlier request made of the same content.

        That is so where its answer did not get through, and where the content has an identifier of its own.
        Raises also `ValueError`, as `DocumentIntake.accept`.
        """
        key = await self._thread.run(partial(_creation_key, resource, by))
        there = await self._thread.run(partial(self._there, resource, self._untold.get(key)))
        if there is not None:
            await self.repeat(resource, there, by=by)
        held = there or await self.write({**resource, "id": new_id()}, by=by)
        self._remember(key, held)
        return Creation(held, there is None, lambda: self._forget(key))

    async def write(self, resource: Resource, *, by: str) -> StoredResource:
        """A resource with its id. Raises also `ValueError`, as above."""
        now_ns = self._clock.wall_ns()
        resource = _stamped(resource, now_ns)
        data = write_json(resource)
        with isolated(StorageError):
            number = await self._thread.run(partial(self._store.note, data, by, trial=resource))
        self._is_behind = True  # until it is shown, whatever ends this
        try:
            await self._intake.accept(data, sender=by, is_repetition_possible=True)
        except (ValueError, StorageFull):  # it is no document, and never was; after other faults nobody knows
            await self._thread.run(partial(self._store.settle, number, None, now_ns))
            self._is_behind = False
            raise
        held = await self._thread.run(partial(self._store.settle, number, resource, now_ns))
        self._is_behind = False
        assert held is not None
        return held

    async def repeat(self, resource: Resource, held: StoredResource, *, by: str) -> None:
        """Handle a write that changes nothing: only destinations that refused the resource get it again.

        Raises also `ValueError`, as above.
        """
        if isinstance(self._intake, ResendingIntake):
            for data in await self._thread.run(partial(_earlier_documents, resource, held)):
                await self._intake.resend(data, sender=by)

    async def _catch_up(self) -> None:
        """What the journal has already, it does not store twice."""
        for number, sender, data in await self._thread.run(self._store.noted):
            try:
                with isolated(ValueError, StorageError):
                    await self._intake.accept(data, sender=sender, is_repetition_possible=True)
            except ValueError as error:  # today's routes refuse it; its sender never had an answer
                await self._drop(number, "a FHIR resource was refused", error)
                continue
            try:
                with isolated(StorageError):
                    await self._show(number, await self._thread.run(partial(read_json, data)), sender)
            except PoisonInput as error:
                await self._drop(number, "a FHIR resource is kept as a document, but cannot be served", error)
        self._is_behind = False

    async def _show(self, number: int, resource: Resource, sender: str) -> None:
        held = await self._thread.run(partial(self._store.settle, number, resource, self._clock.wall_ns()))
        assert held is not None
        self._remember(_creation_key(resource, sender), held)

    async def _drop(self, number: int, message: str, error: ValueError) -> None:
        await self._thread.run(partial(self._store.settle, number, None, self._clock.wall_ns()))
        _log.warning(message, extra={"reason": str(error)})

    def _there(self, resource: Resource, untold: tuple[str, str] | None) -> StoredResource | None:
        """On the thread. Whatever was changed since is another resource."""
        found = [] if untold is None else [self._store.get(*untold)]
        query = own_query(resource)
        if query is not None:
            same = read_query(resource["resourceType"], f"{query}&_sort=-_lastUpdated", is_lenient=False)
            found += self._store.search(same).resources
        wanted = content_of(resource)
        return next((one for one in found if one and content_of(read_json(one.content)) == wanted), None)

    def _remember(self, key: _CreationKey, held: StoredResource) -> None:
        self._untold[key] = held.type, held.id
        if len(self._untold) > UNTOLD_MAX:
            del self._untold[next(iter(self._untold))]

    def _forget(self, key: _CreationKey) -> None:
        self._untold.pop(key, None)


def _stamped(resource: Resource, now_ns: int) -> Resource:
    meta = resource.get("meta")
    return {**resource, "meta": {**(meta if isinstance(meta, dict) else {}), "lastUpdated": instant(now_ns)}}


def _earlier_documents(resource: Resource, held: StoredResource) -> set[bytes]:
    """Return the possible bytes of the document that stored `held`; none if `resource` has other content.

    The server replaces the `versionId` of a request, so the document had that of this request, or none.
    """
    stored = read_json(held.content)
    if content_of(stored) != content_of(resource):
        return set()
    stored["meta"].pop("versionId", None)
    return {write_json(stored), write_json(_stamped({**resource, "id": held.id}, held.updated_ns))}


def _creation_key(resource: Resource, by: str) -> _CreationKey:
    return by.rpartition(" at ")[0], hashlib.sha256(content_of(resource)).digest()
