"""Recovery of the store from a stopped gateway's state, for when the majority of members is lost."""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Kind, Members, Record, Snapshot
from gateway.cluster.embedded.initialise import locked
from gateway.cluster.embedded.member_record import DIRECTORY, MemberRecord, member_record_file
from gateway.cluster.embedded.restored_state import as_restored
from gateway.cluster.embedded.settings import GROUP
from gateway.cluster.keyvalue.store import RESTORE_SKIP, Store
from gateway.cluster.membership.state_loss import SavedRuns, runs_file
from gateway.cluster.programs_store import programs_store, snapshot_warning
from gateway.cluster.server.byzantine_member import replay
from gateway.cluster.server.log import MemberLog, RecoveredRecord
from gateway.cluster.server.snapshots import Snapshots, decode_snapshot, encode_snapshot
from gateway.cluster.wire.commands import decode_request
from gateway.core.errors import GatewayError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import STAGED


class _Entries:
    """The newest log entry at each index, for any algorithm. Later records replace earlier ones."""

    def __init__(self) -> None:
        self.by_index: Final[dict[int, Record]] = {}

    def add(self, stored: RecoveredRecord) -> None:
        """Replay one log record, oldest first."""
        record = stored.record
        if stored.group != GROUP:
            return
        if record.kind <= ENTRY_KIND_MAX:
            self.by_index[record.index] = record
        elif record.kind == Kind.TRUNCATE:
            for index in [index for index in self.by_index if index >= record.index]:
                del self.by_index[index]


def save_from_disk(file: Path, state: Path, *, warn: Callable[[str], None] = lambda _text: None) -> str:
    """Write a snapshot of all of this member's entries, committed or not, and return a summary.

    `warn` is called if programs use another store. Nothing in `state` is changed. Raises `GatewayError`.
    """
    filesystem = RealFileSystem()
    data = member_record_file(filesystem, state).read()
    if data is None:
        raise GatewayError(
            f"{state / DIRECTORY}: not a cluster member: specify the state directory with --state"
        )
    birth = msgspec.json.decode(data, type=MemberRecord)
    with locked(state):
        store, last, summary = _read_copy(state / DIRECTORY, birth, file.absolute().parent)
    if not store.applied_index:
        raise GatewayError("this member has no committed entries: use the state of another member")
    file.write_bytes(encode_snapshot(Snapshot(last.index, 0, last.members), store.encode()))
    if (programs := programs_store(store)) is not None and not programs.is_copying:
        warn(snapshot_warning(programs.engine))
    return f"{file}: {summary}"


def read_store(member_dir: Path, scratch: Path) -> Store:
    """Return the store with all entries in a stopped member's directory, which is not changed.

    A temporary copy is made in `scratch`. Raises `GatewayError` and `OSError`.
    """
    return _read_copy(member_dir, _birth_in(member_dir), scratch)[0]


def continue_as_restored(member_dir: Path, scratch: Path) -> None:
    """Keep a member from a backup from reusing revisions. Raises like `read_store`.

    One that has never met another gets `as_restored`. Several must agree, so each gets a `min_revision`.
    """
    filesystem, birth = RealFileSystem(), _birth_in(member_dir)
    file = runs_file(filesystem, member_dir)
    runs = file.read_json(SavedRuns, default=SavedRuns())
    store, last, _ = _read_copy(member_dir, birth, scratch)
    if len(birth.first) > 1 or runs.seen or last.members.voters != (birth.member,):
        if file.read() is not None:  # a new file would hide its loss
            runs = msgspec.structs.replace(runs, min_revision=store.revision + RESTORE_SKIP)
            file.write(msgspec.json.encode(runs))
    elif last.index:
        state = as_restored(store, is_alone=True)
        if (folder := member_dir / "snapshots").exists():
            shutil.rmtree(folder)
        Snapshots(folder, filesystem).save(GROUP, encode_snapshot(last, state))


def _birth_in(member_dir: Path) -> MemberRecord:
    data = AtomicFile(RealFileSystem(), member_dir / "member").read()
    if data is None:
        raise GatewayError(f"{member_dir}: not a cluster member")
    return msgspec.json.decode(data, type=MemberRecord)


def _read_copy(member_dir: Path, birth: MemberRecord, scratch: Path) -> tuple[Store, Snapshot, str]:
    with tempfile.TemporaryDirectory(dir=scratch, suffix=STAGED) as folder:  # opening a log may repair it
        shutil.copytree(member_dir, Path(folder) / DIRECTORY)
        return _read(Path(folder) / DIRECTORY, birth)


def _read(member_dir: Path, birth: MemberRecord) -> tuple[Store, Snapshot, str]:
    filesystem = RealFileSystem()
    store, members, term = Store(), birth.first, 0
    newest = Snapshots(member_dir / "snapshots", filesystem).newest(GROUP)
    if newest is not None:
        snapshot, state = decode_snapshot(newest)
        store, members, term = Store.decode(state), snapshot.members.voters, snapshot.term
        store.skip(snapshot.index)
    entries = _Entries()
    log = MemberLog(
        member_dir / "log",
        filesystem=filesystem,
        notify=lambda work: work(),
        wall_ns=time.time_ns,
        carry=tuple,
    )
    loss = log.open(entries.add)
    while (entry := entries.by_index.get(store.applied_index + 1)) is not None:
        term = entry.term
        if birth.algorithm == "pbft":
            replay(entry, store, members)
        elif entry.kind == Kind.COMMAND:
            store.apply(entry.index, decode_request(entry.data))
        else:
            store.skip(entry.index)
    summary = (
        f"{len(store)} keys at revision {store.revision}, up to entry {store.applied_index} of "
        f"term {term}. Use "
        "the file from the member with the highest term and, among those, the highest entry"
    )
    if loss is not None:
        summary += (
            f". Part of this member's log is lost ({'; '.join(loss.reasons)}): use another member if possible"
        )
    return store, Snapshot(store.applied_index, term, Members(members)), summary
