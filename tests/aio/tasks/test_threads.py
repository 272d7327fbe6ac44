"""Worker threads, and tasks that start or resume without an extra event loop iteration."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from typing import Any

import pytest

from gateway.aio.tasks.eager import start_eagerly
from gateway.aio.tasks.threads import Worker
from tests.support.timeouts import scaled_timeout


def run(main: Callable[[Worker], Coroutine[Any, Any, object]]) -> object:
    async def with_worker() -> object:
        worker = Worker("test")
        try:
            async with asyncio.timeout(scaled_timeout(10)):
                return await main(worker)
        finally:
            worker.close()

    return asyncio.run(with_worker())


def test_results_and_exceptions_are_returned() -> None:
    async def main(worker: Worker) -> None:
        assert await worker.run(lambda: 6 * 7) == 42
        with pytest.raises(ZeroDivisionError):
            await worker.run(lambda: 1 // 0)
        assert await asyncio.gather(*(worker.run(lambda number=number: number) for number in range(5))) == [
            *range(5)
        ]

    run(main)


def test_task_resumes_in_the_iteration_in_which_its_result_arrives() -> None:
    """Other callbacks of that iteration run after the task, not before it."""

    async def main(worker: Worker) -> list[str]:
        order: list[str] = []
        loop, gate = asyncio.get_running_loop(), threading.Event()

        async def wait() -> None:
            await worker.run(gate.wait)
            order.append("answer")

        # runs on the thread after the first job; its callback runs in the same or a later iteration
        def after() -> None:
            loop.call_soon_threadsafe(order.append, "next")

        task = asyncio.create_task(wait())
        await asyncio.sleep(0)
        later = asyncio.create_task(worker.run(after))
        await asyncio.sleep(0)
        gate.set()
        await task
        await later
        await asyncio.sleep(0)
        return order

    assert run(main) == ["answer", "next"]


def test_cancelled_jobs_are_skipped_and_others_still_run() -> None:
    async def main(worker: Worker) -> None:
        gate, done = threading.Event(), list[int]()
        first = asyncio.create_task(worker.run(gate.wait))
        second = asyncio.create_task(worker.run(lambda: done.append(2)))
        third = asyncio.create_task(worker.run(lambda: done.append(3)))
        await asyncio.sleep(0)
        first.cancel()
        second.cancel()
        for task in (first, second):
            with pytest.raises(asyncio.CancelledError):
                await task
        gate.set()
        await third
        assert done == [3]

    run(main)


def test_eager_coroutine_starts_immediately_and_finishes_in_its_task() -> None:
    async def main(worker: Worker) -> None:
        order: list[str] = []

        async def work(name: str) -> None:
            order.append(f"{name} begins")
            await worker.run(lambda: None)
            order.append(f"{name} goes on")
            await asyncio.sleep(0)
            order.append(f"{name} ends")

        rest = start_eagerly(work("a"))
        assert order == ["a begins"]
        for _ in range(100):  # the result arrives before a task awaits it
            await asyncio.sleep(0.001)
        assert order == ["a begins"]
        await asyncio.create_task(rest)
        assert order == ["a begins", "a goes on", "a ends"]

    run(main)


def test_eager_coroutine_can_fail_finish_or_be_cancelled() -> None:
    async def main(worker: Worker) -> None:
        gate, events = threading.Event(), list[str]()

        async def fails() -> None:
            raise ValueError("at once")

        async def fails_later() -> None:
            await worker.run(lambda: 1 // 0)

        async def ends() -> None:
            events.append("ended")

        async def waits() -> None:
            try:
                await worker.run(gate.wait)
            except asyncio.CancelledError:
                events.append("cancelled")
                raise

        with pytest.raises(ValueError, match="at once"):
            await asyncio.create_task(start_eagerly(fails()))
        with pytest.raises(ZeroDivisionError):
            await asyncio.create_task(start_eagerly(fails_later()))
        await asyncio.create_task(start_eagerly(ends()))
        task = asyncio.create_task(start_eagerly(waits()))
        await asyncio.sleep(0)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        gate.set()
        assert events == ["ended", "cancelled"]

    run(main)


def test_a_job_that_a_callback_submits_during_a_stop_is_discarded() -> None:
    async def main(worker: Worker) -> list[object]:
        calls: list[object] = []
        worker.close()
        worker.submit(lambda: calls.append("work"), done=calls.append, failed=calls.append)
        await asyncio.sleep(0)
        return calls

    assert run(main) == []
