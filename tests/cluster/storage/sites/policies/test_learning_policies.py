"""The learning policies are measured against fixed choices on the real change stream."""

from __future__ import annotations

import math
import random

import pytest

from gateway.cluster.replication.auto_tune import DEFAULTS, LinkModel, Settings, Transfer, Tuner
from gateway.cluster.replication.predictive import MIN_PROBABILITY, SHIFTS, ReadForecaster
from tests.cluster.storage.sites.monitored_sites import TWO
from tests.cluster.storage.sites.policies import pausing_trials, tuning_trials
from tests.cluster.storage.sites.policies.policy_sites import make_plant
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


@pytest.mark.integration
@pytest.mark.parametrize(("link", "batch"), [("LAN", 128), ("mobile", 64), ("satellite", 512)])
def test_auto_tune_is_close_to_the_best_setting(link, batch):
    delays = tuning_trials.compare(
        link, "bursts", alternatives=[Settings(batch=batch)], minutes=2, fixed_s=30
    )
    assert delays["worst minute"] <= 1.1 * delays["defaults"]
    assert delays["last minute"] <= 1.1 * delays["best"]


def test_auto_tune_does_not_delay_small_transactions():
    tuned, fixed = (
        tuning_trials.trial("mobile", "transactions", choice, seconds=24) for choice in (None, DEFAULTS)
    )
    assert tuning_trials.mean_delay_s(tuned) <= 1.1 * tuning_trials.mean_delay_s(fixed)


def transfer(changed_s, keys, duration_s, *, ratio=0.5, compression_s=0.0):
    return Transfer(
        changed_ms=[round(1000 * changed_s)] * keys,
        size=200 * keys,
        sent_bytes=round(200 * keys * ratio),
        size_max=1 << 20,
        compression_s=compression_s,
        duration_s=duration_s,
    )


def test_the_link_model_ignores_stalls():
    chance = random.Random(1)
    sizes = [chance.randrange(1, 256) for _ in range(40)]
    transfers = [
        transfer(0, keys, 0.3 + keys / 100 + 9 * (index % 10 == 0)) for index, keys in enumerate(sizes)
    ]
    link = LinkModel(transfers, 0.1)
    assert (link.fixed_s, link.byte_s) == pytest.approx((0.3, 1e-4))


def test_compression_follows_the_content():
    tuner, thresholds = Tuner(), []
    for second in range(600):
        is_compressed = tuner.settings.compress_from <= 200
        ratio = 0.1 if second >= 300 and is_compressed else 1.0
        sent = transfer(
            second, 1, 0.01 + 0.1 * ratio, ratio=ratio, compression_s=0.02 if is_compressed else None
        )
        tuner.measure(sent, round_trip_s=0.01, now_s=second)
        thresholds.append(tuner.best.compress_from)
    assert thresholds[299] > 200 > thresholds[-1]


def test_the_first_change_of_a_burst_waits_for_the_others_on_a_long_link():
    tuner = Tuner()
    for second in range(0, 60, 5):
        for sent in (transfer(second, 1, 0.7), transfer(second + 0.1, 100, 0.7)):
            tuner.measure(sent, round_trip_s=0.7, now_s=second)
    assert 0.1 <= tuner.best.gather_s < 0.2


@pytest.mark.parametrize("invalid", [math.nan, math.inf, -1.0])
def test_the_tuner_ignores_invalid_times(invalid):
    tuner = Tuner()
    for second in range(9):
        tuner.measure(transfer(second, 256, invalid), round_trip_s=0.1, now_s=second)
        tuner.measure(transfer(second, 256, 1.0), round_trip_s=invalid, now_s=second)
    assert not any(tuner.delays_s.values())


def test_predictive_serves_a_daily_habit_from_the_third_day():
    size, _, stale_days = pausing_trials.trial(["predictive"], days=3)
    assert stale_days == [0, 1]
    assert size < 0.45 * 3 * 48 * len(pausing_trials.KEYS) * pausing_trials.VALUE_BYTES


def test_predictive_learns_weekends_and_a_habit_that_starts_later():
    reads, wrong_days = ReadForecaster(), []
    for shift in range(5 * SHIFTS):
        day, part = divmod(shift, 3)
        is_read = (part == 0 and day % 7 < 5) or (part == 1 and day >= 14)
        if is_read != (reads.expect(shift % SHIFTS).get("a", 0) >= MIN_PROBABILITY):
            wrong_days.append(day)
        reads.end_shift(shift % SHIFTS, ["a"] * is_read)
    assert wrong_days == [0, 1, 5, 14, 15]


def test_predictive_stops_updating_a_copy_when_its_predictions_fail():
    plant = make_plant([{"match": "a/*", "at": TWO, "policies": ["predictive"]}])

    async def main():
        async with plant:
            policies, updates = plant.sites["north"].parts[1], []
            for shift in range(8 * SHIFTS):
                policies._start_shift("south", shift % SHIFTS)
                policies._shift = shift % SHIFTS
                state = policies._policies_for("south", "a/*")
                if state.read_probability >= MIN_PROBABILITY:
                    updates.append(state.is_read_predicted)
                else:  # the site reads only when that is not expected
                    policies.record_read("south", "a/*", 100)
            return updates

    updates = run(main())
    assert updates[0]
    assert not any(updates[-10:])
