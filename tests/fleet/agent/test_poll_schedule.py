"""When gateways poll the server."""

from __future__ import annotations

import random
from collections import Counter

from gateway.fleet.agent.poll_schedule import FIRST_S_MAX, PollSchedule


def make_schedule(seed: int = 1) -> PollSchedule:
    return PollSchedule(0, 900, FIRST_S_MAX, random.Random(seed).uniform)


def poll(times: PollSchedule, *, fails: bool = False, is_hurried: bool = False, again_s: int = 0) -> float:
    """Simulate the next poll and return its time."""
    now_s = times.due_s
    times.start_poll(now_s)
    if fails:
        times.on_failure(now_s, is_hurried=is_hurried)
    else:
        times.succeeded(now_s, again_s)
    return now_s


def test_polls_of_a_thousand_gateways_are_spread_out_after_a_power_cut() -> None:
    """The server comes back ten minutes after the gateways."""
    polls_per_second: Counter[int] = Counter()
    for times in map(make_schedule, range(1000)):
        while times.due_s < 3600:
            polls_per_second[int(times.due_s)] += 1
            poll(times, fails=times.due_s < 600)
    assert max(count for second, count in polls_per_second.items() if second >= 600) <= 12
    assert max(polls_per_second.values()) <= 30


def test_server_can_request_an_earlier_poll() -> None:
    times = make_schedule()
    assert 675 <= -poll(times) + times.due_s <= 1125
    assert 90 <= -poll(times, again_s=120) + times.due_s <= 120


def test_failures_back_off_less_while_the_server_waits_for_the_gateway() -> None:
    for is_hurried, longest_s in ((False, 900), (True, 120)):
        times = make_schedule()
        pauses_s = [-poll(times, fails=True, is_hurried=is_hurried) + times.due_s for _ in range(2000)]
        assert pauses_s[0] <= 15
        assert longest_s / 2 <= min(pauses_s[10:]) <= max(pauses_s) <= longest_s + 1e-6


def test_change_during_a_poll_is_reported_immediately() -> None:
    times = make_schedule()
    times.start_poll(100)
    times.on_change(100.1)
    times.succeeded(101)
    assert times.due_s <= 101


def test_notification_flood_is_rate_limited_and_the_last_triggers_a_poll() -> None:
    times, polls_s = make_schedule(), []
    for tenth in range(6000):
        times.on_notification(tenth / 10)
        if times.due_s <= tenth / 10:
            polls_s.append(poll(times))
    times.on_notification(600)
    assert polls_s[0] <= 2
    assert len(polls_s) <= 5 + 600 / 20
    assert times.due_s <= 600 + 22
