"""Random histories with outages and replays. The oracle knows what really happened, and no gateway code."""

import random
from itertools import pairwise

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause
from tests.pipeline.flow.calculated.replay_rig import SITE, ReplayRig

START = {"x/a": False, "x/b": False, "x/u": 1.0, "y/a": False, "y/b": False}
FORMULAS = {
    "own": lambda s: s["x/a"] or s["x/b"],
    "group": lambda s: s["x/a"] or s["y/a"] or s["y/b"],
    "both": lambda s: s["x/b"] and s["y/a"],
    "nested": lambda s: (s["x/a"] or s["x/b"]) and not (s["x/b"] and s["y/a"]) and s["x/u"] > 1,
    "load": lambda s: s["x/u"] * 2 if s["y/b"] else s["x/u"],
    "double": lambda s: 2 * s["x/u"],
}
COUNTERS = {"trips": "own", "group-trips": "group"}
COUNTED = SITE + "      group-trips: {expr: prev + (1 if group and not prev(group) else 0), start: 0}\n"
STYLES = ("history, then response", "events, then response", "response, then events")
SEEDS = [*range(100), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(100, 400))]


class Story:
    """A plant whose stations buffer their events while they are cut off."""

    def __init__(self, seed, *, loses_events=False, notices_at_once=False):
        self.random, self.loses_events = random.Random(seed), loses_events
        self.notices_at_once = notices_at_once
        self.rig, self.state = ReplayRig(COUNTED), dict(START)
        self.truth = [(0, None, dict(START))]  # the time, the tag that changed, and the state after it
        self.buffers = {}
        self.replayed = []  # times
        self.outages = []
        self.untrue = []  # live results of a replay that were not the current state
        for device in "xy":
            self.rig.respond(self.state_of(device))
        self.rig.wait(5000)
        for _ in range(2):
            self.happen(self.random.randrange(4))
            self.outage(self.random.sample("xy", self.random.randint(1, 2)))
        self.happen(3)
        self.rig.wait(5000)

    def state_of(self, device):
        return {name: value for name, value in self.state.items() if name[0] == device}

    def happen(self, count):
        for _ in range(count):
            self.rig.wait(self.random.choice([7, 300, 1500]))
            name = self.random.choice([*START])
            self.state[name] = (self.state[name] + 1) % 4 if name == "x/u" else not self.state[name]
            self.truth.append((self.rig.now, name, dict(self.state)))
            event = name, self.state[name], self.rig.now
            self.rig.wait(2)
            if name[0] in self.buffers:
                self.buffers[name[0]].append(event)
            else:
                self.rig.put([event])

    def outage(self, devices):
        self.rig.wait(1500)
        self.buffers = {device: [] for device in devices}
        start_ns = self.rig.now
        self.happen(0 if self.notices_at_once else self.random.randrange(3))  # before the outage is noticed
        self.rig.wait(20)
        for device in devices:
            self.rig.lose(self.state_of(device))
        self.happen(self.random.randrange(12))
        self.come_back(devices)
        self.outages.append((start_ns, self.rig.now))
        self.rig.wait(5000)

    def restart(self):
        """Stop the gateway while the plant goes on. Return the time of the stop."""
        stop_ns, self.buffers = self.rig.now, {"x": [], "y": []}
        self.happen(self.random.randrange(12))
        self.rig = ReplayRig(COUNTED, now_ns=self.rig.now)
        self.come_back(self.random.sample("xy", 2))
        self.rig.wait(5000)
        return stop_ns

    def come_back(self, devices):
        self.rig.wait(2000)
        known = {tag: len(self.rig.records(tag)) for tag in FORMULAS}
        for device in devices:
            self.reconnect(device)
            self.rig.wait(self.random.choice([50, 6000]))
        for tag in FORMULAS.keys() - {"double"}:  # with one input, a bridge sees the age of each result
            for record in self.rig.records(tag)[known[tag] :]:
                is_live = record.cause is not BatchCause.HISTORY and not record.quality
                if is_live and record.value != FORMULAS[tag](self.state):
                    self.untrue.append((tag, record))

    def rises(self, tag, since_ns=0):
        states = [self.true_at(tag, since_ns)]
        states += [FORMULAS[tag](state) for at, _, state in self.truth if at > since_ns]
        return sum(new and not old for old, new in pairwise(states))

    def reconnect(self, device):
        events, style = self.buffers.pop(device), self.random.choice(STYLES)
        is_lossy = self.loses_events and self.random.random() < 0.7
        if is_lossy:
            events = [event for event in events if self.random.random() < 0.6]
        self.replayed += [event[2] for event in events]
        if self.random.random() < 0.3:  # one queue for each point
            events.sort(key=lambda event: event[0])
        if style == STYLES[2]:
            self.rig.respond(self.state_of(device))
        while events:
            size = self.random.randint(1, 5)
            self.rig.put(events[:size], BatchCause.HISTORY if style == STYLES[0] else BatchCause.EVENT)
            del events[:size]
            self.rig.wait(10)
        if is_lossy:
            self.rig.hub.report_lost_events(device)
        self.rig.wait(10)
        self.rig.respond(self.state_of(device))

    def true_at(self, tag, time_ns):
        return FORMULAS[tag]([state for at, _, state in self.truth if at <= time_ns][-1])

    def must_be_shown(self, time_ns):
        """A live event of one station while the other is cut off gives a bad result."""
        for start_ns, end_ns in self.outages:
            if start_ns <= time_ns <= end_ns:
                return time_ns in self.replayed
        return True


