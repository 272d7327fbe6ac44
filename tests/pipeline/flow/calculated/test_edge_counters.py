"""A counter of edges has the count of an uninterrupted run, or a marked one."""

import pytest
from msgspec.structs import replace

from gateway.core.batch import BatchCause
from gateway.core.quality import BAD, NOT_YET_READ
from gateway.pipeline.flow.calculated.counters import RESTORED, with_gap_of_restore
from tests.pipeline.flow.calculated.replay_rig import (
    LOST,
    PARTIAL,
    PULSES,
    SITE,
    ReplayRig,
    X,
    Y,
    compiled,
    replay,
    started,
)
from tests.pipeline.flow.hub_rig import MS, S

RISE = "(1 if {0} and not prev({0}) else 0)".format
COUNTERS = {
    "one": RISE("x/a"),
    "stages": f"{RISE('x/a')} + {RISE('x/b')}",
    "inline": "(1 if (x/a or x/b) and not (prev(x/a) or prev(x/b)) else 0)",
    "relays": f"{RISE('x/a')} + {RISE('y/a')}",
    "gated": "(1 if x/a and not prev(x/a) and not y/b else 0)",
    "weight": "(x/u if y/a and not prev(y/a) else 0)",
    "n": RISE("group"),
}
MIXED = SITE + f"      n: {{expr: prev + {RISE('mixed')}, start: 0}}\n"
TEXT = SITE + "".join(f"      {name}: {{expr: prev + {expr}, start: 0}}\n" for name, expr in COUNTERS.items())


def happen(rig, name, values):
    for value in values:
        rig.wait(100)
        rig.put([(name, value, rig.now)])
        rig.wait(100)  # for events of the other station with that time


def read_all(rig):
    rig.respond(X)
    rig.respond(Y)
    rig.wait(4000)


@pytest.mark.parametrize("cause", [BatchCause.HISTORY, BatchCause.EVENT])
def test_the_stages_of_one_relay_are_counted_exactly(cause):
    rig = started(TEXT)
    rig.lose(X)
    rig.wait(20_000)
    events = [("x/a", True), ("x/b", True), ("x/a", False), ("x/b", False), ("x/b", True), ("x/b", False)]
    for number, event in enumerate(events):
        rig.put([(*event, rig.now - (15 - number) * S)], cause)
    read_all(rig)
    assert (rig.current("stages"), rig.current("inline")) == ((3, 0), (2, 0))


@pytest.mark.parametrize("tag", ["relays", "gated"])
@pytest.mark.parametrize("is_live", [True, False])
def test_trips_while_another_relay_is_down_are_counted_and_marked(tag, is_live):
    rig = started(TEXT)
    rig.lose(Y)
    if is_live:
        happen(rig, "x/a", PULSES)
    else:
        replay(rig, PULSES)
    rig.wait(4000)
    assert rig.current(tag) == (None, LOST)
    read_all(rig)
    assert rig.current(tag) == (2, PARTIAL)
    happen(rig, "x/a", [True])
    assert rig.current(tag) == (3, 0)


def test_neither_the_return_nor_the_replay_of_the_other_relay_removes_the_mark():
    rig = started(TEXT)
    rig.lose(Y)
    happen(rig, "x/a", PULSES)
    rig.wait(8000)
    rig.respond(Y | {"y/a": True})
    assert rig.current("relays") == (3, PARTIAL)
    events = [("y/a", value, rig.now - (7 - number) * S) for number, value in enumerate(PULSES[:3])]
    rig.put(events, BatchCause.HISTORY)
    assert rig.current("relays") == (4, PARTIAL)


@pytest.mark.parametrize(("values", "count"), [(PULSES, (0, PARTIAL)), ([True], (1, 0)), ([], (0, 0))])
def test_trips_while_a_polled_input_of_the_group_is_bad_mark_the_count(values, count):
    rig = started(MIXED)
    for _ in range(2):  # the changes of separate outages are no pulse
        rig.lose(["plc/on"])
        happen(rig, "x/a", values)
        rig.wait(4000)
        rig.scan(on=False)
        assert rig.current("n") == (count[0], PARTIAL)  # the polled input may have had a pulse
        rig.scan(on=False)
        assert rig.current("n") == count
        happen(rig, "x/a", [False])
        values = []


@pytest.mark.parametrize("expression", [RISE("mixed"), f"{RISE('plc/on')} + {RISE('x/a')}"])
def test_pulses_of_a_polled_input_while_a_relay_is_down_mark_the_count(expression):
    rig = started(SITE + f"      n: {{expr: prev + {expression}, start: 0}}\n")
    rig.lose(X)
    for value in PULSES:
        rig.scan(on=value)
    read_all(rig)
    assert rig.current("n") == (0, PARTIAL)


