"""Events of several devices with the same time are one instant, and nothing else waits for them."""

import pytest

from gateway.core.batch import BatchCause
from tests.pipeline.flow.calculated.replay_rig import PARTIAL, ReplayRig
from tests.pipeline.flow.hub_rig import MS, S

SITE = """
version: 1
gateway: {name: gw}
links: {rtu: {driver: iec104, host: 127.0.0.1}}
templates:
  station: {tags: {runs: {at: 1, type: single}, p: {at: 2, type: float}, u: {at: 3, type: float}}}
devices:
  x: {link: rtu, common_address: 1, use: station}
  y: {link: rtu, common_address: 2, use: station}
  bay:
    tags:
      power:   {expr: x/p + y/p}
      spare:   {expr: 500 - power}
      double:  {expr: 2 * x/p}
      idle:    {expr: not (x/runs or y/runs)}
      sampled: {expr: x/p + y/p, scan: 1s}
      energy:  {expr: prev + power * dt, start: 0, scan: 1s}
      added:   {expr: prev + x/p + y/p, start: 0}
      stops:   {expr: prev + (1 if idle and not prev(idle) else 0), start: 0}
"""
MESSAGES = {"replays_events": False, "has_messages": True}


def started(**policy):
    rig = ReplayRig(SITE, **policy)
    rig.put([("x/runs", True, rig.now), ("x/p", 50.0, rig.now)])
    rig.put([("y/runs", False, rig.now), ("y/p", 350.0, rig.now)])
    rig.wait(5000)
    return rig


def shown(rig, tag):
    return {record.value for record in rig.records(tag)} - {None}


@pytest.mark.parametrize("policy", [{}, MESSAGES])
@pytest.mark.parametrize("age_s", [0, 3])
def test_meters_whose_sum_stays_the_same(policy, age_s):
    rig = started(**policy)
    for number, (first, second) in enumerate([(350.0, 50.0), (50.0, 350.0)] * 2):
        at_ns = rig.now - age_s * S + number * MS
        rig.put([("x/u", 230.0, at_ns)])
        rig.put([("y/u", 230.0, at_ns)])
        rig.put([("x/p", first, at_ns)])
        assert rig.current("double") == (2 * first, 0)
        rig.wait(99)
        rig.put([("y/p", second, at_ns)])
        assert rig.current("added") == (400 * (number + 2), 0)
    assert (shown(rig, "power"), shown(rig, "spare")) == ({400}, {100})


WITH_PLC = SITE.replace("links: {", "links: {plc: {driver: modbus, host: 127.0.0.1}, ").replace(
    "  bay:", '  plc: {link: plc, unit: 1, tags: {p: {at: "hr:0", type: float32}}}\n  bay:'
)


@pytest.mark.parametrize("has_partner", [False, True])
@pytest.mark.parametrize("expr", ["x/p + y/p + plc/p", "power + plc/p"])
def test_a_scan_between_the_events_of_one_time_follows_them(expr, has_partner):
    rig = ReplayRig(WITH_PLC + f"      site: {{expr: {expr}}}\n      own: {{expr: plc/p * 2}}\n")
    plc = rig.hub.image.place("plc", "p")[0]
    rig.put([("x/p", 50.0, rig.now)])
    rig.put([("y/p", 350.0, rig.now)])
    rig.rig.put(plc, 1.0)
    rig.wait(1000)
    rig.put([("x/p", 350.0, at_ns := rig.now)])
    rig.wait(10)
    rig.rig.put(plc, 2.0)
    assert rig.current("own") == (4, 0)
    rig.wait(10)
    rig.put([("y/p", 50.0, at_ns)]) if has_partner else rig.wait(80)
    values = [record.value for record in rig.records("site") if record.value]
    assert (values, shown(rig, "power")) == (
        ([401, 402], {400}) if has_partner else ([401, 701, 702], {400, 700})
    )


def test_another_event_between_the_events_of_one_time_follows_them():
    rig = ReplayRig(SITE + "      site: {expr: x/p + y/p + y/u}\n")
    rig.put([("x/p", 50.0, rig.now)])
    rig.put([("y/p", 350.0, rig.now), ("y/u", 1.0, rig.now)])
    rig.wait(1000)
    rig.put([("x/p", 350.0, at_ns := rig.now)])
    rig.wait(20)
    rig.put([("y/u", 2.0, rig.now)])
    rig.put([("y/p", 50.0, at_ns)])
    rig.wait(1000)
    assert shown(rig, "site") == {401, 402}


