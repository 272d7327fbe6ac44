"""Generated stories of a redundant pair, and checks of their oracle."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.gateway.generator import generate
from tests.simulation.gateway.oracle import laws
from tests.simulation.gateway.runner import run
from tests.simulation.gateway.story import Story
from tests.simulation.gateway.trace import Note

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


@pytest.mark.long  # the other stories of pairs check the same laws
def test_a_generated_story_obeys_the_laws_and_is_repeatable():
    story = generate(2, profile_name="pair")
    assert Story.parse(str(story)) == story
    trace, violations = run(story)
    assert violations == []
    assert run(story)[0].digest() == trace.digest()


@pytest.mark.parametrize(
    "steps",
    [
        (
            "operator send broker 2 0.1; wait 1; pair kill 1 11; pair kill 3 11; pair power_cut 2 0.5; "
            "wait 9; pair force; wait 0.5; operator resend; operator send broker 2 0.1"
        ),
        (
            "pair kill 1 11; pair kill 3 11; wait 9; pair force; wait 1.2; operator send broker 2 0.1; "
            "wait 0.5; pair power_cut 2 0.5; wait 8; pair stop 2 9; wait 7; operator resend"
        ),
    ],
    ids=["restart before", "restart after"],
)
def test_no_id_runs_twice_across_a_forced_period(steps):
    trace, violations = run(Story(0, {"pair": {}}, tuple(steps.split("; "))))
    assert violations == []
    assert sum(note.data.is_forced for note in trace.noted("request")) == 2


@pytest.mark.parametrize(
    ("seed", "options", "steps"),
    [
        (
            9010,
            {"bridge": True, "drift1": 200, "leader": 1},
            "pair replace 2 0.5; wait 4; pair pause active 8; wait 0.85; pair fill_disk active 9.2",
        ),
        (
            9129,
            {"drift1": 20_000, "scan": 2},
            (
                "pair pause leader 3; wait 4; pair cut active members both 15; wait 19.2; "
                "pair fill_disk active 28; wait 9; pair cut 1 plc both 48"
            ),
        ),
    ],
    ids=["gap", "total"],
)
def test_a_full_disk_amid_other_faults_loses_and_repeats_nothing(seed, options, steps):
    assert run(Story(seed, {"pair": options | {"figures": True}}, tuple(steps.split("; "))))[1] == []


def test_the_increase_that_a_forced_gateway_has_reported_is_not_repeated():
    steps = (
        "wait 0.5; pair switch active; wait 8; pair kill 3 13; pair kill 2 13; pair kill 1 0.5; wait 16.7; "
        "pair kill 3 13; pair kill 2 13; pair power_cut 1 0.5; wait 10; pair force; wait 11.5; "
        "pair kill 1 8; wait 1"
    )
    site = {"pair": {"bridge": True, "bus": True, "figures": True, "write_s": 0.4}}
    assert run(Story(9393, site, tuple(steps.split("; "))))[1] == []


def test_a_gateway_becomes_active_if_the_first_is_replaced_just_after_a_conversion():
    site = {"pair": {"convert": 312, "convert_s": 0.5, "figures": True}}
    trace, violations = run(Story(9000, site, ("pair replace 1 0.5", "wait 18")))
    assert violations == []
    assert "force" in [note.data.kind for note in trace.noted("upset")]


def test_the_oracle_notices_a_falsified_trace():
    steps = ("operator send broker 2 0.1", "wait 1", "operator inhibit standby valve", "wait 12")
    trace, violations = run(Story(0, {"pair": {"drift1": 20_000}}, steps))
    assert violations == []

    def kinds(notes):
        return [violation.kind for violation in laws.check(replace(trace, notes=notes))]

    write = trace.noted("request")[0].data
    scans = [note.data for note in trace.noted("reading") if note.data.device == "plc" and note.at_s > 10]
    first, second, *_ = (reading for reading in scans if reading.member == 1)
    assert second.at_s - first.at_s == pytest.approx(0.98, abs=0.005)
    message = next(note.data for note in trace.noted("message") if note.data.value == first.value)
    copy = message._replace(member=2, value=next(reading.value for reading in scans if reading.member == 2))
    for kind, added in {
        "command executed twice": write,
        "two gateways are in command": write._replace(in_command=(1, 2)),
        "request without the role: valve": write._replace(member=2),
        "write against a confirmed inhibit": write._replace(at_s=12),
        "value was never read": message._replace(member=2),
        "duplicate outside the overlap": copy,
        "backlog replaces a retained value": copy,
    }.items():
        assert kind in kinds([*trace.notes, Note(0, "pair", type(added).__name__.lower(), added)])
    assert kinds([note for note in trace.notes if note.data is not message]) == ["gap in plc"]