@pytest.mark.parametrize(("replays", "count"), [(True, (2, 0)), (False, (0, PARTIAL))])
def test_trips_of_a_group_while_a_relay_is_down_are_replayed_or_mark_the_count(replays, count):
    rig = started(TEXT, replays_events=replays)
    rig.lose(Y)
    happen(rig, "x/a", PULSES)
    read_all(rig)
    assert rig.current("n") == count


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize("backlog", [[], [104.0, 107.0], [98.0, 104.0]])
def test_a_total_of_reported_readings_counts_the_step_across_a_restart_once(is_killed, backlog):
    rig = started(SITE + "      rise: {expr: prev + x/u - prev(x/u), start: 0}\n")
    happen(rig, "x/u", [101.0])
    rig = rig.restarted(is_killed=is_killed)
    for age, value in zip((20, 10), backlog, strict=False):
        rig.put([("x/u", value, rig.now - age * S)])
    rig.respond(X | {"x/u": 111.0})
    rig.wait(4000)
    assert rig.current("rise") == (110, 0)


def test_a_reading_that_is_repeated_after_a_restart_is_no_reset():
    step = "x/u - prev(x/u) if x/u >= prev(x/u) else x/u"
    rig = started(SITE + f"      rise: {{expr: prev + ({step}), start: 0}}\n")
    happen(rig, "x/u", [101.0])
    rig = rig.restarted(is_killed=False)
    rig.respond(X | {"x/u": 98.0})
    rig.wait(4000)
    assert rig.current("rise") == (100, 0)


def test_an_unknown_number_is_not_added():
    rig = started(TEXT)
    rig.lose(X)
    happen(rig, "y/a", PULSES)
    read_all(rig)
    assert rig.current("weight") == (0, PARTIAL)


def test_an_outage_without_events_marks_nothing():
    rig = started(TEXT)
    rig.lose(X)
    rig.lose(Y)
    read_all(rig)
    rig = rig.restarted()
    read_all(rig)
    assert {rig.current(tag) for tag in COUNTERS} == {(0, 0)}


@pytest.mark.parametrize(("is_killed", "count"), [(False, 1), (True, 0)])
@pytest.mark.parametrize("values", [PULSES, [True]])
def test_a_restart_while_a_relay_is_down_marks_the_count_of_the_group(is_killed, count, values):
    rig = started(TEXT)
    rig.lose(Y)
    happen(rig, "x/a", values)
    rig.wait(4000)
    rig = rig.restarted(is_killed=is_killed).restarted()
    rig.respond(X | {"x/a": values[-1]})
    rig.respond(Y)
    assert rig.current("n") == (count, PARTIAL)


def test_the_mark_of_a_stop_during_a_replay_outlasts_the_restart_and_a_reload():
    rig = started(TEXT)
    replay(rig, PULSES)
    rig = rig.restarted()
    rig.configure()
    read_all(rig)
    assert rig.current("trips") == (1, PARTIAL)


@pytest.mark.parametrize("has_readings", [True, False])
def test_the_kept_count_is_shown_after_a_restart(has_readings):
    rig = started(TEXT)
    happen(rig, "x/a", PULSES)
    counts = [count if has_readings else replace(count, readings=()) for count in rig.hub.counts()]
    rig = ReplayRig(TEXT, counts=counts)
    read_all(rig)
    assert {rig.current(tag) for tag in COUNTERS.keys() - {"weight"}} == {(2, 0)}


def test_trips_while_the_gateway_was_off_are_counted():
    rig = started(TEXT).restarted()
    rig.put([("x/a", value, rig.now - (20 - number) * S) for number, value in enumerate(PULSES[:3])])
    rig.respond(X | {"x/a": True})
    rig.respond(Y)
    rig.wait(4000)
    assert {rig.current(tag) for tag in ("one", "stages", "inline")} == {(2, 0)}
    assert rig.current("n")[0] == 2


def test_a_buffer_before_the_very_first_response_marks_a_counter_of_several_inputs():
    rig = ReplayRig(TEXT)
    rig.put([("x/a", True, rig.now - 20 * S), ("x/a", False, rig.now - 10 * S)])
    read_all(rig)
    assert rig.current("stages") == (0, PARTIAL)


def test_only_edges_are_written_without_a_stored_record():
    rig = started(
        TEXT
        + "      sum: {expr: prev + x/u, start: 0}\n"
        + f"      polled: {{expr: prev + {RISE('plc/on')}, start: 0}}\n"
    )

    def taken(**options):
        return {count.tag.partition("/")[2] for count in rig.hub.derived.take_unsaved(**options)}

    taken()
    happen(rig, "x/u", [2.0, 3.0])
    assert "sum" not in taken(only_edges=True)
    assert (taken(), taken()) == ({"sum"}, set())
    happen(rig, "x/a", [True])
    assert "one" in taken(only_edges=True)
    rig.scan(on=True)
    assert "polled" in taken(only_edges=True)


