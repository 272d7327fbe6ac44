"""The history's consumption is what was physically consumed, or is marked with good cause."""

from __future__ import annotations

from collections import Counter
from datetime import datetime
from functools import lru_cache
from itertools import pairwise, product
from zoneinfo import ZoneInfo

import pytest

from gateway.core.consumption import Doubt
from gateway.core.formatting import rfc3339
from gateway.core.history import consumption_query
from gateway.pipeline.journal.columnar import file_writer
from gateway.pipeline.journal.segment_index import Stage
from tests.features.consumption.consumption_rig import ConsumptionRoutes
from tests.pipeline.journal.meter_model import Building, S
from tests.pipeline.journal.recorded_building import RecordedBuilding

pytestmark = pytest.mark.slow

SPRING, AUTUMN = (1, "2025-03-24", 11, 3), (2, "2025-10-23", 11, 3)  # seed, first day, days, keep
JOBS = [
    SPRING,
    AUTUMN,
    (3, "2025-10-15", 24, 6),  # an idle meter drops out after more than a week
    *(pytest.param((seed, "2025-10-15", 24, 6), marks=pytest.mark.long) for seed in range(4, 9)),
    pytest.param((9, "2025-01-01", 424, 30), marks=pytest.mark.long),
]


@lru_cache(maxsize=2)
def recorded(job):
    seed, first_day, days, keep_days = job
    past = RecordedBuilding(Building(seed, first_day, days), keep_days=keep_days)
    assert {Stage.AGGREGATES, None} < set(past.site.stages())
    return past


@pytest.fixture(scope="module", params=JOBS, ids=str)
def past(request):
    return recorded(request.param)


def judge(building, periods):
    """Check (name, start, end, amount, is_marked) against the building."""
    verdicts = Counter()
    for name, start_ns, end_ns, amount, is_marked in periods:
        where = name, rfc3339(start_ns)
        assert not (is_marked and building.is_knowable(name, start_ns, end_ns)), where
        assert is_marked or amount == pytest.approx(building.consumed(name, start_ns, end_ns), abs=1e-6), (
            where
        )
        verdicts[is_marked] += 1
    return verdicts


def consumption(past, boundaries_ns):
    return past.page(consumption_query(past.building.meters, boundaries_ns)).consumption


def judge_query(past, boundaries_ns):
    periods = [
        (name, period.start_ns, period.end_ns, period.amount, period.doubt is not None)
        for name, of_meter in consumption(past, boundaries_ns).items()
        for period in of_meter
    ]
    assert len(periods) == 10 * (len(boundaries_ns) - 1)
    return judge(past.building, periods)


