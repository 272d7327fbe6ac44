"""How the command-line tools stop."""

import asyncio
import signal

import pytest

from gateway.aio.host.process import run_until_stopped


@pytest.mark.parametrize("number", [None, signal.SIGINT, signal.SIGTERM])
def test_work_cleans_up_after_the_time_or_a_signal(number):
    steps = []

    async def work():
        try:
            if number:
                signal.raise_signal(number)
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            steps.append("cleaned up")

    async def main():
        await run_until_stopped(work(), for_s=None if number else 0)
        steps.append("returned")

    asyncio.run(main())
    assert steps == ["cleaned up", "returned"]


def test_a_timeout_of_the_work_is_an_error():
    async def work():
        raise TimeoutError("no response")

    with pytest.raises(TimeoutError, match="no response"):
        asyncio.run(run_until_stopped(work(), for_s=3600))