@pytest.mark.parametrize("policy", [{}, MESSAGES])
def test_stations_that_send_their_samples_one_after_the_other(policy):
    rig = started(**policy)
    times = [rig.now - age_ms * MS for age_ms in (900, 600, 300)]
    for name, values in (("x/p", (350.0, 50.0, 300.0)), ("y/p", (51.0, 352.0, 103.0))):
        rig.put([(name, value, at_ns) for value, at_ns in zip(values, times, strict=True)])
        assert rig.current("double") == (600, 0)
        rig.wait(50)
    assert [record[:2] for record in rig.records("spare")[-3:]] == [*zip(times, (99, 98, 97), strict=True)]
    assert (shown(rig, "power"), rig.current("added")) == ({400, 401, 402, 403}, (1606, 0))


def test_a_result_that_has_waited_behind_another_has_the_time_of_its_event():
    rig = ReplayRig(SITE + '      busy: {expr: "any(x/runs, y/runs, x/p > 99)"}\n')
    rig.respond({"x/runs": False, "x/p": 1.0})
    rig.respond({"y/runs": False})
    rig.wait(5000)
    times = [rig.now - age_ms * MS for age_ms in (90, 60, 30)]
    for name, value, at_ns in zip(("x/runs", "x/runs", "y/runs"), (True, False, True), times, strict=True):
        rig.put([(name, value, at_ns)])
    rig.wait(100)
    expected = [*zip(times, (True, False, True), strict=True)]
    assert [record[:2] for record in rig.records("busy")[-3:]] == expected


def test_a_scan_class_sees_the_last_whole_instant_of_a_queue():
    rig = ReplayRig(SITE.partition("      power:")[0] + "      sampled: {expr: x/p + y/p, scan: 1s}\n")
    rig.wait(950)
    rig.put([("x/p", 1.0, rig.now - 900 * MS), ("x/p", 50.0, rig.now - 900 * MS)])
    rig.put([("x/p", 350.0, at_ns := rig.now)])
    rig.put([("y/p", 350.0, rig.now - 900 * MS)])
    rig.wait(70)
    assert rig.current("sampled") == (400, 0)
    rig.put([("y/p", 51.0, at_ns)])
    rig.wait(1000)
    assert shown(rig, "sampled") == {400, 401}


def test_older_events_delay_a_result_by_at_most_a_second():
    rig = ReplayRig(SITE + "      site: {expr: x/p + x/u + y/p}\n")
    rig.put([("x/p", 0.0, start_ns := rig.now), ("x/u", 0.0, start_ns)])
    rig.put([("y/p", 0.0, start_ns)])
    rig.wait(5000)
    rig.put([("y/p", 1000.0, rig.now)])
    for number in range(1, 21):
        rig.put([("x/p", float(number), start_ns + number * 50 * MS)])
        rig.wait(50)
    assert rig.current("site") == (1020, 0)


def test_stations_that_hand_over_duty():
    rig = started()
    rig.put([("x/runs", False, at_ns := rig.now)])
    rig.wait(30)
    rig.put([("y/runs", True, at_ns)])
    rig.wait(1000)
    assert (shown(rig, "idle"), rig.current("stops")) == ({False}, (0, 0))


def test_states_with_another_time_are_another_instant():
    rig = started()
    rig.put([("x/runs", False, at_ns := rig.now - 5 * MS)])
    rig.put([("y/runs", True, at_ns + MS)])
    rig.wait(100)
    assert [record[:2] for record in rig.records("idle")[-2:]] == [(at_ns, True), (at_ns + MS, False)]


def test_a_backlog_in_the_order_of_its_times():
    rig = started()
    rig.lose(["x/runs", "x/p"])
    rig.lose(["y/runs", "y/p"])
    rig.wait(20_000)
    for number in range(10):
        at_ns, first = rig.now - (15 - number) * S, 50.0 if number % 2 else 350.0
        rig.put([("x/p", first, at_ns)])
        rig.put([("y/p", 400 - first, at_ns)])
    rig.wait(5000)
    assert shown(rig, "power") == {400}
    assert rig.current("power") == (400, 0)


