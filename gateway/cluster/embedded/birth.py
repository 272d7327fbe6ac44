"""How this gateway became a member of its cluster, as its state directory says."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.admission import Advice
from gateway.cluster.config import ClusterSection
from gateway.cluster.memory_check import begin_runs, runs_file
from gateway.core.errors import ConfigError
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile

DIRECTORY: Final = "cluster"  # in the state directory


class Birth(msgspec.Struct, frozen=True):
    """How this member came to be. It is written once: a disk that lost it lost what the member promised."""

    cluster: str
    member: int
    first: tuple[int, ...]  # the voters that the cluster began with
    is_joining: bool = False
    algorithm: str = "raft"
    keeps_runs: bool = (
        False  # whether a file `runs` belongs to it; not before the first start of this release
    )


def birth_file(filesystem: FileSystem, state: Path) -> WholeFile:
    """Where it stands."""
    return WholeFile(filesystem, state / DIRECTORY / "member")


def read_birth(filesystem: FileSystem, state: Path, section: ClusterSection, *, advice: Advice) -> Birth:
    """Raises `ConfigError` where there is no such member here, `StorageError` where the file is damaged.

    `advice`: what people are to do where a part of the directory is missing.
    """
    data = birth_file(filesystem, state).read()
    if data is None and is_begun(filesystem, state):
        raise ConfigError(
            f"{state / DIRECTORY}: the file `member` is missing, and with it what this member is."
            f" {advice.forgotten}"
        )
    if data is None:
        raise ConfigError(
            f"{state / DIRECTORY}: no member of a cluster: `gateway cluster init DIR` on each gateway begins"
            " one, `gateway cluster join DIR` takes part in one that runs; who lost his disk joins under a"
            " new number"
        )
    birth = msgspec.json.decode(data, type=Birth)
    if (birth.cluster, birth.member) != (section.name, section.member):
        raise ConfigError(
            f"{state / DIRECTORY}: found member {birth.member} of {birth.cluster}, the configuration says"
            f" member {section.member} of {section.name}"
        )
    if birth.algorithm != section.algorithm:
        raise ConfigError(
            f"{state / DIRECTORY}: found a cluster that agrees by {birth.algorithm}, the configuration says"
            f" {section.algorithm}: to change it, keep the store with `gateway cluster snapshot`, stop all"
            " members, and begin anew with `gateway cluster restore`"
        )
    runs = runs_file(filesystem, state / DIRECTORY)
    if birth.keeps_runs and runs.read() is None:
        raise ConfigError(
            f"{runs.path}: is missing, and with it how the others know this member again. {advice.forgotten}"
        )
    if not birth.keeps_runs:  # of a release without them
        begin_runs(filesystem, state / DIRECTORY)
        birth = msgspec.structs.replace(birth, keeps_runs=True)
        birth_file(filesystem, state).write(msgspec.json.encode(birth))
    return birth


def is_begun(filesystem: FileSystem, state: Path) -> bool:
    """Whether anything of a member is there."""
    try:
        return bool(filesystem.listdir(state / DIRECTORY))
    except FileNotFoundError:
        return False
