"""A crashed task restarts without affecting others, an invariant error ends the group, and shutdown is
prompt.
"""

from __future__ import annotations

import asyncio
import inspect
import logging
from itertools import pairwise

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.crashes import REPEATS, CrashLog
from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.threads import Worker
from gateway.core.errors import InvariantError
from tests.support.virtual_time import now_ns, run

S = 1_000_000_000


def test_crashed_task_restarts_and_others_keep_running(caplog: pytest.LogCaptureFixture) -> None:
    starts: list[int] = []
    beats = 0

    async def crashes() -> None:
        starts.append(now_ns())
        raise ZeroDivisionError

    async def lives() -> None:
        nonlocal beats
        while True:
            await asyncio.sleep(1)
            beats += 1

    async def main() -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("crashes", crashes)
            supervisor.spawn("lives", lives)
            await asyncio.sleep(600.5)
            assert supervisor.crashes == {"crashes": len(starts)}

    run(main())
    assert beats == 600
    waits = [(later - sooner) / S for sooner, later in pairwise(starts)]
    assert len(waits) > 10
    assert 0.25 <= waits[0] <= 0.5
    assert all(30 <= wait <= 60 for wait in waits[8:])
    assert {record.levelno for record in caplog.records} == {logging.ERROR}
    assert "ZeroDivisionError" in caplog.text


def test_backoff_resets_after_a_long_run() -> None:
    starts: list[int] = []

    async def crashes_each_hour() -> None:
        starts.append(now_ns())
        await asyncio.sleep(3600)
        raise ZeroDivisionError

    async def main() -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("hourly", crashes_each_hour)
            await asyncio.sleep(20 * 3600)

    run(main())
    waits = [(later - sooner) / S - 3600 for sooner, later in pairwise(starts)]
    assert max(waits) <= 0.51


def test_invariant_error_ends_the_group() -> None:
    ended: list[str] = []

    async def lives() -> None:
        try:
            await asyncio.sleep(3600)
        finally:
            ended.append("lives")

    async def breaks() -> None:
        await asyncio.sleep(1)
        raise InvariantError("two and two are five")

    async def main() -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("lives", lives)
            supervisor.spawn("breaks", breaks)
            await asyncio.sleep(3600)

    with pytest.raises(ExceptionGroup) as caught:
        run(main())
    assert caught.group_contains(InvariantError, match="two and two")
    assert ended == ["lives"]


def test_crash_of_launched_work_is_isolated() -> None:
    async def crashes() -> None:
        raise ZeroDivisionError

    async def main() -> None:
        async with Supervisor() as supervisor:
            supervisor.launch("command", crashes())
            await asyncio.sleep(1)
            assert supervisor.crashes == {"command": 1}

    run(main())


def test_stop_waits_for_the_task_and_frees_its_name() -> None:
    async def main() -> None:
        ended: list[int] = []

        async def slow_to_end() -> None:
            try:
                await asyncio.sleep(3600)
            finally:
                await asyncio.sleep(1)
                ended.append(now_ns())

        async with Supervisor() as supervisor:
            supervisor.spawn("link", slow_to_end)
            await asyncio.sleep(1)
            await supervisor.stop("link")
            assert ended == [now_ns()]
            await asyncio.sleep(0)
            supervisor.spawn("link", slow_to_end)
            with pytest.raises(InvariantError):
                supervisor.spawn("link", slow_to_end)
            await supervisor.stop("nobody")

    run(main())


@pytest.mark.parametrize("is_in_a_group", [True, False])
def test_spurious_cancellation_counts_as_a_crash(is_in_a_group: bool) -> None:
    """A child of a task group fails, or the task waits for something that was cancelled."""
    starts = 0

    async def child() -> None:
        await asyncio.sleep(1)
        raise ZeroDivisionError

    async def driver() -> None:
        nonlocal starts
        starts += 1
        if not is_in_a_group:
            raise asyncio.CancelledError
        async with asyncio.TaskGroup() as group:
            group.create_task(child())

    async def main() -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("link", driver)
            await asyncio.sleep(30)

    run(main())
    assert starts > 3


def test_task_that_crashes_while_stopping_is_not_restarted() -> None:
    starts = 0

    async def crashes_when_stopped() -> None:
        nonlocal starts
        starts += 1
        try:
            await asyncio.sleep(3600)
        finally:
            raise ZeroDivisionError

    async def main() -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("link", crashes_when_stopped)
            await asyncio.sleep(1)
            await supervisor.stop("link")
            await asyncio.sleep(600)

    run(main())
    assert starts == 1


def test_exit_cancels_tasks_and_launched_work_immediately() -> None:
    ended: list[str] = []

    async def forever(name: str) -> None:
        try:
            await asyncio.sleep(3600)
        finally:
            ended.append(name)

    async def main() -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("task", lambda: forever("task"))
            supervisor.launch("command", forever("command"))
            await asyncio.sleep(1)
            before = now_ns()
        assert now_ns() == before

    run(main())
    assert sorted(ended) == ["command", "task"]


def test_work_launched_around_shutdown_is_closed_without_running() -> None:
    async def work() -> None:
        raise InvariantError("it ran")

    async def main() -> None:
        before, during, after = work(), work(), work()
        async with Supervisor() as supervisor:
            supervisor.launch("before", before)
            asyncio.get_running_loop().call_soon(supervisor.launch, "during", during)
        supervisor.launch("after", after)
        assert {inspect.getcoroutinestate(item) for item in (before, during, after)} == {inspect.CORO_CLOSED}

    run(main())


def test_a_task_that_outlives_its_worker_has_not_crashed(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        worker = Worker("stopped")
        async with Supervisor() as supervisor:
            supervisor.launch("late", worker.run(lambda: None))
            worker.close()
            await asyncio.sleep(1)
            assert not supervisor.crashes

    run(main())
    assert caplog.messages == ["task was interrupted by a stop"]


def test_crash_loop_names_the_error_inside_task_groups() -> None:
    log = CrashLog(SystemClock())
    for _ in range(REPEATS):
        log.record("link", ExceptionGroup("", [ExceptionGroup("", [KeyError()])]), parent="", restart_s=60)
    assert [loop.error for loop in log.loops()] == ["KeyError"]
