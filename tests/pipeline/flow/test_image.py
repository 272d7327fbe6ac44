"""The last-value image."""

from __future__ import annotations

import tracemalloc

import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchKind
from gateway.core.compact_values import compact
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.flow.values.image import Image


def layout() -> Layout:
    return Layout(device="d", scan="s", points=[Point(device="d", tag=t, type=ValueType.INT) for t in "abc"])


def test_before_the_first_read_a_point_is_bad_and_has_no_value() -> None:
    reading = Image([layout()]).find("d", "a")
    assert reading is not None
    assert (reading.value, q.describe(reading.quality), reading.received_ns) == (None, "bad/not-yet-read", 0)


def test_view_is_not_affected_by_later_updates() -> None:
    block = layout()
    image = Image([block])
    image.update(Batch(layout=block, values=(1, 2, 3), received_ns=10, monotonic_ns=11))
    event = Batch(
        layout=block, values=(9,), columns=(1,), received_ns=20, monotonic_ns=21, kind=BatchKind.EVENT
    )
    image.update(event)
    (view,) = image.views()
    before = list(view.readings())
    assert before == list(image.readings())
    event = Batch(
        layout=block, values=(7,), columns=(0,), received_ns=30, monotonic_ns=31, kind=BatchKind.EVENT
    )
    image.update(event)
    image.update(Batch(layout=block, values=(4, 5, 6), received_ns=40, monotonic_ns=41))
    assert list(view.readings()) == before


def test_unknown_points_are_none() -> None:
    image = Image([layout()])
    assert image.find("d", "x") is None
    assert image.point("e", "a") is None


def test_scan_and_later_event_keep_their_own_time_and_quality() -> None:
    block = layout()
    image = Image([block])
    image.update(Batch(layout=block, values=(1, 2, 3), received_ns=10))
    image.update(
        Batch(
            layout=block,
            values=(7, 8),
            columns=(1, 1),
            quality=(q.GOOD, q.UNCERTAIN | q.SUBSTITUTED),
            source_time_ns=(18, 19),
            received_ns=20,
            kind=BatchKind.EVENT,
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


def test_readings_since_returns_only_changed_layouts() -> None:
    first, second = (
        layout(),
        Layout(device="e", scan="s", points=[Point(device="e", tag="a", type=ValueType.INT)]),
    )
    image = Image([first, second])
    image.update(Batch(layout=first, values=(1, 2, 3), received_ns=10))
    mark = image.change
    image.update(Batch(layout=second, values=(4,), received_ns=11))
    assert [r.point.name for r in image.readings(since=mark)] == ["e/a"]


def test_new_image_adopts_the_values_of_unchanged_layouts() -> None:
    first, second = (
        layout(),
        Layout(device="e", scan="s", points=[Point(device="e", tag="a", type=ValueType.INT)]),
    )
    old = Image([first])
    old.update(Batch(layout=first, values=(1, 2, 3), received_ns=10))
    new = Image([first, second])
    new.adopt(old)
    adopted, fresh = new.find("d", "b"), new.find("e", "a")
    assert adopted is not None
    assert adopted.value == 2
    assert fresh is not None
    assert q.describe(fresh.quality) == "bad/not-yet-read"


def test_native_quality_stays_with_its_value() -> None:
    block = layout()
    image = Image([block])
    assert image.snapshot(block).view().native is None
    image.update(
        Batch(layout=block, values=(9,), columns=(1,), received_ns=1, kind=BatchKind.EVENT, native=8)
    )
    assert image.snapshot(block).view().native == (None, 8, None)
    image.update(
        Batch(layout=block, values=(9,), columns=(2,), received_ns=2, kind=BatchKind.EVENT, native=(4,))
    )
    image.update(Batch(layout=block, values=(9,), columns=(1,), received_ns=2, kind=BatchKind.EVENT))
    assert image.snapshot(block).view().native == (None, None, 4)
    image.update(Batch(layout=block, values=(4, 5, 6), received_ns=40))
    assert image.snapshot(block).view().native is None


@pytest.mark.slow
@pytest.mark.own_process
def test_span_values_use_a_quarter_of_the_memory_and_read_back_unchanged() -> None:
    points = [Point(device="d", tag=f"t{number}", type=ValueType.FLOAT) for number in range(1_000)]
    spans = Layout(device="d", scan="", points=points, is_of_spans=True)
    image = Image([spans])
    tracemalloc.start(10)
    try:
        image.update(
            Batch(layout=spans, values=tuple([number / 7 for number in range(1_000)]), received_ns=10)
        )
        compacted = compact([number / 7 for number in range(1_000)])
        this_test = tracemalloc.Filter(inclusive=True, filename_pattern=__file__, all_frames=True)
        traces = tracemalloc.take_snapshot().filter_traces([this_test]).traces  # not other threads
        assert 4_000 < sum(trace.size for trace in traces) < 14_000, "floats in a tuple take 32,000 bytes"
    finally:
        tracemalloc.stop()
    values = tuple([number / 7 for number in range(1_000)])
    assert tuple(compacted) == values
    assert tuple([reading.value for reading in image.snapshot(spans).view().readings()]) == values
    assert image.snapshot(spans).values == values


@pytest.mark.parametrize("other", [None, True, 1])
def test_compaction_does_not_convert_other_types_to_float(other: Value) -> None:
    assert compact((0.5,) * 100 + (other,))[-1] is other
