"""Mutants of Paxos and Zab members, each of which replaces one decision; see `mutants`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec
import pytest

from gateway.cluster.algorithms.paxos import PaxosAlgorithm
from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.paxos import messages as paxos
from gateway.cluster.consensus.paxos.leader import Leader as Proposer
from gateway.cluster.consensus.paxos.multi import MultiPaxos
from gateway.cluster.consensus.paxos.slots import SlotMemberships
from gateway.cluster.consensus.replicated_log import RecoveredLog, ReplicatedLog
from gateway.cluster.consensus.strategy import Members, NodeId, Record, Snapshot
from gateway.cluster.consensus.zab import messages as zab
from gateway.cluster.consensus.zab.leader import Leader as Primary
from gateway.cluster.consensus.zab.zab import Zab
from tests.simulation.mutants import Mutant

Patch = pytest.MonkeyPatch


def _send_before_durable(patch: Patch, kind: type) -> None:
    promise = Agenda.send_when_durable

    def hasty(self: Agenda[Any], to: NodeId, message: Any) -> None:
        (self.send if isinstance(message, kind) else lambda *args: promise(self, *args))(to, message)

    patch.setattr(Agenda, "send_when_durable", hasty)


# Paxos


def promises_before_it_is_durable(patch: Patch) -> None:
    """2.5: an acceptor records its intended response in stable storage before actually sending it."""
    _send_before_durable(patch, paxos.Promise)


def continues_with_lower_proposal(patch: Patch) -> None:
    """P2c."""

    def find(self: Proposer, record: Record) -> None:
        existing = self._recovered.get(record.index)
        if existing is None or record.term < existing.term:
            self._recovered[record.index] = record

    patch.setattr(Proposer, "_keep_highest", find)


def applies_past_a_gap(patch: Patch) -> None:
    """3: commands are executed in order."""

    def learn(self: MultiPaxos, message: paxos.Accept) -> None:
        self._slots.committed = max(self._slots.committed, min(message.committed, self._slots.last))

    def take_committed(self: MultiPaxos) -> tuple[Record, ...]:
        records = [self._slots.get(slot) for slot in range(self._delivered + 1, self._slots.committed + 1)]
        self._delivered = self._slots.committed
        return tuple(record for record in records if record is not None)

    patch.setattr(MultiPaxos, "_learn", learn)
    patch.setattr(MultiPaxos, "_pop_committed", take_committed)


def changes_members_at_once(patch: Patch) -> None:
    """3: the state after slot s - alpha determines the members of slot s, so that all proposers know them."""

    def decide(self: SlotMemberships, record: Record) -> None:
        self._changes.append((record.index + 1, msgspec.msgpack.decode(record.data, type=Members)))

    patch.setattr(SlotMemberships, "decide", decide)


def uses_a_ballot_before_it_is_durable(patch: Patch) -> None:
    """2.5: a proposer remembers in stable storage the highest-numbered proposal it has tried to issue."""
    _send_before_durable(patch, paxos.Prepare)


def loses_acceptor_state(patch: Patch) -> None:
    """2.5: stable storage, preserved during failures."""
    patch.setattr(PaxosAlgorithm, "quarantine", lambda self, promise: promise)


# Zab


def acknowledges_newleader_before_it_is_durable(patch: Patch) -> None:
    """Step f.2.1: a follower accepts the history, and acknowledges after that."""
    _send_before_durable(patch, zab.Ack)


def omits_proposals_during_sync(patch: Patch) -> None:
    """A follower is assumed to be in sync as soon as its ACK-E arrives."""
    acknowledged = Primary.on_ack_epoch

    def hasty(self: Primary, sender: NodeId, ack: zab.AckEpoch, now_ns: int) -> None:
        acknowledged(self, sender, ack, now_ns)
        if self.is_established:
            follower, last = self._followers[sender], self._log_state.view.last
            follower.next, follower.match = last + 1, last

    patch.setattr(Primary, "on_ack_epoch", hasty)


def truncates_history_off_by_one(patch: Patch) -> None:
    """TRUNC to the first transaction that differs, not to the last that is equal."""

    def take(self: ReplicatedLog, entries: Sequence[Record]) -> None:
        for position, entry in enumerate(entries):
            existing = self.view.term_of(entry.index)
            if existing == entry.term:
                continue
            if existing is not None:
                self.truncate(entry.index + 1)
                self.append(entries[position + 1 :])
            else:
                self.append(entries[position:])
            return

    patch.setattr(ReplicatedLog, "merge", take)


def keeps_log_replaced_by_snapshot(patch: Patch) -> None:
    """After an interrupted SNAP, the old log is still present and must be discarded."""
    settle = RecoveredLog.apply_snapshot

    def keep(self: RecoveredLog, snapshot: Snapshot) -> None:
        settle(self, snapshot)
        self.is_superseded = False

    patch.setattr(RecoveredLog, "apply_snapshot", keep)


def counts_beyond_its_epoch(patch: Patch) -> None:
    """The counter of a zxid overflows into the epoch."""
    patch.setattr(Primary, "_is_used_up", lambda self: False)


def counts_an_epoch_without_its_history(patch: Patch) -> None:
    """currentEpoch is written before the history of that epoch is durable."""

    def look(self: Zab, now_ns: int) -> None:
        before(self, now_ns)
        election = self._election
        if election is not None:
            vote = msgspec.structs.replace(election._initial_vote, epoch=self._accepted)
            election._initial_vote = vote  # type: ignore[misc]  # that is the mutation
            election._change_vote(vote)

    before = Zab._start_election
    patch.setattr(Zab, "_start_election", look)
    patch.setattr(Primary, "_has_newer_history", lambda self, ack: False)


OF_PAXOS = (
    Mutant(promises_before_it_is_durable, "paxos-a-promise-is-on-disk-before-it-is-given"),
    Mutant(continues_with_lower_proposal, "paxos-the-highest-proposal-goes-on"),
    Mutant(applies_past_a_gap, "paxos-nobody-passes-over-a-gap"),
    Mutant(changes_members_at_once, "paxos-new-members-hold-a-window-later"),
    Mutant(uses_a_ballot_before_it_is_durable, "paxos-a-ballot-is-never-used-twice"),
    Mutant(loses_acceptor_state, "paxos-who-lost-his-disk-is-somebody-else"),
)
OF_ZAB = (
    Mutant(acknowledges_newleader_before_it_is_durable, "zab-newleader-is-acknowledged-once-it-is-on-disk"),
    Mutant(omits_proposals_during_sync, "zab-what-was-proposed-meanwhile-is-sent-too"),
    Mutant(truncates_history_off_by_one, "zab-a-history-is-cut-where-it-differs"),
    Mutant(keeps_log_replaced_by_snapshot, "zab-a-snapshot-ends-the-history-before-it"),
    Mutant(counts_beyond_its_epoch, "zab-an-epoch-ends-before-its-numbers-do"),
    Mutant(counts_an_epoch_without_its_history, "zab-an-epoch-counts-with-its-history"),
)
