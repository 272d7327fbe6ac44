"""Seeded simulations of all-or-none writes, and mutants that the invariants must detect."""

from __future__ import annotations

import asyncio

import pytest

from gateway.cluster.storage.sites.agreement import coordinator, participant
from gateway.cluster.storage.sites.agreement.coordinator import Coordinator
from gateway.cluster.storage.sites.agreement.decisions import Decisions
from gateway.cluster.storage.sites.agreement.messages import DecideWrite, Promised, State
from gateway.cluster.storage.sites.agreement.participant import Participant
from gateway.cluster.storage.sites.ports import SiteRejectedError, SiteUnreachableError
from gateway.cluster.wire.commands import Put
from tests.cluster.storage.sites.agreement.all_or_none_simulation import simulate, simulate_steps
from tests.support.seeds import sample

SEEDS = 3
SEEDS_OF_MUTANTS = 40


@pytest.mark.integration
def test_all_or_none_holds_under_faults() -> None:
    assert sum(map(simulate, range(SEEDS))) > 50 * SEEDS


@pytest.mark.long
def test_all_or_none_holds_over_many_seeds() -> None:
    for seed in range(SEEDS, 40):
        simulate(seed)


@pytest.mark.integration
def test_steps_are_undone_at_all_sites_under_faults() -> None:
    assert sum(map(simulate_steps, range(SEEDS))) > 50


@pytest.mark.long
@pytest.mark.parametrize("seed", range(SEEDS, 40))
def test_steps_are_undone_over_many_seeds(seed: int) -> None:
    simulate_steps(seed)


def assert_detected(simulation) -> None:
    """Require a violated invariant. A mutant that only raises an exception proves nothing."""
    with pytest.raises(AssertionError) as caught:
        sum(map(simulation, range(SEEDS_OF_MUTANTS)))
    assert "Error(" not in str(caught.value)


def overwrites_an_open_step(patch) -> None:
    patch.setattr(coordinator, "open_step", lambda *_: "")
    patch.setattr(participant, "open_step", lambda *_: "")


def forgets_to_undo(patch) -> None:
    patch.setattr(Participant, "_undo_operations", lambda *_: iter(()))


@pytest.mark.integration
@pytest.mark.parametrize(
    "mutant",
    sample([overwrites_an_open_step, forgets_to_undo], every=2),
    ids=lambda mutant: mutant.__name__,
)
def test_stepwise_mutant_is_detected(mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant(monkeypatch)
    assert_detected(simulate_steps)


def writes_without_all_promises(patch) -> None:
    original = Coordinator._request_promises

    async def ask_some(self, write, plan, seen):
        errors, locks = await original(self, write, plan, seen)
        return [error for error in errors if "does not respond" not in error], locks

    patch.setattr(Coordinator, "_request_promises", ask_some)


def notifies_before_deciding(patch) -> None:
    decide = Coordinator._decide

    async def notify_first(self, write, name, plan):
        for site in plan.shares:
            try:
                await self._lines.request(site, DecideWrite(write, True), within_s=1)
            except (SiteUnreachableError, SiteRejectedError):
                pass
        await asyncio.sleep(2)  # otherwise a crash rarely falls between the two steps
        return await decide(self, write, name, plan)

    patch.setattr(Coordinator, "_decide", notify_first)


def forgets_a_decision_before_all_have_it(patch) -> None:
    original = Decisions._announce_to_site

    async def notify_once(self, site, write, started):
        try:
            async with asyncio.timeout(1):
                await original(self, site, write, started)
        except TimeoutError:
            pass

    patch.setattr(Decisions, "_announce_to_site", notify_once)


def frees_its_keys_after_a_while(patch) -> None:
    original = Participant._apply_state

    async def give_up(self, name, state):
        await original(self, name, State.DROPPED if state is State.UNKNOWN else state)

    patch.setattr(Participant, "_apply_state", give_up)


def promises_without_a_lock(patch) -> None:
    async def prepare(self, sender, request):
        key = participant.PROMISES + request.name.encode()
        promise = participant.Promise(sender, request.sites, request.changes, 0, versions=request.versions)
        if self._store.copy.get(participant.DECISIONS + request.name.encode()) is None:
            await self._store.change([Put(key, participant.encode(promise))])
        return Promised()

    patch.setattr(Participant, "prepare", prepare)


def commits_undecided_writes_of_a_previous_agent(patch) -> None:
    """Make a new agent commit its predecessor's undecided writes, as if all sites had promised them."""

    async def assume(_self, _write):
        return True

    patch.setattr(Decisions, "_was_committed", assume)


@pytest.mark.integration
@pytest.mark.parametrize(
    "mutant",
    sample(
        [
            writes_without_all_promises,
            notifies_before_deciding,
            forgets_a_decision_before_all_have_it,
            frees_its_keys_after_a_while,
            promises_without_a_lock,
            commits_undecided_writes_of_a_previous_agent,
        ],
        every=6,
    ),
    ids=lambda mutant: mutant.__name__,
)
def test_commit_protocol_mutant_is_detected(mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant(monkeypatch)
    assert_detected(simulate)