def test_trips_of_a_comparison_while_a_relay_is_down_mark_the_count():
    tags = f"      high: {{expr: x/u > 100 or y/a}}\n      n: {{expr: prev + {RISE('high')}, start: 0}}\n"
    rig = started(SITE + tags, replays_events=False)
    rig.lose(Y)
    happen(rig, "x/u", [150.0, 2.0])
    rig.respond(Y)
    assert rig.current("n") == (0, PARTIAL)


@pytest.mark.parametrize("cause", [BatchCause.HISTORY, BatchCause.EVENT])
@pytest.mark.parametrize("interruption", ["outage", "reload", "kill"])
def test_the_events_that_a_station_repeats_count_once(cause, interruption):
    step = "x/u - prev(x/u) if x/u >= prev(x/u) else x/u"
    rig, sent = started(TEXT + f"      rise: {{expr: prev + ({step}), start: 0}}\n"), []
    for event in [*(("x/a", value) for value in PULSES), ("x/u", 98.0), ("x/u", 101.0)]:
        happen(rig, event[0], event[1:])
        sent.append((*event, rig.now - 100 * MS))
    if interruption == "kill":
        rig = rig.restarted(is_killed=True)
    else:
        rig.lose(X)
        rig.wait(20_000)
    if interruption == "reload":
        rig.configure()
    rig.put(sent, cause, quality=(0,) * len(sent))
    rig.respond(X | {"x/u": 101.0})
    rig.respond(Y)
    rig.wait(4000)
    assert {rig.current(tag) for tag in ("one", "stages", "trips", "n")} == {(2, 0)}
    assert rig.current("rise") == (100, 0)


def test_pulses_within_one_tick_of_a_coarse_clock_are_no_repeats():
    rig = started(TEXT)
    for value in PULSES:
        rig.put([("x/a", value, rig.now)])
    assert rig.current("one") == (2, 0)


@pytest.mark.parametrize("step", ["x/u - prev(x/u)", "max(x/u - prev(x/u), 0)"])
def test_a_total_that_restarts_without_its_last_reading_marks_the_step(step):
    """A gateway of a pair discards its readings, because the partner may have counted the step."""
    text = SITE + f'      rise: {{expr: "prev + {step}", start: 0}}\n'
    rig = started(text)
    happen(rig, "x/u", [101.0])
    rig = ReplayRig(text, counts=[replace(count, readings=()) for count in rig.hub.counts()])
    rig.respond(X | {"x/u": 150.0})
    assert rig.current("rise") == (100, PARTIAL)
    happen(rig, "x/u", [151.0])
    assert rig.current("rise") == (101, 0)


@pytest.mark.parametrize(("has_time", "total"), [(True, 6), (False, 1)])
def test_a_retained_value_is_not_added_again(has_time, total):
    rig = started(SITE + "      sum: {expr: prev + x/u, start: 0}\n", replays_events=False)
    time_ns = rig.now if has_time else None
    for _ in range(2):
        rig.put([("x/u", 5.0, time_ns)], is_retained=True)
        rig.configure()
        rig.put([("x/u", 5.0, time_ns)], is_retained=True)
        assert rig.current("sum")[0] == total
        rig = rig.restarted().restarted()
    happen(rig, "x/u", [5.0, 5.0])
    assert rig.current("sum") == (total + 10, 0)


@pytest.mark.parametrize(("edited", "total"), [("prev+  x/u*2", 2), ("prev + x/u * 3", 0)])
def test_only_spaces_may_change_without_a_new_start(edited, total):
    counts = started(SITE + "      sum: {expr: prev + x/u * 2, start: 0}\n").hub.counts()
    rig = ReplayRig(SITE + f"      sum: {{expr: {edited}, start: 0}}\n", counts=counts)
    happen(rig, "x/u", [0.0])
    assert rig.current("sum")[0] == total


def test_a_total_of_a_calculated_tag_adds_nothing_when_a_reload_makes_its_input_unread():
    text = SITE + "      sum: {expr: prev + double, start: 0}\n"
    rig = started(text, replays_events=False)
    rig.site = compiled(
        text.replace("u: {at: 3, type: float}", "u: {at: 3, type: float}, v: {at: 4, type: float}")
    )
    rig.configure()
    rig.put([("x/u", None, None)], quality=BAD | NOT_YET_READ)
    happen(rig, "x/u", [5.0])
    assert rig.current("sum")[0] == 12


@pytest.mark.parametrize("restarts", [0, 1])
def test_a_restored_count_is_marked_until_its_next_trip(restarts):
    rig = started(TEXT)
    happen(rig, "x/a", PULSES)
    rig = ReplayRig(TEXT, now_ns=rig.now + S, counts=with_gap_of_restore([*rig.hub.counts(), RESTORED]))
    for _ in range(restarts):
        rig = rig.restarted()
    read_all(rig)
    assert {rig.current(tag) for tag in ("one", "stages", "n")} == {(2, PARTIAL)}
    happen(rig, "x/a", [True])
    assert {rig.current(tag) for tag in ("one", "stages", "n")} == {(3, 0)}
