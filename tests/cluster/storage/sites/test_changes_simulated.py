"""Sites under everything that fails, over seeds; and agents that do one thing wrong: the laws notice."""

from __future__ import annotations

import pytest

from gateway.cluster.storage.sites.changes import copies, identity, upkeep, versions
from gateway.cluster.storage.sites.changes.copies import LocalCopies
from gateway.cluster.storage.sites.changes.records import RECORDS
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.sender import SiteSender
from gateway.cluster.storage.sites.changes.table import ChangeTable
from tests.cluster.storage.sites.changes_trial import try_seed

SEEDS = 5
SEEDS_OF_MUTANTS = 200


def test_all_laws_hold_whatever_fails() -> None:
    assert [found[0] for seed in range(SEEDS) if (found := try_seed(seed))] == []


@pytest.mark.long
def test_all_laws_hold_over_many_seeds() -> None:
    assert [found[0] for seed in range(SEEDS, 60) if (found := try_seed(seed))] == []


def takes_an_older_version_for_a_newer_one(patch) -> None:
    patch.setattr(versions, "merge", lambda _mine, theirs, _rule, **_: theirs)


def sends_keys_to_sites_that_their_rule_does_not_name(patch) -> None:
    patch.setattr(SiteSender, "rule_for", lambda self, key: self._rules.of(key))
    patch.setattr(KeyRules, "shared", lambda self, key: self.of(key))
    every = frozenset(("north", "south", "west"))
    init = KeyRules.__init__

    def forget_places(self, rules, own):
        init(self, rules, own)
        for one in self.all:
            one.at = every

    patch.setattr(KeyRules, "__init__", forget_places)


def sends_each_key_alone(patch) -> None:
    patch.setattr(ChangeTable, "together_with", lambda _self, key, entry, _lacks: {key: entry})


def forgets_removals_that_others_do_not_know(patch) -> None:
    patch.setattr(upkeep.Upkeep, "_is_known", lambda *_: True)
    patch.setattr(upkeep, "REMOVALS_KEPT_MS", 0)
    init = upkeep.Upkeep.__init__
    patch.setattr(
        upkeep.Upkeep,
        "__init__",
        lambda self, *args, **other: init(self, *args, **{**other, "removals_kept": 0}),
    )


def does_not_know_that_its_store_is_from_a_backup(patch) -> None:
    patch.setattr(identity, "fork_of", lambda *_: None)


def lets_the_other_site_win_where_people_must_decide(patch) -> None:
    settled = versions._settled
    patch.setattr(versions, "_settled", lambda changes, rule, **_: settled(changes, "newest", has_time=True))


def gives_up_a_copy_without_asking(patch) -> None:
    async def trust(*_):
        """Another site will have it."""

    patch.setattr(LocalCopies, "_confirm", trust)


def removes_keys_and_keeps_their_records(patch) -> None:
    """So it takes them for deleted once it shares them again."""
    clearing = copies._clearing
    patch.setattr(copies, "_clearing", lambda rule: [one for one in clearing(rule) if RECORDS not in one.key])

    async def nothing(*_):
        return ()

    patch.setattr(LocalCopies, "_fetch", nothing)


MUTANTS = (
    gives_up_a_copy_without_asking,
    removes_keys_and_keeps_their_records,
    takes_an_older_version_for_a_newer_one,
    sends_keys_to_sites_that_their_rule_does_not_name,
    sends_each_key_alone,
    forgets_removals_that_others_do_not_know,
    does_not_know_that_its_store_is_from_a_backup,
    lets_the_other_site_win_where_people_must_decide,
)


@pytest.mark.long
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda one: one.__name__)
def test_laws_notice(mutant, monkeypatch) -> None:
    mutant(monkeypatch)
    assert any(try_seed(seed) for seed in range(SEEDS_OF_MUTANTS))