def test_days_and_months_are_right_or_marked(past):
    days_ns = past.building.days_ns
    assert {(end - start) // (3600 * S) for start, end in pairwise(days_ns)} & {23, 25}
    verdicts = judge_query(past, days_ns)
    assert 3 <= verdicts[True] < verdicts[False]
    judge_query(past, sorted({days_ns[0], *past.building.months_ns, days_ns[-1]}))


def test_a_day_is_right_or_marked_if_it_is_queried_alone(past):
    for day_ns in pairwise(past.building.days_ns):
        judge_query(past, day_ns)


def test_delta_of_the_api_is_right_or_marked_on_every_page(past):
    days_ns = past.building.days_ns
    range_ = {"from": rfc3339(days_ns[0]), "to": rfc3339(days_ns[-1])}
    rows = past.api_rows(**range_, every="day", limit=str(len(days_ns) * 4), **{"with": "delta"})
    assert len(rows) == 10 * (len(days_ns) - 1)

    def time_ns(text):
        return int(datetime.fromisoformat(text).timestamp()) * S

    periods = [(r.name, time_ns(r.from_), time_ns(r.to), r.more["delta"], bool(r.reason)) for r in rows]
    assert not any(row.reason and row.quality == "good" for row in rows)
    judge(past.building, periods)


def test_estimates_add_up_and_name_their_reason(past):
    building = past.building
    results = consumption(past, building.days_ns)
    whole_ns = building.days_ns[0], building.days_ns[-1]
    for name, periods in results.items():
        make = building.meters[name].make
        doubts = {period.doubt for period in periods}
        assert (Doubt.REDEFINED in doubts) == (make.event == "replaced")
        assert make.event not in {"reset", "wrap"} or Doubt.JUMP in doubts
        if periods[0].doubt is None and periods[-1].doubt is None:
            lost = make.pace * make.per_count if make.event else 1e-5  # less than an hour at the event
            total = sum(period.amount or 0 for period in periods)
            assert total == pytest.approx(building.consumed(name, *whole_ns), abs=lost), name
        for period in periods:
            if period.amount is not None and not make.event:  # not the reading of a dropout
                assert period.last.value - period.first.value == pytest.approx(
                    period.amount, abs=make.per_count * 3
                )
            if period.doubt is None:
                assert (period.first.time_ns, period.last.time_ns) == (period.start_ns, period.end_ns)
                assert period.last.value - period.first.value == pytest.approx(period.amount, abs=1e-6)


@pytest.mark.parametrize("job", JOBS, ids=str)
def test_the_table_and_the_csv_file_are_right_or_marked(job, tmp_path):
    past = recorded(job)
    building, routes = past.building, ConsumptionRoutes(past, tmp_path)
    first_ns, last_ns = building.days_ns[0], building.days_ns[-1]
    per_shown_unit = {"Wh": 1000, "MWh": 0.001}  # the table is in kWh
    periods, marked, amounts = [], [], {}
    summed = ["sdm630/energy", "iem3155/energy", "em24/energy"]

    def local(time_ns):
        return datetime.fromtimestamp(time_ns // S, building.zone).isoformat()

    def time_ns(text):
        return int(datetime.fromisoformat(text).replace(tzinfo=building.zone).timestamp()) * S

    def add(name, start, end, amount, figure):
        bounds_ns = start_ns, end_ns = time_ns(start), time_ns(end)
        if not first_ns <= start_ns < end_ns <= last_ns:
            return
        factors = {tag: per_shown_unit.get(past.points[tag].unit, 1) for tag in past.points}
        is_exact, amounts[name, bounds_ns] = figure["state"] == "exact", amount
        if not is_exact:  # its readings are the last ones before its boundaries, or the nearest ones
            spans = product((start_ns, start_ns + 60 * S), (end_ns, end_ns + 60 * S))
            tags = [name] if name in factors else summed
            assert not all(building.is_knowable(tag, *span) for span in spans for tag in tags), figure
            marked.append(name)
        elif name in factors:
            read_ns = time_ns(figure["first_time"]), time_ns(figure["last_time"])
            for at_ns, bound_ns in zip(read_ns, bounds_ns, strict=True):
                assert abs(at_ns - bound_ns) <= max(300 * S, (end_ns - start_ns) // 300)
            periods.append((name, read_ns[0] + S, read_ns[1] + S, amount * factors[name], False))
        else:  # its meters are judged
            assert amount == pytest.approx(sum(amounts[tag, bounds_ns] for tag in summed), abs=1e-6)

    months = [("month", date) for date in sorted({local(at_ns)[:7] for at_ns in building.days_ns})]
    for period, date in [*months, ("year", months[0][1]), ("day", local(building.days_ns[6])[:10])]:
        query = {"period": period, "date": date, "total": summed}
        table = routes.table(**query)
        for row in (*table["meters"], *table["totals"]):
            figure = row["current"]
            add(row["tag"], table["span"]["from"], table["until"], figure["consumption"], figure)
        for row in routes.csv_rows(**query, steps=period != "day"):
            add(row["meter"], row["from"], row["to"], float(row["consumption"] or 0), row)
    judge(building, periods)
    marked = [name for name in marked if name in past.points]
    assert len(marked) >= 3
    assert len(periods) + len(marked) >= 10 * (len(building.days_ns) + 1)


def test_files_of_earlier_releases_give_the_same_results(monkeypatch):
    new = recorded(AUTUMN)
    monkeypatch.setattr(file_writer, "rises_of", lambda *_: None)
    old = RecordedBuilding(new.building, keep_days=AUTUMN[3])
    for boundaries_ns in (new.building.days_ns, new.building.days_ns[::5]):
        assert consumption(old, boundaries_ns) == consumption(new, boundaries_ns)


def test_days_that_do_not_start_on_a_full_hour_say_so_once_their_values_have_expired():
    building = Building(1, "2025-06-01", 5, scan_s=600, zone=ZoneInfo("Asia/Kolkata"))
    building.off.clear()
    past = RecordedBuilding(building, keep_days=2)
    results = consumption(past, building.days_ns)
    assert {periods[0].doubt for periods in results.values()} >= {Doubt.HOURS}
    assert results["water/volume"][0].doubt is not Doubt.HOURS  # it stands still at night
    for name, periods in results.items():
        for period in periods:
            true = building.consumed(name, period.start_ns, period.end_ns)
            assert period.doubt or period.amount == pytest.approx(true, abs=1e-6)
        last = periods[-1]
        assert not (last.doubt and building.is_knowable(name, last.start_ns, last.end_ns))
    rows = past.api_rows(**{"from": "2025-06-01", "to": "2025-06-03", "every": "day", "with": "delta"})
    assert Doubt.HOURS.value in {row.reason for row in rows}
    assert "good" not in {row.quality for row in rows}


def test_the_period_in_progress_ends_now_and_later_ones_are_unknown():
    past = recorded(AUTUMN)
    start_ns, day_ns = past.building.days_ns[-1], 86_400 * S
    current, later = consumption(past, [start_ns, start_ns + day_ns, start_ns + 2 * day_ns])["vacant/energy"]
    assert (current.amount, current.doubt, current.end_ns) == (0, None, start_ns + day_ns)
    assert current.last.time_ns == past.site.clock.wall_ns()
    assert (later.amount, later.doubt) == (None, Doubt.NO_READINGS)
