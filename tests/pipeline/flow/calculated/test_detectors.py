"""Anomalies are detected and normal days raise no alarm, in public labelled data and in a simulated plant."""

import gzip
import math
import random
from statistics import fmean

import pytest

from gateway.core.quality import BAD, NOT_YET_READ, PARTIAL, UNCERTAIN
from gateway.pipeline.flow.calculated.detection import DetectorSettings
from gateway.pipeline.flow.calculated.detectors import DetectorRunner
from tests.pipeline.flow import anomaly_benchmark
from tests.pipeline.flow.series_rig import DAY_S, SECOND_NS, scores
from tests.support.outside_data import SHARED, require_data
from tests.support.seeds import sample

DATA = SHARED / "data"
HELD_OUT = DATA.parent / "corpora" / "data"  # only for reports: never choose a setting on it
needs_data = pytest.mark.outside_data(DATA)


def alarm_starts(results):
    """Yield the indexes at which an alarm with `high: 1` starts."""
    before = 0.0
    for index, value in enumerate(results):
        if (value or 0) > 1 >= before:
            yield index
        before = value or 0


def numenta_score(series):
    alarms = {}
    for name, data in series.items():
        at_work = DetectorRunner(DetectorSettings("outlier", 7 * DAY_S, 0.0))
        times = [int(second * SECOND_NS) for second in data.seconds]
        results = [
            at_work.evaluate((value,), ns, ns)[0] for value, ns in zip(data.values, times, strict=True)
        ]
        alarms[name] = list(alarm_starts(results))
    return anomaly_benchmark.score(series, alarms)


@pytest.mark.integration
@needs_data
@pytest.mark.parametrize("folder", ["real[!T]*", pytest.param("*", marks=pytest.mark.long)])
def test_outlier_scores_above_fifty_in_the_numenta_benchmark(folder):
    series = anomaly_benchmark.read(DATA / "nab", folder)
    assert anomaly_benchmark.score(series, {name: [] for name in series}) == 0
    points = numenta_score(series)
    print(f"{points:.1f} points")
    assert points > 50


@pytest.mark.long
@pytest.mark.outside_data(HELD_OUT)
def test_the_numenta_benchmark_on_series_that_were_not_used_for_tuning():
    points = numenta_score(anomaly_benchmark.read(HELD_OUT / "nab", "*"))
    print(f"{points:.1f} points")
    assert points > 46


def process(name, data=DATA):
    """Return a Tennessee Eastman run: one row of 52 measurements every 3 minutes."""
    with gzip.open(data / "tennessee-eastman" / f"{name}.dat.gz", "rt") as file:
        rows = [[float(number) for number in line.split()] for line in file]
    return rows if len(rows[0]) == 52 else list(zip(*rows, strict=True))


@pytest.mark.integration
@needs_data
@pytest.mark.parametrize(
    ("data", "faults"),
    [(DATA, (1, 2, 4, 5, 6, 7, 8, 10)), (HELD_OUT, (11, 12, 13, 14, 16, 17, 18, 19, 20, 21))],
    ids=["tuning", "held-out"],
)
def test_faults_of_a_chemical_process_are_detected_with_few_false_alarms(data, faults):
    require_data(data)
    normal = process("d00")
    learned = DetectorRunner(DetectorSettings("unusual", (len(normal) - 2) * 180, 0.0))
    for number, row in enumerate(normal):
        learned.evaluate(row, 0, number * 180 * SECOND_NS)

    def alarm_states(rows):
        at_work = DetectorRunner(learned.setting)
        at_work.restore(learned.saved_state())
        return [at_work.evaluate(row, 0, number * 180 * SECOND_NS)[0] > 1 for number, row in enumerate(rows)]

    # each fault begins at sample 160
    runs = [alarm_states(process(f"d{fault:02d}_te", data)) for fault in faults]
    detected = fmean(is_on for run in runs for is_on in run[160:])
    false_before = fmean(is_on for run in runs for is_on in run[:160])
    false_normal = fmean(alarm_states(process("d00_te")))
    print(
        f"found {detected:.1%}, false {false_before:.1%} before the faults and {false_normal:.1%} without one"
    )
    assert detected >= 0.9
    assert false_normal <= 0.02
    assert false_before < 0.013  # docs/performance.md states 1.2 %


def test_marginal_score_raises_an_alarm_only_if_it_lasts():
    dice = random.Random(6)
    at_work = DetectorRunner(DetectorSettings("unusual", 500 * 180, 0.0))
    times = iter(range(0, 10**18, 180 * SECOND_NS))
    for _ in range(600):
        at_work.evaluate((dice.gauss(0, 1), dice.gauss(0, 1)), 0, next(times))
    results = [at_work.evaluate((5.5, 0.0), 0, next(times))[0] for _ in range(20)]
    assert 1 < at_work._detector.latest < 1.5
    assert max(results[:3]) < 1 < results[-1]


