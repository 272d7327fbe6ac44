"""Single cases of replayed events. test_replay_model.py has the random ones."""

import random

import pytest

from gateway.core import quality as q
from gateway.core.batch import BatchCause
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.flow.calculated.replay_rig import (
    LOST,
    PARTIAL,
    PULSES,
    SITE,
    ReplayRig,
    X,
    Y,
    replay,
    started,
)
from tests.pipeline.flow.hub_rig import MS, S


@pytest.mark.parametrize("cause", [BatchCause.HISTORY, BatchCause.EVENT])
def test_the_trips_of_a_group_are_published_in_order_and_counted(cause):
    rig = started()
    times = replay(rig, PULSES, cause)
    rig.wait(4000)
    assert rig.late("own") == [(at, value, 0) for at, value in zip(times, PULSES, strict=True)]
    assert rig.current("trips") == (2, 0)


def test_pulses_that_are_shorter_than_a_tick_of_the_clock_are_published():
    rig = started()
    replay(rig, PULSES, step_ns=0)
    rig.wait(4000)
    assert [value for _, value, _ in rig.late("own")] == PULSES


def test_a_polled_input_is_unknown_so_only_a_trip_settles_the_result():
    rig = started()
    on, off = replay(rig, [True, False])
    rig.wait(4000)
    assert rig.late("mixed") == [(on, True, 0), (off, None, LOST)]
    assert rig.records("mixed")[-1][1:3] == (False, 0)


def test_a_station_that_returns_later_completes_the_results():
    rig = started()
    rig.lose(Y)
    on, off = replay(rig, [True, False])
    rig.wait(20_000)
    assert rig.late("group") == [(on, True, 0), (off, None, LOST)]
    rig.respond(Y)
    rig.wait(4000)
    assert rig.late("group")[2:] == [(off, False, 0)]


def test_a_response_that_differs_without_an_event_makes_the_outage_unknown():
    rig = started()
    rig.lose(Y)
    on, off = replay(rig, [True, False])
    rig.respond(Y | {"y/b": True})
    rig.wait(4000)
    assert rig.late("group") == [(on, True, 0), (off, None, LOST)]


def test_after_a_start_the_response_tells_the_state_of_an_input_without_events():
    rig = ReplayRig()
    on, off = rig.now - 20 * S, rig.now - 10 * S
    rig.put([("x/a", True, on), ("x/a", False, off)])
    rig.respond(X)
    rig.wait(4000)
    assert rig.late("own") == [(on, True, 0), (off, False, 0)]
    assert rig.current("trips") == (1, 0)


def test_a_reload_loses_no_event_that_waits_for_the_end_of_the_replay():
    rig = started()
    on, off = replay(rig, [True, False])
    rig.configure()
    rig.wait(4000)
    assert rig.late("own") == [(on, True, 0), (off, False, 0)]


@pytest.mark.parametrize("reloads", [False, True])
def test_a_replayed_trip_becomes_the_live_result_without_a_response(reloads):
    rig = started()
    rig.lose(["x/a"])
    rig.wait(8000)
    rig.put([("x/a", True, at := rig.now - 5 * S)])
    assert rig.current("own") == (None, LOST)
    if reloads:
        rig.configure()
    rig.wait(3000)
    assert (rig.late("own"), rig.current("own"), rig.current("trips")) == ([(at, True, 0)], (True, 0), (1, 0))


def test_a_slow_clock_delays_results_only_just_after_a_return():
    rig = started()
    rig.lose(["x/a"])
    for number in range(23):
        rig.wait(500)
        rig.put([("x/a", number % 2 == 0, rig.now - 3600 * S)])
    assert rig.current("own") == (True, 0)


def test_a_count_that_may_lack_a_trip_is_marked_until_the_next_one():
    rig = started(SITE + "      n: {expr: prev + (1 if mixed and not prev(mixed) else 0), start: 0}\n")
    replay(rig, PULSES)  # the polled input may have joined the two trips
    rig.wait(4000)
    rig.scan(on=False)
    assert rig.current("n") == (1, q.UNCERTAIN | q.PARTIAL)
    assert (1, 0, BatchCause.EVENT) not in [record[1:4] for record in rig.records("n")]
    rig.scan(on=True)
    assert rig.current("n") == (2, 0)


def test_a_long_replay_is_complete():
    rig = started()
    replay(rig, PULSES * 250, step_ns=MS)
    rig.wait(4000)
    assert (len(rig.late("own")), rig.current("trips")) == (1000, (500, 0))


def test_a_live_trip_settles_nothing_while_another_input_is_bad():
    rig = started()
    rig.lose(Y)
    rig.wait(2000)
    rig.put([("x/a", True, rig.now - 5 * MS)])
    rig.wait(4000)
    assert (rig.current("group"), rig.late("group")) == ((None, LOST), [])


