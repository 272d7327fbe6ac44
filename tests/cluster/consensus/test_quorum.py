"""Quorum rules, checked against every subset of the members."""

from __future__ import annotations

import random
from collections.abc import Iterator
from itertools import combinations
from unittest.mock import Mock

import pytest

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.reads import PendingReads, Reads
from gateway.cluster.consensus.splitmix import SplitMix64
from gateway.cluster.consensus.strategy import Members, Read

ALL = (1, 2, 3, 4, 5)
SETS = (
    Members((1,)),
    Members((1, 2, 3)),
    Members((1, 2, 3, 4)),
    Members((1, 2), outgoing=(1, 2, 3)),
    Members((3, 4, 5), outgoing=(1, 2, 3)),
    Members((1, 2, 3), learners=(4,), witnesses=(3,)),
)


def subsets() -> Iterator[frozenset[int]]:
    for size in range(len(ALL) + 1):
        yield from map(frozenset, combinations(ALL, size))


@pytest.mark.parametrize("members", SETS, ids=str)
def test_any_two_quorums_intersect(members: Members) -> None:
    enough = [agreed for agreed in subsets() if quorum.is_quorum(members, agreed)]
    assert all(first & other for first in enough for other in enough)
    assert quorum.all_voters(members) in enough
    for agreed in subsets():  # quorums are minimal: with fewer members, the rest could form one too
        rest = quorum.all_voters(members) - agreed
        assert quorum.is_lost(members, agreed) == (rest not in enough)
        if agreed not in enough and not members.outgoing:
            assert 2 * len(agreed & set(members.voters)) <= len(members.voters)


@pytest.mark.parametrize("members", SETS, ids=str)
def test_reached_returns_the_highest_value_held_by_a_quorum(members: Members) -> None:
    chance = random.Random(1)
    for _ in range(50):
        has = {node: chance.randrange(6) for node in ALL}
        reached = [
            value
            for value in range(6)
            if quorum.is_quorum(members, {node for node in ALL if has[node] >= value})
        ]
        assert quorum.quorum_value(members, has.__getitem__) == max(reached)


def test_voter_change_goes_through_a_joint_configuration() -> None:
    now = Members((1, 2, 3))
    assert quorum.transition(Members((3, 2, 1), learners=(4,)), now) == Members((3, 2, 1), learners=(4,))
    joint = quorum.transition(Members((1, 2, 3, 4)), now)
    assert joint == Members((1, 2, 3, 4), outgoing=(1, 2, 3))
    assert quorum.leave_joint(joint) == Members((1, 2, 3, 4))
    assert quorum.leave_joint(now) is None
    assert quorum.all_members(Members((1, 2), outgoing=(2, 3), learners=(4,))) == {1, 2, 3, 4}


def test_read_waits_for_a_heartbeat_sent_after_it() -> None:
    reads = Reads(3)
    assert not reads.start_round(1, 10)
    assert [reads.add(1, 7), reads.start_round(1, 10), reads.start_round(2, 10)] == [True, True, False]
    assert [reads.add(2, 8), reads.add(3, 7), reads.add(4, 7)] == [True, True, False]
    assert [read.id for read in reads.pop_confirmed(1)] == [1]
    assert not list(reads.pop_confirmed(9))  # no heartbeat was sent since the other reads arrived
    assert reads.start_round(2, 12)
    assert reads.pending_ids(7) == [3]
    assert not list(reads.pop_confirmed(1))
    assert [(read.id, read.by, read.index) for read in reads.pop_confirmed(2)] == [(2, 8, 12), (3, 7, 12)]
    assert not reads


def test_read_is_not_delayed_by_later_reads() -> None:
    reads = Reads(3)
    for round_ in (1, 2, 3):
        assert reads.add(round_, 7)
        assert reads.start_round(round_, 10 * round_)
    assert [(read.id, read.index) for read in reads.pop_confirmed(1)] == [(1, 10)]
    assert [(read.id, read.index) for read in reads.pop_confirmed(3)] == [(2, 20), (3, 30)]


def test_forwarded_read_times_out_exactly_once() -> None:
    pending = PendingReads(2, 100)
    assert [pending.add(1, 0), pending.add(2, 50), pending.add(3, 50)] == [True, True, False]
    agenda, reject = Agenda[None](), Mock()
    pending.expire(99, reject)
    reject.assert_not_called()
    pending.expire(100, reject)
    for id_ in (1, 2, 2):
        pending.complete(id_, 10, agenda, reject)
    reject.assert_called_once_with(1, "the leader did not respond")
    assert agenda.reads == [Read(2, 10)]


def test_random_numbers_vary_and_are_reproducible_by_seed() -> None:
    """Otherwise two candidates could split the vote forever."""
    generator, same = SplitMix64(1), SplitMix64(1)
    numbers = [generator.below(1000) for _ in range(50)]
    assert len(set(numbers)) > 40
    assert all(0 <= number < 1000 for number in numbers)
    assert [same.below(1000) for _ in range(50)] == numbers
