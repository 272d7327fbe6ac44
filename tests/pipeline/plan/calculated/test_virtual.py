"""Calculated tags: their configuration, and the results that they produce from readings."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.tag import ModbusTag
from gateway.config.load import ConfigErrors
from gateway.config.tags.virtual import VirtualTag
from gateway.core.batch import BatchCause, BatchKind
from gateway.core.point import Value, ValueType
from gateway.core.quality import (
    BAD,
    CLOCK_NOT_SYNCHRONISED,
    COMM_LOST,
    CONFIG_FAULT,
    DISAGREE,
    INVALID,
    NOT_YET_READ,
    OUT_OF_RANGE,
    PARTIAL,
    STALE,
    SUBSTITUTED,
    UNCERTAIN,
    worst,
)
from gateway.pipeline.flow.values.overrides import mark_substituted
from gateway.pipeline.plan.estimates.costs import link_costs
from gateway.pipeline.plan.estimates.wear import wear
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.plan.virtual_rig import SITE, ConfiguredHub, compile_config

LOST = BAD | COMM_LOST
UPLINK = """\
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1"}}
publish: [{uplink: cloud, topic: "x/{device}"}]
"""


def test_each_tag_is_calculated_once_per_batch_in_dependency_order(tmp_path: Path) -> None:
    plant = ConfiguredHub(
        tmp_path, "double: {expr: power * 2}", "power: {expr: pump-1/u * pump-1/i, unit: W}"
    )
    plant.read("pump-1", 230, 2, True)
    assert plant.current("hall/power") == (460.0, 0)
    assert plant.current("hall/double") == (920.0, 0)
    [record] = plant.records("hall")
    assert record.values == (920.0, 460.0)
    assert record.seq == 2  # directly after its inputs
    plant.read("pump-1", 230, 2, False)
    assert len(plant.records("hall")) == 1  # the results are unchanged


def test_calculated_tags_of_a_device_are_kept_out_of_its_driver_layout(tmp_path: Path) -> None:
    site = SITE.replace('      on: {at: "co:1", type: bool}', "      power: {expr: u * i, unit: W}").replace(
        "  hall:\n    tags:\n", ""
    )
    result = compile_config(tmp_path, site=site)
    layouts = {layout.points[0].tag: layout for layout in result.layouts if layout.device == "pump-1"}
    assert [point.tag for point in layouts["u"].points] == ["u", "i"]
    [power] = layouts["power"].points
    assert (power.name, power.type, power.unit) == ("pump-1/power", ValueType.FLOAT, "W")
    assert layouts["power"].scan == "fast"
    assert layouts["power"].attributes["link"] == "plc"


def test_quality_is_the_worst_of_the_inputs_with_all_reasons(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "sum: {expr: pump-1/u + pump-2/u}")
    plant.read("pump-1", 1, 1, True)
    assert plant.current("hall/sum") == (None, BAD | NOT_YET_READ)
    assert plant.records("hall") == []  # inputs that have not been read yet produce no record
    plant.read("pump-2", 2, 0, quality=UNCERTAIN | STALE)
    assert plant.current("hall/sum") == (3.0, UNCERTAIN | STALE)
    plant.read("pump-1", None, None, None, quality=LOST)
    assert plant.current("hall/sum") == (None, LOST | STALE)
    plant.read("pump-2", 2, 0)
    plant.read("pump-1", 5, 1, True, quality=(0, LOST, 0))
    assert plant.current("hall/sum") == (7.0, 0)
    assert [batch.values for batch in plant.records("hall")] == [(3.0,), (None,), (None,), (7.0,)]


def test_redundant_sensors_tolerate_one_failure(tmp_path: Path) -> None:
    plant = ConfiguredHub(
        tmp_path,
        'middle: {expr: "median(pump-1/u, pump-1/i, pump-2/u)", tolerance: 5}',
        'longer: {expr: "median(pump-1/u, pump-1/i, pump-2/u) * 1"}',
        'most: {expr: "vote(pump-1/on, low, high)"}',
        "low: {expr: pump-1/u < 10, result: bool}",
        "high: {expr: pump-2/u > 10, result: bool}",
    )
    plant.read("pump-2", 12, 0)
    assert plant.current("hall/middle") == (None, BAD | NOT_YET_READ)
    plant.read("pump-1", 10, 13, True)
    assert plant.current("hall/middle") == (12.0, 0)
    assert plant.current("hall/most") == (True, 0)
    plant.read("pump-1", 1, 13, False)
    assert plant.current("hall/middle") == (12.0, UNCERTAIN | DISAGREE)
    plant.read("pump-2", None, None, quality=LOST)
    assert plant.current("hall/middle") == (7.0, UNCERTAIN | DISAGREE | COMM_LOST)
    assert plant.current("hall/longer") == (None, LOST)
    assert plant.current("hall/most") == (None, LOST | DISAGREE)  # one true, one false and one unknown
    plant.read("pump-1", 1, 3, True)
    assert plant.current("hall/middle") == (2.0, UNCERTAIN | COMM_LOST)
    assert plant.current("hall/most") == (True, UNCERTAIN | COMM_LOST)
    plant.read("pump-1", None, 3, True, quality=(LOST, 0, 0))
    assert plant.current("hall/middle") == (None, LOST)


def test_detector_state_survives_a_reload_and_a_restart(tmp_path: Path) -> None:
    tags = [
        'strange: {expr: "outlier(pump-1/u / 10)", learn: 1h}',
        'all: {expr: "unusual(pump-1/u, pump-1/i)"}',
    ]
    plant = ConfiguredHub(tmp_path, *tags)

    def read_for(minutes: int, value: int) -> tuple[Value, int]:
        for minute in range(minutes):
            plant.clock.now_ns += 60 * S
            plant.read("pump-1", value + minute % 3, 2, True)
        return plant.current("hall/strange")

    assert read_for(3, 100) == (None, BAD | NOT_YET_READ)
    assert read_for(10, 100)[1] == UNCERTAIN | PARTIAL
    value, quality = read_for(100, 100)
    assert (quality, value < 1) == (0, True)
    plant.read("pump-1", None, 2, True, quality=(LOST, 0, 0))
    assert plant.current("hall/strange") == (None, LOST)
    plant.reload(*tags, "more: {expr: pump-1/u}")
    value, quality = read_for(1, 100)
    assert (quality, value < 1) == (0, True)
    plant = ConfiguredHub(tmp_path, *tags, counts=plant.hub.counts())
    value, quality = read_for(3, 150)
    assert (quality, value > 1) == (0, True)
    plant.reload(tags[0].replace("1h", "2h"), tags[1])
    assert read_for(1, 100) == (None, BAD | NOT_YET_READ)


def test_a_detector_applies_a_new_deadband(tmp_path: Path) -> None:
    tag = "smooth: {expr: despike(pump-1/u), deadband: %d}"
    plant = ConfiguredHub(tmp_path, tag % 100)
    for value in (50, 51, 50, 51, 50, 51, 50, 80):
        plant.read("pump-1", value, 2, True)
    assert plant.current("hall/smooth") == (80.0, 0)
    plant.reload(tag % 1)
    plant.read("pump-1", 90, 2, True)
    assert plant.current("hall/smooth") == (51.0, 0)


def test_pattern_matches_every_tag_except_the_calculated_tag_itself(tmp_path: Path) -> None:
    plant = ConfiguredHub(
        tmp_path,
        "u: {expr: sum(*/u)}",
        "mean: {expr: mean(pump-*/u)}",
        "max: {expr: max(pump-2/m*)}",
        "running: {expr: count(*/on), result: int}",
    )
    plant.read("pump-1", 1, 1, True)
    plant.read("pump-2", 4, 9)
    values = [plant.current(f"hall/{tag}")[0] for tag in ("u", "mean", "max", "running")]
    assert values == [5.0, 2.5, 9.0, 1]


def test_pattern_does_not_match_tags_internal_to_a_bridge(tmp_path: Path) -> None:
    site = SITE.replace("devices:\n", "bridge: [{from: pump-1/u, to: pump-2/u, expr: value * 2}]\ndevices:\n")
    site = site.replace('u: {at: "hr:0", type: uint16}', 'u: {at: "hr:0", type: uint16, write: {}}')
    points = compile_config(tmp_path, "u: {expr: sum(*/*u*)}", site=site).virtual.points
    [hall] = [point for point in points if point.shown.point.device == "hall"]
    assert len(points) == 2
    assert [source.tag for source in hall.inputs] == ["pump-1/u", "pump-2/u"]


READINGS = st.lists(
    st.tuples(
        st.lists(st.integers(0, 3), min_size=10, max_size=10),
        st.sampled_from([0, 0, LOST, UNCERTAIN | STALE]),
        st.integers(0, 9),
    ),
    max_size=6,
)


@settings(max_examples=60, deadline=None)
@given(READINGS)
def test_calculating_many_tags_together_matches_each_alone(
    tmp_path_factory: pytest.TempPathFactory, readings: list[tuple[list[int], int, int]]
) -> None:
    registers = "".join(f'      r{i}: {{at: "hr:{i}", type: uint16}}\n' for i in range(10))
    site = f"{SITE[: SITE.index('  pump-1:')]}  m:\n    link: plc\n    unit: 1\n    tags:\n{registers}"
    tags = [f"p{i}: {{expr: m/r{i} / m/r{(i + 1) % 10}, range: [0, 2]}}" for i in range(10)]
    plant = ConfiguredHub(tmp_path_factory.mktemp("site"), *tags, site=f"{site}  hall:\n    tags:\n")
    for values, quality, affected in readings:
        qualities = [quality if column == affected else 0 for column in range(10)]
        inputs = [None if flags & BAD else value for value, flags in zip(values, qualities, strict=True)]
        plant.read("m", *inputs, quality=tuple(qualities))
        for i in range(10):
            a, b, worse = inputs[i], inputs[(i + 1) % 10], worst(qualities[i], qualities[(i + 1) % 10])
            expected: tuple[Value, int] = (None, worse)
            if a is not None and b is not None:
                expected = (None, worst(worse, BAD | INVALID)) if not b else (a / b, worse)
                if b and a / b > 2:
                    expected = (a / b, worst(worse, UNCERTAIN | OUT_OF_RANGE))
            assert plant.current(f"hall/p{i}") == expected


def test_failed_evaluation_is_bad_and_out_of_range_is_uncertain(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "r: {expr: pump-1/u / pump-1/i, range: [0, 100]}")
    plant.read("pump-1", 230, 0, True)
    assert plant.current("hall/r") == (None, BAD | INVALID)
    plant.read("pump-1", 230, 1, True)
    assert plant.current("hall/r")[0] == 230.0
    assert plant.current("hall/r")[1] & UNCERTAIN


def test_result_has_the_newest_device_time_if_all_inputs_have_one(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "sum: {expr: pump-1/u + pump-2/u}")
    unsynchronised = UNCERTAIN | CLOCK_NOT_SYNCHRONISED
    plant.read("pump-1", 1, 1, True, source_time_ns=(7 * S, 99 * S, None), time_quality=unsynchronised)
    plant.read("pump-2", 2, 0, source_time_ns=5 * S)
    [first] = plant.records("hall")
    assert (first.source_time_ns, first.time_quality) == ((7 * S,), (unsynchronised,))
    plant.clock.now_ns += S
    plant.read("pump-1", 1, 1, True, source_time_ns=(7 * S, 99 * S, None))
    plant.read("pump-2", 3, 0)
    second = plant.records("hall")[-1]
    assert (second.values, second.source_time_ns) == ((4.0,), None)
    assert second.received_ns == plant.clock.now_ns


@pytest.mark.parametrize(("before_ns", "is_the_devices"), [(5_000_000, False), (60 * S, True), (-1, True)])
def test_an_event_in_transit_is_not_dated_before_the_result_that_it_replaces(
    tmp_path, before_ns, is_the_devices
):
    """Otherwise a mean would treat it as late, and hold the previous result until the next change."""
    plant = ConfiguredHub(tmp_path, "sum: {expr: pump-1/u + pump-2/u}")
    plant.clock.now_ns += 100 * S
    now_ns = plant.clock.wall_ns()
    plant.read("pump-2", 2, 0)
    plant.read("pump-1", 1, 1, True, source_time_ns=now_ns - 70 * S)
    assert plant.records("hall")[-1].source_time_ns is None
    plant.clock.now_ns += 1_000_000
    plant.read("pump-2", 3, 0, source_time_ns=now_ns - before_ns)
    last = plant.records("hall")[-1]
    assert (last.values, last.source_time_ns) == ((4.0,), (now_ns - before_ns,) if is_the_devices else None)


def test_counter_accumulates_and_survives_a_reload(tmp_path: Path) -> None:
    tags = (
        "energy: {expr: prev + pump-1/u * dt, start: 100}",
        "rate: {expr: (pump-1/u - prev(pump-1/u)) / dt}",
    )
    plant = ConfiguredHub(tmp_path, *tags)
    plant.read("pump-1", 10, 1, True)
    assert plant.current("hall/energy") == (100.0, 0)
    assert plant.current("hall/rate") == (None, BAD | NOT_YET_READ)
    plant.clock.now_ns += 2 * S
    plant.read("pump-1", 20, 1, True)
    assert plant.current("hall/energy") == (140.0, 0)
    assert plant.current("hall/rate") == (5.0, 0)
    plant.reload(*tags, "more: {expr: pump-1/u + 1}")
    assert plant.current("hall/energy") == (140.0, 0)
    plant.clock.now_ns += S
    plant.read("pump-1", 20, 1, True)
    assert plant.current("hall/energy") == (160.0, 0)
    assert plant.current("hall/rate") == (0.0, 0)
    assert plant.current("hall/more") == (21.0, 0)
    plant.reload(tags[0].replace("100", "7"), tags[1])
    plant.read("pump-1", 20, 1, True)
    assert plant.current("hall/energy") == (7.0, 0)  # the definition changed, so it restarts


def test_each_input_event_produces_a_result_event(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "alarm: {expr: pump-1/on and pump-1/u > 5, result: bool}")
    plant.read("pump-1", 9, 0, False)
    plant.read(
        "pump-1", True, False, True, 3, columns=(2, 2, 2, 1), kind=BatchKind.EVENT, cause=BatchCause.EVENT
    )
    of_hall = plant.records("hall")
    assert [(batch.kind, batch.cause, batch.values) for batch in of_hall] == [
        (BatchKind.SCAN, BatchCause.CYCLIC, (False,)),
        (BatchKind.EVENT, BatchCause.EVENT, (True,)),
        (BatchKind.EVENT, BatchCause.EVENT, (False,)),
        (BatchKind.EVENT, BatchCause.EVENT, (True,)),
    ]
    plant.read("pump-1", 9, 3, False)
    assert plant.records("hall")[-1].values == (False,)


def test_scan_class_sets_the_calculation_time_and_dependent_tags_follow(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "mean: {expr: pump-1/u, scan: slow}", "twice: {expr: mean * 2}")
    plant.read("pump-1", 3, 0, True)
    assert plant.records("hall") == []
    plant.run_until(plant.clock.now_ns + 10 * S)
    assert plant.current("hall/mean") == (3.0, 0)
    assert plant.current("hall/twice") == (6.0, 0)
    plant.read("pump-1", 4, 0, True)
    plant.run_until(plant.clock.now_ns + 9 * S)
    assert plant.current("hall/twice") == (6.0, 0)
    plant.run_until(plant.clock.now_ns + S)
    assert plant.current("hall/twice") == (8.0, 0)


def test_stale_inputs_make_stale_results(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "sum: {expr: pump-1/u + 1}")
    plant.read("pump-1", 3, 0, True)
    plant.run_until(plant.clock.now_ns + 10 * S)
    assert plant.current("hall/sum") == (4.0, 0)
    plant.run_until(plant.clock.now_ns + 2 * S)
    assert plant.current("hall/sum") == (4.0, UNCERTAIN | STALE)
    assert plant.records("hall")[-1].quality == UNCERTAIN | STALE
    plant.read("pump-1", 3, 0, True)
    assert plant.current("hall/sum") == (4.0, 0)


def test_disk_wear_plan_accounts_for_the_calculation_rate(tmp_path: Path) -> None:
    site = SITE.replace("devices:\n", UPLINK + "devices:\n")
    result = compile_config(tmp_path, "u: {expr: pump-1/u}", "slow: {expr: pump-1/u, scan: slow}", site=site)
    alone = compile_config(tmp_path, "slow: {expr: pump-1/u, scan: slow}", site=site)
    more, less = (
        wear(variant, link_costs(variant), share=1.0).disk_bytes_per_day for variant in (result, alone)
    )
    assert more > less > 0


def test_nothing_is_put_under_storage_back_pressure(tmp_path: Path) -> None:
    plant = ConfiguredHub(tmp_path, "u: {expr: pump-1/u, scan: fast}")
    plant.read("pump-1", 3, 0, True)
    plant.journal.blocked = True
    plant.run_until(plant.clock.now_ns + 5 * S)
    assert plant.records("hall") == []
    assert plant.wakeups < 10
    plant.journal.blocked = False
    plant.run_until(plant.clock.now_ns + 2 * S)
    assert plant.current("hall/u") == (3.0, 0)


@pytest.mark.parametrize(
    ("tags", "found"),
    [
        (("a: {expr: b}", "b: {expr: c}", "c: {expr: a + pump-1/u}"),
         "a cycle: hall/a needs hall/b needs hall/c needs hall/a"),
        (("a: {expr: a + 1}",), "a cycle: hall/a needs hall/a"),
        (("a: {expr: pump-1/x + 1}",), "'pump-1/x' at character 1, expected device/tag, or a tag of hall"),
        (("a: {expr: stuck(pump-1/u)}",),
         "the name 'stuck' at character 1, expected every: 15m or over: 1h next to expr"),
        (("a: {expr: max(pump-1/u)}",), ("to aggregate one tag over time, add every: 15m or over: 1h "
        "next to expr")),
        (("a: {expr: pump-1/u/2}",), "the name 'pump-1/u/2' at character 1"),
        (("a: {expr: 2 * pump-1/u-1}",), "the name 'pump-1/u-1' at character 5"),
        (("a: {expr: value / 2}",), ("'value' is the device's value and exists only for a tag with "
        "an address")),
        (("a: {expr: pump-1/on + 1}",), "a boolean ('pump-1/on') at character 1, expected a number"),
        (("a: {expr: pump-1/u > 1, result: float}",), ("returns a boolean, expected a number, or a "
        "different type under result:")),
        (("a: {expr: sum(pomp-*/u)}",), "'pomp-*/u', which matches 0 at character 5"),
        (("a: {expr: pump-1/u, write: {}}",), "write on a calculated tag"),
        (("a: {expr: pump-1/u, start: 1}",), "start without prev in the expression"),
        (("a: {expr: prev + pump-1/u}",), "prev without start"),
        (("a: {expr: prev + pump-1/u, start: x}",), "found 'x', expected a number"),
        (("a: {expr: pump-1/u, tolerance: 1}",), "tolerance with an unsupported expression"),
        (("a: {expr: pump-1/u, learn: 7d}",), "learn with an unsupported expression"),
        (("a: {expr: outlier(pump-1/u) + 1}",), "outlier inside an expression at character 1"),
        (("a: {expr: unusual(pump-1/u)}",), "unusual with 1 argument at character 1, expected 2 to 64"),
        (("a: {expr: outlier(pump-1/on)}",), "a boolean ('pump-1/on') at character 9, expected a number"),
        (("a: {expr: now}",), "an expression that uses no tags, expected at least one tag, or scan:"),
        (("a: {expr: now, scan: always}",), "always, which is continuous"),
        (("a: {expr: now, scan: fats}",), "no scan class 'fats'"),
        (("a: {expr: pump-1/u, at: 1}",), "neither link nor host in device hall"),
        (("a: {expr: pump-1/u, untit: kW}",), "unknown key 'untit'"),
        (("a: {expr: pump-1/u + 10**10**10}",), "which cannot be evaluated"),
    ],
)  # fmt: skip
def test_errors_are_reported_at_load_with_their_location(
    tmp_path: Path, tags: tuple[str, ...], found: str
) -> None:
    with pytest.raises(ConfigErrors) as caught:
        compile_config(tmp_path, *tags)
    [error] = caught.value.errors
    assert found in error
    assert ":23:" in error or "in device hall" in error


def test_substitute_value_propagates_immediately_to_dependent_tags(tmp_path: Path) -> None:
    tags = [
        "sum: {expr: pump-1/u + pump-2/u}",
        "double: {expr: sum * 2}",
        "more: {expr: double + pump-1/u}",
        "count: {expr: prev + pump-1/u, start: 5}",
    ]
    plant = ConfiguredHub(tmp_path, *tags, "later: {expr: sum, scan: slow}")
    plant.read("pump-1", 1, 2, True, source_time_ns=9)
    plant.read("pump-2", 10, 20, source_time_ns=9)
    before = len(plant.journal.records)

    overrides = {"hall/sum": mark_substituted(100), "hall/count": mark_substituted(50)}
    plant.hub.override(overrides)
    assert plant.current("hall/sum") == (100, UNCERTAIN | SUBSTITUTED)
    assert plant.current("hall/double") == (200, UNCERTAIN | SUBSTITUTED)
    assert plant.current("hall/more") == (201, UNCERTAIN | SUBSTITUTED)
    assert plant.current("hall/later")[1] & NOT_YET_READ, "its time has not come"
    events = [batch for _, _, batch in plant.journal.records[before:]]
    assert [batch.values for batch in events] == [(100,), (50,), (200, 201)], "each once, and nothing else"
    assert all(batch.kind is BatchKind.EVENT and batch.source_time_ns is None for batch in events)

    plant.reload(*tags, "new: {expr: sum * 3}")
    assert [plant.current(f"hall/{tag}")[0] for tag in ("sum", "double", "new", "count")] == [
        100,
        200,
        300,
        50,
    ]
    published = {value for _, _, batch in plant.journal.records[before:] for value in batch.values}
    assert published <= {None, 100, 50, 200, 201, 300}, "results from the device values are never published"

    plant.hub.override({})
    assert [plant.current(f"hall/{tag}") for tag in ("sum", "double", "more")] == [(11, 0), (22, 0), (23, 0)]
    assert plant.current("hall/count") == (6, 0)


def test_input_of_an_unsupported_type_is_reported_with_its_type(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ModbusTag, "value_type", lambda _: ValueType.STRUCTURE)
    for expr in ("pump-1/u + 1", "1 if pump-1/u else 0"):
        with pytest.raises(ConfigErrors, match=r"found the name 'pump-1/u' .* a string, not structure"):
            compile_config(tmp_path, f'x: {{expr: "{expr}"}}')


@pytest.mark.parametrize(
    ("expr", "type_"),
    [
        ("vote(a, b, c)", "bool"),
        (" any((a + 1) > 2, b) ", "bool"),
        ("all(*/on)", "bool"),
        ("any(a) + any(b)", "float"),
        ("any(a) * 3", "float"),
        ("median(a, b)", "float"),
    ],
)
def test_boolean_functions_need_no_explicit_result_type(expr: str, type_: str) -> None:
    assert VirtualTag(expr=expr).value_type().value == type_


@pytest.mark.parametrize("argument", ["pump-1/u * dt", "pump-1/u - prev(pump-1/u)", "pump-1/u + now"])
def test_a_detector_of_an_expression_with_memory_is_bad_and_stops_nothing(
    tmp_path: Path, argument: str
) -> None:
    plant = ConfiguredHub(tmp_path, f"smooth: {{expr: despike({argument})}}", "twice: {expr: 2 * pump-1/u}")
    for value in range(9):
        plant.read("pump-1", value, 2, True)
    assert plant.current("hall/smooth") == (None, BAD | CONFIG_FAULT)
    assert plant.current("hall/twice") == (16.0, 0)
