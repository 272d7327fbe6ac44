"""The store out of the state of a gateway that is stopped: when no majority of the members is left."""

from __future__ import annotations

import shutil
import tempfile
import time
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.byzantine_member import replay
from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Kind, Members, Record, Snapshot
from gateway.cluster.embedded.begin import locked
from gateway.cluster.embedded.birth import DIRECTORY, Birth, birth_file
from gateway.cluster.embedded.settings import GROUP
from gateway.cluster.log import Found, MemberLog
from gateway.cluster.snapshots import Snapshots, decode_snapshot, encode_snapshot
from gateway.cluster.store import Store
from gateway.cluster.wire.commands import decode_request
from gateway.core.errors import GatewayError
from gateway.disk.filesystem import RealFileSystem


class _Entries:
    """The newest of each place in the log, whatever the algorithm: later records win."""

    def __init__(self) -> None:
        self.found: Final[dict[int, Record]] = {}

    def take(self, found: Found) -> None:
        """One record, oldest first."""
        record = found.record
        if found.group != GROUP:
            return
        if record.kind <= ENTRY_KIND_MAX:
            self.found[record.index] = record
        elif record.kind == Kind.TRUNCATE:
            for index in [index for index in self.found if index >= record.index]:
                del self.found[index]


def save_from_disk(file: Path, state: Path) -> str:
    """Write a snapshot of all that this member knows, decided or not; what was done, for people.

    Nothing in `state` is changed. Raises `GatewayError`.
    """
    filesystem = RealFileSystem()
    data = birth_file(filesystem, state).read()
    if data is None:
        raise GatewayError(
            f"{state / DIRECTORY}: no member of a cluster: say where its state is with --state"
        )
    birth = msgspec.json.decode(data, type=Birth)
    with locked(state), tempfile.TemporaryDirectory(dir=file.absolute().parent) as folder:
        shutil.copytree(state / DIRECTORY, Path(folder) / DIRECTORY)
        whole, told = _read(Path(folder) / DIRECTORY, birth)
    file.write_bytes(whole)
    return f"{file}: {told}"


def _read(home: Path, birth: Birth) -> tuple[bytes, str]:
    filesystem = RealFileSystem()
    store, members, term = Store(), birth.first, 0
    newest = Snapshots(home / "snapshots", filesystem).newest(GROUP)
    if newest is not None:
        snapshot, state = decode_snapshot(newest)
        store, members, term = Store.decode(state), snapshot.members.voters, snapshot.term
        store.skip(snapshot.index)
    entries = _Entries()
    log = MemberLog(
        home / "log", filesystem=filesystem, notify=lambda work: work(), wall_ns=time.time_ns, carry=tuple
    )
    loss = log.open(entries.take)
    while (entry := entries.found.get(store.applied + 1)) is not None:
        term = entry.term
        if birth.algorithm == "pbft":
            replay(entry, store, members)
        elif entry.kind == Kind.COMMAND:
            store.apply(entry.index, decode_request(entry.data))
        else:
            store.skip(entry.index)
    if not store.applied:
        raise GatewayError("this member never heard of anything that was decided: take another one's state")
    told = (
        f"{len(store)} keys at revision {store.revision}, up to entry {store.applied} of term {term}. Take"
        " the file of the member with the highest term, and of those the one with the highest entry"
    )
    if loss is not None:
        told += f". A part of this one's log is lost ({'; '.join(loss.reasons)}): take another one if you can"
    return encode_snapshot(Snapshot(store.applied, 0, Members(members)), store.encode()), told
