"""What every Raft member has, whatever its role, and what it wants done next."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.raft.saved import Promise, Saved
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.replicated_log import Mark, ReplicatedLog
from gateway.cluster.consensus.strategy import NOBODY, Kind, NodeId, Ready, Record, Refused
from gateway.core.errors import InvariantError


class Core:
    """Term and vote, the log, and what is to be done."""

    def __init__(self, id: NodeId, saved: Saved, settings: Settings) -> None:  # noqa: A002 - the field's word
        self.id: Final = id
        self.settings: Final = settings
        self.term = saved.term
        self.voted_for = saved.promise.voted_for
        self.is_quarantined = saved.promise.is_quarantined
        self.losses: Final = saved.promise.losses
        self.leader = NOBODY
        self.agenda: Final = Agenda[Mark]()
        self.log: Final = ReplicatedLog(saved.log, self.agenda, apply_bytes=settings.apply_bytes)
        self.voted_durably = 0  # the newest term in which our vote for ourselves is durable
        self._is_state_new = False

    def refuse(self, id: int, reason: str) -> None:  # noqa: A002
        """Tell who asked that it did not happen."""
        self.agenda.events.append(Refused(id, reason, self.leader))

    # Term and vote

    def set_state(self, term: int, voted_for: NodeId) -> None:
        """A new term, or a vote in this one."""
        if term < self.term:
            raise InvariantError(f"raft: term {term} after {self.term}")
        self.term, self.voted_for = term, voted_for
        self._is_state_new = True

    def heal(self) -> None:
        """The log is complete again."""
        self.is_quarantined = False
        self._is_state_new = True

    def _state(self) -> Record:
        data = msgspec.msgpack.encode(Promise(self.voted_for, self.is_quarantined, self.losses))
        return Record(Kind.STATE, 0, self.term, data)

    def carry(self) -> tuple[Record, ...]:
        """For the start of a segment."""
        return (self._state(),)

    # What to do

    def take(self) -> Ready | None:
        """Everything there is to do; None for nothing."""
        if self._is_state_new:  # in front: an entry of a term without the term would be a lie after a crash
            self.agenda.records.insert(0, self._state())
            self._is_state_new = False
        committed = self.log.take_committed()
        if self.agenda.is_empty() and not committed:
            return None
        own_vote = self.term if self.voted_for == self.id else 0
        return self.agenda.take(committed, Mark(self.log.view.last, own_vote))

    def persisted(self, ready_id: int) -> None:
        """That one and all before it are durable."""
        for mark in self.agenda.persisted(ready_id):
            self.log.persisted(mark)
            self.voted_durably = max(self.voted_durably, mark.state)
