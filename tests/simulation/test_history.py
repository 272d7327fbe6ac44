"""Tests for the linearizability checker."""

from __future__ import annotations

import itertools
import random

from tests.simulation.history import Call, Verdict, check_key


def write(client: int, start: int, ended: int | None, value: bytes) -> Call:
    return Call(client, b"k", start, ended, written=value)


def read(client: int, start: int, ended: int, value: bytes | None) -> Call:
    return Call(client, b"k", start, ended, seen=value, is_read=True)


def test_a_read_may_see_a_write_that_overlaps_it_or_not() -> None:
    for value in (None, b"1"):
        assert check_key([write(1, 0, 10, b"1"), read(2, 5, 6, value)]) is Verdict.OK


def test_a_read_must_see_what_was_acknowledged_before_it_began() -> None:
    assert check_key([write(1, 0, 10, b"1"), read(2, 11, 12, None)]) is Verdict.VIOLATION


def test_overwritten_value_does_not_reappear() -> None:
    calls = [write(1, 0, 1, b"1"), write(1, 2, 3, b"2"), read(2, 4, 5, b"2"), read(2, 6, 7, b"1")]
    assert check_key(calls) is Verdict.VIOLATION


def test_unacknowledged_write_takes_effect_at_most_once() -> None:
    lost = write(1, 0, None, b"1")
    assert check_key([lost, read(2, 5, 6, None), read(2, 7, 8, b"1")]) is Verdict.OK
    assert check_key([lost, read(2, 5, 6, None)]) is Verdict.OK
    calls = [lost, read(2, 5, 6, b"1"), write(2, 7, 8, b"2"), read(2, 9, 10, b"1")]
    assert check_key(calls) is Verdict.VIOLATION


def test_conflicting_conditional_writes_cannot_both_succeed() -> None:
    first = Call(1, b"k", 0, 10, written=b"1", is_conditional=True)
    second = Call(2, b"k", 0, 10, written=b"2", is_conditional=True)
    assert check_key([first, second]) is Verdict.VIOLATION
    second.is_done = False
    assert check_key([first, second]) is Verdict.OK


def test_exhausted_budget_gives_unknown_verdict() -> None:
    calls = [write(client, 0, 100, b"%d" % client) for client in range(12)]
    assert check_key([*calls, read(20, 200, 201, b"none of them")], budget=500) is Verdict.UNKNOWN


def test_verdict_matches_brute_force_search() -> None:
    chance = random.Random(1)
    verdicts = set()
    for _ in range(300):
        calls = []
        for client in range(4):
            start = chance.randrange(10)
            ended = start + chance.randrange(1, 8)
            value = b"%d" % chance.randrange(2)
            calls.append(
                write(client, start, ended, value)
                if chance.random() < 0.5
                else read(client, start, ended, value)
            )
        verdict = check_key(calls)
        assert (verdict is Verdict.OK) == any(map(fits, itertools.permutations(calls))), calls
        verdicts.add(verdict)
    assert verdicts == {Verdict.OK, Verdict.VIOLATION}


def fits(calls: tuple[Call, ...]) -> bool:
    value: bytes | None = None
    for index, call in enumerate(calls):
        if any(later.ended is not None and later.ended < call.began for later in calls[index + 1 :]):
            return False
        is_right, value = call.apply(value)
        if not is_right:
            return False
    return True
