"""The last-value image."""

from __future__ import annotations

import tracemalloc

import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch, Kind
from gateway.core.compact_values import compact
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.flow.image import Image


def layout() -> Layout:
    return Layout(device="d", scan="s", points=[Point(device="d", tag=t, type=ValueType.INT) for t in "abc"])


def test_before_the_first_read_a_point_is_bad_and_has_no_value() -> None:
    reading = Image([layout()]).find("d", "a")
    assert reading is not None
    assert (reading.value, q.describe(reading.quality), reading.received_ns) == (None, "bad/not-yet-read", 0)


def test_a_view_stays_as_it_was() -> None:
    where = layout()
    image = Image([where])
    image.update(Batch(layout=where, values=(1, 2, 3), received_ns=10, monotonic_ns=11))
    event = Batch(layout=where, values=(9,), columns=(1,), received_ns=20, monotonic_ns=21, kind=Kind.EVENT)
    image.update(event)
    (view,) = image.views()
    before = list(view.readings())
    assert before == list(image.readings())
    event = Batch(layout=where, values=(7,), columns=(0,), received_ns=30, monotonic_ns=31, kind=Kind.EVENT)
    image.update(event)
    image.update(Batch(layout=where, values=(4, 5, 6), received_ns=40, monotonic_ns=41))
    assert list(view.readings()) == before


def test_unknown_points_are_none() -> None:
    image = Image([layout()])
    assert image.find("d", "x") is None
    assert image.point("e", "a") is None


def test_a_scan_and_a_later_event_each_with_its_own_time_and_quality() -> None:
    where = layout()
    image = Image([where])
    image.update(Batch(layout=where, values=(1, 2, 3), received_ns=10))
    image.update(
        Batch(
            layout=where,
            values=(7, 8),
            columns=(1, 1),
            quality=(q.GOOD, q.UNCERTAIN | q.SUBSTITUTED),
            source_time_ns=(18, 19),
            received_ns=20,
            kind=Kind.EVENT,
        )
    )
    seen = {
        r.point.tag: (r.value, q.describe(r.quality), r.received_ns, r.source_time_ns)
        for r in image.readings()
    }
    assert seen == {
        "a": (1, "good", 10, None),
        "b": (8, "uncertain/substituted", 20, 19),
        "c": (3, "good", 10, None),
    }


def test_only_what_changed_since() -> None:
    first, second = (
        layout(),
        Layout(device="e", scan="s", points=[Point(device="e", tag="a", type=ValueType.INT)]),
    )
    image = Image([first, second])
    image.update(Batch(layout=first, values=(1, 2, 3), received_ns=10))
    mark = image.change
    image.update(Batch(layout=second, values=(4,), received_ns=11))
    assert [r.point.name for r in image.readings(since=mark)] == ["e/a"]


def test_a_new_image_keeps_what_is_known_of_layouts_that_stay() -> None:
    first, second = (
        layout(),
        Layout(device="e", scan="s", points=[Point(device="e", tag="a", type=ValueType.INT)]),
    )
    old = Image([first])
    old.update(Batch(layout=first, values=(1, 2, 3), received_ns=10))
    new = Image([first, second])
    new.adopt(old)
    kept, fresh = new.find("d", "b"), new.find("e", "a")
    assert kept is not None
    assert kept.value == 2
    assert fresh is not None
    assert q.describe(fresh.quality) == "bad/not-yet-read"


def test_what_only_the_protocol_says_of_a_value_stays_with_it() -> None:
    where = layout()
    image = Image([where])
    assert image.snapshot(where).view().native is None
    image.update(Batch(layout=where, values=(9,), columns=(1,), received_ns=1, kind=Kind.EVENT, native=8))
    assert image.snapshot(where).view().native == (None, 8, None)
    image.update(Batch(layout=where, values=(9,), columns=(2,), received_ns=2, kind=Kind.EVENT, native=(4,)))
    image.update(Batch(layout=where, values=(9,), columns=(1,), received_ns=2, kind=Kind.EVENT))
    assert image.snapshot(where).view().native == (None, None, 4)
    image.update(Batch(layout=where, values=(4, 5, 6), received_ns=40))
    assert image.snapshot(where).view().native is None


def test_values_of_finished_spans_are_kept_in_a_quarter_of_their_room_and_read_as_they_were() -> None:
    points = [Point(device="d", tag=f"t{number}", type=ValueType.FLOAT) for number in range(1_000)]
    spans = Layout(device="d", scan="", points=points, is_of_spans=True)
    image = Image([spans])
    tracemalloc.start()
    try:
        image.update(Batch(layout=spans, values=tuple([one / 7 for one in range(1_000)]), received_ns=10))
        also_kept = compact([one / 7 for one in range(1_000)])
        assert tracemalloc.get_traced_memory()[0] < 14_000, "floats in a tuple take 32,000 bytes"
    finally:
        tracemalloc.stop()
    values = tuple([one / 7 for one in range(1_000)])
    assert tuple(also_kept) == values
    assert tuple([one.value for one in image.snapshot(spans).view().readings()]) == values
    assert image.snapshot(spans).values == values


@pytest.mark.parametrize("other", [None, True, 1])
def test_what_is_no_float_does_not_become_one_to_save_room(other: Value) -> None:
    assert compact((0.5,) * 100 + (other,))[-1] is other
