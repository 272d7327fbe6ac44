"""Keeps a slow search index from hiding what was written before a restart, or by another gateway.

`RecentWrites` has only the confirmed writes of this run. An index that has a resource has the earlier ones
too, so after a restart it is enough to wait for the last one that was created. But that can be unknown: after
a power failure, a lost response, or a pause in which a sender may have used another gateway. The results that
are written then are checked again when the index has them.
"""

from __future__ import annotations

import asyncio
import logging
import math
import uuid
from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from drivers.fhir.rest.remote_state import RemoteState
from drivers.fhir.rest.resources import business_query
from drivers.fhir.results.groups import OBSERVATION, REPORT
from drivers.fhir.results.identity import UNIQUE, objects, path_of, result_paths
from drivers.fhir.results.lateness import lacks_original
from drivers.fhir.results.unseen_versions import mark_unseen_versions
from drivers.fhir.updates.completion import Completed
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.server_state import RequestDeniedError, UpdateRejectedError
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.disk.filesystem import RealFileSystem

_log: Final = logging.getLogger("gateway.documents")

ASSUMED_LAG_S: Final = 30  # if nothing shows how far the index is
PAUSE_S: Final = 10  # a sender needs longer to change to another gateway and back
_POLLS_S: Final = (0, 0.5, 1, 2)  # the waits for the index before it counts as an error
_RESULTS: Final = frozenset({OBSERVATION, REPORT})
_TYPES: Final = _RESULTS | {"Encounter"}  # these are searched by identifier
_DERIVED: Final = f"identifier={UNIQUE}|"  # such a condition contains no patient data


class _Created(msgspec.Struct, frozen=True):
    """A resource that a conditional create has written."""

    path: str
    condition: str


class _Unchecked(msgspec.Struct, frozen=True):
    """A message whose searches may have lacked earlier writes."""

    seen: set[str]  # the paths of what its first attempt found, and of the results that this lists
    created: list[_Created]  # its new results and reports


class _Stored(msgspec.Struct, frozen=True):
    """The content of the file."""

    last: _Created | None
    unchecked: dict[uuid.UUID, _Unchecked]


