"""The three phases of section 4.2: pre-prepare, prepare, commit; each vote is durable before it is cast."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft import saved
from gateway.cluster.consensus.pbft.authenticator import Authenticator
from gateway.cluster.consensus.pbft.messages import (
    Claim,
    Commit,
    Done,
    GotBatch,
    Prepare,
    PrePrepare,
    WantBatch,
    digest_of,
)
from gateway.cluster.consensus.pbft.slots import Slot, Slots
from gateway.cluster.consensus.pbft.views import Views
from gateway.cluster.consensus.strategy import Kind, NodeId, Record

RESENT_MAX: Final = 32  # slots at once, to a member that misses something
RESENT_BYTES: Final = 1 << 20


class Agreement:
    """On a digest for each slot."""

    def __init__(
        self,
        member: NodeId,
        slots: Slots,
        views: Views,
        authenticator: Authenticator,
        agenda: Agenda[Any],
        judge: Callable[[bytes], bool],
    ) -> None:
        """`judge(batch)`: whether a primary may propose it."""
        self.slots: Final = slots
        self.fresh: list[Claim] = []  # our commits that are not durable yet
        self._member: Final = member
        self._views: Final = views
        self._authenticator: Final = authenticator
        self._agenda: Final = agenda
        self._judge: Final = judge
        self._has_vote: Final = member in views.members
        for slot in slots.above(slots.stable):  # what we said before a restart holds
            if slot.prepared is not None:
                slot.commits[member] = slot.prepared
            if slot.view == views.view:
                slot.prepares[member] = slot.digest
                slots.last = max(slots.last, slot.number)

    def step(self, sender: NodeId, message: Any) -> None:
        """One of the messages below."""
        self._HANDLERS[type(message)](self, sender, message)

    # Pre-prepare

    def propose(self, number: int, batch: bytes) -> None:
        """As the primary of this view."""
        slot = self.slots.at(number)
        digest = digest_of(batch)
        slot.propose(self._views.view, digest)
        slot.batches[digest] = batch
        self._take(slot)
        self._authenticator.promise(PrePrepare(slot.view, number, digest, batch))

    def on_pre_prepare(self, sender: NodeId, message: PrePrepare) -> None:
        """A backup accepts it under the four conditions of section 4.2."""
        views = self._views
        if (
            not views.is_active
            or message.view != views.view
            or sender != views.primary()
            or not self.slots.is_within(message.slot)
            or message.digest != digest_of(message.batch)
        ):
            return
        slot = self.slots.at(message.slot)
        if slot.view != message.view:
            if not self._judge(message.batch):
                return
            slot.propose(message.view, message.digest)
        elif slot.digest != message.digest or slot.is_taken:
            return  # it has accepted one "for view v and sequence number n containing a different digest"
        slot.batches[message.digest] = message.batch
        self._take(slot)

    def begin(self, first: int, chosen: Sequence[bytes]) -> None:
        """A new view: its primary has pre-prepared these, all at once."""
        slots = self.slots
        for slot in slots.above(slots.stable):
            slot.prepares.clear()
        slots.last = max(slots.stable, first + len(chosen) - 1)
        for number, digest in enumerate(chosen, first):
            if number > slots.stable:
                slot = slots.at(number)
                slot.propose(self._views.view, digest)
                if digest in slot.batches:
                    self._take(slot)

    def recall(self, first: int, chosen: Sequence[bytes]) -> None:
        """A restart in this view: what it began with, its primary can still not change."""
        for number, digest in enumerate(chosen, first):
            if number > self.slots.stable and self.slots.at(number).view < self._views.view:
                self.slots.at(number).propose(self._views.view, digest)
                self.slots.last = max(self.slots.last, number)

    def _take(self, slot: Slot) -> None:
        claim = Claim(slot.number, slot.view, slot.digest)
        if slot.digest in slot.seen:  # then the batch is in our log
            self._agenda.records.append(saved.seen(claim))
        else:
            batch = slot.batches[slot.digest]
            self._agenda.records.append(Record(Kind.BATCH, slot.number, slot.view, batch))
        slot.take()
        self.slots.last = max(self.slots.last, slot.number)
        if self._has_vote and self._member != self._views.primary():
            slot.prepares[self._member] = slot.digest
            self._authenticator.promise(Prepare(slot.view, slot.number, slot.digest))
        self._advance(slot)

    # Prepare and commit

    def on_prepare(self, sender: NodeId, message: Prepare) -> None:
        """The first one of each member counts."""
        views = self._views
        if views.is_active and message.view == views.view and self.slots.is_within(message.slot):
            slot = self.slots.at(message.slot)
            slot.prepares.setdefault(sender, message.digest)
            self._advance(slot)

    def _advance(self, slot: Slot) -> None:
        views = self._views
        claim = Claim(slot.number, slot.view, slot.digest)
        if (
            self._has_vote
            and views.is_active
            and slot.view == views.view
            and slot.prepared != claim
            and slot.is_prepared(views.primary(), views.quorum)
        ):
            slot.prepared = claim
            self._agenda.records.append(saved.prepared(claim))
            self._authenticator.promise(Commit(claim.view, claim.slot, claim.digest))
            self.fresh.append(claim)

    def on_commit(self, sender: NodeId, message: Commit) -> None:
        """Of any view: a quorum of them proves what was decided, to whoever missed that view too."""
        if self.slots.is_within(message.slot):
            self._count(sender, Claim(message.slot, message.view, message.digest))

    def persisted(self, claims: Sequence[Claim]) -> None:
        """Our own commits count from now on."""
        for claim in claims:
            if self.slots.is_within(claim.slot):
                self._count(self._member, claim)

    def _count(self, member: NodeId, claim: Claim) -> None:
        commits = self.slots.at(claim.slot).commits
        known = commits.get(member)
        if known is None or known.view < claim.view:
            commits[member] = claim

    def decided(self, number: int) -> bytes | None:
        """The batch of that slot, to be carried out now; None while it is not decided, or not here."""
        slot = self.slots.get(number)
        if slot is None:
            return None
        digest = slot.decided(self._views.quorum, self._views.faults)
        if digest is None or digest not in slot.batches:
            return None
        slot.done[self._member] = digest
        return slot.batches[digest]

    def on_done(self, sender: NodeId, message: Done) -> None:
        """The first word of each member counts."""
        if self.slots.is_within(message.slot):
            self.slots.at(message.slot).done.setdefault(sender, message.digest)

    # What got lost

    def missing(self) -> WantBatch | None:
        """The first batch of which we know the digest only."""
        for slot in self.slots.above(self.slots.stable):
            digest = slot.decided(self._views.quorum, self._views.faults)
            if digest is None and slot.view == self._views.view:
                digest = slot.digest
            if digest is not None and digest not in slot.batches:
                return WantBatch(slot.number, digest)
        return None

    def on_want_batch(self, sender: NodeId, message: WantBatch) -> None:
        """Whoever has it helps."""
        slot = self.slots.get(message.slot)
        batch = None if slot is None else slot.batches.get(message.digest)
        if batch is not None:
            self._authenticator.say(GotBatch(message.slot, batch), sender)

    def on_got_batch(self, sender: NodeId, message: GotBatch) -> None:  # noqa: ARG002 - one shape for all
        """Taken where its digest is what we miss."""
        slot = self.slots.get(message.slot)
        if slot is None:
            return
        digest = digest_of(message.batch)
        views = self._views
        if digest in slot.batches or digest not in {slot.digest, slot.decided(views.quorum, views.faults)}:
            return
        slot.batches[digest] = message.batch
        if slot.digest == digest and slot.view == self._views.view and self._views.is_active:
            self._take(slot)

    def resend(self, to: NodeId, after: int) -> None:
        """What we said of the next slots, to a member that does not get on; or say soon: it may be new."""
        views, size = self._views, 0
        for slot in self.slots.above(after):
            if slot.number > after + RESENT_MAX or size > RESENT_BYTES:
                return
            if views.is_active and slot.view == views.view and slot.is_taken:
                if self._member == views.primary():
                    batch = slot.batches[slot.digest]
                    size += len(batch)
                    self._authenticator.promise(PrePrepare(slot.view, slot.number, slot.digest, batch), to)
                else:
                    self._authenticator.promise(Prepare(slot.view, slot.number, slot.digest), to)
            if (done := slot.done.get(self._member)) is not None:
                self._authenticator.promise(Done(slot.number, done), to)
            if (claim := slot.commits.get(self._member)) is not None:
                self._authenticator.promise(Commit(claim.view, claim.slot, claim.digest), to)

    _HANDLERS: Final[dict[type, Callable[[Any, NodeId, Any], None]]] = {
        PrePrepare: on_pre_prepare,
        Prepare: on_prepare,
        Commit: on_commit,
        Done: on_done,
        WantBatch: on_want_batch,
        GotBatch: on_got_batch,
    }
