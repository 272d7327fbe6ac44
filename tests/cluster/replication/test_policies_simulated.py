"""Compare each policy with the best fixed choice, on its intended demand pattern and on four others."""

from __future__ import annotations

import math
import random

import pytest

from gateway.cluster.replication.auto_tune import Setting, Tuner
from gateway.cluster.replication.cost import LinkOffer, SiteBacklog, choose_link
from gateway.cluster.replication.priority import WeightedRoundRobin
from gateway.cluster.replication.rivals import POLICY, CostComparison
from tests.cluster.replication import trials
from tests.cluster.replication.simulator import OTHERS
from tests.cluster.replication.trials import GOALS, OTHER_DEMAND_RATIO_MAX

LONG = {"auto_tune", "priority", "adaptive", "predictive"}


@pytest.mark.parametrize(
    "name", [pytest.param(policy, marks=[pytest.mark.integration] * (policy in LONG)) for policy in GOALS]
)
def test_policy_beats_any_fixed_choice_on_its_intended_demand(name) -> None:
    results = trials.on_intended_demand(name)
    for metric, most in GOALS[name].items():
        assert results[metric] <= most, results


@pytest.mark.integration
@pytest.mark.parametrize("demand", OTHERS)
def test_policies_are_only_slightly_worse_on_other_demand(demand) -> None:
    results = trials.on_other_demand(demand)
    assert {name: cost for name, cost in results.items() if cost > OTHER_DEMAND_RATIO_MAX} == {}


def test_exhausted_budget_stops_non_urgent_traffic() -> None:
    lte = LinkOffer(name="lte", price=4, bytes_per_s=1e6)
    waiting = SiteBacklog(size=10**9, oldest_s=3600)
    assert choose_link(waiting, [lte], rpo_s=3600, budget=5) == lte
    assert choose_link(waiting, [lte], rpo_s=3600, budget=3) is None
    assert choose_link(SiteBacklog(size=10**9, oldest_s=0, is_urgent=True), [lte], budget=0) == lte


def test_nan_infinite_and_negative_costs_are_ignored() -> None:
    rivals, tuner = CostComparison(["fixed"]), Tuner([Setting(name="batch", low=1, high=9, start=3)])
    for cost in (math.nan, math.inf, -1.0):
        rivals.add({POLICY: cost, "fixed": 1.0})
        tuner.measure(cost)
    assert rivals.totals() == {POLICY: 0, "fixed": 0}
    assert tuner.best == {"batch": pytest.approx(3)}


def test_the_tuner_finds_the_best_value_and_stays_near_it() -> None:
    tuner = Tuner([Setting(name="batch", low=1, high=4096, start=32)])
    costs = []
    for _ in range(400):
        batch = tuner.values["batch"]
        costs.append(200 / batch + batch / 200)
        tuner.measure(costs[-1])
    assert 150 < tuner.best["batch"] < 260
    assert sum(costs[100:]) / len(costs[100:]) < 2.1


@pytest.mark.parametrize("seed", range(8))
def test_the_tuner_is_not_misled_by_noise_and_changing_traffic(seed) -> None:
    chance, tuner = random.Random(seed), Tuner([Setting(name="batch", low=1, high=4096, start=32)])
    tuned = best = fixed = 0.0
    for period in range(8000):
        busy = max(0.0, math.sin(period / 50))  # at night, the batch size makes no difference
        noise = math.exp(chance.gauss(0, 0.1 + 0.3 * busy))
        cost, least, first = (
            noise * (0.1 + busy * (150 / batch + batch / 150)) for batch in (tuner.values["batch"], 150, 32)
        )
        tuner.measure(cost)
        tuned, best, fixed = tuned + cost, best + least, fixed + first
    assert tuned < OTHER_DEMAND_RATIO_MAX * best
    assert fixed > 1.8 * best  # shows that there was room for improvement


def test_tuner_reverts_to_the_fixed_choice_if_that_is_cheaper() -> None:
    tuner = Tuner([Setting(name="batch", low=1, high=4096, start=32)], best={"batch": 2000})
    for _ in range(5000):  # a plateau on which no small step helps
        tuner.measure(1.0 if tuner.values["batch"] < 100 else 3.0)
    assert tuner.best["batch"] < 100


def test_link_scheduling_starves_no_priority_class() -> None:
    turns, sent = WeightedRoundRobin(), [0, 0, 0]
    for _ in range(1200):
        sent[turns.next([True, True, True])] += 1
    assert sent == [900, 200, 100]
    assert turns.next([False, False, True]) == 2
    assert turns.next([False, False, False]) is None