@pytest.mark.parametrize("seed", SEEDS)
def test_every_change_is_published_with_the_time_of_its_event(seed):
    story = Story(seed, loses_events=False)
    for tag, formula in FORMULAS.items():
        records = [record for record in story.rig.records(tag) if record.cause is not BatchCause.INTEGRITY]
        for (_, _, before), (time_ns, name, after) in zip(story.truth, story.truth[1:], strict=False):
            if formula(before) != formula(after) and story.must_be_shown(time_ns):
                at_event = [record[1:3] for record in records if record.time_ns == time_ns]
                assert at_event[-1:] == [(formula(after), 0)], (tag, name, time_ns)
                assert at_event.count((formula(after), 0)) == 1, (tag, name, time_ns)
        check_late_and_last_results(story, tag)


@pytest.mark.parametrize("seed", SEEDS)
def test_lost_events_give_no_wrong_result_and_hide_no_trip_that_was_replayed(seed):
    story = Story(seed, loses_events=True)
    for tag in FORMULAS:
        check_late_and_last_results(story, tag)
    history = sorted(story.rig.records("own"), key=lambda record: record.time_ns)
    for time_ns, name, state in story.truth:
        is_first = not story.true_at("own", time_ns - 1) if time_ns else False
        if time_ns in story.replayed and name in {"x/a", "x/b"} and state[name] and is_first:
            assert [record for record in history if record.time_ns <= time_ns][-1][1:3] == (True, 0)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_replay_gives_a_bridge_nothing_to_write_but_the_current_state(seed):
    story = Story(seed)
    story.restart()
    assert story.untrue == []


@pytest.mark.parametrize("seed", SEEDS)
def test_the_trips_of_a_group_are_counted_once(seed):
    story = Story(seed, notices_at_once=True)
    for counter, tag in COUNTERS.items():
        assert story.rig.current(counter) == (story.rises(tag), 0), counter


@pytest.mark.parametrize("seed", SEEDS)
def test_a_count_is_right_or_was_marked_if_an_outage_is_noticed_late(seed):
    story = Story(seed)
    for counter, tag in COUNTERS.items():
        is_marked = any(record.quality & q.PARTIAL for record in story.rig.records(counter))
        assert is_marked or story.rig.current(counter) == (story.rises(tag), 0), counter


@pytest.mark.parametrize("seed", SEEDS)
def test_after_a_restart_the_history_and_the_counts_are_right_or_marked(seed):
    story = Story(seed)
    stop_ns = story.restart()
    for tag in FORMULAS:
        check_late_and_last_results(story, tag)
        history = sorted(story.rig.records(tag), key=lambda record: record.time_ns)
        for time_ns, _, _ in story.truth:
            for shown in [record for record in history if record.time_ns <= time_ns][-1:]:
                assert shown.quality or shown.value == story.true_at(tag, time_ns), (tag, time_ns)
    for counter, tag in COUNTERS.items():
        count, quality = story.rig.current(counter)
        assert quality & q.PARTIAL or count == story.rises(tag, stop_ns), counter


def check_late_and_last_results(story, tag):
    for time_ns, value, quality in story.rig.late(tag):
        assert quality or value == story.true_at(tag, time_ns), (tag, time_ns)
    records, now = story.rig.records(tag), (FORMULAS[tag](story.state), 0)
    assert story.rig.current(tag) == now
    assert records[-1][1:3] == now, f"a control centre keeps the wrong {tag}"
    assert max(reversed(records), key=lambda record: record.time_ns)[1:3] == now, f"the history of {tag}"
