"""Periodic work stays on the grid of the scans, and its errors reach the supervisor."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.clock import NS_PER_S
from gateway.runtime.ticker import Ticker
from tests.pipeline.journal.support import ManualClock
from tests.support.virtual_time import VirtualLoop


def test_ticks_do_not_drift_and_missed_ones_are_skipped() -> None:
    loop, clock, times = VirtualLoop(), ManualClock(), []
    clock.now_ns = loop.now_ns = 7_020_000_000  # 30 ms before the next point of the scan grid
    start_s = loop.time()

    def work() -> None:
        times.append(loop.time() - start_s)
        loop.now_ns += 2_500_000_000 if len(times) == 2 else 200_000_000
        if len(times) == 4:
            raise ValueError("broken")

    async def main() -> None:
        ticker = Ticker(clock, NS_PER_S)
        with pytest.raises(ValueError, match="broken"):
            await ticker.run(work)
        assert ticker.round_down(5) == pytest.approx(4.8, abs=0.002)
        assert ticker.round_down(0.5) == 0.5
        task = asyncio.create_task(ticker.run(work))
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.sleep(3)

    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        runner.run(main())
    assert times == pytest.approx([1.03, 2.03, 5.03, 6.03], abs=0.002)
