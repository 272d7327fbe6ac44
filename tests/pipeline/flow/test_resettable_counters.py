"""Resettable counters that are derived from device counters and show the count since their last reset."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.ports import FrozenCounter
from gateway.pipeline.flow.calculated.resettable_counters import (
    COUNTER_RESTARTED,
    Count,
    CounterBlock,
    ResettableCounters,
)
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

JUMPED = 0x40


def layout(device: str, *tags: str) -> Layout:
    points = [Point(device=device, tag=tag, type=ValueType.INT) for tag in tags]
    return Layout(device=device, scan="", points=points)


METER = layout("meter", "power", "in", "out")
EXPOSED = layout("bridge:meter", "out since", "in since")
BLOCK = CounterBlock(EXPOSED, METER, (2, 1), (JUMPED, JUMPED))


def scan(*values: Value, **more: Any) -> Batch:
    return Batch(layout=METER, values=values, received_ns=7, monotonic_ns=7, **more)


def summarise(batches: Sequence[Batch]) -> list[tuple[BatchKind, tuple[Value, ...], Any]]:
    return [(batch.kind, batch.values, batch.native) for batch in batches]


def freeze_and_clear(counters: ResettableCounters, name: str, value: int | None) -> list[Batch]:
    frozen = {name: FrozenCounter(value=value, quality=0, at_ns=1)}
    return list(counters.set([name], counters.with_frozen(frozen, clear=True), 8, 8))


def test_scan_of_device_counters_gives_the_counts_since_reset() -> None:
    counters = ResettableCounters([BLOCK])
    assert summarise([*counters.after(scan(1, 100, 50))]) == [(BatchKind.SCAN, (50, 100), None)]
    (event,) = freeze_and_clear(counters, "bridge:meter/in since", 100)
    assert (event.columns, event.values, event.kind) == ((1,), (0,), BatchKind.EVENT)
    assert summarise([*counters.after(scan(1, 130, 60))]) == [(BatchKind.SCAN, (60, 30), None)]


def test_counter_restart_is_an_event_even_if_the_value_is_unchanged() -> None:
    counters = ResettableCounters([BLOCK], {"bridge:meter/in since": Count(base=100, last=130)})
    event, scanned = counters.after(scan(1, 30, 60))
    assert (event.kind, event.columns, event.values, event.native) == (
        BatchKind.EVENT,
        (1,),
        (60,),
        (COUNTER_RESTARTED,),
    )
    assert scanned.values == (60, 60), "30 before the restart, and 30 since"
    assert counters.counts["bridge:meter/in since"].has_jumped
    assert summarise([*counters.after(scan(1, 31, 60))]) == [(BatchKind.SCAN, (60, 61), None)]


def test_counter_events_keep_their_order_and_device_flags() -> None:
    counters = ResettableCounters([BLOCK], {"bridge:meter/in since": Count(base=100, last=130)})
    events = scan(
        140,
        5,
        150,
        columns=(1, 0, 1),
        kind=BatchKind.EVENT,
        native=(1, 1, JUMPED | 1),
        source_time_ns=(1, 2, 3),
    )
    (batch,) = counters.after(events)
    assert (batch.columns, batch.values, batch.native) == ((1, 1), (40, 50), (0, COUNTER_RESTARTED))
    assert batch.source_time_ns == (1, 3)
    assert not [*counters.after(scan(5, columns=(0,), kind=BatchKind.EVENT))]


def test_bad_and_substituted_values_are_not_counted() -> None:
    counters = ResettableCounters([BLOCK], {"bridge:meter/in since": Count(base=100, last=130)})
    lost = q.BAD | q.COMM_LOST
    assert summarise([*counters.after(scan(1, None, 60, quality=(0, lost, 0)))]) == [
        (BatchKind.SCAN, (60, None), None)
    ]
    substituted = (0, q.UNCERTAIN | q.SUBSTITUTED, 0)
    assert summarise([*counters.after(scan(1, 5, 60, quality=substituted))]) == [
        (BatchKind.SCAN, (60, 5), None)
    ]
    assert summarise([*counters.after(scan(1, 131, 60))]) == [(BatchKind.SCAN, (60, 31), None)]
    assert not freeze_and_clear(counters, "bridge:meter/in since", None), "without a value it counts on"
    assert counters.counts["bridge:meter/in since"].base == 100


@pytest.mark.parametrize(
    ("restarts", "readings", "has_jumped"),
    [
        (1, (2950, 0, 3100), False),
        (1, (2950, None, 0, 3100), False),
        (1, (2950, 0, None, 3100), True),
        (0, (2950, 0, None, 3100), False),
    ],
)
def test_a_drop_before_an_outage_may_have_been_a_restart(
    restarts: int, readings: tuple[Value, ...], has_jumped: bool
) -> None:
    counters, name = ResettableCounters([BLOCK]), "bridge:meter/in since"
    for reading in (*(2800, 0) * restarts, *range(100, 3000, 100)):  # a period is too short for a return
        list(counters.after(scan(1, reading, 60)))
        freeze_and_clear(counters, name, reading)
    for reading in readings:
        list(counters.after(scan(1, reading, 60, quality=(0, q.BAD if reading is None else 0, 0))))
    assert counters.counts[name].has_jumped == has_jumped
    freeze_and_clear(counters, name, 3100)
    assert [batch.values for batch in counters.after(scan(1, 3105, 60))] == [(60, 5)]
    assert not counters.counts[name].has_jumped


@pytest.mark.parametrize(("reading", "count"), [(50_007, 7), (3, 3)], ids=["dropout", "reset"])
def test_a_freeze_without_a_value_leaves_the_count_after_a_drop(reading: int, count: int) -> None:
    counters, name = ResettableCounters([BLOCK]), "bridge:meter/in since"
    list(counters.after(scan(1, 50_000, 60)))
    freeze_and_clear(counters, name, 50_000)
    list(counters.after(scan(1, 0, 60)))
    assert not freeze_and_clear(counters, name, None)
    assert [*counters.after(scan(1, reading, 60))][-1].values == (60, count)


def test_counter_that_restarts_while_its_reset_is_saved_shows_the_device_value() -> None:
    name = "bridge:meter/in since"
    counters = ResettableCounters([BLOCK], {name: Count(base=0, last=130)})
    counts = counters.with_frozen({name: FrozenCounter(value=130, quality=0, at_ns=1)}, clear=True)
    assert counts[name].base == 130
    assert [*counters.after(scan(1, 3, 60))]
    assert summarise([*counters.set([name], counts, 8, 8)]) == [(BatchKind.EVENT, (3,), None)]
    assert counters.counts[name].has_jumped
    assert summarise([*counters.after(scan(1, 4, 60))]) == [(BatchKind.SCAN, (60, 4), None)]


@pytest.mark.parametrize("readings", [(2**31 - 3, -(2**31) + 2), (-(2**31) + 2,)])
def test_a_signed_counter_continues_past_its_largest_value(readings: tuple[int, ...]) -> None:
    counters = ResettableCounters([BLOCK])
    counts = [[*counters.after(scan(1, reading, 0))][-1].values[1] for reading in readings]
    assert counts[-1] == 2**31 + 2


def test_one_device_counter_may_have_several_resettable_counters() -> None:
    exposed = layout("bridge:meter", "one", "other")
    counters = ResettableCounters([CounterBlock(exposed, METER, (1, 1), (0, 0))])
    assert summarise([*counters.after(scan(1, 100, 50))]) == [(BatchKind.SCAN, (100, 100), None)]
    freeze_and_clear(counters, "bridge:meter/one", 100)
    (batch,) = counters.after(scan(105, columns=(1,), kind=BatchKind.EVENT))
    assert (batch.columns, batch.values) == ((0, 1), (5, 105))


def test_new_resettable_counter_starts_with_the_current_device_value() -> None:
    image = Image([METER, EXPOSED])
    counters = ResettableCounters([BLOCK])
    assert not [*counters.initial_values(image, 1, 1)]
    image.update(scan(1, 100, 50))
    (batch,) = counters.initial_values(image, 1, 1)
    assert (batch.columns, batch.values) == ((1, 0), (100, 50))
    image.update(batch)
    assert not [*counters.initial_values(image, 2, 2)]


BRIDGE = """
version: 1
gateway: {name: g}
links:
  field: {driver: %s, host: 127.0.0.1}
  scada: {driver: dnp3, role: outstation, listen: 127.0.0.1}
