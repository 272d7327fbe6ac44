"""State that every Raft member has in any role, and its pending output."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.raft.saved import Promise, Saved
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.replicated_log import Mark, ReplicatedLog
from gateway.cluster.consensus.strategy import NOBODY, Kind, NodeId, Ready, Record, RequestRejected
from gateway.core.errors import InvariantError


class Core:
    """A Raft member's term, vote, log and pending output."""

    def __init__(self, id: NodeId, saved: Saved, settings: Settings) -> None:  # noqa: A002 - the field name
        self.id: Final = id
        self.settings: Final = settings
        self.term = saved.term
        self.voted_for = saved.promise.voted_for
        self.is_quarantined = saved.promise.is_quarantined
        self.losses: Final = saved.promise.losses
        self.leader = NOBODY
        self.agenda: Final = Agenda[Mark]()
        self.log: Final = ReplicatedLog(saved.log, self.agenda, apply_bytes=settings.apply_bytes)
        self.voted_durably = 0  # newest term in which this member's vote for itself is durable
        self._is_state_new = False

    def reject(self, id: int, reason: str) -> None:  # noqa: A002
        """Report that request `id` was rejected."""
        self.agenda.events.append(RequestRejected(id, reason, self.leader))

    # Term and vote

    def set_state(self, term: int, voted_for: NodeId) -> None:
        """Set a new term, or record a vote in the current term."""
        if term < self.term:
            raise InvariantError(f"raft: term went backwards from {self.term} to {term}")
        self.term, self.voted_for = term, voted_for
        self._is_state_new = True

    def end_quarantine(self) -> None:
        """End the quarantine, because the log is complete again."""
        self.is_quarantined = False
        self._is_state_new = True

    def _state(self) -> Record:
        data = msgspec.msgpack.encode(Promise(self.voted_for, self.is_quarantined, self.losses))
        return Record(Kind.STATE, 0, self.term, data)

    def carry(self) -> tuple[Record, ...]:
        """Return the records to write at the start of a new log segment."""
        return (self._state(),)

    # Output

    def take_ready(self) -> Ready | None:
        """Return and clear all pending output, or return None if there is none."""
        if self._is_state_new:  # write it first: after a crash, no entry may be newer than the saved term
            self.agenda.records.insert(0, self._state())
            self._is_state_new = False
        committed = self.log.pop_committed()
        if self.agenda.is_empty() and not committed:
            return None
        own_vote = self.term if self.voted_for == self.id else 0
        return self.agenda.pop_ready(committed, Mark(self.log.view.last, own_vote))

    def on_persisted(self, ready_id: int) -> None:
        """Record that the `Ready` with `ready_id` and all earlier ones are durable."""
        for mark in self.agenda.on_persisted(ready_id):
            self.log.on_persisted(mark)
            self.voted_durably = max(self.voted_durably, mark.state)