@pytest.mark.parametrize("tag", ["own", "group", "mixed", "trips"])
def test_a_live_result_has_the_time_of_its_event(tag):
    rig = started()
    rig.scan(on=False)
    rig.put([("x/a", True, at := rig.now - 40 * MS)])
    rig.wait(100)
    assert rig.records(tag)[-1] == (at, 1, 0, BatchCause.EVENT, True)


def test_a_response_by_an_unsynchronised_gateway_takes_the_time_from_no_later_result():
    rig = started()
    rig.put([("x/u", 2.0, rig.now)])
    rig.lose(Y)
    unsynchronised = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED
    rig.put([(name, False, None) for name in Y], BatchCause.INTERROGATION, time_quality=unsynchronised)
    rig.wait(5000)
    rig.put([("x/a", True, at := rig.now - 40 * MS)])
    rig.wait(100)
    assert rig.records("group")[-1] == (at, 1, 0, BatchCause.EVENT, True)


def test_trips_just_before_the_end_of_an_outage_are_not_taken_for_the_live_result():
    rig = started()
    rig.lose(X)
    times = [rig.now + S, rig.now + 2 * S]
    rig.wait(8000)
    for value in PULSES:
        times.append(rig.now)
        rig.put([("y/a", value, rig.now)])
        rig.wait(50)
    rig.put([("x/a", True, times[0]), ("x/a", False, times[1])], BatchCause.HISTORY)
    rig.respond(X)
    rig.wait(4000)
    assert rig.late("group") == [(at, number % 2 == 0, 0) for number, at in enumerate(times)]


def test_the_first_state_after_a_start_does_not_replace_the_last_late_result():
    """A control centre gets that state with the gateway's time, so the trip would have no end."""
    rig = ReplayRig()
    on, off = rig.now - 20 * S, rig.now - 10 * S
    rig.put([("x/a", True, on), ("x/a", False, off)], BatchCause.HISTORY)
    rig.put([("x/a", False, off), ("x/b", False, on - S)], BatchCause.INTEGRITY)
    rig.wait(4000)
    assert rig.late("own") == [(on, True, 0), (off, False, 0)]


def test_a_fast_clock_dates_no_result_that_the_next_scan_may_change():
    rig = started()
    rig.put([("x/a", True, rig.now + 30 * S)])
    assert [rig.records(tag)[-1].has_device_time for tag in ("own", "mixed")] == [True, False]


def test_a_replay_does_not_rewrite_a_test_of_quality():
    rig = started(SITE + "      lost: {expr: 'not any(good(x/*))'}\n")
    replay(rig, [True, False])
    rig.wait(4000)
    assert rig.late("lost") == []


def test_an_overridden_input_hides_the_events_below_it():
    rig = started(SITE + "      outer: {expr: own or y/a, result: bool}\n")
    rig.hub.override({"bay/own": (False, q.UNCERTAIN | q.SUBSTITUTED)})
    replay(rig, [True, False])
    rig.wait(4000)
    assert rig.late("own") == rig.late("outer") == []


def test_a_count_uses_the_earlier_state_of_its_condition():
    expr = "prev + (1 if x/a and not prev(x/a) and y/a else 0)"
    rig = started(SITE + f"      armed: {{expr: {expr}, start: 0}}\n")
    rig.put([("y/a", True, rig.now)])
    on = rig.now + S
    rig.wait(5000)
    rig.put([("y/a", False, rig.now)])
    rig.put([("x/a", True, on), ("x/a", False, on + S)], BatchCause.HISTORY)
    assert rig.current("armed") == (1, 0)


def live(rig, tag):
    return [record.value for record in rig.records(tag) if record.cause is not BatchCause.HISTORY]


@pytest.mark.parametrize("size", [1, 8])
@pytest.mark.parametrize("replays_events", [True, False])
def test_a_buffer_without_times_gives_no_live_trip_and_a_marked_count(size, replays_events):
    rig = started(sends_backlog_first=True, replays_events=replays_events)
    rig.lose(X)
    rig.wait(8000)
    events = [(name, value, None) for name in ("x/a", "x/b") for value in PULSES]
    for start in range(0, len(events), size):
        rig.put(events[start : start + size])
    rig.respond(X)
    rig.wait(4000)
    assert True not in live(rig, "own")
    assert True in [value for _, value, _ in rig.late("own")]
    count, quality = rig.current("trips")
    assert (count == 4 or size == 1, quality) == (True, PARTIAL)
    rig.put([("x/a", True, None)])
    assert (rig.current("own"), rig.current("trips")) == ((True, 0), (count + 1, 0))


def test_an_event_without_a_time_leaves_the_state_during_the_outage_unknown():
    rig = started(sends_backlog_first=True)
    rig.lose(Y)
    on, off = replay(rig, [True, False])
    rig.put([("y/a", True, None), ("y/a", False, None)])
    rig.respond(Y)
    rig.wait(4000)
    assert rig.late("group")[:2] == [(on, True, 0), (off, None, LOST)]


def test_a_site_without_device_times_records_nothing():
    rig = started(replays_events=False)
    rig.put([("x/a", True, None)])
    assert rig.current("own") == (True, 0)
    assert rig.hub.derived._replay is None


