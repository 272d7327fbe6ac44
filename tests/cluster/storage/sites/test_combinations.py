"""The multi-site invariants hold for every combination of rule, value kind, merge rule and event."""

from __future__ import annotations

import itertools
import operator

import pytest

from gateway.cluster.settings.sites import MERGES as NAMED_MERGES
from gateway.cluster.settings.sites import SiteRule
from tests.cluster.storage.sites.combination_simulation import CombinationSimulation, play, try_seed
from tests.cluster.storage.sites.combinations import (
    MERGES,
    RULES,
    SITES,
    Combination,
    Event,
    Kind,
    combination_for_seed,
    combinations,
    rejection_reason,
)

SHARDS = 16
VALID_RULES = [name for name in RULES if not rejection_reason(name, "ask", 2)]


def covering_sample(*groups: str) -> list[int]:
    """Return a few seeds that cover all combinations of values within each group of field names."""
    getters = {group: operator.attrgetter(*group.split()) for group in groups}
    seeds, seen = [], set()
    for new_values_min in range(len(groups), 0, -1):
        for seed, combination in enumerate(combinations()):
            values = {(group, getter(combination)) for group, getter in getters.items()}
            if len(values - seen) >= new_values_min:
                seeds.append(seed)
                seen |= values
    return seeds


SAMPLE = covering_sample("rule place", "kind merge", "kind event count")


def test_every_valid_combination_is_generated() -> None:
    generated = {combination_for_seed(seed) for seed in range(77, 77 + len(combinations()))}
    for values in itertools.product(RULES, Kind, MERGES, Event, ("north", "south"), (2, 3)):
        combination = Combination(*values)
        assert (combination in generated) == (
            not rejection_reason(combination.rule, combination.merge, combination.count)
        ), combination
    assert len(generated) == len(VALID_RULES) * 3 * 6 * 4 * 2 * 2
    rejected = {"all_or_none-label", "all_or_none-lead", "lead-label", "site_only-wait"}
    assert RULES.keys() - VALID_RULES == rejected


def test_sample_covers_every_rule_option() -> None:
    rules = [SiteRule.model_validate(combination_for_seed(seed).rule_text()) for seed in SAMPLE]
    assert {rule.both_changed for rule in rules} == {*NAMED_MERGES, SITES[1]}
    assert {rule.all_or_none for rule in rules} == {False, True, "undo"}
    assert {rule.alone for rule in rules if rule.send == "wait"} == {"refuse", "continue"}
    leads = {(rule.take_over, rule.send) for rule in rules if rule.lead}
    assert leads == set(itertools.product(("by_hand", "automatic"), ("later", "wait")))
    assert any(rule.send_by and rule.send_by.never for rule in rules)
    assert any(rule.keep_ns for rule in rules)
    assert {len(rule.at) for rule in rules} == {1, 2, 3}


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed",
    [pytest.param(case, marks=pytest.mark.long if index % 4 else ()) for index, case in enumerate(SAMPLE)],
    ids=lambda seed: f"{seed}-{combination_for_seed(seed)}",
)
def test_invariants_hold_for_a_covering_sample(seed: int) -> None:
    assert play(CombinationSimulation(combination_for_seed(seed), seed)) > 0


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(2164, id="a restored leader does not repeat a forwarded write"),
        pytest.param(2743, id="an empty leader does not repeat a forwarded write"),
        pytest.param(2332, id="a leader loses a file before the forwarded write arrives"),
        pytest.param(20849, id="a site first receives a set after a merge and a further write"),
        pytest.param(42618, id="a restored site receives changes before any handshake"),
        pytest.param(23404, id="a deletion is forwarded before the leader has the key"),
        pytest.param(23042, id="a site merges a key before its own rule has keep"),
        pytest.param(24167, id="a private value replaces an unsent deletion"),
        pytest.param(50788, id="a backup holds a step that was undone and retried"),
        pytest.param(55134, id="the additions that survive a deletion total an earlier value"),
        pytest.param(3808, id="one lost renewal does not end the lease"),
        pytest.param(3520, id="an operator chooses a deletion that resolved another conflict"),
    ],
)
def test_rare_cases(seed: int) -> None:
    assert play(CombinationSimulation(combination_for_seed(seed), seed)) > 0


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("shard", range(SHARDS))
def test_every_rule_kind_merge_and_event(shard: int) -> None:
    seeds = covering_sample("rule kind event merge", "rule kind event place count")
    assert [failure for seed in seeds[shard::SHARDS] if (failure := try_seed(seed))] == []
