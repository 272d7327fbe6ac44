"""The meter rule: what each sequence of readings counts, and whether that is exact."""

from __future__ import annotations

import json
import random
from itertools import accumulate, pairwise

import pytest

from gateway.core.aggregates.delta import (
    _state_of,
    carry_rise,
    is_rise_doubtful,
    join_rise,
    proven_rise,
    rise_result,
    rise_state,
)
from gateway.core.aggregates.delta_state import CounterRule
from gateway.core.aggregates.meter import (
    Meter,
    Step,
    advance,
    advance_all,
    increase,
    is_exact,
    load_meter,
    may_fall,
    rebase,
)
from gateway.core.aggregates.meter_amounts import MeterAmounts
from gateway.core.consumption import MeterReading
from gateway.core.point import Point, ValueType
from tests.core.generated_meter import MARKER, amounts, generate, generate_cycles
from tests.support.seeds import seeds


def replay(readings, *, falls=False):
    meter, steps = Meter(readings[0]), []
    for reading in readings[1:]:
        meter, step = advance(load_meter(json.loads(json.dumps(meter))), reading, may_fall=falls)
        steps += [] if step is Step.PLAIN else [step.value]
    start = Meter(readings[0])
    assert advance_all(start, readings[1:], may_fall=falls) == meter
    return increase(start, meter), is_exact(start, meter), " ".join(steps)


@pytest.mark.parametrize(
    ("readings", "expected"),
    [
        ([50_000, 50_001, 50_007], (7, True, "")),
        ([50_000, 49_999, 49_990], (-10, True, "")),
        ([50_000, 0, 0, 50_002], (2, True, "reset return")),
        ([50_000, 0, 1, 50_002], (2, True, "reset return")),
        ([50_000, 0, 5, 0, 50_002], (2, True, "reset reset return")),
        ([50_000, 20_000, 0, 50_002], (2, True, "reset reset return")),
        ([50_000, MARKER, 50_002], (2, True, "leap return")),
        ([50_000, MARKER, 0, 50_002], (2, True, "leap reset return")),
        ([50_000, 0, MARKER, 50_002], (2, True, "reset leap return")),
        ([20_000_000_000, 5, 20_000_000_002], (2, True, "reset return")),
        ([50_000, 50_010, 60_000, 50_030, 50_060], (60, False, "return")),
        ([50_000, 900_000, 900_000, 50_002], (2, False, "return")),
        ([50_000, 60_000, 3], (10_003, False, "reset")),
        ([50_000, 60_000, 0, 60_002], (10_002, True, "reset return")),
        ([65_400, 264], (400, False, "wrap")),
        ([65_400, 0, 65_402], (2, True, "wrap return")),
        ([1020, 3, 10], (10, False, "reset")),
        ([1020, 1000], (-20, False, "correction")),
        ([5, 0, 6], (1, False, "reset return")),
        ([50_000, 0, 1000, 2000, 0, 2001], (2001, False, "reset reset return")),
        ([100, 90_000_000], (0, False, "leap")),
        ([100, 90_000_000, 90_000_004], (89_999_904, False, "leap")),
        ([100, 90_000_000, 90_000_004, 102], (2, False, "leap return")),
        ([412, 8123, 413, 414, 8123, 415], (3, False, "return return")),
        ([4.0, 82.0, 0.0, 4.125], (0.125, False, "reset return")),
        ([0.25, 8123.0, 0.5], (0.25, False, "return")),
        ([5.125, 0.0, 5.25], (0.125, True, "reset return")),
        ([8200, 7000, 7200], (200, False, "reset")),
        ([20_100, 18_900, 19_100], (200, False, "reset")),
        ([0, 50, 0, 20], (70, False, "reset")),
        ([0, 8123, 0, 0, 1], (1, False, "start return")),
        ([0, 8412, 8413], (8413, False, "start")),
        ([0, 2000, 4500, 6000], (6000, True, "start")),
        ([50_000, 0, 8123, 0, 50_002], (2, True, "reset return return")),
        ([50_000, 0, 20_000, 900, 50_002], (2, True, "reset return return")),
        ([50_000, 0, 70_000, 50_002], (2, False, "reset return return")),
        ([50_000, 0, 49_900], (-100, False, "reset correction")),
        ([200, 400, 600, 200, 400, 600], (1000, False, "reset")),
        ([1000, 0, 500, 1000, 0, 500], (1500, False, "reset reset")),
        ([1, 2, 5, 1], (5, False, "reset")),
    ],
)
def test_a_total_that_only_rises(readings, expected):
    assert replay(readings) == expected