class IndexLag:
    """What all connections of a destination know about the search index. Methods raise `LinkError`."""

    def __init__(self, clock: Clock, thread: DetachedWorker) -> None:
        self._clock: Final = clock
        self._thread: Final = thread
        self._file: Path | None = None
        self._is_unsaved = False
        self._last: _Created | None = None
        self._before: _Created | None = None  # the last one before the restart, until it is indexed
        self._after: _Created | None = None  # the first one since the doubt began
        self._restarted_s = -math.inf
        self._last_attempt: tuple[uuid.UUID | None, float] = None, math.inf  # its mark and monotonic time
        self._is_in_doubt = False  # from the start or a pause until searches find `_after`
        self._unchecked: Final[dict[uuid.UUID, _Unchecked]] = {}  # by `Item.mark`

    def resume(self, state: Path, url: str, *, is_restart: bool) -> None:
        """Load what the last run has created on the server at `url`. Blocks."""
        self._file = state / "fhir" / f"created-{uuid.uuid5(uuid.NAMESPACE_URL, url).hex}"
        self._is_in_doubt = True  # also in its first run, a standby follows another gateway
        if is_restart:
            self._restarted_s = self._now_s()
        try:
            stored = msgspec.json.decode(self._file.read_bytes().partition(b"\n")[0], type=_Stored)
            self._before = self._last = stored.last
            self._unchecked.update(stored.unchecked)
        except FileNotFoundError:
            self._before = None
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            _log.warning("cannot read the last FHIR write", extra={"reason": f"{self._file}: {error}"})

    async def begin(self, mark: uuid.UUID, index: RemoteState) -> bool:
        """Start an attempt at a message, and return whether its searches may lack earlier writes."""
        (last_mark, last_s), self._last_attempt = self._last_attempt, (mark, self._now_s())
        if self._file and mark != last_mark and self._now_s() - last_s >= PAUSE_S:
            self._is_in_doubt, self._after = True, None
        if self._before and not await _is_indexed(self._before, index):
            raise LinkError(
                "the server's searches do not yet find what was written before the restart: retrying"
            )
        self._before = None
        if self._is_in_doubt and self._after and await _is_indexed(self._after, index):
            self._is_in_doubt = False
        return self._is_in_doubt

    async def watch(
        self, mark: uuid.UUID, completed: Completed, server: RemoteState, *, needs_check: bool
    ) -> None:
        """Remember for `late_notes` what the searches for a message with results have found."""
        types = (
            item.get("resourceType")
            for entry in completed.bundle["entry"]
            for item in objects(entry.get("resource"))
        )
        if needs_check and mark not in self._unchecked and not _RESULTS.isdisjoint(types):
            self._unchecked[mark] = _Unchecked({*map(path_of, server.found), *result_paths(server.found)}, [])
            await self._save()

    async def late_notes(
        self,
        mark: uuid.UUID,
        entries: Sequence[BundleEntry],
        server: RemoteState,
        open_index: Callable[[], RemoteState],
    ) -> list[BundleEntry]:
        """Return updates that mark the versions which a message with these entries may have missed.

        `open_index` gives a view without recent writes. Raises `UpdateRejectedError` for duplicates.
        """
        if (unchecked := self._unchecked.get(mark)) is None:
            return []
        if created := unchecked.created:
            await _wait_for(created[-1], open_index)
        try:
            for item in created[-1:]:  # a transaction is atomic, so one shows what holds for all
                if len(await server.matching(item.path.partition("/")[0], item.condition)) > 1:
                    raise UpdateRejectedError(
                        f"found several resources with the identifier of {item.path}, because the server's "
                        "conditional creates lag behind its writes: delete one copy of this message's results"
                    )
            return await mark_unseen_versions(
                entries, {item.path for item in created}, unchecked.seen, server
            )
        except RequestDeniedError as error:  # waiting for the permission would block all other types
            _log.warning("cannot check new FHIR results for other versions", extra={"reason": str(error)})
            return []

    async def forget(self, mark: uuid.UUID) -> None:
        """End the attempts at a message that is delivered or rejected."""
        if self._unchecked.pop(mark, None):
            await self._save()

    async def record(
        self,
        mark: uuid.UUID,
        entries: Sequence[BundleEntry],
        statuses: Sequence[int],
        paths: Mapping[str, str],
    ) -> None:
        """Remember a successful transaction. `paths` has the `Type/id` for each fullUrl."""
        statuses_by_item = {
            _Created(path, str(request["ifNoneExist"])): status
            for entry, status in zip(entries, statuses, strict=False)
            if status in {200, 201} and (path := paths.get(str(entry.get("fullUrl"))))
            for request in objects(entry.get("request"))
            if str(request.get("ifNoneExist")).startswith(_DERIVED) and request.get("url") in _TYPES
        }
        created = [item for item, status in statuses_by_item.items() if status == 201]
        if unchecked := self._unchecked.get(mark):  # with 200, the response to its creation was lost
            unchecked.created.extend(
                item for item in statuses_by_item if not item.path.startswith("Encounter/")
            )
        if created:
            self._after, self._last = self._after or created[0], created[-1]
            await self._save()

    async def _save(self) -> None:
        if (file := self._file) is None:
            return
        line = msgspec.json.encode(_Stored(self._last, self._unchecked)) + b"\n"
        try:
            await self._thread.run(lambda: _overwrite(file, line))
        except OSError as error:  # the file only helps after a restart, so no message must fail
            if not self._is_unsaved:
                _log.warning("cannot store the last FHIR write", extra={"reason": f"{file}: {error}"})
            self._is_unsaved = True
        else:
            self._is_unsaved = False

    def require_originals(self, completed: Completed) -> None:
        """Raise `LinkError` if a correction has found no original, which the index may still lack.

        After a power failure or a takeover, the stored resource is not the last one that was created.
        """
        created = (completed.bundle["entry"][number]["resource"] for number in completed.created)
        results = (resource for resource in created if resource["resourceType"] in _RESULTS)
        if not self._is_in_doubt or self._restarted_s == -math.inf or not any(map(lacks_original, results)):
            return
        if self._after or self._now_s() - self._restarted_s < ASSUMED_LAG_S:
            raise LinkError(
                "found no original for a correction or cancellation: retrying, because the server's searches "
                "may lag behind its writes from before the restart"
            )

    def _now_s(self) -> float:
        return self._clock.monotonic_ns() / 1e9


async def _wait_for(created: _Created, open_index: Callable[[], RemoteState]) -> None:
    for wait_s in _POLLS_S:
        await asyncio.sleep(wait_s)
        if await _is_indexed(created, open_index()):
            return
    raise LinkError("the server's searches do not yet find the results that it has just stored: retrying")


async def _is_indexed(created: _Created, server: RemoteState) -> bool:
    """Return whether a search finds a resource, or there is nothing to wait for."""
    type_, _, id_ = created.path.partition("/")
    try:
        if await server.matching(type_, created.condition):
            return True
        # It may have been deleted, or a correction may have changed its identifier.
        query = business_query(await server.read(type_, id_) or {})
        return query is None or bool(await server.matching(type_, query))
    except RequestDeniedError:  # waiting for the permission would block all other types
        return True


def _overwrite(path: Path, line: bytes) -> None:
    """Replace a file's first line. It is not synced, which would cost each message a write to the card."""
    filesystem = RealFileSystem()
    with closing(filesystem.open(path) if path.exists() else filesystem.create(path)) as file:
        file.pwrite(line, 0)
