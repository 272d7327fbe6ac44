"""Readings that a device or broker repeats after an outage change no total and no window."""

import random

import pytest

from gateway.core.batch import BatchCause
from gateway.core.quality import PARTIAL, STALE, UNCERTAIN
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.flow.calculated.replay_rig import SITE, X, started
from tests.pipeline.flow.hub_rig import S

RESET = "prev + ({0} - prev({0}) if {0} >= prev({0}) else {0})".format
TOTALS = {"reset": RESET("x/u"), "rises": "prev + max(x/u - prev(x/u), 0)", "behind": RESET("double")}
COUNTERS = {"trips": "prev + (1 if x/a and not prev(x/a) else 0)"}
WINDOWS = {"starts": "starts(x/a)", "grouped": "starts(x/b or y/a)", "readings": "count(x/u)"}
TEXT = (
    SITE.partition("      own:")[0]
    + "      double: {expr: 2 * x/u}\n"
    + "".join(f'      {name}: {{expr: "{expr}", start: 0}}\n' for name, expr in (TOTALS | COUNTERS).items())
    + "".join(f'      {name}: {{expr: "{expr}", every: 5m}}\n' for name, expr in WINDOWS.items())
)
SENDERS = {
    "station": {},
    "server": {"is_always_current": True},
    "broker": {"replays_events": False, "has_messages": True},
}


def with_windows(sender):
    rig = started(TEXT, **SENDERS[sender])
    rig.hub.derived.replace_windows(TimeWindows(rig.site.windows, wall_ns=rig.now, monotonic_ns=rig.now))
    rig.respond(X)
    rig.respond({"y/a": False})
    return rig


def results(sender, seed, *, repeats):
    chance, rig, state, sent = random.Random(seed), with_windows(sender), dict(X), []
    names = ["x/u", "x/a", "x/b"] if sender == "station" or seed % 2 else ["x/u"]

    def happen(name):
        rig.wait(2000)
        state[name] = state[name] + chance.randrange(1, 9) if name == "x/u" else not state[name]
        sent.append((name, state[name], rig.now))
        rig.put(sent[-1:])

    for _ in range(3):
        for name in chance.choices(names, k=9):
            happen(name)
        rig.lose(names)
        rig.wait(8000)
        again, is_retained = sent[-chance.randrange(1, 9) :], sender == "broker" and chance.random() < 0.5
        is_answered, is_late = chance.random() < 0.5, sender == "station" and chance.random() < 0.5
        if is_late:
            rig.respond(state)
        if sender == "station" or len(names) == 1:  # otherwise an older state would stay the current one
            again = again[: chance.randrange(1, 9)]
        for event in again * repeats:
            rig.put([event], is_retained=is_retained)
        if sender == "station" and not is_late:
            rig.respond(state)
        elif sender != "station" and len(names) > 1:
            for event in {event[0]: event for event in sent}.values():
                rig.put([event], is_retained=sender == "broker")
        rig.wait(4000 * is_answered)
        happen("x/u")
    rig.wait(300_000)
    counted = {name: sum(record.value or 0 for record in rig.records(name)) for name in WINDOWS}
    return {name: rig.current(name)[0] for name in TOTALS | COUNTERS} | counted


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("sender", SENDERS)
def test_repeated_events_change_no_result(sender, seed):
    assert results(sender, seed, repeats=True) == results(sender, seed, repeats=False)


def metered(sender):
    rig = started(TEXT, **SENDERS[sender])
    rig.put([("x/u", 101.0, rig.now)])
    return rig


@pytest.mark.parametrize("cause", [BatchCause.EVENT, BatchCause.INTERROGATION])
@pytest.mark.parametrize("sender", SENDERS)
def test_an_older_reading_that_was_never_seen_is_no_reset(sender, cause):
    rig = metered(sender)
    older_ns = rig.now - S
    rig.lose(["x/u"])
    rig.wait(8000)
    rig.put([("x/u", 98.0, older_ns)], cause)
    rig.wait(20_000)
    assert (rig.current("double")[0], rig.current("reset")) == (196, (100, UNCERTAIN | STALE))
    rig.put([("x/u", 103.0, rig.now)])
    assert [rig.current(name) for name in TOTALS] == [(102, 0), (102, 0), (204, 0)]


@pytest.mark.parametrize("sender", SENDERS)
def test_an_older_reading_after_a_restart_is_no_starting_point(sender):
    rig = metered(sender)
    older_ns, rig = rig.now - S, rig.restarted()
    for value, time_ns in [(50.0, older_ns), (103.0, rig.now), (104.0, rig.now + 1)]:
        rig.put([("x/u", value, time_ns)])
    assert rig.current("rises") == (101, 0)


@pytest.mark.parametrize(("older", "following", "total"), [(98.0, 103.0, 102), (3.0, 4.0, 104)])
def test_a_lower_reading_with_an_older_time_waits_for_the_next_one(older, following, total):
    rig = metered("server")
    rig.wait(100_000)
    rig.put([("x/u", older, rig.now - 120 * S)])
    rig.wait(20_000)
    assert rig.current("reset") == (100, UNCERTAIN | STALE)
    rig.put([("x/u", following, rig.now)])
    assert rig.current("reset") == (total, UNCERTAIN | PARTIAL)


def test_a_meter_that_returns_with_its_clock_set_back_loses_nothing():
    rig = metered("server")
    rig.lose(["x/u"])
    for value in range(1, 9):
        rig.wait(2000)
        rig.put([("x/u", float(value), rig.now - 200 * S)])
    assert rig.current("reset") == (108, 0)


def test_equal_messages_within_a_tick_of_the_clock_all_count():
    rig = with_windows("broker")
    for _ in range(3):
        rig.put([("x/u", 5.0, rig.now)])
    rig.wait(300_000)
    assert rig.records("readings")[0].value == 1 + 3


def without_times(sender, readings):
    rig = started(TEXT + "      added: {expr: prev + x/u, start: 0}\n", **SENDERS[sender])
    for value in readings:
        rig.put([("x/u", value, None)])
    rig.lose(["x/u"])
    rig.wait(8000)
    return rig


@pytest.mark.parametrize(
    ("sender", "older", "is_retained"),
    [*((sender, [101.0, 102.0], False) for sender in SENDERS), ("broker", [50.0], True)],
)
def test_an_older_reading_without_a_time_is_no_reset(sender, older, is_retained):
    rig = without_times(sender, [101.0, 102.0, 103.0])
    for value in older:
        rig.put([("x/u", value, None)], is_retained=is_retained)
    assert rig.current("reset") == (102, UNCERTAIN | STALE)
    rig.put([("x/u", 104.0, None)])
    assert rig.current("reset") == (103, UNCERTAIN | PARTIAL)  # it may also have restarted
    rig.put([("x/u", 105.0, None)])
    assert [rig.current(name) for name in TOTALS] == [(104, 0), (104, 0), (208, 0)]


def test_a_meter_without_times_that_restarts_in_an_outage_counts_at_once():
    rig = without_times("broker", [101.0, 102.0])
    rig.put([("x/u", 3.0, None)])
    assert rig.current("reset") == (104, 0)


def test_a_weight_without_a_time_counts_although_an_earlier_one_was_equal():
    rig = without_times("broker", [5.0, 6.0])
    rig.put([("x/u", 5.0, None)])
    assert rig.current("added")[0] == 1 + 5 + 6 + 5
