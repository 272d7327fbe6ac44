"""Initialisation of a gateway's state directory as a cluster member, before the gateway runs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec

from gateway.cluster.config import PBFT_MEMBERS_MIN, ClusterSection, tolerated_failures
from gateway.cluster.consensus.strategy import Members, Snapshot
from gateway.cluster.embedded.member_record import (
    DIRECTORY,
    MemberRecord,
    has_member_data,
    member_record_file,
)
from gateway.cluster.embedded.restored_state import as_restored
from gateway.cluster.embedded.settings import GROUP
from gateway.cluster.keyvalue.store import RESTORE_SKIP, Store
from gateway.cluster.membership.state_loss import create_runs_file
from gateway.cluster.server.snapshots import Snapshots, decode_snapshot, encode_snapshot
from gateway.cluster.wire.origins import origin_of
from gateway.config.load import load
from gateway.core.errors import ConfigError, GatewayError, StorageError
from gateway.disk.atomic_file import AtomicFile, give_to_owner
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import LOCK, default_state_dir
from gateway.pipeline.plan.kinds import kinds


def initialise_member(
    config: Path, state: Path | None, *, is_joining: bool, snapshot: Path | None = None
) -> str:
    """Create the member's state and return a summary. Raise `GatewayError` if a member already exists."""
    state_dir = state or default_state_dir(config)
    section = load(config, kinds(state=state_dir)).section(ClusterSection)
    if section is None:
        raise ConfigError(
            f"{config}: no `cluster` section, expected cluster: {{name: …, member: …, members: …}}"
        )
    filesystem = RealFileSystem()
    file = member_record_file(filesystem, state_dir)
    moved_note = ""
    require_no_member(state_dir, section.member, is_joining=is_joining)
    if has_member_data(filesystem, state_dir):
        moved_note = _archive_member_dir(state_dir, f"{DIRECTORY}.member-{_read_member_number(file)}")
    filesystem.make_directory(state_dir / DIRECTORY)
    others = tuple(number for number in section.members if number != section.member)
    if is_joining and not others:
        raise ConfigError(
            f"{config}: members: found only this member, expected the members of the cluster to join"
        )
    if is_joining and section.algorithm == "pbft" and len(others) < PBFT_MEMBERS_MIN:
        raise ConfigError(
            f"{config}: members: found {len(others)} other members, expected all members of the cluster to "
            f"join: {PBFT_MEMBERS_MIN} or more"
        )
    first = others if is_joining else tuple(section.members)
    origin, min_revision = None if is_joining else "", 0
    if snapshot is not None:
        origin, min_revision = _restore(
            snapshot, Snapshots(state_dir / DIRECTORY / "snapshots", filesystem), first
        )
    create_runs_file(filesystem, state_dir / DIRECTORY, origin=origin, min_revision=min_revision)
    birth = MemberRecord(
        section.name, section.member, tuple(sorted(first)), is_joining, section.algorithm, keeps_runs=True
    )
    file.write(msgspec.json.encode(birth))
    for path in (state_dir / DIRECTORY, *(state_dir / DIRECTORY).rglob("*")):
        give_to_owner(path)
    action = (
        "will join the cluster"
        if is_joining
        else "is initialised"
        if snapshot is None
        else f"is initialised from {snapshot}"
    )
    names = ", ".join(map(str, birth.first))
    survives = tolerated_failures(section.algorithm, len(birth.first))
    warning = (
        "" if is_joining or survives else "; no failure is tolerated: fault tolerance needs three members"
    )
    return f"member {section.member} of {section.name} {action} (members: {names}){warning}{moved_note}"


def require_no_member(state: Path, member: int, *, is_joining: bool) -> None:
    """Raise `GatewayError` if a member exists, unless it is to join under another number."""
    filesystem = RealFileSystem()
    if has_member_data(filesystem, state) and (
        not is_joining or _read_member_number(member_record_file(filesystem, state)) in {None, member}
    ):
        raise GatewayError(
            f"{state / DIRECTORY}: a cluster member already exists, nothing was changed. If it is no "
            f"longer needed, move it first: mv {state / DIRECTORY} {state / DIRECTORY}.old"
        )


def _read_member_number(file: AtomicFile) -> int | None:
    """Return the member number stored in `file`, or None if it cannot be read."""
    try:
        data = file.read()
        return None if data is None else msgspec.json.decode(data, type=MemberRecord).member
    except (StorageError, msgspec.MsgspecError):
        return None


def _archive_member_dir(state_dir: Path, name: str) -> str:
    """Rename the previous member's directory to `name` and return a note for the operator.

    Raise `GatewayError`.
    """
    to = state_dir / name
    if to.exists():
        raise GatewayError(
            f"cannot move {state_dir / DIRECTORY} to {to}, which already exists: move one of them elsewhere"
        )
    with locked(state_dir):
        (state_dir / DIRECTORY).rename(to)
    return f"; the previous member's data is in {to}"


@contextmanager
def locked(state_dir: Path) -> Iterator[None]:
    """Hold the lock on the state directory. Raise `StorageError` if a gateway is running there."""
    lock = RealFileSystem().lock(state_dir / LOCK)
    try:
        yield
    finally:
        lock.close()


def _restore(file: Path, snapshots: Snapshots, voters: tuple[int, ...]) -> tuple[str, int]:
    """Save the file's state for the new members. Return the new cluster's origin and `min_revision`.

    Terms start again, because the members may use another algorithm.
    """
    before, state = decode_snapshot(file.read_bytes())
    store, is_alone = Store.decode(state), len(voters) == 1
    state = as_restored(store, is_alone=is_alone)
    snapshot = Snapshot(before.index, 0, Members(tuple(sorted(voters))))
    snapshots.save(GROUP, encode_snapshot(snapshot, state))
    return origin_of(b"%d " % before.index + state), 0 if is_alone else store.revision + 2 * RESTORE_SKIP
