"""Random histories: sites change, forget, lose messages and disks; once all were heard, all agree."""

from __future__ import annotations

import random
from collections.abc import Iterator

import msgspec
import pytest

from gateway.core.replica import News, Replica, State
from tests.seeds import seeds

HISTORIES = 100  # of each seed
PATHS = [f"desired/{name}" for name in "abcdef"]


class World:
    """Some sites, and messages on their way between them."""

    def __init__(self, dice: random.Random, *, loses_disks: bool) -> None:
        self.dice = dice
        names = ["gw-1", "cloud", "gw-2", "gw-3"][: dice.choice([2, 2, 3, 4])]
        self.sites = {name: Replica(State(site=name)) for name in names}
        self.told: dict[tuple[str, str], dict[str, int]] = {}  # (who, about whom): what it has seen, as told
        self.under_way: list[tuple[str, News]] = []
        self.loses_disks = loses_disks
        # Of three sites, one may hear that a change was replaced, and what replaced it is lost for ever.
        self.comes_in_parts = len(names) == 2 or not loses_disks
        self.now_ms = 1_000_000
        # What is true: every change that was made, and those that its maker knew of and replaced.
        self.made: dict[str, set[tuple[str, int]]] = {path: set() for path in PATHS}
        self.replaced: dict[str, set[tuple[str, int]]] = {path: set() for path in PATHS}
        self.removed: set[tuple[str, int]] = set()

    def step(self) -> None:
        """Anything that can happen."""
        name, replica = self.dice.choice(list(self.sites.items()))
        self.now_ms += self.dice.choice([0, 0, 1, 50])
        what = self.dice.random()
        if what < 0.35:
            self.write(replica)
        elif what < 0.7:
            self.tell(name, self.dice.choice([one for one in self.sites if one != name]))
        elif what < 0.95 and self.under_way:
            place = self.dice.randrange(len(self.under_way))  # in any order
            to, news = self.under_way[place]
            if self.dice.random() < 0.8:  # else it comes once more
                del self.under_way[place]
            if self.dice.random() < 0.8:
                self.hear(to, news)
        elif what < 0.97:
            replica.forget_removed([self.told.get((name, one), {}) for one in self.sites if one != name])
            state = msgspec.msgpack.decode(msgspec.msgpack.encode(replica.state()), type=State)
            self.sites[name] = Replica(state)  # a restart
        elif self.loses_disks:
            self.sites[name] = Replica(State(site=f"{name}/{self.now_ms}"))

    def write(self, replica: Replica) -> None:
        """Some paths at once; a clock may be wrong."""
        paths = self.dice.sample(PATHS, self.dice.choice([1, 1, 2]))
        for path in paths:
            known = {(one.site, one.number) for one in replica.changes(path)}
            known |= {one for one in self.removed if one[1] <= replica.seen.get(one[0], 0)}  # and forgotten
            self.replaced[path] |= known & self.made[path]
        removed = paths if self.dice.random() < 0.3 else []
        values = {path: self.dice.randrange(9) for path in paths if path not in removed}
        now_ms = self.dice.choice([self.now_ms, 0])
        number = replica.write(values, now_ms, removed=removed)
        self.removed |= {(replica.site, number)} if removed else set()
        for path in paths:
            self.made[path].add((replica.site, number))

    def tell(self, name: str, to: str) -> None:
        """Everything that the other has not seen, as far as this one knows; or a part."""
        parts = self.dice.choice([None, None, 1, 2]) if self.comes_in_parts else None
        self.under_way.append((to, self.sites[name].news_for(self.told.get((name, to), {}), paths_max=parts)))

    def hear(self, to: str, news: News) -> None:
        """Merge, and learn what the other has seen."""
        self.sites[to].merge(news)
        self.told[to, news.sender.partition("/")[0]] = dict(news.seen)

    def settle(self) -> None:
        """The line is good again: until nobody has anything to tell."""
        for _ in range(200):
            is_quiet = True
            for name, replica in self.sites.items():
                for to, other in self.sites.items():
                    parts = self.dice.choice([None, 1, 3]) if self.comes_in_parts else None
                    news = replica.news_for(other.seen, paths_max=parts)
                    if to != name and (news.paths or news.is_everything):
                        is_quiet = False
                        self.hear(to, news)
            if is_quiet:
                return
        raise AssertionError("they never agree")


def _alive(replica: Replica) -> dict[str, object]:
    """What is there, without removed paths that only some still remember."""
    return {
        path: replica.changes(path)
        for path in replica
        if not all(one.is_removed for one in replica.changes(path))
    }


def _histories(seed: int, *, loses_disks: bool) -> Iterator[World]:
    for number in range(HISTORIES):
        world = World(random.Random(f"{seed}/{number}"), loses_disks=loses_disks)
        for _ in range(world.dice.choice([5, 20, 60])):
            world.step()
        world.settle()
        yield world


@seeds(5, of=70)
def test_all_sides_agree_on_the_changes_that_nobody_replaced(seed: int) -> None:
    for world in _histories(seed, loses_disks=False):
        first, *others = [_alive(replica) for replica in world.sites.values()]
        assert all(other == first for other in others)
        for path in PATHS:
            expected = world.made[path] - world.replaced[path]
            for replica in world.sites.values():
                found = {(one.site, one.number) for one in replica.changes(path)}
                assert found == expected or (not found and path not in first)


@seeds(5, of=30)
def test_all_sides_agree_after_disks_were_lost(seed: int) -> None:
    for world in _histories(seed, loses_disks=True):
        first, *others = [_alive(replica) for replica in world.sites.values()]
        assert all(other == first for other in others)


@pytest.mark.parametrize("number", [0, 5_000])
def test_number_is_a_time_and_rises(number: int) -> None:
    replica = Replica(State(site="gw-1"))
    assert replica.write({"a": 1}, 4_000) == 4_000
    assert replica.write({"a": 2}, number) == max(number, 4_001)
