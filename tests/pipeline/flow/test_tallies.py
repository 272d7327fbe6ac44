"""Counters beside the devices' own: what was counted since they were cleared."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from gateway.core import quality as q
from gateway.core.batch import Batch, Kind
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.ports import Frozen
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.resettable_counters import BEGAN_ANEW, Count, ResettableCounters, TallyBlock

JUMPED = 0x40


def layout(device: str, *tags: str) -> Layout:
    points = [Point(device=device, tag=tag, type=ValueType.INT) for tag in tags]
    return Layout(device=device, scan="", points=points)


METER = layout("meter", "power", "in", "out")
SHOWN = layout("bridge:meter", "out since", "in since")
BLOCK = TallyBlock(SHOWN, METER, (2, 1), (JUMPED, JUMPED))


def scan(*values: Value, **more: Any) -> Batch:
    return Batch(layout=METER, values=values, received_ns=7, monotonic_ns=7, **more)


def said(batches: Sequence[Batch]) -> list[tuple[Kind, tuple[Value, ...], Any]]:
    return [(one.kind, one.values, one.native) for one in batches]


def cleared(tallies: ResettableCounters, name: str, value: int | None) -> list[Batch]:
    frozen = {name: Frozen(value=value, quality=0, at_ns=1)}
    return list(tallies.set([name], tallies.with_frozen(frozen, clear=True), 8, 8))


def test_a_scan_of_counters_is_a_scan_of_what_they_counted_since() -> None:
    tallies = ResettableCounters([BLOCK])
    assert said([*tallies.after(scan(1, 100, 50))]) == [(Kind.SCAN, (50, 100), None)]
    (event,) = cleared(tallies, "bridge:meter/in since", 100)
    assert (event.columns, event.values, event.kind) == ((1,), (0,), Kind.EVENT)
    assert said([*tallies.after(scan(1, 130, 60))]) == [(Kind.SCAN, (60, 30), None)]


def test_a_counter_that_begins_anew_is_told_as_an_event_even_where_the_number_is_the_same() -> None:
    tallies = ResettableCounters([BLOCK], {"bridge:meter/in since": Count(base=100, last=130)})
    event, whole = tallies.after(scan(1, 30, 60))
    assert (event.kind, event.columns, event.values, event.native) == (Kind.EVENT, (1,), (30,), (BEGAN_ANEW,))
    assert whole.values == (60, 30)
    assert tallies.counts["bridge:meter/in since"] == Count(base=0, last=30, has_jumped=True)
    assert said([*tallies.after(scan(1, 31, 60))]) == [(Kind.SCAN, (60, 31), None)]


def test_events_of_a_counter_keep_their_order_and_what_the_device_says_of_them() -> None:
    tallies = ResettableCounters([BLOCK], {"bridge:meter/in since": Count(base=100, last=130)})
    events = scan(
        140, 5, 150, columns=(1, 0, 1), kind=Kind.EVENT, native=(1, 1, JUMPED | 1), source_time_ns=(1, 2, 3)
    )
    (made,) = tallies.after(events)
    assert (made.columns, made.values, made.native) == ((1, 1), (40, 50), (0, BEGAN_ANEW))
    assert made.source_time_ns == (1, 3)
    assert not [*tallies.after(scan(5, columns=(0,), kind=Kind.EVENT))]


def test_what_nobody_knows_or_people_say_is_not_counted() -> None:
    tallies = ResettableCounters([BLOCK], {"bridge:meter/in since": Count(base=100, last=130)})
    lost = q.BAD | q.COMM_LOST
    assert said([*tallies.after(scan(1, None, 60, quality=(0, lost, 0)))]) == [(Kind.SCAN, (60, None), None)]
    by_people = (0, q.UNCERTAIN | q.SUBSTITUTED, 0)
    assert said([*tallies.after(scan(1, 5, 60, quality=by_people))]) == [(Kind.SCAN, (60, 5), None)]
    assert said([*tallies.after(scan(1, 131, 60))]) == [(Kind.SCAN, (60, 31), None)]
    assert not cleared(tallies, "bridge:meter/in since", None), "without a value it counts on"
    assert tallies.counts["bridge:meter/in since"].base == 100


def test_a_counter_that_began_anew_while_its_clear_was_written_is_as_it_says() -> None:
    name = "bridge:meter/in since"
    tallies = ResettableCounters([BLOCK], {name: Count(base=0, last=130)})
    counts = tallies.with_frozen({name: Frozen(value=130, quality=0, at_ns=1)}, clear=True)
    assert counts[name].base == 130
    assert [*tallies.after(scan(1, 3, 60))]
    assert not [*tallies.set([name], counts, 8, 8)]
    assert said([*tallies.after(scan(1, 4, 60))]) == [(Kind.SCAN, (60, 4), None)]


def test_one_counter_may_have_several() -> None:
    shown = layout("bridge:meter", "one", "other")
    tallies = ResettableCounters([TallyBlock(shown, METER, (1, 1), (0, 0))])
    assert said([*tallies.after(scan(1, 100, 50))]) == [(Kind.SCAN, (100, 100), None)]
    cleared(tallies, "bridge:meter/one", 100)
    (made,) = tallies.after(scan(105, columns=(1,), kind=Kind.EVENT))
    assert (made.columns, made.values) == ((0, 1), (5, 105))


def test_a_new_one_says_at_once_what_its_counter_was() -> None:
    image = Image([METER, SHOWN])
    tallies = ResettableCounters([BLOCK])
    assert not [*tallies.begin(image, 1, 1)]
    image.update(scan(1, 100, 50))
    (made,) = tallies.begin(image, 1, 1)
    assert (made.columns, made.values) == ((1, 0), (100, 50))
    image.update(made)
    assert not [*tallies.begin(image, 2, 2)]