@pytest.mark.parametrize(
    ("readings", "expected"),
    [
        ([30, 20, 10, 0, -10, -20, -30], (-60, True, "")),
        ([-30, -10, 0, 40], (70, True, "")),
        ([5000, 4990, 0, 4970], (-30, True, "reset return")),
        ([-5000, -5010, 0, -5030], (-30, True, "reset return")),
        ([-5000, -5010, 2**31 - 1, -5030], (-30, True, "leap return")),
        ([5000, 4990, 0, -10, -20], (-30, False, "reset")),
        ([32_760, -32_766], (10, False, "wrap")),
        ([-32_766, 32_760], (-10, False, "wrap")),
    ],
)
def test_a_total_that_may_fall(readings, expected):
    assert replay(readings, falls=True) == expected


def test_a_total_that_may_fall_is_read_a_while_after_its_reset():
    assert replay([20_000, 20_010, 20_020, 250, 260], falls=True) == (280, False, "reset")
    assert replay([20_020, 250], falls=True) == (250, False, "reset")
    assert replay([900, 500, 50], falls=True) == (-850, True, "")


def test_a_range_below_zero_lets_a_total_fall():
    points = [Point(device="d", tag="t", type=ValueType.INT, low=low) for low in (None, 0, -1)]
    assert [may_fall(point) for point in points] == [False, False, True]


def test_a_replaced_meter_continues_the_total():
    start = Meter(12_000)
    end = advance_all(rebase(start, 50_000), [50_004])
    assert (end.total, is_exact(start, end)) == (12_004, False)


@pytest.mark.parametrize("seed", range(20))
def test_an_exact_increase_is_what_was_consumed(seed):
    rng = random.Random(seed)
    register, consumed = 50_000, 0
    meter = Meter(register)
    states = [(meter, 0)]
    for _ in range(200):
        used = rng.randrange(1, 20)
        consumed += used
        register = used if register > 1000 and rng.random() < 0.01 else register + used
        if register > 1000 and register - used == meter.last and rng.random() < 0.1:
            meter = advance(meter, rng.choice([0, MARKER]))[0]
        meter = advance(meter, register)[0]
        states.append((meter, consumed))
    for (start, before), (end, after) in zip(states, states[10:], strict=False):
        assert increase(start, end) == after - before
        assert is_exact(start, end) == (end.last - start.last == after - before)


@pytest.mark.parametrize("seed", range(30))
def test_ascending_readings_from_zero_have_the_state_that_each_step_gives(seed):
    rng, scale = random.Random(seed), (1, 0.001)[seed % 2]
    steps = [rng.choice([0, 1, 1, 2]) for _ in range(300)]
    if seed % 3:
        steps[rng.choice([0, 5, 63, 64, 65, 299])] = rng.choice([50, 5000, 90_000_000])
    readings = [count * scale for count in accumulate(steps, initial=0)]
    assert rise_state(readings, None, None) == _state_of(readings, CounterRule.RISING)


@pytest.mark.parametrize("wrong", [(8123, 8123.5), (900, 7000), (900, 7000, 7000.5)])
def test_different_wrong_readings_in_a_row_count_nothing(wrong):
    assert replay([412, 413, *wrong, 413.5, 414])[0] == 2


RISING_WRONG = [
    (0, 30_000),
    (12, 30_000),
    (100, 20_000),
    (0, 25_000),
    (20_000, 40_000),
    (0, 0, 30_000),
    (0, 15_000, 30_000),
    (70_000, 30_000),
    (70_000, 90_000),
]


@pytest.mark.parametrize("back", [50_016, 50_019])
@pytest.mark.parametrize("wrong", RISING_WRONG)
def test_wrong_readings_that_rise_by_similar_steps_count_nothing(wrong, back):
    assert replay([50_000, 50_016, *wrong, back, 50_039])[0] == 39


@pytest.mark.parametrize("wrong", RISING_WRONG)
def test_a_span_that_begins_between_wrong_readings_is_an_estimate(wrong):
    first = rise_state([50_000, 50_016, wrong[0]], None, None)
    second = join_rise(carry_rise(first, is_stale=False), rise_state([*wrong[1:], 50_019], None, None))
    assert rise_result(first, 0) + rise_result(second, 0) == 19
    assert is_rise_doubtful(second)


def test_a_large_rise_after_an_open_jump_is_an_estimate_that_raises_alarms():
    first = rise_state([50_000, 50_016, 0], None, None)
    second = join_rise(carry_rise(first, is_stale=False), rise_state([30_000], None, None))
    assert (is_rise_doubtful(second), proven_rise(second)) == (True, 30_000)


@pytest.mark.parametrize("steps", [2, 3, 4, 24])
@pytest.mark.parametrize("step", [7, 500, 25_000])
def test_each_batch_counts_and_only_its_reset_is_a_jump(step, steps):
    batch = [step * index for index in range(steps + 1)]
    end = advance_all(Meter(0), batch * 5)
    assert (end.total, end.jumps) == (5 * batch[-1], 4)


