"""Tests of loss reports and offline history queries after a stop."""

from __future__ import annotations

import re

import pytest

from gateway.cli.history import query_journal
from tests.simulation.gateway import runner
from tests.simulation.gateway.story import Story
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World
from tests.support.virtual_time import run

pytestmark = pytest.mark.simulation


@pytest.mark.parametrize("options", [{}, {"spill": True}])
def test_a_stop_on_a_full_disk_reports_the_unwritten_records(options):
    steps = ("wait 5", "cloud goes refuse", "wait 5", "disk fill", "wait 12", "gateway restart", "wait 2")
    trace, violations = runner.run(Story(1, {"plc": {}, "cloud": options}, steps))
    arrived = {arrival.number for arrival in trace.arrivals if arrival.receiver == "cloud"}
    lost = {value.sent_s[0] for n, value in trace.values.items() if value.sent_s and n not in arrived}
    [count] = re.findall(r"records dropped .* records=(\d+)", "\n".join(log.message for log in trace.logs))
    assert int(count) >= len(lost) > 0
    assert "lost an unknown number of records" in str(trace.samples[-1].warnings)
    assert not violations


def test_the_offline_history_corrects_times(tmp_path, monkeypatch):
    async def main():
        async with World(1, Trace({"plc": {}, "history": {}}), tmp_path) as world:
            await runner.start_parts(world)
            await world.start()
            for step in ("gateway reboot 0 without_clock", "wait 9", "clock synchronise", "wait 5"):
                await runner.perform(world, step)
            await world.stop()
            return world.machine.state

    period = {"from": "1970-01-01T00:00:00Z", "to": "2100-01-01T00:00:00Z"}
    state = run(main())
    monkeypatch.setattr("time.time_ns", lambda: 1_900_000_000 * 10**9)  # a query ends at the present
    [page] = query_journal(state, ["plc/a"], period)
    values = [row for row in page.rows if hasattr(row, "value")]
    assert len(values) > 3
    assert {row.time[:4] for row in values} == {"2027"}