def plant(seed, days=35, every_s=300):
    """Yield (outside temperature, flow, current, vibration, level), with shifts, weekends, weather and a
    seasonal trend.
    """
    dice = random.Random(seed)
    load, weather = 0.35, 0.0
    for number in range(int(days * DAY_S / every_s)):
        day = number * every_s / DAY_S
        hour = day % 1 * 24
        weather += dice.gauss(0, 0.1) - 0.005 * weather
        works = 6 <= hour < 22 and int(day) % 7 < 5
        load += 0.1 * ((1.0 if works else 0.35) - load) + dice.gauss(0, 0.02)
        outside = 15 + 4 * math.sin((hour - 9) / 12 * math.pi) + weather + day * 0.05
        flow = 100 * load * (1 + dice.gauss(0, 0.02))
        current, vibration = 8 + 0.4 * flow + dice.gauss(0, 0.5), 1 + 0.01 * flow + dice.gauss(0, 0.05)
        yield [outside, flow, current, vibration, 60 + 10 * math.sin(day * 12) + dice.gauss(0, 0.5)]


def alarms_of(rows, every_s=300):
    """Return the alarm start indexes of every detector."""
    looked_at = [("outlier", (column,)) for column in range(5)] + [
        ("season", (column,)) for column in range(5)
    ]
    looked_at.append(("unusual", (1, 2, 3)))
    return {
        (function, columns): list(
            alarm_starts(scores(function, select_columns(rows, columns), every_s=every_s))
        )
        for function, columns in looked_at
    }


def select_columns(rows, columns):
    return [[row[column] for column in columns] for row in rows]


@pytest.mark.integration
@pytest.mark.parametrize("seed", sample([1, 2], every=2))
def test_four_normal_weeks_raise_at_most_one_false_alarm_each(seed):
    alarms = alarms_of(list(plant(seed)))
    assert sum(map(len, alarms.values())) <= 4, alarms


def test_each_injected_fault_is_found_by_the_matching_detector():
    per_day = DAY_S // 300
    start = 21 * per_day + per_day // 2  # noon of a working day

    def alarms_around_fault(function, columns, change):
        rows = [list(row) for row in plant(3, days=24)]
        for row in rows[start:]:
            change(row)
        alarms = list(alarm_starts(scores(function, select_columns(rows, columns), every_s=300)))
        return [index for index in alarms if index < start], [index for index in alarms if index >= start]

    def leaks(row):
        row[4] -= 45

    def runs_at_night(row):
        row[1] = 100.0

    def bearing_wears(row):
        row[3] += 0.6  # still within the range seen at full load

    for function, columns, change, within in [
        ("outlier", (4,), leaks, 12),
        ("season", (1,), runs_at_night, per_day),
        ("unusual", (1, 2, 3), bearing_wears, 12),
    ]:
        before, after = alarms_around_fault(function, columns, change)
        assert not before
        assert after, function
        assert after[0] < start + within, function


def test_intermittent_anomaly_raises_one_alarm():
    dice = random.Random(4)
    rows = [[dice.gauss(20, 1)] for _ in range(10 * 288)]
    for index in range(9 * 288, 9 * 288 + 48, 8):  # for 20 minutes out of every 40
        for offset in range(4):
            rows[index + offset] = [40.0]
    assert len(list(alarm_starts(scores("outlier", rows, every_s=300)))) == 1


def test_quality_improves_as_the_detector_learns():
    at_work = DetectorRunner(DetectorSettings("outlier", DAY_S, 0.0))
    results = {hour: at_work.evaluate((5.0,), 0, hour * 3600 * SECOND_NS) for hour in range(120)}
    assert results[1] == (None, BAD | NOT_YET_READ)
    qualities = [quality for _, quality in results.values()]
    assert qualities == sorted(qualities, reverse=True)
    assert {UNCERTAIN | PARTIAL, 0} < set(qualities)


def test_despike_removes_spikes_but_keeps_steps():
    inputs = [5.0, 5.1, 5.0, 4.9, 5.0, 5.1, 5.0, 99.0, 5.1, 5.0, 5.0, 4.9, 8.0, 8.1, 8.0, 8.0, 7.9]
    results = list(scores("despike", [[value] for value in inputs], every_s=1))
    assert results[7] == 5.0
    assert results[:7] == [None] * 6 + [inputs[6]]
    assert results[8:12] == inputs[8:12]
    assert results[-1] == 7.9  # a step is delayed by three values
    assert max(results[12:15]) < 6
    small = list(scores("despike", [[5.0]] * 7 + [[5.1]], every_s=1, deadband=0.2))
    assert small[-1] == 5.1  # the change is within the deadband


def test_permanent_change_of_a_machine_is_relearned():
    dice = random.Random(5)
    rows = [[value := dice.gauss(10, 1), 2 * value + dice.gauss(0, 0.1)] for _ in range(1000)]
    rows += [[value := dice.gauss(10, 1), 3 * value + dice.gauss(0, 0.1)] for _ in range(7000)]
    results = list(scores("unusual", rows, every_s=60, learn_s=900 * 60))
    assert results[990] < 1 < results[1010]
    assert results[4000] > 1
    assert results[-1] < 1
