"""The state of a network link degrades quickly, recovers slowly, and is probed again while traffic is
throttled.
"""

from __future__ import annotations

import pytest

from gateway.pipeline.delivery.network_link_state import NetworkLinkClassifier, NetworkLinkState

S = 1_000_000_000


class Line:
    def __init__(self):
        self.judge, self.now_ns = NetworkLinkClassifier(), 0

    def after(self, seconds, need, carries=2_500, *, is_exact=True, is_full=None, is_up=True):
        for _ in range(seconds):
            self.now_ns += S
            state = self.judge.update(
                is_up=is_up,
                carries=carries,
                is_exact=is_exact,
                is_full=is_exact if is_full is None else is_full,
                need=need,
                now_ns=self.now_ns,
            )
        return state


@pytest.mark.parametrize(
    ("need", "state"),
    [(100, NetworkLinkState.GOOD), (2_300, NetworkLinkState.LIMITED), (5_000, NetworkLinkState.BAD)],
)
def test_state_depends_on_the_required_throughput(need, state):
    assert Line().after(20, need) is state


def test_brief_change_does_not_change_the_state():
    line = Line()
    for _ in range(10):
        assert line.after(9, 5_000) is NetworkLinkState.GOOD
        line.after(1, 100)
    assert line.after(12, 5_000) is NetworkLinkState.BAD
    for _ in range(10):
        assert line.after(50, 5_000, carries=50_000) is NetworkLinkState.BAD
        line.after(1, 5_000)
    assert line.after(62, 5_000, carries=50_000) is NetworkLinkState.GOOD


def test_state_is_kept_between_the_thresholds():
    line = Line()
    assert line.after(100, 1_700) is NetworkLinkState.GOOD
    line.after(20, 2_300)
    assert line.after(1_000, 1_700) is NetworkLinkState.LIMITED


def test_throttled_link_is_probed_with_increasing_backoff():
    line = Line()
    line.after(20, 5_000)
    # this lower bound does not show whether 5,000 would fit
    assert line.after(200, 10, 2_000, is_exact=False) is NetworkLinkState.BAD
    assert line.after(200, 10, 2_000, is_exact=False) is NetworkLinkState.GOOD
    line.after(20, 5_000)
    assert line.after(400, 10, 2_000, is_exact=False) is NetworkLinkState.BAD
    assert line.after(300, 10, 2_000, is_exact=False) is NetworkLinkState.GOOD


def test_paused_rule_resumes_eventually_on_an_idle_link():
    line = Line()
    line.after(20, 5_000)
    assert line.after(270, 5_000, is_full=False) is NetworkLinkState.BAD
    assert line.after(85, 5_000, is_full=False) is NetworkLinkState.GOOD


def test_high_lower_bound_on_throughput_is_enough_to_recover():
    line = Line()
    line.after(20, 5_000)
    assert line.after(70, 10, 20_000, is_exact=False) is NetworkLinkState.GOOD


def test_link_is_offline_while_disconnected_and_then_returns_to_its_state():
    line = Line()
    line.after(20, 5_000)
    assert line.after(1, 0, is_up=False) is NetworkLinkState.OFFLINE
    assert line.after(1, 0) is NetworkLinkState.BAD