def test_a_stop_during_a_replay_keeps_the_trip_and_invents_no_reset():
    rig = started()
    on, off = replay(rig, [True, False])  # x/b may have been on meanwhile
    rig.hub.derived.finish_replays()
    assert rig.late("own") == [(on, True, 0), (off, None, LOST)]
    assert rig.current("trips") == (1, 0)
    assert rig.records("own")[-1][1:3] == (False, 0)


COMBINED = ("own", "group", "both", "nested", "load", "mixed")


def late_results(seed, policy, *, kills):
    """Replay random events in random batches. Return what the history then has of each tag's past."""
    chance, rig, state, events = random.Random(seed), started(**policy), X | Y | {"y/a": True}, []
    rig.put([("y/a", True, rig.now)])
    rig.put([("x/u", 1.0, rig.now - 20 * S)], BatchCause.HISTORY)  # from now on, any device replays
    rig.put([("y/b", False, rig.now - 20 * S)], BatchCause.HISTORY)
    rig.wait(4000)
    rig.lose(X)
    start_ns = rig.now
    for number in range(chance.randrange(1, 60)):
        name = chance.choice(list(X))
        state[name] = float(chance.randrange(3)) if name == "x/u" else not state[name]
        events.append((name, state[name], start_ns + (1 + number) * 100 * MS))
    rig.wait(8000)
    while events:
        size = chance.randrange(1, 9)
        rig.put(events[:size], BatchCause.HISTORY)
        del events[:size]
        if chance.random() < 0.1:
            rig.configure()
    rig.respond({name: state[name] for name in X})
    runs = [rig]
    for wait_ms in kills:
        runs[-1].wait(wait_ms)
        runs.append(runs[-1].restarted(is_killed=True))
        for names in (X, Y):
            runs[-1].respond({name: state[name] for name in names})
    runs[-1].wait(4000)
    assert not any(runs[-1].restarted().positions.values())
    return {tag: [row for run in runs for row in run.late(tag) if row[0] > start_ns] for tag in COMBINED}


@pytest.mark.parametrize("seed", range(12))
def test_kills_during_a_replay_change_no_late_result(seed):
    policy, kills = {"replays_events": seed % 2 == 0}, [[0], [900, 900], [3000]][seed % 3]
    expected = late_results(seed, policy, kills=())
    assert any(expected.values())
    assert late_results(seed, policy, kills=kills) == expected


def test_trips_before_a_kill_are_published_although_the_station_stays_away():
    rig = started()
    on, off = replay(rig, [True, False])
    rig = rig.restarted(is_killed=True)
    rig.wait(4000)
    assert rig.late("own") == [(on, True, 0), (off, False, 0)]


def test_stored_events_are_not_used_for_another_calculation():
    rig = started()
    on, _ = replay(rig, [True, False])
    rig.text = SITE.replace("any(x/a, x/b)", "any(x/a, y/b)")
    rig = rig.restarted(is_killed=True)
    rig.wait(4000)
    assert (rig.late("own"), rig.late("group")[0]) == ([], (on, True, 0))


def test_a_long_replay_writes_only_the_last_page_again():
    rig, written = started(), []
    rig.hub.derived.on_edges = lambda: written.extend(rig.hub.derived.take_replay_positions().values())
    rig.lose(X)
    for number in range(1000):
        rig.put([("x/a", number % 2 == 0, rig.now - 4 * S + number)], BatchCause.HISTORY)
    assert max(map(len, written)) < 2500


def test_a_counter_of_one_input_counts_a_trip_that_precedes_the_first_response():
    rig = ReplayRig(SITE + "      n: {expr: prev + (1 if x/a and not prev(x/a) else 0), start: 0}\n")
    rig.put([("x/a", True, rig.now - 20 * S), ("x/a", False, rig.now - 10 * S)])
    rig.respond(X)
    rig.wait(4000)
    assert rig.current("n") == (1, 0)


@pytest.mark.parametrize("replays", [False, True])
@pytest.mark.parametrize("late", ["", ", late: 1h"])
def test_a_window_of_an_expression_gets_the_history_of_its_input_which_other_tags_ignore(late, replays):
    text = SITE + f'      high: {{expr: "hours(double > 100)", every: 1m{late}}}\n'
    rig = started(text, replays_events=replays, is_always_current=True)
    rig.hub.derived.replace_windows(TimeWindows(rig.site.windows, wall_ns=rig.now, monotonic_ns=rig.now))
    rig.put([("x/u", 2.0, start_ns := rig.now)])
    rig.wait(2000)
    rig.lose(["x/u"])
    rig.wait(30_000)
    rig.put([("x/u", 3.0, rig.now)])
    stored = [("x/u", 60.0, start_ns + 5 * S), ("x/u", 3.0, start_ns + 23 * S)]
    rig.put(stored, BatchCause.HISTORY, is_new=False)
    rig.wait(30_000)
    assert (rig.records("high")[-1].value, rig.late("double")) == (18 / 3600, [])