devices:
  meter: {link: field, %s: 10, tags: {energy: {%s}}}
expose: [{link: scada, points: {meter/energy: {at: "ctr:0", clear: accept}}}]
"""


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (("dnp3", "remote", 'at: "ctr:0"'), [0x20, 0x40]),  # ROLLOVER and DISCONTINUITY
        (("dnp3", "remote", 'at: "ai:0", type: int'), []),
        (("iec104", "common_address", "at: 1, type: counter"), [0x20, 0x40]),  # CY and CA
        (("iec104", "common_address", "at: 1, type: scaled"), []),
    ],
)
def test_only_the_restart_flags_of_a_station_counter_mark_a_rising_count(tmp_path, source, expected) -> None:
    (tmp_path / "gateway.yaml").write_text(BRIDGE % source)
    (block,) = compile_site(load(tmp_path, kinds())).tallies
    counters, marked = ResettableCounters([block]), []
    for count in range(8):
        flag = 1 << count
        batch = Batch(layout=block.source, values=(count,), native=flag, received_ns=7, monotonic_ns=7)
        marked += [flag for result in counters.after(batch) if result.kind is BatchKind.EVENT]
    assert marked == expected


@pytest.mark.parametrize(
    ("first", "is_flagged"),
    [(range(0, 2951, 50), True), ([2800, 0, 1000, 2000, 2950], True), ([2900, 2950], False)],
)
def test_a_return_is_flagged_if_the_counter_can_count_that_much_in_a_period(first, is_flagged) -> None:
    counters, name = ResettableCounters([BLOCK]), "bridge:meter/in since"
    for period in (first, [2950], *([0, total] for total in range(3000, 4000, 50))):
        freeze_and_clear(counters, name, 0)
        for reading in period:
            list(counters.after(scan(1, reading, 0)))
    assert counters.counts[name].has_jumped is is_flagged
