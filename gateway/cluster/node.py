"""Everything a gateway is in a cluster.

Its groups on one log. No threads or sockets: those are its `MemberIO`.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.cluster.algorithm import Algorithm, Fold
from gateway.cluster.byzantine_member import doubter
from gateway.cluster.consensus.splitmix import SplitMix64
from gateway.cluster.consensus.strategy import Kind, Members, NodeId, Record
from gateway.cluster.log import Found, GroupId, Loss, MemberLog
from gateway.cluster.member import Member, store_from
from gateway.cluster.member_io import MemberIO, SnapshotPolicy
from gateway.cluster.memory_check import MemoryLost
from gateway.cluster.snapshots import Snapshots, read_header
from gateway.cluster.store import Store
from gateway.core.errors import InvariantError, StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.log import random_salt
from gateway.disk.writer import Notify

_log = logging.getLogger("gateway.cluster")

ID_SPACE: Final = 1 << 62  # requests are numbered from a random place, so that no two runs share any


_KEEPING: Final = SnapshotPolicy()


_REPLACE: Final = "remove it from the cluster and add it as a new member"


class GroupSpec(msgspec.Struct, frozen=True):
    """One group as it began."""

    members: Members
    algorithm: Algorithm


class Node:
    """`open` first; then `member(group)` to ask things, `tick` and `pump` to let them happen."""

    def __init__(
        self,
        node: NodeId,
        directory: Path,
        groups: Mapping[GroupId, GroupSpec],
        *,
        filesystem: FileSystem,
        member_io: MemberIO,
        notify: Notify,
        wall_ns: Callable[[], int],
        seed: int,
        salt: Callable[[], int] = random_salt,
        segment_bytes: int = 16 << 20,
        keeping: SnapshotPolicy = _KEEPING,
        is_joining: bool = False,
    ) -> None:
        """`seed` decides time-outs and the numbers of requests: another one at each start.

        `is_joining`: this member is not one of those that the groups began with.
        """
        self.node: Final = node
        self.directory: Final = directory
        self.members: dict[GroupId, Member] = {}
        self.snapshots: Final = Snapshots(directory / "snapshots", filesystem)
        self.log: Final = MemberLog(
            directory / "log",
            filesystem=filesystem,
            notify=notify,
            wall_ns=wall_ns,
            carry=self._carried,
            salt=salt,
            segment_bytes=segment_bytes,
        )
        self._groups: Final = groups
        self._io: Final = member_io
        self._chance: Final = SplitMix64(seed)
        self._is_joining: Final = is_joining
        self.log.writer.on_failure = lambda failure: member_io.wake()  # noqa: ARG005 - `pump` raises it
        self._keeping: Final = keeping

    def open(self, now_ns: int) -> None:
        """Read what is there and take part again. Blocking.

        Raises `StorageError` where the disk cannot be read, or where it lost what this member promised.
        """
        reading = _Reading({group: spec.algorithm.fold(spec.members) for group, spec in self._groups.items()})
        self.snapshots.open()
        loss = self.log.open(reading.take)
        folds = reading.folds
        if loss is not None:
            folds = self._quarantine(loss, reading)
        elif reading.broken:
            raise StorageError(f"{self.directory}: {reading.broken}, though no record is missing or spoiled")
        for group, fold in folds.items():
            self._start(group, fold, now_ns)

    def _quarantine(self, loss: Loss, reading: _Reading) -> dict[GroupId, Fold]:
        """Begin again from snapshots, without votes, where it is known what was promised."""
        records: list[tuple[GroupId, list[Record]]] = []
        for group, spec in self._groups.items():
            promise = spec.algorithm.quarantine(reading.promise_of(group, loss))
            if promise is None:
                raise MemoryLost(
                    f"{self.directory}: {'; '.join(loss.reasons)}: what this member promised in group {group}"
                    f" is lost with it; {_REPLACE}"
                )
            records.append((group, [promise]))
        _log.error(
            "a part of the cluster's log is lost: this member does not vote until others have sent it again",
            extra={"directory": str(self.directory), "found": "; ".join(loss.reasons)},
        )
        self.log.begin_again(records)
        folds = {group: spec.algorithm.fold(spec.members) for group, spec in self._groups.items()}
        for group, own in records:
            folds[group].add(own[0])
        return folds

    def _start(self, group: GroupId, fold: Fold, now_ns: int) -> None:
        data = self.snapshots.newest(group)
        if data is not None:
            snapshot, _ = read_header(data)
            fold.settle(snapshot)
        chance = self._chance
        algorithm = self._groups[group].algorithm
        strategy = algorithm.start(self.node, fold, seed=chance.below(ID_SPACE), now_ns=now_ns)
        if data is None:
            store = Store(keeps_insertion_order=doubter(strategy) is not None)
        else:
            store = store_from(data, snapshot, self.node, strategy)
        if (decided := strategy.audit().committed) > store.applied:  # else it would go on with another state
            raise MemoryLost(
                f"{self.directory}: the log of group {group} begins behind entry {decided}, and no snapshot"
                f" has what was before it; {_REPLACE}"
            )
        member = self.members[group] = Member(
            self.node,
            group,
            strategy,
            store=store,
            log=self.log,
            member_io=self._io,
            first_id=1 + chance.below(ID_SPACE),
            keeping=self._keeping,
            is_joining=self._is_joining,
        )
        if member.doubts is not None and data is not None:
            member.doubts.recall(snapshot.index, data)

    def _carried(self) -> Iterator[tuple[GroupId, Sequence[Record]]]:
        for group, member in self.members.items():
            yield group, member.strategy.carry()

    # Running

    def tick(self, now_ns: int) -> None:
        """Time has passed."""
        for member in self.members.values():
            member.tick(now_ns)

    def deadline_ns(self) -> int | None:
        """When `tick` has something to do."""
        dues = [due for member in self.members.values() if (due := member.deadline_ns()) is not None]
        return min(dues) if dues else None

    def pump(self, now_ns: int) -> None:
        """Carry out everything there is to do now. Raises `StorageError` once the log has failed."""
        if self.log.writer.failure is not None:  # a member with nothing to write would never notice
            raise self.log.writer.failure
        for member in self.members.values():
            member.pump(now_ns)

    def close(self) -> None:
        """Make durable what waits. Raises `StorageError` where that failed."""
        self.log.close()


class _Reading:
    """What is read at a start."""

    def __init__(self, folds: dict[GroupId, Fold]) -> None:
        self.folds: Final = folds
        self.broken = ""
        self._promises: dict[GroupId, tuple[int, Record]] = {}
        self._last: dict[GroupId, Found] = {}

    def take(self, found: Found) -> None:
        """One record; those of groups that are gone are passed over."""
        group, record = found.group, found.record
        fold = self.folds.get(group)
        if fold is None:
            return
        if record.kind == Kind.STATE:
            self._promises[group] = (found.number, record)
        self._last[group] = found
        if not self.broken:
            try:
                fold.add(record)
            except InvariantError as error:  # behind a loss, which is told at the end
                self.broken = str(error)

    def promise_of(self, group: GroupId, loss: Loss) -> Record | None:
        """The newest promise, where a record behind the loss says that it is the newest."""
        last = self._last.get(group)
        if last is None or last.number <= loss.after:
            return None
        number, promise = self._promises.get(group, (0, None))
        return promise if number == last.promised else None
