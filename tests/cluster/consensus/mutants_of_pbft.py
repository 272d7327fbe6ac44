"""PBFT mutants, each with one deliberate bug that a Byzantine member can exploit."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

import pytest

from gateway.cluster.consensus.pbft import changes, era, sizes
from gateway.cluster.consensus.pbft.authenticator import Authenticator
from gateway.cluster.consensus.pbft.checkpoints import Checkpoints
from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.era import Era
from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.pbft.messages import NULL, NewView, ViewChange
from gateway.cluster.consensus.pbft.pbft import Pbft
from gateway.cluster.consensus.pbft.saved import Saved
from gateway.cluster.consensus.pbft.slots import Slot, Slots
from gateway.cluster.consensus.pbft.views import Views
from gateway.cluster.consensus.strategy import Kind, Record
from tests.cluster.consensus import stories_of_pbft as stories
from tests.cluster.consensus.council import Council
from tests.simulation.liars import ToyKeys

Patch: TypeAlias = Callable[[pytest.MonkeyPatch], None]


def new_view_not_recomputed(patch: pytest.MonkeyPatch) -> None:
    """Make a backup trust the set O in a new-view instead of recomputing it."""
    original = Views.judge

    def believe(self: Views, message: NewView) -> changes.Beginning | None:
        beginning = self._compute(message.changes)
        if beginning is None or beginning.chosen == message.chosen:
            return original(self, message)
        return changes.Beginning(beginning.stable, beginning.proof, message.chosen)

    patch.setattr(Views, "judge", believe)


def lower_view_chosen(patch: pytest.MonkeyPatch) -> None:
    """Choose the older of two requests that were prepared in a slot."""

    def choose(slot: int, view_changes: Sequence[ViewChange], *, quorum: int, faults: int) -> bytes | None:
        claims = [claim for change in view_changes for claim in change.prepared if claim.slot == slot]
        return min(claims, key=lambda claim: claim.view).digest if claims else NULL

    patch.setattr(changes, "choose", choose)


def primary_prepares(patch: pytest.MonkeyPatch) -> None:
    """Count the primary's prepare in addition to its pre-prepare."""

    def is_prepared(self: Slot, primary: int, quorum: int) -> bool:
        return self.is_taken and list(self.prepares.values()).count(self.digest) >= quorum - 1

    patch.setattr(Slot, "is_prepared", is_prepared)


def quorum_of_the_paper(patch: pytest.MonkeyPatch) -> None:
    """Use a quorum of 2f + 1 regardless of n."""
    patch.setattr(sizes, "quorum_of", lambda members: 2 * sizes.faults_of(members) + 1)


def checkpoint_too_soon(patch: pytest.MonkeyPatch) -> None:
    """Treat a checkpoint as stable once f + 1 members report it."""
    original_init = Checkpoints.__init__

    def begin_with_less(
        self: Checkpoints, members: Sequence[int], quorum: int, keys: Keys, *, origin: int
    ) -> None:
        original_init(self, members, sizes.faults_of(len(members)) + 1, keys, origin=origin)

    patch.setattr(Checkpoints, "__init__", begin_with_less)


def no_high_watermark(patch: pytest.MonkeyPatch) -> None:
    """Let a primary use any sequence number."""
    patch.setattr(Slots, "is_within", lambda self, number: number > self.stable)


def one_key_for_all(patch: pytest.MonkeyPatch) -> None:
    """Share one key among all members, so that any member can impersonate any other."""
    patch.setattr(ToyKeys, "_secret", staticmethod(lambda node, other: b"shared"))


def timestamps_not_checked(patch: pytest.MonkeyPatch) -> None:
    """Execute a request again when a primary proposes it again."""
    patch.setattr(Clients, "is_done", lambda self, client, timestamp: False)


def nobody_vouches(patch: pytest.MonkeyPatch) -> None:
    """Let a new view accept a prepared claim from a single member (omit condition A2)."""
    choose = changes.choose

    def believe(slot: int, view_changes: Sequence[ViewChange], *, quorum: int, faults: int) -> bytes | None:
        return choose(slot, view_changes, quorum=quorum, faults=0 * faults)

    patch.setattr(changes, "choose", believe)


def any_snapshot(patch: pytest.MonkeyPatch) -> None:
    """Let a lagging member accept any snapshot."""
    patch.setattr(Pbft, "is_vouched", lambda self, index, digest: index > self._reached.executed)


def said_before_durable(patch: pytest.MonkeyPatch) -> None:
    """Send votes before they are durable."""
    patch.setattr(Authenticator, "promise", Authenticator.say)


def gives_up_alone(patch: pytest.MonkeyPatch) -> None:
    """Leave a view as soon as the member's own timeout expires, as in the papers."""
    patch.setattr(Era, "_wish", Era.want_view)


def new_view_forgotten(patch: pytest.MonkeyPatch) -> None:
    """Drop the new-view record on restart, so that it cannot be forwarded to other members."""
    add = Saved.add

    def add_others(self: Saved, record: Record) -> None:
        if record.kind != Kind.VIEW:
            add(self, record)

    patch.setattr(Saved, "add", add_others)


def eras_mixed(patch: pytest.MonkeyPatch) -> None:
    """Accept messages from other eras."""
    patch.setattr(era, "_OF_ONE_VIEW", ())


def era_left_alone(patch: pytest.MonkeyPatch) -> None:
    """Start the next era as soon as the member has the final state, even if no quorum has it."""
    patch.setattr(Era, "has_ended", lambda self: self.keeping.kept >= self._reached.executed)


class Mutant(NamedTuple):
    """A deliberate bug and the scenario that exposes it."""

    patch: Patch
    story: Callable[[], Council]


MUTANTS = (
    Mutant(new_view_not_recomputed, stories.a_new_primary_forgets_what_was_decided),
    Mutant(lower_view_chosen, stories.the_newer_of_two_prepared_requests_is_the_one),
    Mutant(primary_prepares, stories.a_primary_is_no_backup_of_itself),
    Mutant(quorum_of_the_paper, stories.two_halves_are_told_different_things),
    Mutant(quorum_of_the_paper, stories.two_halves_of_six_are_told_different_things),
    Mutant(checkpoint_too_soon, stories.one_honest_member_and_a_liar_have_a_checkpoint),
    Mutant(no_high_watermark, stories.a_primary_uses_up_all_numbers),
    Mutant(one_key_for_all, stories.a_liar_speaks_for_everybody),
    Mutant(timestamps_not_checked, stories.a_request_is_proposed_twice),
    Mutant(nobody_vouches, stories.a_liar_makes_up_what_was_prepared),
    Mutant(any_snapshot, stories.a_liar_has_another_state),
    Mutant(said_before_durable, stories.a_member_loses_power_before_it_has_written),
    Mutant(gives_up_alone, stories.a_member_that_lost_patience_alone_votes_again),
    Mutant(new_view_forgotten, stories.a_member_that_missed_a_view_change_votes_again),
    Mutant(eras_mixed, stories.a_decision_above_the_last_slot_of_an_era_is_void),
    Mutant(era_left_alone, stories.whoever_ends_an_era_first_helps_the_others_to_do_so),
)
