"""Each invariant detects a history that violates it, and a faulty agent in the simulator."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.wire.commands import Delete
from tests.cluster.storage.sites.combination_simulation import CombinationSimulation, make_agent_parts, play
from tests.cluster.storage.sites.combinations import Combination, Event, Kind, make_sites_section
from tests.cluster.storage.sites.invariants import (
    History,
    Loss,
    Probe,
    Resolution,
    Result,
    Secret,
    Stored,
    Transition,
    Violation,
    Write,
    violations,
)

KEY = b"data/1"
BOTH = ["north", "south"]


def valid_history(**rule) -> History:
    """Return a correct history: north writes a key, and south gets it."""
    history = History([SiteRule.model_validate({"match": "data/*", "at": BOTH, **rule})])
    write(history, b"a", at_s=1)
    return history


def write(history: History, value: bytes | None, *, at_s: float) -> Write:
    """Add a confirmed write at north that reaches south."""
    parent, stored = history.writes[-1] if history.writes else None, value and Stored(value)
    added = Write("north", KEY, value, history.rules[0], at_s, at_s + 0.5, Result.CONFIRMED, parent=parent)
    added.elsewhere = {"south": stored}
    history.writes.append(added)
    history.transitions += [Transition(site, KEY, parent and parent.value, value, at_s) for site in BOTH]
    history.final = {site: {KEY: stored} if stored else {} for site in BOTH}
    return added


def remove_everywhere(history: History, *, at_s: float) -> None:
    history.transitions += [Transition(site, KEY, history.writes[-1].value, None, at_s) for site in BOTH]
    history.final = {site: {} for site in BOTH}


def test_removal_requires_a_newer_deletion_that_was_not_rejected() -> None:
    history = valid_history()
    deletion = write(history, None, at_s=2)
    assert not violations(history)
    deletion.result = Result.REFUSED
    assert violations(history).keys() == {"only_deletions_delete"}
    deletion.result = Result.CONFIRMED
    write(history, b"b", at_s=3)
    remove_everywhere(history, at_s=4)
    assert violations(history).keys() == {"only_deletions_delete"}


def test_operator_may_choose_a_deletion_only_over_a_listed_value() -> None:
    history = valid_history()
    write(history, None, at_s=2)
    write(history, b"b", at_s=3)
    remove_everywhere(history, at_s=4)
    for listed, expected in ((b"b", set()), (b"c", {"only_deletions_delete"})):
        history.resolutions = [Resolution(KEY, None, (None, listed))]
        assert violations(history).keys() == expected


@pytest.mark.parametrize("value", [b"b", None])
def test_restored_site_must_not_revert_a_write_that_another_site_has(value: bytes | None) -> None:
    history = valid_history()
    write(history, value, at_s=2)
    history.losses.append(Loss("north", 1.5, 3))
    history.final = {site: {KEY: Stored(b"a")} for site in BOTH}
    assert violations(history).keys() == {"only_deletions_delete"}
    history.losses.append(Loss("south", 1.5, 3))
    assert not violations(history)


def test_write_confirmed_under_wait_must_not_be_set_aside() -> None:
    lead_settings = {"lead": "north", "take_over": "automatic", "witness": "west"}
    for send, expected in (("later", set()), ("wait", {"only_deletions_delete"})):
        history = valid_history(send=send, **lead_settings)
        remove_everywhere(history, at_s=2)
        assert violations(history).keys() == {"only_deletions_delete"}
        history.set_aside.add(KEY)
        assert violations(history).keys() == expected


@pytest.mark.parametrize("elsewhere", [None, Stored(b"older"), Stored(b"a", is_readable=False)])
def test_a_confirmed_write_must_be_readable_elsewhere(elsewhere: Stored | None) -> None:
    for alone, expected in (("refuse", {"confirmed_writes_are_elsewhere"}), ("continue", set())):
        history = valid_history(send="wait", alone=alone)
        assert not violations(history)
        history.writes[0].elsewhere = {"south": elsewhere}
        assert violations(history).keys() == expected


@pytest.mark.parametrize("south", [{}, {KEY: Stored(b"b")}, {KEY: Stored(b"a", is_readable=False)}])
def test_sites_must_end_with_the_same_keys_and_content(south: dict[bytes, Stored]) -> None:
    history = valid_history()
    history.final["south"] = south
    assert violations(history).keys() == {"sites_converge"}


def test_a_secret_must_not_be_on_another_disk() -> None:
    history = valid_history()
    history.secrets.add(Secret(b"finding", frozenset(["north"])))
    history.disks = {"north": [b"a finding"], "south": [b"a bed"]}
    assert not violations(history)
    history.disks["south"].append(b"\x00record of a finding")
    assert violations(history).keys() == {"private_data_stays"}


@pytest.mark.parametrize("value", [b"b", None])
def test_key_under_keep_must_not_change_before_it_expires(value: bytes | None) -> None:
    for at_s, expected in ((1.001, {"keep_holds_from_the_write"}), (62, set())):
        history = valid_history(keep="1m")
        write(history, value, at_s=at_s)
        assert violations(history).keys() == expected


def test_a_key_must_not_wait_behind_a_stuck_one() -> None:
    history = valid_history()
    history.probes.append(Probe(KEY, b"data/stuck", ("south",), 10))
    assert violations(history).keys() == {"stuck_keys_delay_no_other"}


class MirrorsAbsence(CombinationSimulation):
    """South deletes what north has lost."""

    def parts(self, site):
        async def mirror():
            while True:
                await asyncio.sleep(0.1)
                lost = self.recorder.read_all("south").keys() - self.recorder.read_all("north").keys()
                for key in sorted(lost) if self.recorder.history.losses else ():
                    await site.store.change([Delete(key)])

        extra = SimpleNamespace(handlers={}, operator_handlers={}, run=mirror)
        return [*super().parts(site), *([extra] if site.local_site == "south" else [])]


class AsksForNoChunks(CombinationSimulation):
    """A site claims to have the content of each object."""

    def parts(self, site):
        async def claim(_digests):
            return set()

        site.contents.claim = claim
        return super().parts(site)


class IgnoresNever(CombinationSimulation):
    """Agents send keys whatever their label says."""

    def parts(self, site):
        section = make_sites_section(
            site.local_site, self.combination.sites, [self.combination.rule_text("later")]
        )
        return make_agent_parts(site, section)


class LocksLater(CombinationSimulation):
    """Clients write without the `keep` lock, which the agent adds afterwards."""

    def engine(self, site):
        return site.engine


class StopsAtAStuckKey(CombinationSimulation):
    """A site sends nothing while another one lacks the stuck key."""

    def parts(self, site):
        async def delayed_ask(other, request, **options):
            if self.recorder.read(site.local_site, b"data/stuck") and not self.recorder.history.probes:
                await asyncio.sleep(15)
            return await type(site).request(site, other, request, **options)

        site.request = delayed_ask
        return super().parts(site)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("faulty", "rule", "kind", "invariant"),
    [
        (MirrorsAbsence, "later", Kind.KEY, "only_deletions_delete"),
        (AsksForNoChunks, "wait", Kind.OBJECT, "confirmed_writes_are_elsewhere"),
        (AsksForNoChunks, "lead", Kind.OBJECT, "sites_converge"),
        (IgnoresNever, "label", Kind.KEY, "private_data_stays"),
        (LocksLater, "keep", Kind.KEY, "keep_holds_from_the_write"),
        (StopsAtAStuckKey, "later", Kind.KEY, "stuck_keys_delay_no_other"),
    ],
)
def test_simulator_detects_a_faulty_agent(faulty, rule: str, kind: Kind, invariant: str) -> None:
    combination = Combination(rule, kind, "sum", Event.REPLACEMENT, "north", 2)
    for seed in range(30):
        try:
            play(faulty(combination, seed))
        except Violation as violation:
            if invariant in str(violation):
                return
    pytest.fail(f"no seed violated {invariant}")


def test_operator_may_choose_a_replaced_value_only_if_successor_is_unknown() -> None:
    history = valid_history()
    write(history, b"b", at_s=2)
    history.final = {site: {KEY: Stored(b"a")} for site in BOTH}
    history.resolutions = [Resolution(KEY, b"a", (b"a", b"b"))]
    assert violations(history).keys() == {"only_deletions_delete"}
    history.resolutions = [Resolution(KEY, b"a", (b"a", b"c"))]
    assert not violations(history)


def test_step_of_rejected_deletion_must_be_undone_unless_its_disk_is_lost() -> None:
    history = valid_history(all_or_none="undo")
    history.writes.append(Write("north", KEY, None, history.rules[0], 2, 9, Result.REFUSED))
    history.transitions.append(Transition("south", KEY, b"a", None, 3))
    assert violations(history).keys() == {"only_deletions_delete"}
    history.losses.append(Loss("south", 1.5, 4))
    assert not violations(history)
