"""Kills and power cuts at any moment take back no total that a receiver has."""

from random import Random

import pytest

from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.oracle.transit import messages
from tests.simulation.gateway.runner import run
from tests.simulation.gateway.story import Story
from tests.support.seeds import seeds

pytestmark = [pytest.mark.simulation, pytest.mark.slow]
ENDS = ("gateway kill", "gateway power_cut", "gateway power_cut 4", "gateway restart", "gateway reload")


@seeds(1, of=100)
def test_a_delivered_total_never_goes_back(seed):
    dice, steps = Random(seed), []
    for _ in range(5):  # half of the waits end just after a scan, before its commit
        wait_s = dice.choice([2, 3, 23, 64]) + dice.choice([dice.random(), dice.random() / 10])
        steps += [f"wait {wait_s:.3f}", dice.choice(ENDS)]
    trace, violations = run(
        Story(seed, {"plc": {}, "meter": {"publish": True}, "cloud": {}}, (*steps, "wait 45"))
    )
    assert violations == []
    for tag in ("lifetime", "starts", "used", "spans", "today", "day-starts", "day-spans", "day-peak"):
        assert messages(Timeline(trace), f"total/{tag}")[-1][1]["v"] > 10


@seeds(1, of=100)
def test_a_counter_of_events_counts_each_once_or_is_marked(seed):
    """The station repeats the events that a kill or a lost connection has left unacknowledged."""
    dice, steps = Random(seed), ["wait 3"]
    for _ in range(4):
        steps += ["bay flip", f"wait {dice.choice([0.02, 0.3, 1.3])}"] * dice.randint(1, 5)
        steps += [dice.choice([*ENDS, "bay reset"]), f"wait {dice.choice([0.5, 15])}"]
    site = {part: {} for part in ("plc", "cloud", "follower", "bay")} | {"meter": {"publish": True}}
    trace, violations = run(Story(seed, site, (*steps, "wait 15")))
    assert violations == []
    flips = len(trace.noted("edge")) - 1
    for tag, truth in {"trips": (flips + 1) // 2, "group-trips": (flips + 1) // 2, "rise": flips}.items():
        rows = [row for _, row in messages(Timeline(trace), f"total/{tag}")]
        is_marked = any("partial" in row.get("q", "") for row in rows)
        assert rows[-1]["v"] == truth or (is_marked and rows[-1]["v"] < truth), tag


@pytest.mark.parametrize("end", ["gateway kill", "gateway power_cut"])
def test_the_replayed_trips_of_a_group_are_published_despite_a_kill(end):
    trips = ["bay flip", "wait 2"] * 6
    steps = ("wait 3", "bay goes refuse", "wait 1", *trips, "bay goes up", "gateway restart", "wait 0.7", end)
    site = {part: {} for part in ("plc", "cloud", "follower", "bay")} | {"meter": {"publish": True}}
    trace, violations = run(Story(1, site, (*steps, "wait 15")))
    assert violations == []
    rows = {(row["e"], row["n"]): row["v"] for _, row in messages(Timeline(trace), "total/group")}
    assert [*rows.values()].count(True) == 3
