"""A Paxos member's accepted values and promises survive any restart, however much of its log is deleted."""

from __future__ import annotations

import random

import pytest

from gateway.cluster.consensus.membership import encode_members
from gateway.cluster.consensus.paxos.slots import ENDLESS, Saved, SlotMemberships, Slots, size_of
from gateway.cluster.consensus.strategy import Kind, Members, Record, Snapshot
from gateway.core.errors import InvariantError

FIRST = Members((1, 2, 3))
WINDOW = 3


class Acceptor:
    """An acceptor's slots and log, and the reference dictionaries that they must equal."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.slots = Slots()
        self.accepted: dict[int, Record] = {}
        self.log: list[Record] = []
        self.ballot = self.base = self.committed = 0
        self.snapshot = Snapshot(0, 0, FIRST)

    def step(self) -> None:
        chance, draw = self.chance, self.chance.random()
        if draw < 0.15:
            self.ballot += 1
            self.log.append(Record(Kind.STATE, 0, self.ballot))
        elif draw < 0.7:
            slot = self.committed + chance.randrange(1, 6)
            record = Record(Kind.COMMAND, slot, self.ballot, b"%d" % self.ballot * chance.randrange(9))
            self.slots.accept(record)
            self.accepted[slot] = record
            self.log.append(record)
        elif draw < 0.85:
            while self.committed + 1 in self.accepted and chance.random() < 0.8:
                self.committed += 1
            self.slots.committed = self.committed
        else:
            self.compact(chance.randrange(self.base, self.committed + 1))

    def compact(self, upto: int) -> None:
        """Snapshot the decided slots up to `upto`, delete old segments and rewrite the promise."""
        self.slots.compact(upto)
        self.base = upto
        self.accepted = {slot: record for slot, record in self.accepted.items() if slot > upto}
        self.snapshot = Snapshot(upto, 0, FIRST)
        deleted = self.chance.randrange(len(self.log) + 1)
        if all(record.index <= upto for record in self.log[:deleted]):
            self.log = [*self.log[deleted:], Record(Kind.STATE, 0, self.ballot)]

    def check(self, slots: Slots) -> None:
        last = max(self.accepted, default=self.base)
        assert (slots.base, max(slots.last, slots.base)) == (self.base, max(last, self.base))
        for slot in range(last + 2):
            assert slots.get(slot) == self.accepted.get(slot)
        for first in (self.base + 1, self.committed + 1):
            expected = [self.accepted[slot] for slot in sorted(self.accepted) if slot >= first]
            assert list(slots.since(first)) == expected
            batch, upto = slots.chunk(first, 150)
            assert list(batch) == expected[: len(batch)]
            assert len(batch) == 1 or sum(map(size_of, batch)) <= 150
            rest = expected[len(batch) :]
            assert upto == (rest[0].index - 1 if rest else ENDLESS)
            assert not rest or sum(map(size_of, [*batch, rest[0]])) > 150


@pytest.mark.parametrize("seed", range(15))
def test_acceptor_recovers_accepted_values_and_promise(seed: int) -> None:
    acceptor = Acceptor(seed)
    for _ in range(80):
        acceptor.step()
        acceptor.check(acceptor.slots)
        saved = Saved(FIRST, window=WINDOW)
        for record in acceptor.log:
            saved.add(record)
        saved.apply_snapshot(acceptor.snapshot)
        assert saved.promised == acceptor.ballot
        acceptor.check(saved.slots)


def test_accepting_a_value_implies_a_promise() -> None:
    saved = Saved(FIRST, window=WINDOW)
    saved.add(Record(Kind.STATE, 0, 4))
    saved.add(Record(Kind.COMMAND, 1, 6))
    saved.add(Record(Kind.COMMAND, 2, 5))
    assert saved.promised == 6
    with pytest.raises(InvariantError):
        saved.add(Record(Kind.TRUNCATE, 1, 0))


def test_decided_value_can_be_accepted_again_but_not_changed() -> None:
    slots = Slots()
    slots.accept(Record(Kind.COMMAND, 1, 1, b"a"))
    slots.committed = 1
    slots.accept(Record(Kind.COMMAND, 1, 2, b"a"))
    for other in (Record(Kind.COMMAND, 1, 3, b"b"), Record(Kind.NOTHING, 1, 3, b"a")):
        with pytest.raises(InvariantError):
            slots.accept(other)


@pytest.mark.parametrize("seed", range(8))
def test_membership_takes_effect_one_window_later_across_snapshots(seed: int) -> None:
    chance = random.Random(seed)
    rosters, expected, slot = SlotMemberships(FIRST, WINDOW), {0: FIRST}, 0
    for _ in range(8):
        slot += chance.randrange(1, 6)
        members = Members(tuple(range(1, chance.randrange(2, 6))))
        expected[slot + WINDOW] = members
        rosters.decide(Record(Kind.MEMBERS, slot, 1, encode_members(members)))
        starts = sorted(expected)
        index = chance.randrange(max(0, slot - 4), slot + 1)
        loaded = SlotMemberships(FIRST, WINDOW)
        loaded.load(Snapshot(index, 1, rosters.at(index + 1), rosters.save(index)))
        for at in range(index + 1, slot + WINDOW + 2):
            effective_starts = [start for start in starts if start <= at]
            assert rosters.at(at) == expected[effective_starts[-1]]
            assert rosters.start(at) == effective_starts[-1]
            may = {node for start in effective_starts[-2:] for node in expected[start].voters}
            assert {node for node in range(1, 7) if rosters.may_lead(node, at)} == may
            if at <= index + WINDOW:  # later decisions come from log entries
                assert loaded.at(at) == rosters.at(at)
                assert all(loaded.may_lead(node, at) == rosters.may_lead(node, at) for node in range(1, 7))
        assert rosters.newest == members
        assert rosters.newest_from() == slot + WINDOW
