"""How a gateway becomes a member of a cluster, before it runs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgspec

from gateway.cluster.config import DOUBTERS_MIN, ClusterSection, survivors
from gateway.cluster.consensus.strategy import Members, Snapshot
from gateway.cluster.embedded.birth import DIRECTORY, Birth, birth_file, is_begun
from gateway.cluster.embedded.settings import GROUP
from gateway.cluster.memory_check import begin_runs
from gateway.cluster.snapshots import Snapshots, decode_snapshot, encode_snapshot
from gateway.cluster.wire.origins import origin_of
from gateway.config.load import load
from gateway.core.errors import ConfigError, GatewayError, StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import LOCK, usual_state
from gateway.disk.whole import WholeFile, give_to_owner
from gateway.pipeline.plan.kinds import kinds


def begin(config: Path, state: Path | None, *, is_joining: bool, snapshot: Path | None = None) -> str:
    """What was done, for people. Raises `GatewayError` where there is a member already."""
    section = load(config, kinds()).section(ClusterSection)
    if section is None:
        raise ConfigError(
            f"{config}: no section `cluster`, expected cluster: {{name: …, member: …, members: …}}"
        )
    home = state or usual_state(config)
    filesystem = RealFileSystem()
    file = birth_file(filesystem, home)
    aside = ""
    if is_begun(filesystem, home):
        if not is_joining or (before := _number_of(file)) in {None, section.member}:
            raise GatewayError(
                f"{home / DIRECTORY}: a member of a cluster is there already: nothing is changed. Where it is"
                f" not needed any more, move it away first: mv {home / DIRECTORY} {home / DIRECTORY}.old"
            )
        aside = _set_aside(home, f"{DIRECTORY}.member-{before}")
    filesystem.make_directory(home / DIRECTORY)
    others = tuple(number for number in section.members if number != section.member)
    if is_joining and not others:
        raise ConfigError(
            f"{config}: members: found this one only, expected those of the cluster that it joins"
        )
    if is_joining and section.algorithm == "pbft" and len(others) < DOUBTERS_MIN:
        raise ConfigError(
            f"{config}: members: found {len(others)} beside this one, expected all of the cluster that it"
            f" joins: {DOUBTERS_MIN} or more"
        )
    first = others if is_joining else tuple(section.members)
    origin = None if is_joining else ""
    if snapshot is not None:
        origin = _restore(snapshot, Snapshots(home / DIRECTORY / "snapshots", filesystem), first)
    begin_runs(filesystem, home / DIRECTORY, origin=origin)
    birth = Birth(
        section.name, section.member, tuple(sorted(first)), is_joining, section.algorithm, keeps_runs=True
    )
    file.write(msgspec.json.encode(birth))
    for path in (home / DIRECTORY, *(home / DIRECTORY).rglob("*")):
        give_to_owner(path)
    what = "joins" if is_joining else "begins with" if snapshot is None else f"begins with {snapshot} and"
    names = ", ".join(map(str, birth.first))
    survives = survivors(section.algorithm, len(birth.first))
    warning = "" if is_joining or survives else "; no member may fail: that takes three"
    return f"member {section.member} of {section.name} {what} members {names}{warning}{aside}"


def _number_of(file: WholeFile) -> int | None:
    """Which member that was; None where it cannot be read."""
    try:
        data = file.read()
        return None if data is None else msgspec.json.decode(data, type=Birth).member
    except (StorageError, msgspec.MsgspecError):
        return None


def _set_aside(home: Path, name: str) -> str:
    """Keep what an earlier member had here; what was done, for people. Raises `GatewayError`."""
    to = home / name
    if to.exists():
        raise GatewayError(
            f"{to}: is there already, and {home / DIRECTORY} would go there: move one of them away"
        )
    with locked(home):
        (home / DIRECTORY).rename(to)
    return f"; what the earlier member had is in {to}"


@contextmanager
def locked(home: Path) -> Iterator[None]:
    """While no gateway runs there. Raises `StorageError` where one does."""
    lock = RealFileSystem().lock(home / LOCK)
    try:
        yield
    finally:
        lock.close()


def _restore(file: Path, snapshots: Snapshots, voters: tuple[int, ...]) -> str:
    """Save the file's state for the new members, and return the new cluster's origin.

    Terms start again, because the members may use another algorithm.
    """
    before, state = decode_snapshot(file.read_bytes())
    snapshot = Snapshot(before.index, 0, Members(tuple(sorted(voters))))
    snapshots.save(GROUP, encode_snapshot(snapshot, state))
    return origin_of(b"%d " % before.index + state)
