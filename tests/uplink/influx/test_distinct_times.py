"""The shortcuts for events that share a time give the same result as checking each value."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from gateway.core.batch import Batch, BatchKind, Recurrence
from gateway.core.quality import GOOD, SPAN_START, STALE, UNCERTAIN
from gateway.uplink.influx.distinct_times import TIMES_MAX, DistinctTimes
from gateway.uplink.influx.other_writers import OtherWriters
from tests.pipeline.flow.hub_rig import layout
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

LAYOUTS = layout("a"), layout("a"), layout("b")  # a reload replaces a device's layout


@st.composite
def batches(draw):
    columns = draw(st.sampled_from([(0, 1), (0, 1), (0,), (1,), (0, 0)]))
    small = st.integers(1, 3)
    per_row = st.tuples(*[small] * len(columns))
    return Batch(
        layout=draw(st.sampled_from(LAYOUTS)),
        columns=columns,
        values=draw(per_row),
        kind=draw(st.sampled_from([BatchKind.EVENT, BatchKind.EVENT, BatchKind.SNAPSHOT])),
        received_ns=draw(small),
        source_time_ns=draw(st.none() | small | per_row),
    )


@given(st.lists(batches(), min_size=4, max_size=20))
def test_each_value_is_moved_past_a_predecessor_with_the_same_time(sequence):
    times, reference = DistinctTimes(), DistinctTimes()
    for batch in sequence:
        is_event = batch.kind is BatchKind.EVENT
        expected = []
        for point, value, _, source_ns in batch.rows():
            time_ns = source_ns or batch.received_ns
            if is_event or batch.source_time_ns is not None:
                time_ns += reference.offset_ns(point.name, time_ns, value, is_event=is_event)
            expected.append(time_ns)
        assert [row[3] or batch.received_ns for row in times.separate("s", batch).rows()] == expected


@given(st.lists(batches() | st.none(), min_size=4, max_size=20))
def test_no_two_events_of_a_tag_get_the_same_time(sequence):
    """None stands for a restart. Times are multiplied, so that no offset reaches the next one."""
    times, written = DistinctTimes(), []
    for batch in sequence:
        if batch is None:
            snapshot, times = times.copy().snapshot(), DistinctTimes()
            times.resume(snapshot)
            continue
        source_ns = batch.source_time_ns
        spread = (
            tuple(100 * at for at in source_ns)
            if isinstance(source_ns, tuple)
            else source_ns and 100 * source_ns
        )
        batch.source_time_ns, batch.received_ns, batch.kind = spread, 100 * batch.received_ns, BatchKind.EVENT
        written += [(row[0].name, row[3] or batch.received_ns) for row in times.separate("s", batch).rows()]
    assert len(set(written)) == len(written)


@reaches("gateway.uplink.influx.distinct_times.TIMES_MAX")
@given(st.lists(st.integers(1, 3 * TIMES_MAX), max_size=60))
def test_an_event_replaces_none_whose_time_is_forgotten(late):
    times, written = DistinctTimes(), []
    ascending = [1000 * n for n in range(1, 2 * TIMES_MAX)]
    for time_ns in (*ascending, 1000, *[1000 * n for n in late]):
        event = {"kind": BatchKind.EVENT, "received_ns": 1, "source_time_ns": time_ns}
        batch = times.separate("s", Batch(layout=LAYOUTS[0], columns=(0,), values=(1,), **event))
        written += [row[3] for row in batch.rows()]
    assert written[: len(ascending)] == ascending
    assert len(set(written)) == len(written)


def write_events(points, events, *, crashed=None):
    """Write (number, device time, epoch) in a run, and return its times. Event N arrives at time N."""
    times = DistinctTimes()
    if crashed is not None:
        times.others.leads_ns.update(crashed.others.leads_ns)
        times.others.on_crash((2, 0))
    for number, time, epoch in events:
        marks = {"received_ns": number * 10**9, "source_time_ns": time * 10**9, "epoch": epoch}
        event = Batch(layout=LAYOUTS[0], columns=(0,), values=(number,), kind=BatchKind.EVENT, **marks)
        ((_, _, quality, time_ns),) = times.separate("s", event).rows()
        points[time_ns] = number, quality
    return times


@given(
    st.lists(st.sampled_from([0, 0, 0, 1, 2, 9, 12]), min_size=3, max_size=30),
    st.lists(st.integers(0, 30), min_size=3, max_size=3).map(sorted),
    st.sampled_from([0, 0, -5, 1, 5, 3600]),
)
@example([0, 2, 2], [1, 1, 1], 0)  # an older event, and then a time from before the crash
@example([0] * 20 + [12], [1, 21, 21], 0)  # a repeated event that follows many newer ones
@example([0, 2, 2], [1, 1, 1], 3600)
def test_a_crash_replaces_no_event_and_repeats_none_without_a_mark(delays, limits, lead):
    confirmed, written, accepted = limits
    events = [(20 + n, 20 + n + lead - delay, 1 + (n >= accepted)) for n, delay in enumerate(delays)]
    points = {}
    crashed = write_events(points, events[:written])
    assert all(quality == GOOD for _, quality in points.values())
    write_events(points, events[confirmed:], crashed=crashed)
    assert {number for number, _ in points.values()} == {number for number, _, _ in events}
    good = [number for number, quality in points.values() if quality == GOOD]
    assert len(set(good)) == len(good)
    assert set(good) >= {number for number, _, epoch in events if epoch == 2}


def test_a_crash_moves_only_the_first_event_of_a_punctual_backlog():
    points = {}
    write_events(points, [(n, n, 1) for n in range(1, 30)], crashed=DistinctTimes())
    assert list(points.items())[1:] == [(n * 10**9, (n, GOOD)) for n in range(2, 30)]


def test_the_saved_lead_of_a_clock_changes_rarely_and_ends_after_its_correction():
    others, saved = OtherWriters(), []
    for second in range(10_000):
        lead_ms = 3_600_000 + second // 10 + second % 7 if second < 5_000 else 0  # it drifts and jitters
        others.note_time(("s", "a"), second * 10**9 + lead_ms * 10**6, second * 10**9)
        saved.append(others.leads_ns["s", "a"])
    assert len(set(saved[:5_000])) == 1
    assert len(set(saved)) < 10
    assert saved[-1] < 60 * 10**9


def test_an_older_state_after_a_crash_does_not_let_an_event_replace_another():
    times = DistinctTimes()
    times.others.on_crash((2, 0))
    event = {"layout": LAYOUTS[0], "columns": (0,), "values": (1,), "kind": BatchKind.EVENT, "epoch": 2}
    times.separate("s", Batch(**event, received_ns=900, source_time_ns=5, recurrence=Recurrence.STATE))
    assert times.separate("s", Batch(**event, received_ns=901, source_time_ns=7)).source_time_ns != 7


def test_a_stale_copy_after_a_restart_does_not_replace_the_stored_point():
    event = {
        "layout": LAYOUTS[0],
        "columns": (0,),
        "values": (1,),
        "kind": BatchKind.EVENT,
        "received_ns": 900,
    }
    copy, times = Batch(**event, quality=UNCERTAIN | STALE, source_time_ns=5), DistinctTimes()
    assert DistinctTimes().separate("s", copy).source_time_ns == (6,)
    times.separate("s", Batch(**event))
    assert times.separate("s", copy).source_time_ns == (6,)


def test_messages_of_one_read_get_consecutive_times_that_remain_the_gateways():
    times = DistinctTimes()
    event = Batch(layout=LAYOUTS[0], columns=(0, 1), values=(1, 2), kind=BatchKind.EVENT, received_ns=900)
    results = [times.separate("s", event) for _ in range(3)]
    assert [(batch.time_ns(batch.source_time_ns), batch.time_quality) for batch in results] == [
        (900, GOOD),
        (901, SPAN_START),
        (902, SPAN_START),
    ]
