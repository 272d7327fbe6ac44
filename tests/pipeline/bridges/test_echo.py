"""A value that comes back to where it started is noticed; a source that moves by itself never is."""

from __future__ import annotations

from collections.abc import Callable

from hypothesis import given
from hypothesis import strategies as st

from gateway.pipeline.bridges.echo import FOLLOWS_NS_MAX, PROOFS, SUSPECT_AFTER, Echo

MS = 1_000_000
S = 1_000_000_000


def played(
    next_change_ns: Callable[[int, int], int], *, changes: int = 2000, command_ns: int = 5 * MS
) -> int:
    """How many commands were sent until it was proven; 0 where it never was.

    `next_change_ns(now, sent)`: when the source changes after the change at `now` and the command at `sent`.
    """
    echo, now_ns, sent = Echo(), 0, 0
    pending_ns: int | None = None  # when the command of the last change begins
    change_ns = 0
    for _ in range(changes):
        now_ns = change_ns
        if pending_ns is not None and pending_ns <= now_ns:
            echo.sent(pending_ns)
            sent += 1
        hold_ns = echo.changed(now_ns)
        if hold_ns is None:
            return sent
        pending_ns = now_ns + hold_ns + command_ns
        change_ns = next_change_ns(now_ns, pending_ns)
    return 0


def test_a_source_that_follows_each_command_is_in_a_circle() -> None:
    """Through a controller that answers within 50 to 250 ms."""
    count = played(lambda _now, sent: sent + 50 * MS + (sent * 7919) % (200 * MS))
    assert SUSPECT_AFTER < count <= SUSPECT_AFTER + PROOFS + 2


@given(
    periods=st.lists(st.integers(1 * MS, 20 * S), min_size=1, max_size=20),
    command_ns=st.integers(1 * MS, 3 * S),
)
def test_a_source_that_moves_by_itself_never_is(periods: list[int], command_ns: int) -> None:
    """Whatever its rhythm, which does not ask whether anything was written."""
    turns = iter(range(10_000))
    assert not played(lambda now, _sent: now + periods[next(turns) % len(periods)], command_ns=command_ns)


def test_who_answers_slowly_is_no_copy() -> None:
    """A plant that settles before its next set-point comes."""
    assert not played(lambda _now, sent: sent + FOLLOWS_NS_MAX + 1)
    assert played(lambda _now, sent: sent + FOLLOWS_NS_MAX)


def test_steps_with_long_pauses_between_them_are_not_a_circle() -> None:
    """33 changes, a second apart, then nothing for five minutes, again and again: people at a slider."""
    turns = iter(range(10_000))
    assert not played(lambda now, _sent: now + (300 * S if next(turns) % 33 == 32 else S))


def test_who_was_suspected_once_is_asked_less_often() -> None:
    echo, now_ns, held = Echo(), 0, []
    for number in range(1000):
        echo.sent(now_ns)
        now_ns += S
        if echo.changed(now_ns):
            held.append(number)
            echo.changed(now_ns + S)  # it moved while it was held back
    assert len(held) <= 5
    assert held[1] - held[0] >= 2 * SUSPECT_AFTER
