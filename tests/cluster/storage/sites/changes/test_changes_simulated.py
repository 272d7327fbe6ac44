"""Seeded fault simulations of change replication, and mutant agents that the invariants must detect."""

from __future__ import annotations

import pytest

from gateway.cluster.storage.sites.changes import copies, identity, upkeep
from gateway.cluster.storage.sites.changes.copies import LocalCopies
from gateway.cluster.storage.sites.changes.records import RECORDS
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.sending.sender import SiteSender
from gateway.cluster.storage.sites.changes.table import ChangeTable
from gateway.cluster.storage.sites.changes.versioning import versions
from tests.cluster.storage.sites import restores_simulation
from tests.cluster.storage.sites.changes_simulation import try_seed
from tests.support.seeds import sample

pytestmark = pytest.mark.slow

SEEDS = 5
SEEDS_OF_MUTANTS = 200


def test_invariants_hold_under_faults() -> None:
    assert [failure[0] for seed in range(SEEDS) if (failure := try_seed(seed))] == []


@pytest.mark.long
def test_invariants_hold_over_many_seeds() -> None:
    assert [failure[0] for seed in range(SEEDS, 60) if (failure := try_seed(seed))] == []


@pytest.mark.parametrize("seeds", [(4, 6, 9, 731_037), pytest.param(range(100), marks=pytest.mark.long)])
def test_no_restore_changes_what_the_keys_hold(seeds) -> None:
    assert [failure for seed in seeds if (failure := restores_simulation.try_seed(seed))] == []


def test_invariants_hold_if_a_backup_is_older_than_the_retained_deletions() -> None:
    """South deletes `fields/0`, 90 days pass, and north is restored from a backup that has the key."""
    assert try_seed(202946086) is None


def overwrites_with_older_versions(patch) -> None:
    patch.setattr(versions, "merge", lambda _local, theirs, _rule, **_: theirs)


def sends_keys_to_sites_that_their_rule_does_not_name(patch) -> None:
    patch.setattr(SiteSender, "rule_for", lambda self, key: self._rules.for_key(key))
    patch.setattr(KeyRules, "replicated_rule", lambda self, key: self.for_key(key))
    every = frozenset(("north", "south", "west"))
    init = KeyRules.__init__

    def forget_places(self, rules, own_site):
        init(self, rules, own_site)
        for key_rule in self.all:
            key_rule.at = every

    patch.setattr(KeyRules, "__init__", forget_places)


def sends_each_key_alone(patch) -> None:
    patch.setattr(ChangeTable, "grouped_keys", lambda _self, key, entry, _is_missing: {key: entry})


def forgets_removals_that_others_do_not_know(patch) -> None:
    patch.setattr(upkeep.Upkeep, "_is_known_everywhere", lambda *_: True)
    patch.setattr(upkeep, "REMOVALS_KEPT_MS", 0)
    init = upkeep.Upkeep.__init__
    patch.setattr(
        upkeep.Upkeep,
        "__init__",
        lambda self, *args, **other: init(self, *args, **{**other, "removals_kept": 0}),
    )


def does_not_know_that_its_store_is_from_a_backup(patch) -> None:
    patch.setattr(identity, "has_lost_changes", lambda *_: False)


def resolves_conflicts_without_the_operator(patch) -> None:
    original = versions._resolve_by_rule
    patch.setattr(
        versions, "_resolve_by_rule", lambda changes, rule, **_: original(changes, "newest", has_time=True)
    )


def evicts_a_copy_without_confirmation(patch) -> None:
    async def trust(*_):
        """Assume that another site has the keys."""

    patch.setattr(LocalCopies, "_confirm", trust)


def removes_keys_and_keeps_their_records(patch) -> None:
    """Make a site treat evicted keys as deleted once it shares them again."""
    clearing = copies._clear_operations
    patch.setattr(
        copies,
        "_clear_operations",
        lambda rule: [operation for operation in clearing(rule) if RECORDS not in operation.key],
    )

    async def nothing(*_):
        return ()

    patch.setattr(LocalCopies, "_fetch", nothing)


MUTANTS = (
    evicts_a_copy_without_confirmation,
    removes_keys_and_keeps_their_records,
    overwrites_with_older_versions,
    sends_keys_to_sites_that_their_rule_does_not_name,
    sends_each_key_alone,
    forgets_removals_that_others_do_not_know,
    does_not_know_that_its_store_is_from_a_backup,
    resolves_conflicts_without_the_operator,
)


@pytest.mark.integration
@pytest.mark.parametrize("mutant", sample(MUTANTS, every=8), ids=lambda mutant: mutant.__name__)
def test_mutant_is_detected(mutant, monkeypatch) -> None:
    mutant(monkeypatch)
    assert any(try_seed(seed) for seed in range(SEEDS_OF_MUTANTS))