def test_a_fast_day_after_a_slow_night_is_exact():
    day = [0, 5000, 10_000, 15_000, 20_000, 20_010]
    dated = MeterAmounts(MeterReading(0, 20_000), 0)
    for hour, reading in enumerate([20_010, *day], 1):
        dated.enter(int(hour > 2))
        dated.add(reading, (hour - 1) * 3600 * 10**9, hour * 3600 * 10**9)
    assert dated.by_period(7 * 3600 * 10**9)[1] == (20_010, set())
    start = advance_all(Meter(20_000), [20_010, 0])
    assert is_exact(start, advance_all(start, day))


@seeds(4, of=10)
def test_the_rule_counts_what_the_true_readings_give(seed):
    rng = random.Random(seed)
    for _ in range(30):
        readings = generate(rng)
        start = previous = meter = Meter(readings[0].value)
        total = 0
        for reading, amount in zip(readings, amounts(readings), strict=True):
            meter, total = advance(meter, reading.value)[0], total + amount
            if not reading.is_wrong:
                assert increase(start, meter) == pytest.approx(total, abs=1e-5), reading
                assert not (reading.is_reset and is_exact(previous, meter)), reading
                previous = meter


@pytest.mark.diagonal
@pytest.mark.parametrize("length", [1, 3, 20])
@pytest.mark.parametrize("seed", range(5))
def test_each_period_has_what_the_true_readings_give(seed, length):
    rng, hour_ns = random.Random(seed), 3600 * 10**9
    for _ in range(20):
        readings = generate(rng)
        dated = MeterAmounts(MeterReading(0, readings[0].value), 0)
        for hour, reading in enumerate(readings):
            dated.enter(hour // length)
            dated.add(reading.value, (hour - 1) * hour_ns, hour * hour_ns)
        true, periods = amounts(readings), dated.by_period(len(readings) * hour_ns)
        assert sum(amount for amount, _ in periods.values()) == pytest.approx(sum(true), abs=1e-5)
        for period, (amount, doubts) in periods.items():
            hours = slice(period * length, (period + 1) * length)
            assert amount == pytest.approx(sum(true[hours]), abs=1e-5), (period, readings)
            assert doubts or not any(reading.is_reset for reading in readings[hours])


@pytest.mark.diagonal
@pytest.mark.parametrize("scan_s", [5, 3600])
@pytest.mark.parametrize("scans", [2, 3, 4, 24])
def test_each_day_or_batch_counts_also_if_only_its_start_and_end_are_read(scans, scan_s):
    """A counter that only ever shows 0 and its total looks like an unused one with wrong readings."""
    rng, scan_ns = random.Random(scans), scan_s * 10**9
    for _ in range(100):
        cycles, since_ns = generate_cycles(rng, scans), 0
        dated = MeterAmounts(MeterReading(0, 0), 0)
        for number, cycle in enumerate(cycles):
            dated.enter(number)
            for scan, reading in enumerate(cycle.readings):
                if reading is not None:
                    at_ns = (number * scans + scan) * scan_ns
                    dated.add(reading, since_ns, at_ns, follows_outage=at_ns - since_ns > scan_ns)
                    since_ns = at_ns
        periods = dated.by_period(since_ns)
        for number, cycle in enumerate(cycles):
            amount, doubts = periods[number]
            assert amount == pytest.approx(cycle.total) or (scans == 2 and doubts), (number, cycles)


@pytest.mark.parametrize("is_carried", [False, True])
@seeds(1, of=5)
def test_a_window_counts_the_same_in_any_grouping(seed, is_carried):
    """The steps of a sliding window are carried: each begins with the meter of the one before."""
    rng = random.Random(seed)
    for _ in range(30):
        readings = generate(rng, wrong_every=6)
        values = [reading.value for reading in readings]
        cuts = [0, *sorted(rng.sample(range(1, len(values)), 30)), len(values)]
        states = [rise_state(values[start:end], None, None) for start, end in pairwise(cuts)]
        if is_carried:
            states = list(
                accumulate(states, lambda old, new: join_rise(carry_rise(old, is_stale=False), new))
            )
        while len(states) > 1:
            index = rng.randrange(len(states) - 1)
            states[index : index + 2] = [join_rise(states[index], states[index + 1])]
        assert rise_result(states[0], 0) == pytest.approx(sum(amounts(readings)), abs=1e-5), values


@pytest.mark.parametrize("readings", [(12_000, 12_010, 50_000), (0, 0, 38_000), (900, 0, 1, 38_001)])
def test_a_leak_counts_for_alarms_with_its_first_reading(readings):
    assert proven_rise(rise_state(readings, None, None)) >= 38_000


@pytest.mark.parametrize("readings", [[29.5, 0, 0.1, 0.3, 31.0], [2950, 0, 10, 30, 3100]])
def test_a_daily_counter_that_is_back_at_its_level_after_an_outage_is_not_exact(readings):
    start = Meter(readings[0])
    assert not is_exact(start, advance_all(start, readings[1:]))
