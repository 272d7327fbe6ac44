"""A fixed handful of generated stories, and the shrunk story of each fault that the simulator has found."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.simulation.gateway.catalogue import PARTS
from tests.simulation.gateway.generator import generate
from tests.simulation.gateway.oracle import laws, order
from tests.simulation.gateway.oracle.delivery import history_is_complete
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.parts.history import History
from tests.simulation.gateway.runner import run
from tests.simulation.gateway.shrinker import Shrinker
from tests.simulation.gateway.story import Story
from tests.simulation.gateway.trace import Fault, Note
from tests.support.seeds import sample, seeds

pytestmark = pytest.mark.simulation
HERE = Path(__file__).parent


@seeds(2, of=5)
def test_a_generated_story_obeys_the_laws(seed):
    story = generate(seed)
    assert Story.parse(str(story)) == story
    assert run(story)[1] == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3, 8])
def test_a_changing_plant_obeys_the_laws(seed):
    """They have a new meter and unit, moved outputs, an empty broker and a backlog of moved inputs."""
    assert run(generate(seed, profile_name="plant"))[1] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    "path", sample(sorted(HERE.glob("stories/*.yaml")), every=3), ids=lambda path: path.stem
)
def test_a_saved_story_obeys_the_laws(path):
    assert run(Story.parse(path.read_text()))[1] == []


@pytest.mark.slow
def test_queued_events_survive_the_restore_of_a_name_that_was_used_again():
    steps = ["engineer backup", "utility goes refuse", "engineer stopped rename 2:b in_x"]
    steps += ["engineer form add 2:c in_b", "wait 5", "engineer restore full"]
    story = f"{{seed: 1, site: {{pumps: {{}}, engineer: {{}}, utility: {{}}}}, steps: {steps}}}"
    assert run(Story.parse(story))[1] == []


@pytest.mark.slow
def test_a_centre_gets_an_event_once_after_a_clock_correction():
    """The value is recorded as uncertain and then as good. In a dated IEC 104 backlog, both look the same."""
    steps = ("centre goes silent", "wait 12", "gateway reboot 5 clock_behind", "wait 12")
    assert run(Story(457, {"station": {}, "centre": {}}, steps))[1] == []


@pytest.mark.slow
def test_a_poll_response_outlasts_a_full_disk_and_a_lost_connection():
    steps = ("disk fill unreserved", "wait 2", "rtu reset", "wait 3")
    assert run(Story(202946493, {"rtu": {}, "cloud": {}}, steps))[1] == []


@pytest.mark.slow
@pytest.mark.parametrize("steps", [("disk free",), ()], ids=["freed", "still full"])
def test_a_poll_response_that_waits_for_a_full_disk_is_not_lost_at_a_stop(steps):
    steps = ("disk fill", "wait 12", *steps, "gateway restart")
    assert run(Story(19164, {"rtu": {}, "cloud": {}, "history": {}}, steps))[1] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "site", "steps"),
    [
        (
            790063,
            {"plc": {}, "cloud": {"full": "block", "no_bulk": True, "spill": True, "version": "3.1.1"},
             "rest": {"spill": True}, "centre": {}},
            "wait 5,gateway power_cut 5 without_clock,wait 2,gateway kill 0,wait 5",
        ),
        (
            780052,
            {"disk": {"commit": "20ms"}, "plc": {"scan": 2}, "tool": {"polled": True, "timed": True},
             "cloud": {"live_first": True, "max": 1, "report": "scan", "retain": True}},
            ("tool make 1 0,wait 1,tool edit,wait 0.4,tool goes refuse,tool goes up,wait 2,"
            "gateway kill 0,wait 5"),
        ),
    ],
)  # fmt: skip
def test_two_readings_with_one_timestamp_are_no_repetition(seed, site, steps):
    """IEC 104 has one placeholder for all times of 1970, and two scans can fall into one millisecond."""
    assert run(Story(seed, site, tuple(steps.split(","))))[1] == []


def test_the_story_in_the_manual_runs():
    page = (HERE.parents[2] / "docs/development/simulation.md").read_text()
    [text] = re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)
    assert run(Story.parse(text))[1] == []


@pytest.mark.long  # tests the simulator, whose campaigns depend on it
@pytest.mark.slow
def test_two_processes_produce_the_same_trace(tmp_path):
    steps = "wait 2,cloud goes refuse,disk fill,wait 2,disk free,gateway reload,gateway power_cut".split(",")
    site = {name: {} for name, part in PARTS.items() if part.share and name != "lever"}
    paths = [tmp_path / "story.yaml", HERE / "stories/changes_rolled_back.yaml"]
    paths[0].write_text(str(Story(1, site, tuple(steps))))
    output = subprocess.check_output(
        [sys.executable, "-m", "tests.simulation.gateway", "--trace", "--shrink=0", "--story", *paths],
        cwd=HERE.parents[2],
        env=os.environ | {"PYTHONHASHSEED": "random"},
        text=True,
    )
    digests = [run(Story.parse(path.read_text()))[0].digest() for path in paths]
    assert re.findall(r"^digest (.*)", output, re.MULTILINE) == digests


def test_the_oracle_notices_a_falsified_trace():
    trace, violations = run(Story(0, {"plc": {}, "cloud": {}}, ("wait 12",)))
    assert violations == []
    target = next(arrival for arrival in trace.arrivals if arrival.receiver == "cloud" and arrival.at_s > 3)
    others = [arrival for arrival in trace.arrivals if arrival is not target]
    for kind, changes in {
        "value lost for cloud": {"receiver": "api", "is_response": True},
        "wrong value at cloud": {"tag": "plc/b"},
        "wrong unit at cloud": {"unit": "W"},
        "wrong gateway time at cloud": {"time_s": target.time_s - 1},
        "sound value is not good at cloud": {"quality": "uncertain/stale"},
        "plc is late at cloud": {"at_s": target.at_s + 5},
        "frozen value is good at cloud": {"at_s": 60, "is_response": True},
    }.items():
        falsified = replace(trace, arrivals=[*others, target._replace(**changes)])
        assert kind in [violation.kind for violation in laws.check(falsified)]


def test_the_oracle_tells_a_new_reading_from_a_copy_while_the_clock_is_unset():
    """A restarted link reports its first reading, although the value has not changed."""
    steps = ("gateway power_cut 0 clock_behind", "plc retune", "wait 12")
    trace, violations = run(Story(123734352, {"plc": {}, "centre": {}}, steps))
    assert violations == []
    first, second, *_ = (item for item in trace.arrivals if item.tag == "plc/a" and item.invalid_time_ms)
    assert first.number == second.number
    falsified = replace(trace, arrivals=[first if item is second else item for item in trace.arrivals])
    assert [violation.kind for violation in laws.check(falsified)] == ["value repeated at centre"]


def test_the_oracle_notices_a_falsified_trace_of_a_changing_site():
    site = {name: {} for name in ("pumps", "engineer", "east", "hmi")}
    steps = ("pumps inhibit 2:sp", "wait 8", "engineer form rename 1 p5", "wait 3", "hmi command")
    trace, violations = run(Story(0, site, steps))
    assert violations == []
    target = next(arrival for arrival in trace.arrivals if arrival.receiver == "east" and arrival.at_s > 3)
    others = [arrival for arrival in trace.arrivals if arrival is not target]
    for kind, changes in {
        "value lost for east": {"is_response": True},
        "wrong name at east": {"tag": "p3/in_b"},
        "wrong scale or unit at east": {"unit": "W"},
        "unselected value at west": {"receiver": "west"},
        "value of another field point at hmi": {"receiver": "hmi", "tag": "26"},
    }.items():
        falsified = replace(trace, arrivals=[*others, target._replace(**changes)])
        assert kind in [violation.kind for violation in laws.check(falsified)]
    write = trace.noted("write")[0]
    trace.notes[trace.notes.index(write)] = write._replace(data=("3:sp", write.data[1]))
    assert [violation.kind for violation in laws.check(trace)] == ["command of hmi reaches another output"]


@pytest.mark.slow
def test_the_oracle_notices_a_falsified_trace_of_a_changing_plant():
    site = {"pumps": {"meters": True, "steady": True}, "engineer": {}, "east": {}}
    trace, violations = run(Story(0, site, ("wait 8", "engineer reload replace 1", "wait 8")))
    assert violations == []
    edition, last = trace.noted("edition")[-1].data, trace.samples[-1]
    for kind, note in {
        "used counts a step": ("pumps", "consumption", {"1:used": 40}),
        "used loses consumption": ("pumps", "consumption", {"1:used": 3}),
        "current value is missing at east": ("east", "empty", None),
        "correct edit is rejected": ("engineer", "rejected", (edition, "reused names: another address")),
    }.items():
        falsified = replace(trace, notes=[*trace.notes, Note(last.at_s, *note)])
        assert [violation.kind for violation in laws.check(falsified)] == [kind]
    last.warnings.append("east has 3 records set aside")
    assert [violation.kind for violation in laws.check(trace)] == ["finding without a cause"]


@pytest.mark.slow
def test_a_value_that_is_recorded_again_leaves_a_pause_stale(monkeypatch):
    """The value is stale from 15 s to 78 s. The spans start at -10 s."""
    spans, finish = [], History.finish

    async def query_spans(self):
        spans.extend((await self.world.get("/v1/history?tag=camera/image&from=-120s&every=10s"))["rows"])
        await finish(self)

    monkeypatch.setattr(History, "finish", query_spans)
    run(Story.parse((HERE / "stories/unchanged_value_after_a_pause.yaml").read_text()))
    assert (spans[1]["count"], spans[1]["not_good"]) == (25, 0)
    assert [span["good"] for span in spans[3:8] + spans[9:11]] == [0, 0, 0, 0, 0, 1, 1]


@pytest.mark.slow
def test_the_oracle_allows_the_values_of_a_removed_rule_only_after_a_rollback():
    trace, _ = run(Story.parse((HERE / "stories/removed_rule_rolled_back.yaml").read_text()))
    trial, rollback = trace.noted("edition")[-2:]
    from_s, to_s = trial.at_s + 5, rollback.at_s - 1  # a value that was first read well within the trial
    held = next(item for item in trace.arrivals if item.receiver == "hook" and from_s < item.time_s < to_s)
    early = [item._replace(at_s=to_s) if item is held else item for item in trace.arrivals]
    by_hand = [
        note._replace(data=note.data._replace(how="stopped")) if note is rollback else note
        for note in trace.notes
    ]
    for changes in ({"arrivals": early}, {"notes": by_hand}):
        violations = laws.check(replace(trace, **changes))
        assert "unselected value at hook" in [violation.kind for violation in violations]


def test_a_counted_drop_excuses_only_as_many_of_the_oldest_values():
    trace, violations = run(Story(0, {"station": {}, "history": {}}, ("wait 60",)))
    assert violations == []
    trace.faults.append(Fault("disk", "full", 59, 60))
    for each in trace.samples:
        each.accounts[0]["dropped"] = 1
    found = trace.noted("query")[0].data[1]
    numbers = [number for number in found if trace.values[number].acknowledged_s < 59]
    complete = [number for number in found if number >= numbers[0]]
    for missing, is_excused in [(numbers[:1], True), (numbers[:10], False), (numbers[5:6], False)]:
        found[:] = [number for number in complete if number not in missing]
        assert any(history_is_complete(Timeline(trace))) != is_excused


def test_the_oracle_notices_a_figure_that_continues_past_midnight():
    trace, violations = run(Story(0, {"clock": {"midnight": 20}, "plc": {}, "meter": {}}, ("wait 30",)))
    assert violations == []
    last = trace.noted("figures")[-1]
    last.data["today"] = last.at_s, "good"
    assert [violation.kind for violation in laws.check(trace)] == ["wrong figure after midnight: today"]


def test_the_oracle_imports_nothing_from_the_product():
    for path in [HERE / "trace.py", *HERE.glob("oracle/*.py")]:
        for module in re.findall(r"^ *(?:from|import) ([\w.]+)(?: import|$)", path.read_text(), re.MULTILINE):
            is_own = module.startswith(("tests.simulation.gateway.oracle", "tests.simulation.gateway.trace"))
            assert is_own or module.split(".")[0] in sys.stdlib_module_names, path


def test_the_shrinker_keeps_only_what_a_failure_needs():
    def fails(story):
        return "disk fill" in story.steps and "keep" in story.site.get("cloud", {})

    site = {"disk": {}, "plc": {"scan": 2}, "cloud": {"keep": 10, "spill": True}, "history": {}}
    story = Story(0, site, ("wait 50", "cloud reset", "disk fill", "history query", "wait 2"))
    expected = Story(0, {"plc": {}, "cloud": {"keep": 10}}, ("disk fill",))
    assert Shrinker(story, fails, runs_max=60).shrink() == expected


@pytest.mark.slow
def test_the_laws_of_order_find_reversed_deliveries():
    steps = ("wait 3", "cloud goes refuse", "tank level 500", "wait 5", "cloud goes up", "wait 5")
    trace, violations = run(Story(1, {"plc": {}, "cloud": {}, "tank": {"list": True}}, steps))
    assert violations == []
    timeline = Timeline(replace(trace, arrivals=trace.arrivals[::-1], notes=trace.notes[::-1]))
    assert all(any(law(timeline)) for law in order.LAWS)
