"""Delays double up to their limit."""

from __future__ import annotations

import random

from gateway.aio.tasks.backoff import Backoff
from gateway.core.timing.backoff import BasicBackoff, backoff_delay


def test_delays_double_up_to_the_limit_and_start_again_after_a_reset() -> None:
    backoff = BasicBackoff(first_s=1, limit_s=5)
    assert [backoff.wait_s() for _ in range(5)] == [1, 2, 4, 5, 5]
    backoff.reset()
    assert backoff.wait_s() == 1


def test_jitter_draws_one_number_for_each_delay() -> None:
    backoff, twin = Backoff(first_s=1, limit_s=5, rng=random.Random(7)), random.Random(7)
    assert [backoff.wait_s() for _ in range(4)] == [delay * twin.uniform(0.5, 1) for delay in (1, 2, 4, 5)]


def test_any_number_of_failures_gives_a_delay_within_the_limit() -> None:
    assert [backoff_delay(0.5, failures, limit=3.0) for failures in (0, 2, 3, 10**6)] == [0.5, 2, 3, 3]
