"""Random histories of each rule: whatever was changed while others were not heard, all come to the same."""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import Any, get_args

import pytest

from gateway.core.both_changed import BothChanged, is_alike, read, read_all, write
from gateway.core.replica import Replica, State
from tests.seeds import seeds

HISTORIES = 100  # of each seed and rule
PATH = "documents/steel"
NAMES = "abc"


def scalar(dice: random.Random) -> Any:
    return dice.choice([0, 1, 2.5, -3, True, False, "x", "", "a/b~c", "1" * 90])


def document(dice: random.Random, depth: int = 2) -> Any:
    """Anything that people write, often of the same fields."""
    what = dice.random()
    if depth and what < 0.6:
        return {name: document(dice, depth - 1) for name in NAMES if dice.random() < 0.6}
    if depth and what < 0.8:
        return [scalar(dice) for _ in range(dice.randrange(4))]
    return scalar(dice)


def edited(dice: random.Random, value: Any) -> Any:
    """As somebody changes a file: mostly a single place in it."""
    if isinstance(value, dict) and value and dice.random() < 0.8:
        name = dice.choice(sorted(value))
        if dice.random() < 0.2:
            return {one: own for one, own in value.items() if one != name}
        return {**value, name: edited(dice, value[name])}
    if isinstance(value, list) and dice.random() < 0.8:
        return [one for one in value if dice.random() < 0.8] + [scalar(dice)]
    return None if dice.random() < 0.1 else document(dice)


class World:
    """Sites that change one document, and hear each other now and then; messages come doubled and late."""

    def __init__(self, dice: random.Random, rule: BothChanged, change: Callable[[random.Random, Any], Any]):
        self.dice, self.rule, self.change = dice, rule, change
        names = ["gw-1/a", "cloud", "gw-2/b", "gw-3/c"][: dice.choice([2, 3, 4])]
        self.sites = [Replica(State(site=name)) for name in names]
        self.late: list[tuple[Replica, Any]] = []
        self.now_ms = 1_000

    def value(self, replica: Replica) -> Any:
        found = read(replica, PATH, self.rule)
        return None if found is None else found.value

    def step(self) -> None:
        one, other = self.dice.sample(self.sites, 2)
        self.now_ms += self.dice.choice([0, 1, 50])
        if self.dice.random() < 0.5:
            now_ms = self.dice.choice([self.now_ms, self.now_ms, 0])  # a clock may be wrong
            value = self.change(self.dice, self.value(one))
            decides = self.dice.random() < 0.5
            write(one, PATH, value, self.rule, now_ms, decides=decides)
            if decides or self.rule in {"fields", "sum", "set"}:
                self.wrote(one, value)
            return
        news = one.news_for(self.dice.choice([{}, other.seen]))
        self.late.append((other, news))
        if self.dice.random() < 0.7:
            to, news = self.dice.choice(self.late)
            to.merge(news)

    def wrote(self, replica: Replica, value: Any) -> None:
        """Who changed it sees what he wrote, unless others have a say."""
        if self.rule not in {"gateway", "cloud"}:
            found = self.value(replica)
            assert found == value or is_alike(_set_like(found), _set_like(value), self.rule)

    def settle(self) -> None:
        for _ in range(2 * len(self.sites)):
            for one in self.sites:
                for other in self.sites:
                    if one is not other:
                        other.merge(one.news_for(other.seen))


def _set_like(value: Any) -> Any:
    """A list has each element once."""
    if isinstance(value, dict):
        return {name: _set_like(own) for name, own in value.items()}
    return sorted({repr(one): one for one in value}.items()) if isinstance(value, list) else value


@pytest.mark.parametrize("rule", get_args(BothChanged))
@seeds(1, of=100)
def test_all_sides_come_to_the_same(seed: int, rule: BothChanged) -> None:
    for number in range(HISTORIES):
        world = World(random.Random(f"{seed}/{number}/{rule}"), rule, edited)
        for _ in range(world.dice.choice([5, 20, 40])):
            world.step()
        world.settle()
        first, *others = [read(replica, PATH, rule) for replica in world.sites]
        assert all(repr(other) == repr(first) for other in others)
        assert dict(read_all(world.sites[0], "documents", rule)) == (
            {} if first is None else {"steel": first}
        )


@seeds(1, of=100)
def test_nothing_that_somebody_counted_is_lost_or_counted_twice(seed: int) -> None:
    for number in range(HISTORIES):
        counted = {"good": 0, "bad": 0}

        def count(dice: random.Random, value: Any, counted: dict[str, int] = counted) -> Any:
            name, more = dice.choice(sorted(counted)), dice.randrange(-2, 10)
            counted[name] += more
            return {**value, name: value[name] + more}

        world = World(random.Random(f"{seed}/{number}"), "sum", count)
        write(world.sites[0], PATH, counted, "sum", 1_000)
        world.settle()
        for _ in range(40):
            world.step()
        world.settle()
        assert [world.value(replica) for replica in world.sites] == [counted] * len(world.sites)


@seeds(1, of=100)
def test_lists_have_what_was_added_and_not_what_was_removed(seed: int) -> None:
    """Each element is added by one site only, and removed at most once: so it is known what must be there."""
    for number in range(HISTORIES):
        there: set[int] = set()
        count = iter(range(1000))

        def change(dice: random.Random, value: Any, there: set[int] = there, count: Any = count) -> Any:
            gone = {one for one in value if dice.random() < 0.2}
            new = next(count)
            there.difference_update(gone)
            there.add(new)
            return [one for one in value if one not in gone] + [new]

        world = World(random.Random(f"{seed}/{number}"), "set", change)
        write(world.sites[0], PATH, [], "set", 1_000)
        world.settle()
        for _ in range(40):
            world.step()
        world.settle()
        assert [world.value(replica) for replica in world.sites] == [sorted(there)] * len(world.sites)
