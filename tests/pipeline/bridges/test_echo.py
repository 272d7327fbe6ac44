"""A feedback loop is detected; a source that changes independently is never mistaken for one."""

from __future__ import annotations

from collections.abc import Callable

from hypothesis import given
from hypothesis import strategies as st

from gateway.pipeline.bridges.loop_detector import CONFIRMATIONS, ECHO_NS_MAX, SUSPECT_AFTER, LoopDetector

MS = 1_000_000
S = 1_000_000_000


def commands_until_detection(
    next_change_ns: Callable[[int, int], int], *, changes: int = 2000, command_ns: int = 5 * MS
) -> int:
    """Return the number of commands sent until a loop was detected, or 0 if none was.

    `next_change_ns(now, sent)` returns the time of the source's next change, after the change at `now` and
    the command at `sent`.
    """
    echo, now_ns, sent = LoopDetector(), 0, 0
    pending_ns: int | None = None  # start time of the command for the last change
    change_ns = 0
    for _ in range(changes):
        now_ns = change_ns
        if pending_ns is not None and pending_ns <= now_ns:
            echo.sent(pending_ns)
            sent += 1
        hold_ns = echo.record_change(now_ns)
        if hold_ns is None:
            return sent
        pending_ns = now_ns + hold_ns + command_ns
        change_ns = next_change_ns(now_ns, pending_ns)
    return 0


def test_source_that_follows_each_command_is_a_feedback_loop() -> None:
    """The loop passes through a controller that responds within 50 to 250 ms."""
    count = commands_until_detection(lambda _now, sent: sent + 50 * MS + (sent * 7919) % (200 * MS))
    assert SUSPECT_AFTER < count <= SUSPECT_AFTER + CONFIRMATIONS + 2


@given(
    periods=st.lists(st.integers(1 * MS, 20 * S), min_size=1, max_size=20),
    command_ns=st.integers(1 * MS, 3 * S),
)
def test_independent_source_is_never_a_feedback_loop(periods: list[int], command_ns: int) -> None:
    """This holds for any timing that does not depend on the writes."""
    turns = iter(range(10_000))
    assert not commands_until_detection(
        lambda now, _sent: now + periods[next(turns) % len(periods)], command_ns=command_ns
    )


def test_slow_reaction_is_not_a_feedback_loop() -> None:
    """For example, a plant that settles before its next set-point arrives."""
    assert not commands_until_detection(lambda _now, sent: sent + ECHO_NS_MAX + 1)
    assert commands_until_detection(lambda _now, sent: sent + ECHO_NS_MAX)


def test_bursts_with_long_pauses_are_not_a_feedback_loop() -> None:
    """An operator at a slider: repeated bursts of 33 changes, one second apart, with five-minute pauses."""
    turns = iter(range(10_000))
    assert not commands_until_detection(lambda now, _sent: now + (300 * S if next(turns) % 33 == 32 else S))


def test_source_that_passed_a_probe_is_probed_less_often() -> None:
    echo, now_ns, delayed = LoopDetector(), 0, []
    for number in range(1000):
        echo.sent(now_ns)
        now_ns += S
        if echo.record_change(now_ns):
            delayed.append(number)
            echo.record_change(now_ns + S)  # the source changed while the command was delayed
    assert len(delayed) <= 5
    assert delayed[1] - delayed[0] >= 2 * SUSPECT_AFTER
