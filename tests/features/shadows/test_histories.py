"""Random histories with writes, tombstone removal, lost messages and lost disks. All sites must converge."""

from __future__ import annotations

import random
from collections.abc import Iterator

import msgspec
import pytest

from gateway.core.crdt.replica import Replica, ReplicaUpdate, State
from tests.support.seeds import seeds

HISTORIES = 100  # per seed
PATHS = [f"desired/{name}" for name in "abcdef"]


class World:
    """Several sites, and the messages in flight between them."""

    def __init__(self, dice: random.Random, *, loses_disks: bool) -> None:
        self.dice = dice
        names = ["gw-1", "cloud", "gw-2", "gw-3"][: dice.choice([2, 2, 3, 4])]
        self.sites = {name: Replica(State(site=name)) for name in names}
        self.peer_seen: dict[
            tuple[str, str], dict[str, int]
        ] = {}  # (site, peer) → the peer's reported `seen`
        self.in_flight: list[tuple[str, ReplicaUpdate]] = []
        self.loses_disks = loses_disks
        # With three or more sites, one may learn that a change was replaced although the replacement is lost.
        self.comes_in_parts = len(names) == 2 or not loses_disks
        self.now_ms = 1_000_000
        # Ground truth: every change that was made, and those that a later writer knew of and replaced.
        self.written: dict[str, set[tuple[str, int]]] = {path: set() for path in PATHS}
        self.replaced: dict[str, set[tuple[str, int]]] = {path: set() for path in PATHS}
        self.removed: set[tuple[str, int]] = set()

    def step(self) -> None:
        """Perform one random event."""
        name, replica = self.dice.choice(list(self.sites.items()))
        self.now_ms += self.dice.choice([0, 0, 1, 50])
        roll = self.dice.random()
        if roll < 0.35:
            self.write(replica)
        elif roll < 0.7:
            self.send(name, self.dice.choice([peer for peer in self.sites if peer != name]))
        elif roll < 0.95 and self.in_flight:
            index = self.dice.randrange(len(self.in_flight))  # in any order
            to, update = self.in_flight[index]
            if self.dice.random() < 0.8:  # otherwise it is delivered again
                del self.in_flight[index]
            if self.dice.random() < 0.8:
                self.receive(to, update)
        elif roll < 0.97:
            replica.discard_tombstones(
                [self.peer_seen.get((name, peer), {}) for peer in self.sites if peer != name]
            )
            state = msgspec.msgpack.decode(msgspec.msgpack.encode(replica.state()), type=State)
            self.sites[name] = Replica(state)  # a restart
        elif self.loses_disks:
            self.sites[name] = Replica(State(site=f"{name}/{self.now_ms}"))

    def write(self, replica: Replica) -> None:
        """Write one or two paths at once, possibly with a wrong clock."""
        paths = self.dice.sample(PATHS, self.dice.choice([1, 1, 2]))
        for path in paths:
            observed = {(change.site, change.number) for change in replica.changes(path)}
            # forgotten tombstones
            observed |= {removal for removal in self.removed if removal[1] <= replica.seen.get(removal[0], 0)}
            self.replaced[path] |= observed & self.written[path]
        removed = paths if self.dice.random() < 0.3 else []
        values = {path: self.dice.randrange(9) for path in paths if path not in removed}
        now_ms = self.dice.choice([self.now_ms, 0])
        number = replica.write(values, now_ms, removed=removed)
        self.removed |= {(replica.site, number)} if removed else set()
        for path in paths:
            self.written[path].add((replica.site, number))

    def send(self, name: str, to: str) -> None:
        """Send all or part of the changes that the peer is not known to have seen."""
        parts = self.dice.choice([None, None, 1, 2]) if self.comes_in_parts else None
        self.in_flight.append(
            (to, self.sites[name].update_for(self.peer_seen.get((name, to), {}), paths_max=parts))
        )

    def receive(self, to: str, news: ReplicaUpdate) -> None:
        """Merge an update, and record what its sender has seen."""
        self.sites[to].merge(news)
        self.peer_seen[to, news.sender.partition("/")[0]] = dict(news.seen)

    def converge(self) -> None:
        """Exchange updates without loss until no site has anything to send."""
        for _ in range(200):
            is_quiet = True
            for name, replica in self.sites.items():
                for to, other in self.sites.items():
                    parts = self.dice.choice([None, 1, 3]) if self.comes_in_parts else None
                    update = replica.update_for(other.seen, paths_max=parts)
                    if to != name and (update.paths or update.is_everything):
                        is_quiet = False
                        self.receive(to, update)
            if is_quiet:
                return
        raise AssertionError("they never agree")


def _alive(replica: Replica) -> dict[str, object]:
    """Return the live paths, without the tombstones that only some sites still keep."""
    return {
        path: replica.changes(path)
        for path in replica
        if not all(change.is_removed for change in replica.changes(path))
    }


def _histories(seed: int, *, loses_disks: bool) -> Iterator[World]:
    for number in range(HISTORIES):
        world = World(random.Random(f"{seed}/{number}"), loses_disks=loses_disks)
        for _ in range(world.dice.choice([5, 20, 60])):
            world.step()
        world.converge()
        yield world


@seeds(3, of=70)
def test_all_sites_converge_on_the_changes_that_were_not_replaced(seed: int) -> None:
    for world in _histories(seed, loses_disks=False):
        first, *others = [_alive(replica) for replica in world.sites.values()]
        assert all(other == first for other in others)
        for path in PATHS:
            expected = world.written[path] - world.replaced[path]
            for replica in world.sites.values():
                actual = {(change.site, change.number) for change in replica.changes(path)}
                assert actual == expected or (not actual and path not in first)


@seeds(3, of=30)
def test_all_sites_converge_after_disks_were_lost(seed: int) -> None:
    for world in _histories(seed, loses_disks=True):
        first, *others = [_alive(replica) for replica in world.sites.values()]
        assert all(other == first for other in others)


@pytest.mark.parametrize("number", [0, 5_000])
def test_change_number_is_a_timestamp_and_increases(number: int) -> None:
    replica = Replica(State(site="gw-1"))
    assert replica.write({"a": 1}, 4_000) == 4_000
    assert replica.write({"a": 2}, number) == max(number, 4_001)
