"""How a line is: soon worse, slowly better, and tried again where it is spared."""

from __future__ import annotations

import pytest

from gateway.pipeline.delivery.line_state import LineJudge, LineState

S = 1_000_000_000


class Line:
    def __init__(self):
        self.judge, self.now_ns = LineJudge(), 0

    def after(self, seconds, need, carries=2_500, *, is_exact=True, is_full=None, is_up=True):
        for _ in range(seconds):
            self.now_ns += S
            state = self.judge.look(
                is_up=is_up,
                carries=carries,
                is_exact=is_exact,
                is_full=is_exact if is_full is None else is_full,
                need=need,
                now_ns=self.now_ns,
            )
        return state


@pytest.mark.parametrize(
    ("need", "state"), [(100, LineState.GOOD), (2_300, LineState.LIMITED), (5_000, LineState.BAD)]
)
def test_it_depends_on_what_there_is_to_send(need, state):
    assert Line().after(20, need) is state


def test_a_moment_changes_nothing():
    line = Line()
    for _ in range(10):
        assert line.after(9, 5_000) is LineState.GOOD
        line.after(1, 100)
    assert line.after(12, 5_000) is LineState.BAD
    for _ in range(10):
        assert line.after(50, 5_000, carries=50_000) is LineState.BAD
        line.after(1, 5_000)
    assert line.after(62, 5_000, carries=50_000) is LineState.GOOD


def test_between_the_limits_it_stays_as_it_is():
    line = Line()
    assert line.after(100, 1_700) is LineState.GOOD
    line.after(20, 2_300)
    assert line.after(1_000, 1_700) is LineState.LIMITED


def test_a_line_that_is_spared_is_tried_again_and_more_and_more_seldom():
    line = Line()
    line.after(20, 5_000)
    assert line.after(200, 10, 2_000, is_exact=False) is LineState.BAD  # it says nothing of 5,000
    assert line.after(200, 10, 2_000, is_exact=False) is LineState.GOOD
    line.after(20, 5_000)
    assert line.after(400, 10, 2_000, is_exact=False) is LineState.BAD
    assert line.after(300, 10, 2_000, is_exact=False) is LineState.GOOD


def test_a_rule_that_waits_does_not_wait_for_ever_beside_an_empty_line():
    line = Line()
    line.after(20, 5_000)
    assert line.after(270, 5_000, is_full=False) is LineState.BAD
    assert line.after(85, 5_000, is_full=False) is LineState.GOOD


def test_what_it_carried_at_least_may_be_enough_to_know():
    line = Line()
    line.after(20, 5_000)
    assert line.after(70, 10, 20_000, is_exact=False) is LineState.GOOD


def test_without_a_connection_it_is_offline_and_then_as_before():
    line = Line()
    line.after(20, 5_000)
    assert line.after(1, 0, is_up=False) is LineState.OFFLINE
    assert line.after(1, 0) is LineState.BAD
