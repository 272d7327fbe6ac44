"""Carries a gateway's current applications over into the older store that a restore puts in place.

The restore cannot write to a store that is not running. It leaves the changes in the member's directory, and
the gateway applies them before it lets the storage platform read the store. A move of the store is kept in
the same way.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.embedded.from_disk import continue_as_restored, read_store
from gateway.cluster.embedded.member_record import DIRECTORY
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.membership.state_loss import SavedRuns, runs_file
from gateway.cluster.storage.applications.pending_records import (
    PENDING,
    PendingRecord,
    read_pending,
    write_pending,
)
from gateway.cluster.storage.applications.records import Application, decode
from gateway.cluster.storage.entries import APPLICATIONS
from gateway.cluster.storage.move.restored_move import complete_move, keep_move
from gateway.cluster.storage.move_record import Stage
from gateway.cluster.wire.changes import end_of
from gateway.core.access import ANYTHING, Grant, regained
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem

_READ_ERRORS: Final = (GatewayError, OSError, msgspec.MsgspecError)


def keep_access(staged: Mapping[str, Path], state: Path) -> Iterator[str]:
    """As `Files.access`."""
    if (folder := staged.get(DIRECTORY)) is None or not (folder / "member").exists():
        yield from _move_in_kept_store(state)
        return
    yield from _keep_applications(folder, state)
    try:
        continue_as_restored(folder, state)
    except _READ_ERRORS as error:
        yield f"the store's revisions will repeat ({error}): have programs read their keys again"


def _keep_applications(folder: Path, state: Path) -> Iterator[str]:
    try:
        store = read_store(folder, state)
        stored, restored = _records_in(store), _with_pending(store, folder)
        older = _grants(restored)
    except _READ_ERRORS as error:
        yield f"cannot list the applications in the backup ({error}): check `gateway app list`"
        return
    try:
        later = _store_since(folder, store.revision, state)
        move = None if later is None else complete_move(later, state / DIRECTORY)
        current = None if later is None else _with_pending(later, state / DIRECTORY)
        newer = _grants(current or {})
    except _READ_ERRORS:  # the newer state is lost, which is a common reason for a restore
        move, current, newer = None, None, []
    if move is not None:
        yield from keep_move(move, store, folder)
        if move.stage is Stage.DELETED:  # its applications were deleted with the old copy, not withdrawn
            return
    names = ", ".join(regained(older, newer))
    if current is None:
        if names:
            yield returning_warning(names, "the backup")
        return
    changes = [
        PendingRecord(id_, stored.get(id_), current.get(id_))
        for id_ in sorted(stored.keys() | current.keys())
        if stored.get(id_) != current.get(id_)
    ]
    write_pending(folder / PENDING.name, changes)
    if names:
        yield f"access that was withdrawn after the backup stays withdrawn for these applications: {names}"


def _move_in_kept_store(state: Path) -> Iterator[str]:
    """Name the move in a store that the restore leaves in place, as it does in a cluster of several."""
    try:
        move = complete_move(read_store(state / DIRECTORY, state), state / DIRECTORY)
    except _READ_ERRORS:  # not a member, or its state is lost
        return
    if move is not None:
        yield (
            f"{move.summary}, and stays there. If the backup is from before the move, this gateway serves no "
            f"programs until you set `storage.engine: {move.engine}` again"
        )


def applications_with_access(store: Store) -> str:
    """Return the names of the applications in a store that are not revoked."""
    return ", ".join(regained(_grants(_records_in(store)), ()))


def returning_warning(names: str, source: str) -> str:
    """Return the warning about applications that get access from an older store."""
    return (
        f"these applications get access from {source}: {names}. If any was revoked, restricted or given a "
        "new secret since, do that again"
    )


def _store_since(restored: Path, revision: int, state: Path) -> Store | None:
    """Return the current store, or None unless it is a later state of the restored one."""
    older, newer = (
        runs_file(RealFileSystem(), folder).read_json(SavedRuns, default=SavedRuns()).runs
        for folder in (restored, state / DIRECTORY)
    )
    if not older or older[-1] not in newer:
        return None
    store = read_store(state / DIRECTORY, state)
    return store if store.revision >= revision else None


def _with_pending(store: Store, folder: Path) -> dict[str, bytes]:
    """Return a store's records as they are once the changes from an earlier restore have been applied."""
    stored = _records_in(store)
    changes = {
        change.id: change.new
        for change in read_pending(folder / PENDING.name)
        if stored.get(change.id) == change.old
    }
    return {id_: record for id_, record in (stored | changes).items() if record is not None}


def _records_in(store: Store) -> dict[str, bytes]:
    entries = store.range(APPLICATIONS, end_of(APPLICATIONS), limit=len(store) + 1)
    return {key.removeprefix(APPLICATIONS).decode(errors="replace"): item.value for key, item in entries}


def _grants(records: Mapping[str, bytes]) -> list[Grant]:
    applications = [decode(record) for record in records.values()]
    return [Grant(entry.id, frozenset(_terms(entry))) for entry in applications if not entry.is_revoked]


def _terms(application: Application) -> Iterator[str]:
    yield f"until {application.until_ms or ANYTHING}"
    for secret in application.secrets:
        yield f"secret {secret.digest} {secret.until_ms or ANYTHING}"
    for right in application.rights:
        verbs, _, pattern = right.partition(" ")
        yield from (f"{verb} {pattern}" for verb in verbs.split(","))