def test_a_scan_class_sees_the_previous_instant():
    rig = started()
    rig.wait(980)
    rig.put([("x/p", 350.0, at_ns := rig.now)])
    rig.wait(40)
    rig.put([("y/p", 50.0, at_ns)])
    before = rig.current("energy")[0]
    rig.wait(2000)
    assert shown(rig, "power") == shown(rig, "sampled") == {400}
    assert rig.current("energy") == (pytest.approx(before + 800), 0)


@pytest.mark.parametrize("end", ["deadline", "reload", "stop", "loss", "response"])
def test_a_single_event_has_its_result(end):
    rig = started()
    rig.put([("x/p", 60.0, at_ns := rig.now)])
    rig.wait(99)
    assert rig.current("power") == (400, 0)
    {
        "deadline": lambda: rig.wait(1),
        "reload": rig.configure,
        "stop": rig.hub.derived.finish_replays,
        "loss": lambda: rig.lose(["y/p"]),
        "response": lambda: rig.respond({"y/p": 1.0}),
    }[end]()
    assert (at_ns, 410, 0, BatchCause.EVENT, True) in rig.records("power")
    assert 810 in shown(rig, "added")


def test_a_lost_device_is_not_awaited():
    rig = ReplayRig(SITE + '      best: {expr: "max(usable(x/p, y/p))"}\n')
    rig.lose(["y/p"])
    rig.put([("x/p", 60.0, rig.now)])
    assert rig.current("best")[0] == 60


@pytest.mark.parametrize(("wait_ms", "added", "mark"), [(50, 810, PARTIAL), (100, 1220, 0)])
def test_a_kill_loses_no_pending_count_silently(wait_ms, added, mark):
    rig, saved = started(), {}

    def commit(*, only_edges=True):
        saved.update({count.tag: count for count in rig.hub.derived.take_unsaved(only_edges=only_edges)})

    commit(only_edges=False)
    rig.hub.derived.on_edges = commit
    rig.put([("x/p", 60.0, rig.now), ("x/runs", False, rig.now)])
    rig.wait(wait_ms)
    rig = ReplayRig(SITE, now_ns=rig.now + 5 * S, counts=saved.values())
    rig.put([("x/p", 60.0, rig.now), ("x/runs", False, rig.now)])
    rig.put([("y/p", 350.0, rig.now), ("y/runs", False, rig.now)])
    rig.wait(100)
    assert rig.current("added") == (added, mark)
    assert rig.current("stops")[1] == mark


ONE_DEVICE = SITE + "      phases: {expr: x/p + x/u}\n      rest: {expr: 500 - phases + y/u}\n"


@pytest.mark.parametrize("policy", [{}, MESSAGES])
@pytest.mark.parametrize(("other", "name"), [("x/u", "phases"), ("x/u", "rest"), ("y/p", "power")])
@pytest.mark.parametrize("lag_ms", [0, 60, 300, 900])
def test_a_tag_learns_how_far_apart_the_events_of_one_time_arrive(policy, other, name, lag_ms):
    rig = ReplayRig(ONE_DEVICE, **policy)
    rig.put([("y/u", 0.0, rig.now - S)])
    for number, first in enumerate([50.0, 350.0] * 3):
        if number == 3:
            rig.configure()
        rig.put([("x/p", first, at_ns := rig.now)])
        rig.wait(lag_ms)
        rig.put([(other, 400 - first, at_ns)])
        rig.wait(3000)
    assert shown(rig, name) == {100 if name == "rest" else 400}


def test_a_device_that_sends_whole_instants_is_not_awaited():
    rig = ReplayRig(ONE_DEVICE)
    rig.put([("x/p", 50.0, rig.now), ("x/u", 350.0, rig.now)])
    rig.wait(20)
    rig.put([("x/u", 300.0, rig.now)])
    rig.wait(20)
    rig.put([("x/p", 60.0, rig.now)])
    assert rig.current("phases") == (360, 0)


@pytest.mark.parametrize(("lag_ms", "wait_ms"), [(300, 600), (900, 1000), (1500, 100)])
def test_a_single_event_waits_at_most_a_second(lag_ms, wait_ms):
    rig = started()
    rig.put([("x/p", 60.0, at_ns := rig.now)])
    rig.wait(lag_ms)
    rig.put([("y/p", 340.0, at_ns)])
    rig.wait(2000)
    rig.put([("x/p", 70.0, rig.now)])
    rig.wait(wait_ms - 1)
    assert rig.current("power") == (400, 0)
    rig.wait(1)
    assert rig.current("power") == (410, 0)
