"""A bad input hides no alarm that the good ones justify."""

from itertools import product

import pytest

from gateway.core.quality import REPLACED
from tests.pipeline.flow.calculated.replay_rig import LOST, PULSES, SITE, ReplayRig, X, Y, replay, started

ALARMS = {
    "trip": ('"any(x/a, y/a)"', True, lambda x, y: x or y),
    "outer": ("group or plc/on", True, lambda x, y: x or y),
    "and": ("x/a and y/a", True, lambda x, y: x and y),
    "healthy": ("not x/a and not y/a", False, lambda x, y: not x and not y),
}
TEXT = SITE + "".join(
    f"      {name}: {{expr: {expr}, alarm: {{when: {str(state).lower()}}}}}\n"
    for name, (expr, state, _) in ALARMS.items()
)


@pytest.mark.parametrize(("before", "after"), [*product([False, True], repeat=2)])
def test_a_tag_shows_its_alarm_if_no_value_of_the_bad_input_would_end_it(before, after):
    rig = started(TEXT)
    rig.put([("x/a", before, rig.now)])
    rig.lose(Y)
    rig.wait(1000)
    rig.put([("x/a", after, rig.now)])
    for name, (_, state, formula) in ALARMS.items():
        is_certain = {formula(after, unknown) for unknown in (False, True)} == {state}
        assert rig.current(name) == ((state, REPLACED) if is_certain else (None, LOST)), name
    assert rig.current("group") == (None, LOST)
    rig.respond(Y)
    assert {name: rig.current(name) for name in ALARMS} == {
        name: (formula(after, False), 0) for name, (_, _, formula) in ALARMS.items()
    }


def test_a_large_group_of_polled_devices_shows_its_alarm():
    devices = "".join(
        f'  plc{n}: {{link: plc, unit: {n + 2}, tags: {{on: {{at: "di:0"}}}}}}\n' for n in range(20)
    )
    rig = started(
        SITE.replace("  bay:", devices + "  bay:") + "      all: {expr: any(plc*/on), alarm: {when: true}}\n"
    )
    for is_on, shown in [(False, (None, LOST)), (True, (True, REPLACED)), (False, (None, LOST))]:
        rig.scan(on=is_on)
        for n in range(20):
            rig.rig.put(
                rig.hub.image.place(f"plc{n}", "on")[0], False if n else None, quality=0 if n else LOST
            )
        rig.wait(1000)
        assert rig.current("all") == shown


@pytest.mark.parametrize("is_live", [True, False])
def test_the_trips_of_such_a_group_count_once(is_live):
    rig = started(TEXT + "      n: {expr: prev + (1 if trip and not prev(trip) else 0), start: 0}\n")
    rig.lose(Y)
    for value in PULSES if is_live else ():
        rig.wait(200)
        rig.put([("x/a", value, rig.now)])
    if not is_live:
        replay(rig, PULSES)
    rig.wait(4000)
    rig.respond(X)
    rig.respond(Y)
    rig.wait(4000)
    assert rig.current("n") == (2, 0)


def test_tags_that_share_inputs_are_settled_once():
    levels = "".join(
        f"      a{n}: {{expr: a{n - 1} or b{n - 1}}}\n      b{n}: {{expr: b{n - 1} or a{n - 1}}}\n"
        for n in range(1, 40)
    )
    tags = f"      a0: {{expr: x/a}}\n      b0: {{expr: y/a}}\n{levels}"
    rig = started(SITE + tags + "      top: {expr: a39, alarm: {when: true}}\n")
    rig.lose(Y)
    rig.put([("x/a", True, rig.now)])
    assert rig.current("top") == (True, REPLACED)


@pytest.mark.parametrize("is_read", [True, False])
@pytest.mark.parametrize("expression", ["prev or x/a or y/a", "(prev or group) and not x/b"])
def test_a_latch_keeps_a_trip_while_another_input_is_bad(expression, is_read):
    text = SITE + f"      latch: {{expr: {expression}, start: false, alarm: {{when: true}}}}\n"
    rig = started(text) if is_read else ReplayRig(text)
    rig.respond(X)
    rig.lose(Y)
    rig.wait(20_000)
    assert rig.current("latch")[0] is None
    for value in (True, False):
        rig.put([("x/a", value, rig.now)])
        rig.wait(200)
        assert rig.current("latch") == (True, REPLACED)
    rig.respond(Y)
    assert rig.current("latch") == (True, 0)


@pytest.mark.parametrize("expression", ["prev or x/a or y/a", "prev or group"])
def test_a_latch_without_an_alarm_keeps_a_trip_while_another_input_is_bad(expression):
    rig = started(SITE + f"      latch: {{expr: {expression}, start: false}}\n")
    rig.lose(Y)
    for value in (True, False):
        rig.put([("x/a", value, rig.now)])
        rig.wait(200)
        assert rig.current("latch") == (None, LOST)
    rig = rig.restarted()
    rig.respond(X)
    rig.respond(Y)
    assert rig.current("latch") == (True, 0)


def test_a_group_with_a_scan_class_shows_its_alarm():
    rig = started(SITE + "      slow: {expr: x/a or y/a, scan: 1s, alarm: {when: true}}\n")
    rig.lose(Y)
    rig.put([("x/a", True, rig.now)])
    rig.wait(2000)
    assert rig.current("slow") == (True, REPLACED)
