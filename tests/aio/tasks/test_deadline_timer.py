"""A timer with a movable deadline fires once, on time, and without needless wake-ups."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import loop_factory
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from tests.aio.memory import LoopClock
from tests.support.virtual_time import now_ns, run

MS = 1_000_000


@given(st.lists(st.tuples(st.integers(0, 50), st.none() | st.integers(0, 100)), max_size=12))
def test_fires_at_the_deadline_that_was_set_last(moves: list[tuple[int, int | None]]) -> None:
    fired: list[int] = []

    async def main() -> None:
        alarm = DeadlineTimer(loop=asyncio.get_running_loop(), clock=LoopClock(), fire=fired.append)
        expected: list[int] = []
        due: int | None = None
        for wait_ms, ahead_ms in moves:
            until = now_ns() + wait_ms * MS
            if due is not None and due < until:
                expected.append(due)
                due = None
            elif due == until:  # a tie: the order of the two timers decides
                due = None
                expected.append(until)
            await asyncio.sleep(wait_ms / 1e3)
            await asyncio.sleep(0)
            due = None if ahead_ms is None else now_ns() + ahead_ms * MS
            alarm.set(due)
        await asyncio.sleep(1)
        if due is not None:
            expected.append(due)
        assert [(at - 1000 * 10**9) // MS for at in fired] == [(at - 1000 * 10**9) // MS for at in expected]

    run(main())


def test_cancelled_timer_does_not_fire() -> None:
    async def main() -> None:
        fired: list[int] = []
        alarm = DeadlineTimer(loop=asyncio.get_running_loop(), clock=LoopClock(), fire=fired.append)
        alarm.set(now_ns() + 10)
        alarm.cancel()
        await asyncio.sleep(1)
        assert fired == []
        alarm.set(now_ns() + 10)
        await asyncio.sleep(1)
        assert len(fired) == 1

    run(main())


@pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()], ids=["asyncio", "fastest"])
def test_early_wake_ups_do_not_cause_a_busy_wait(
    factory: Callable[[], asyncio.AbstractEventLoop], monkeypatch: pytest.MonkeyPatch
) -> None:
    """uvloop's timers fire a fraction of a millisecond early."""
    checks = 0
    original = DeadlineTimer._on_timer

    def counted(alarm: DeadlineTimer) -> None:
        nonlocal checks
        checks += 1
        original(alarm)

    monkeypatch.setattr(DeadlineTimer, "_on_timer", counted)

    async def main() -> None:
        clock, loop = SystemClock(), asyncio.get_running_loop()
        done = loop.create_future()
        left = 20

        def fire(fired_ns: int) -> None:
            nonlocal left
            assert fired_ns >= clock.monotonic_ns() - 10**9
            left -= 1
            if left:
                alarm.set(clock.monotonic_ns() + 2_300_000)
            else:
                done.set_result(None)

        alarm = DeadlineTimer(loop=loop, clock=clock, fire=fire)
        alarm.set(clock.monotonic_ns() + 2_300_000)
        await done

    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(main())
    assert checks <= 60
