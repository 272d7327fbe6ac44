"""The thread for calls that may hang runs them in order and does not delay shutdown."""

from __future__ import annotations

import asyncio
import threading

import pytest

from gateway.aio.tasks.detached_worker import DetachedWorker


def test_calls_run_in_order_on_one_thread() -> None:
    async def main() -> None:
        thread, seen = DetachedWorker("files"), []

        def call(number: int) -> int:
            seen.append((number, threading.current_thread().name))
            return number * 2

        assert await asyncio.gather(*(thread.run(lambda n=n: call(n)) for n in range(5))) == [0, 2, 4, 6, 8]
        assert seen == [(number, "files") for number in range(5)]
        with pytest.raises(FileNotFoundError):
            await thread.run(lambda: open("/nowhere/at/all").close())
        assert thread.waiting == 0
        thread.close()

    asyncio.run(main())


def test_hanging_call_blocks_neither_the_caller_nor_shutdown() -> None:
    release, done = threading.Event(), threading.Event()

    def hang() -> None:
        release.wait()
        done.set()

    async def main() -> None:
        thread = DetachedWorker("hanging")
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await thread.run(hang)
        assert thread.waiting == 1
        thread.close()

    asyncio.run(main())  # the loop is closed before the call returns
    assert not done.is_set()
    [thread] = [thread for thread in threading.enumerate() if thread.name == "hanging"]
    release.set()
    thread.join()
    assert done.is_set()
