"""Stories of a pair's figures and alarms. Each obeys the laws, and breaks one if a fault is planted."""

from __future__ import annotations

from typing import Any, NamedTuple

import pytest

from tests.simulation.gateway.planted import load_faults
from tests.simulation.gateway.runner import run
from tests.simulation.gateway.story import Story

pytestmark = [pytest.mark.slow, pytest.mark.integration, pytest.mark.simulation]


class Case(NamedTuple):
    options: dict[str, Any]
    steps: str
    fault: str
    violation: str

    def story(self):
        return Story(0, {"pair": self.options | {"figures": True}}, tuple(self.steps.split("; ")))


CASES = {
    "conversion": Case(
        {"convert": 231, "convert_s": 10}, "wait 1", "empty-newcomer-publishes", "good total is outdated"
    ),
    "restore alone": Case(
        {"scan": 0.5},
        "pair backup 2; wait 1; pair restore 2 14; pair cut 2 members both 25",
        "outdated-totals-stay-good",
        "good total is outdated",
    ),
    "replacement with an alarm": Case(
        {},
        "pair fill_disk 1 9; wait 12; pair replace 1 8; pair kill 2 1",
        "forgotten-alarms-not-inherited",
        "alarm stays active",
    ),
    "alarm ends on the standby": Case(
        {},
        "pair fill_disk 1 8; wait 12; pair switch 1; wait 45",
        "alarm-ends-not-passed-on",
        "alarm stays active",
    ),
    "paused readings": Case(
        {},
        "wait 2; pair fill_disk 1 9.2; wait 0.3; pair cut 2 members out 5.5; wait 10.4; pair fill_disk 2 3",
        "outdated-alarm-restated",
        "alarm ends while its condition holds",
    ),
    "lost meter": Case(
        {},
        "wait 1; pair cut 1 meter in 14; wait 4; pair cut 1 members out 3; wait 8; pair switch 1",
        "stalled-total-adopted",
        "good total is outdated",
    ),
    "crashes after a conversion": Case(
        {"scan": 0.5, "convert": 123},
        "wait 6.8; pair power_cut 2 14; wait 20.7; pair kill 3 16; pair kill 1 13; pair kill 2 0.5; wait 10; "
        "pair force; wait 1.5; pair kill 2 0.5; wait 10; pair kill 2 8",
        "outranked-results-ignored",
        "span has two results",
    ),
    "majority lost at the end of a span": Case(
        {"scan": 0.5, "bus": True, "leader": 3},
        "wait 8.6; pair cut 3 1 both 7",
        "isolated-results-not-shared",
        "span has two results",
    ),
    "exclusive link": Case(
        {"bus": True},
        "pair switch 1; wait 26; pair switch 2; wait 12",
        "windows-not-shared",
        "consumption counted twice",
    ),
}
# tests/features/redundancy/test_pair_figures.py shows the same directly.
REPEATING = {"conversion", "restore alone", "exclusive link"}


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=pytest.mark.long if name in REPEATING else ()) for name in CASES]
)
def test_a_story_obeys_the_laws(name):
    assert run(CASES[name].story())[1] == []


@pytest.mark.long
@pytest.mark.parametrize("name", CASES)
def test_a_law_finds_the_planted_fault(name):
    case = CASES[name]
    with load_faults()[case.fault].start_process() as process:
        _, violations = process.submit(run, case.story()).result()
    assert case.violation in [violation.kind for violation in violations]


def test_a_reload_before_a_takeover_counts_nothing_twice():
    steps = "pair switch 1; wait 26; pair kill 2 8; wait 16; pair replace 1 0.5; wait 14"
    assert run(Story(0, {"pair": {"bus": True, "figures": True}}, tuple(steps.split("; "))))[1] == []


def test_a_span_that_ends_during_a_handover_is_published():
    options = {"drift1": -200, "drift2": 200, "figures": True, "scan": 2}
    steps = (
        "operator send anonymous 2 0; operator inhibit standby valve; wait 0.5; pair kill active 0.5; "
        "wait 9; operator release standby valve; wait 18; operator resend; wait 0.003; "
        "pair cut active plc out 16; wait 1; operator resend; wait 28"
    )
    assert run(Story(51407, {"pair": options}, tuple(steps.split("; "))))[1] == []
