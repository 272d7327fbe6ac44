"""Holds transactions after a restart until the server's searches find what was written before it.

`RecentWrites` bridges a slow search index only within one run. An index that has a resource has the earlier
ones too, so it is enough to remember the last one that was created. After a takeover or a power failure
that is unknown, so the first new results are checked again when the index has them.
"""

from __future__ import annotations

import logging
import math
import uuid
from collections.abc import Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from drivers.fhir.rest.remote_state import RemoteState
from drivers.fhir.rest.resources import business_query
from drivers.fhir.results.groups import OBSERVATION, REPORT
from drivers.fhir.results.identity import UNIQUE, objects, path_of, result_paths
from drivers.fhir.results.lateness import lacks_original
from drivers.fhir.results.unseen_versions import mark_unseen_versions
from drivers.fhir.updates.completion import Completed
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.server_state import RequestDeniedError
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.disk.filesystem import RealFileSystem

_log: Final = logging.getLogger("gateway.documents")

ASSUMED_LAG_S: Final = 30  # if nothing shows how far the index is
_TYPES: Final = frozenset({"Encounter", OBSERVATION, REPORT})  # these are searched by identifier
_DERIVED: Final = f"identifier={UNIQUE}|"  # such a condition contains no patient data


class _Created(msgspec.Struct, frozen=True):
    """A resource that a conditional create has written."""

    path: str
    condition: str


class _Unchecked(NamedTuple):
    """A message whose searches may have lacked writes from before the restart."""

    seen: set[str]  # the paths of what they found, and of the results that this lists
    created: list[_Created]  # its new results and reports


class IndexLag:
    """What all connections of a destination know about the search index. Methods raise `LinkError`."""

    def __init__(self, clock: Clock, thread: DetachedWorker) -> None:
        self._clock: Final = clock
        self._thread: Final = thread
        self._file: Path | None = None
        self._is_unsaved = False
        self._before: _Created | None = None  # the last one before the restart, until it is indexed
        self._after: _Created | None = None  # the first one after it
        self._restarted_s = -math.inf
        self.is_in_doubt = False  # from the start until searches find something that was written after it
        self._unchecked: Final[dict[uuid.UUID, _Unchecked]] = {}  # by `Item.mark`

    def resume(self, state: Path, url: str, *, is_restart: bool) -> None:
        """Load what the last run has created on the server at `url`. Blocks."""
        self._file = state / "fhir" / f"created-{uuid.uuid5(uuid.NAMESPACE_URL, url).hex}"
        self.is_in_doubt = True  # also in its first run, a standby follows another gateway
        if is_restart:
            self._restarted_s = self._clock.monotonic_ns() / 1e9
        try:
            self._before = msgspec.json.decode(self._file.read_bytes().partition(b"\n")[0], type=_Created)
        except FileNotFoundError:
            self._before = None
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            _log.warning("cannot read the last FHIR write", extra={"reason": f"{self._file}: {error}"})

    def watch(self, mark: uuid.UUID, server: RemoteState, *, was_in_doubt: bool) -> None:
        """Remember for `late_notes` what a message's searches have found, if they began in doubt."""
        if was_in_doubt:
            seen = {*map(path_of, server.found), *result_paths(server.found)}
            self._unchecked.setdefault(mark, _Unchecked(seen, []))

    async def late_notes(self, mark: uuid.UUID, server: RemoteState, index: RemoteState) -> list[BundleEntry]:
        """Return updates that mark the versions which a message has missed. `index` has no recent writes."""
        seen, created = self._unchecked.get(mark) or _Unchecked(set(), [])
        if not created:
            return []
        if not await _is_indexed(created[-1], index):
            raise LinkError(
                "the server's searches do not yet find the first results after the start: retrying"
            )
        self.is_in_doubt = False
        try:
            return await mark_unseen_versions([item.path for item in created], seen, server)
        except RequestDeniedError as error:  # waiting for the permission would block all other types
            _log.warning("cannot check the first FHIR results after the start", extra={"reason": str(error)})
            return []

    def forget(self, mark: uuid.UUID) -> None:
        """End `watch` for a message that is delivered or rejected."""
        self._unchecked.pop(mark, None)

    async def record(
        self,
        mark: uuid.UUID,
        entries: Sequence[BundleEntry],
        statuses: Sequence[int],
        paths: Mapping[str, str],
    ) -> None:
        """Remember a successful transaction. `paths` has the `Type/id` for each fullUrl."""
        created = [
            _Created(path, str(request["ifNoneExist"]))
            for entry, status in zip(entries, statuses, strict=False)
            if status == 201 and (path := paths.get(str(entry.get("fullUrl"))))
            for request in objects(entry.get("request"))
            if str(request.get("ifNoneExist")).startswith(_DERIVED) and request.get("url") in _TYPES
        ]
        if unchecked := self._unchecked.get(mark):
            unchecked.created.extend(item for item in created if not item.path.startswith("Encounter/"))
        if not created or (file := self._file) is None:
            return
        self._after = self._after or created[0]
        try:
            await self._thread.run(lambda: _overwrite(file, msgspec.json.encode(created[-1]) + b"\n"))
        except OSError as error:  # the server has the transaction, so it must not fail
            if not self._is_unsaved:
                _log.warning("cannot store the last FHIR write", extra={"reason": f"{file}: {error}"})
            self._is_unsaved = True
        else:
            self._is_unsaved = False

    async def require_earlier_writes(self, server: RemoteState) -> None:
        """Raise `LinkError` while searches lack the last resource from before the restart."""
        if self._before and not await _is_indexed(self._before, server):
            raise LinkError(
                "the server's searches do not yet find what was written before the restart: retrying"
            )
        self._before = None
        if self.is_in_doubt and self._after and await _is_indexed(self._after, server):
            self.is_in_doubt = False

    def require_originals(self, completed: Completed) -> None:
        """Raise `LinkError` if a correction has found no original, which the index may still lack.

        After a power failure or a takeover, the stored resource is not the last one that was created.
        """
        created = (completed.bundle["entry"][number]["resource"] for number in completed.created)
        results = (resource for resource in created if resource["resourceType"] in {OBSERVATION, REPORT})
        if not self.is_in_doubt or self._restarted_s == -math.inf or not any(map(lacks_original, results)):
            return
        if self._after or self._clock.monotonic_ns() / 1e9 - self._restarted_s < ASSUMED_LAG_S:
            raise LinkError(
                "found no original for a correction or cancellation: retrying, because the server's searches "
                "may lag behind its writes from before the restart"
            )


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
