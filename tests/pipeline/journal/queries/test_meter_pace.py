"""The days of a meter with wrong readings, too fast steps and gaps, on a compacting journal."""

from __future__ import annotations

import pytest

from gateway.core.consumption import Doubt
from gateway.core.history import RunningEpoch, consumption_query
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import GOOD, PARTIAL, REPLACED, UNCERTAIN
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from tests.pipeline.journal.columnar.compacting import HOUR_NS, CompactingJournal
from tests.pipeline.journal.historian_model import complete_page


def days_of(readings, qualities=None):
    """Record hourly readings, and return the result of each day."""
    site, point = CompactingJournal(), Point(device="flat", tag="water", type=ValueType.INT, unit="L")
    layout, start_ns = Layout(device="flat", scan="normal", points=[point]), site.clock.wall_ns()
    for hour, reading in enumerate(readings):
        site.put(layout, [reading], quality=(qualities or {}).get(hour, GOOD))
        site.wait(HOUR_NS)
    site.journal.commit()
    query = consumption_query(
        [point.name], [start_ns + 1 + hour * HOUR_NS for hour in range(0, len(readings), 24)]
    )
    now = RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    return complete_page(site.journal.historian().query(query, now)).consumption[point.name]


@pytest.mark.parametrize("factor", [40, 65_536])
@pytest.mark.parametrize("wrong", [range(110), range(50, 160), range(350, 460), range(400, 600)], ids=str)
def test_a_used_meter_is_marked_although_other_days_are_far_too_high(wrong, factor):
    true = [35_000 + 10 * hour + (5000 if hour >= 250 else 0) for hour in range(600)]
    days = days_of([reading * (factor if hour in wrong else 1) for hour, reading in enumerate(true)])
    assert [(day.amount, day.doubt) for day in days[9:12]] == [
        (240, None),
        (5240, Doubt.TOO_FAST),
        (240, None),
    ]


def test_one_reading_between_two_zeros_counts_nothing():
    days = days_of([8123 if hour == 48 else 0 for hour in range(100)])
    assert [(day.amount, day.doubt) for day in days] == [
        (0, None),
        (0, Doubt.JUMP),
        (0, Doubt.JUMP),
        (0, None),
    ]


def test_a_rise_from_zero_that_persists_counts_as_an_estimate():
    days = days_of([8123 if hour >= 48 else 0 for hour in range(100)])
    assert [(day.amount, day.doubt) for day in days] == [(0, None), (8123, Doubt.JUMP), (0, None), (0, None)]


def test_a_first_reading_of_zero_is_left_out_if_the_pace_contradicts_it():
    days = days_of([8412 + hour if hour else 0 for hour in range(100)])
    assert [(day.amount, day.doubt) for day in days[:2]] == [(23, Doubt.JUMP), (24, None)]


def test_wrong_readings_across_several_days_count_on_none_of_them():
    wrong = {hour: 900 if hour < 50 else 7000 + hour for hour in range(40, 80)}
    days = days_of([wrong.get(hour, 400 + hour // 24) for hour in range(121)])
    assert [day.amount for day in days] == [1, 0, 0, 3, 1]
    assert [day.doubt for day in days] == [None, Doubt.JUMP, Doubt.JUMP, Doubt.JUMP, None]


@pytest.mark.parametrize("per_hour", [0, 10])
def test_a_day_in_which_a_calculated_total_has_missed_input_is_an_estimate(per_hour):
    days = days_of([500 + per_hour * hour for hour in range(100)], {30: UNCERTAIN | PARTIAL})
    assert [(day.amount, day.doubt) for day in days[:3]] == [
        (24 * per_hour, doubt) for doubt in (None, Doubt.MISSED, None)
    ]


def test_a_missed_step_at_midnight_marks_both_days():
    days = days_of([500] * 100, {24: UNCERTAIN | PARTIAL})
    assert [day.doubt for day in days] == [Doubt.END, Doubt.MISSED, None, None]


def test_a_sum_that_omits_a_meter_for_a_while_misses_nothing():
    days = days_of([500 + hour for hour in range(100)], {30: REPLACED})
    assert [(day.amount, day.doubt) for day in days] == [(24, None)] * 4


@pytest.mark.parametrize(("first", "doubt"), [(50_000, Doubt.STUCK), (0, None)])
def test_a_meter_that_has_shown_zero_for_a_year_is_exact_only_if_it_never_counted(first, doubt):
    day_ns, point = 24 * HOUR_NS, Point(device="flat", tag="water", type=ValueType.INT, unit="L")
    site = CompactingJournal(None, limits=HistoryLimits(keep_ns=1000 * day_ns, max_bytes=1 << 30))
    layout = Layout(device="flat", scan="normal", points=[point])
    for reading in (first, first, *[0] * 12):
        site.put(layout, [reading])
        site.seal()
        site.wait(30 * day_ns)
    site.put(layout, [0])
    site.journal.commit()
    now = RunningEpoch(site.clock.wall_ns(), site.journal.epoch)
    query = consumption_query([point.name], [now.wall_ns - 2 * day_ns, now.wall_ns - day_ns])
    [day] = complete_page(site.journal.historian().query(query, now)).consumption[point.name]
    assert (day.amount, day.doubt) == (0, doubt)
