"""A step of the wall clock changes the timestamps of values, and nothing else."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.runtime.virtual_site import VirtualSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

S = 1_000_000_000
DAY_NS = 86_400 * S
BEFORE_S, AFTER_S = 120, 300


@pytest.mark.parametrize(
    ("step", "unsynchronised", "is_away"),
    [  # each step runs in one combination by default; the others are marked long
        pytest.param(
            step,
            unsynchronised,
            is_away,
            marks=() if (number + (unsynchronised == "mark") + 2 * is_away) % 4 == 1 else pytest.mark.long,
            id=f"{step}-{unsynchronised}-{'with a backlog' if is_away else 'delivering'}",
        )
        for number, step in enumerate(["a day ahead", "a day back", "1970"])
        for unsynchronised in ("mark", "trust")
        for is_away in (False, True)
    ],
)
def test_wall_clock_step_affects_no_connection_backlog_or_scan_timing(
    step: str, unsynchronised: str, is_away: bool, tmp_path: Path
) -> None:
    site = VirtualSite(tmp_path, unsynchronised=unsynchronised)
    plant, subscriber, clock = site.plant, site.subscriber, site.clock

    async def main() -> None:
        async with site.running() as gateway:
            await asyncio.sleep(10)
            plant.is_keeping = subscriber.is_keeping = True
            if is_away:
                subscriber.network.is_listening = False
                subscriber.network.wire.reset()
            await asyncio.sleep(BEFORE_S)
            wall_ns = clock.wall_ns()
            to_ns = {"a day ahead": wall_ns + DAY_NS, "a day back": wall_ns - DAY_NS, "1970": 1000 * S}[step]
            clock.set_wall_ns(to_ns)
            clock.synchronised = False  # as the kernel reports after a step, until the next time sync
            await asyncio.sleep(AFTER_S)
            if is_away:
                assert subscriber.values == 2 * 10 or subscriber.values < 2 * 13
                assert gateway.status.status().uplinks[0].backlog >= 2 * (BEFORE_S + AFTER_S) - 4
                subscriber.network.is_listening = True
                await asyncio.sleep(120)
            status = gateway.status.status()
            assert status.uplinks[0].dropped_total == 0
            assert status.journal.damaged_total == 0
            assert gateway.status.health().ok
            assert status.uplinks[0].reconnects_total == int(is_away)
            assert status.links[0].reconnects_total == 0
            assert status.links[0].timeouts_total == 0
            assert sum(device.overruns_total for device in status.links[0].devices) == 0
        assert len(plant.network.wires) == 1
        assert plant.network.wires[0].closed_by == "close", "ours, at the end"
        assert subscriber.connects == 1 + is_away

    run(main())
    # no burst and no pause: each unit is scanned once a second, before and after the step
    for second in range(len(plant.scans_ns) // 2 - 1):
        spent_ns = plant.scans_ns[2 * second + 2] - plant.scans_ns[2 * second]
        assert abs(spent_ns - S) < 50_000_000, f"{spent_ns} between two scans"
    counts = [row["v"]["count"] for row in subscriber.rows]
    assert len(counts) >= 2 * (BEFORE_S + AFTER_S)
    for device_counts in (counts[0::2], counts[1::2]):
        assert device_counts == list(range(device_counts[0], device_counts[0] + len(device_counts))), (
            "one is missing, twice or out of order"
        )
    # timestamps follow the clock, carry their origin, and jump exactly once
    times_ms = [row["t"] for row in subscriber.rows]
    jumps = [n for n in range(2, len(times_ms)) if abs(times_ms[n] - times_ms[n - 2] - 1000) > 100]
    assert len(jumps) == 2, "each device once"
    before, after = subscriber.rows[: jumps[0]], subscriber.rows[jumps[0] :]
    is_marked = unsynchronised == "mark"
    # backlogged values are dated from the uptime of a boot whose clock was once correct, so they do not jump
    dated = {"gateway-dated"} if is_marked and is_away else set()
    assert {row["ts"] for row in before} == {"gateway"} | dated
    assert {row["ts"] for row in after} == ({"gateway-unsynchronised"} if is_marked else {"gateway"})
    assert not subscriber.deduplicator.gaps("gw")
