"""The record in the state directory of how this gateway became a cluster member."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.config import ClusterSection
from gateway.cluster.membership.admission import Advice
from gateway.cluster.membership.state_loss import create_runs_file, runs_file
from gateway.core.errors import ConfigError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem

DIRECTORY: Final = "cluster"  # name within the state directory


class MemberRecord(msgspec.Struct, frozen=True):
    """A member's identity and initial membership.

    It is written once. A disk that has lost this record has also lost the member's votes and promises.
    """

    cluster: str
    member: int
    first: tuple[int, ...]  # the cluster's initial voters
    is_joining: bool = False
    algorithm: str = "raft"
    keeps_runs: bool = False  # whether a `runs` file is expected; 0.1.0 wrote none


def member_record_file(filesystem: FileSystem, state: Path) -> AtomicFile:
    """Return the file that holds the member record."""
    return AtomicFile(filesystem, state / DIRECTORY / "member")


def read_member_record(
    filesystem: FileSystem, state: Path, section: ClusterSection, *, advice: Advice
) -> MemberRecord:
    """Read the member record and check it against the configuration.

    Raise `ConfigError` if it is missing or does not match, and `StorageError` if it is corrupt. `advice`
    holds the recovery instructions for a partly missing directory.
    """
    data = member_record_file(filesystem, state).read()
    if data is None and has_member_data(filesystem, state):
        raise ConfigError(
            f"{state / DIRECTORY}: the file `member`, which holds this member's identity, is "
            f"missing. {advice.forgotten}"
        )
    if data is None:
        raise ConfigError(
            f"{state / DIRECTORY}: not a cluster member: run `gateway cluster init DIR` on each gateway to "
            "create a cluster, or `gateway cluster join DIR` to join a running one; a member that lost its "
            "disk must join under a new number"
        )
    birth = msgspec.json.decode(data, type=MemberRecord)
    if (birth.cluster, birth.member) != (section.name, section.member):
        raise ConfigError(
            f"{state / DIRECTORY}: found member {birth.member} of {birth.cluster}, but the configuration "
            f"specifies member {section.member} of {section.name}"
        )
    if birth.algorithm != section.algorithm:
        raise ConfigError(
            f"{state / DIRECTORY}: found a cluster that uses {birth.algorithm}, but the configuration "
            f"specifies {section.algorithm}: to change the algorithm, save the store with `gateway cluster "
            "snapshot`, stop all members, and create a new cluster with `gateway cluster restore`"
        )
    runs = runs_file(filesystem, state / DIRECTORY)
    if birth.keeps_runs and runs.read() is None:
        raise ConfigError(
            f"{runs.path}: file is missing; the other members need it to recognise this "
            f"member. {advice.forgotten}"
        )
    if not birth.keeps_runs:  # created by a release without the `runs` file
        create_runs_file(filesystem, state / DIRECTORY)
        birth = msgspec.structs.replace(birth, keeps_runs=True)
        member_record_file(filesystem, state).write(msgspec.json.encode(birth))
    return birth


def has_member_data(filesystem: FileSystem, state: Path) -> bool:
    """Return whether the state directory contains any member data."""
    try:
        return bool(filesystem.listdir(state / DIRECTORY))
    except FileNotFoundError:
        return False
