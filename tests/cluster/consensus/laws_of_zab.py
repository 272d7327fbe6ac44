"""What must always be true of Zab members: the claims of Junqueira, Reed and Serafini (2011), section 3."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Audit, NodeId, Ready, Record
from gateway.cluster.consensus.zab.messages import Ack, AckEpoch
from tests.cluster.consensus.laws import RaftLaws

COUNTER_MAX = 63  # small, so that epochs end


class ZabLaws(RaftLaws):
    """Histories are those of Raft: same place and epoch, same entry and the same before it.

    Besides: an epoch is accepted of one leader, nothing is broadcast in it before a quorum has its history,
    and identifiers of transactions rise.
    """

    def __init__(self, name: str, *, counter_max: int = COUNTER_MAX) -> None:
        super().__init__(name)
        self._counter_max = counter_max
        self._first: dict[int, int] = {}  # the entry that begins each epoch
        self._synced: dict[int, set[NodeId]] = {}  # who confirmed that entry
        self._begun: set[int] = set()  # epochs in which something was broadcast
        self._transactions: dict[int, tuple[int, int]] = {}  # by zxid: (entry, epoch)

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        if isinstance(message, AckEpoch) and message.is_promise:
            self._vote(node, to, message.epoch)
        elif isinstance(message, Ack) and not message.is_behind:
            first = self._first.get(message.epoch)
            if first is not None and message.index >= first:
                self._synced.setdefault(message.epoch, set()).add(node)

    def said(self, node: NodeId, ready: Ready, told: Audit) -> None:
        for record in ready.records:
            if record.kind <= ENTRY_KIND_MAX:
                self._number(record)
                leads = record.term == told.term and told.voted_for == node
                if leads and record.index > self._first[record.term]:
                    self._must_be_synced(node, record)
        super().said(node, ready, told)

    def _number(self, record: Record) -> None:
        """A zxid, made of epoch and counter, is used once."""
        counter = record.index - self._first.setdefault(record.term, record.index)
        zxid = record.term * (self._counter_max + 1) + counter
        place = (record.index, record.term)
        if self._transactions.setdefault(zxid, place) != place:
            raise self.broken(f"entries {self._transactions[zxid]} and {place} have the same zxid")

    def _must_be_synced(self, node: NodeId, record: Record) -> None:
        """Phase 3 begins once a quorum has acknowledged NEWLEADER."""
        if record.term in self._begun:
            return
        self._begun.add(record.term)
        synced = {node, *self._synced.get(record.term, ())}
        if not quorum.is_quorum(self._told[node].members, synced):  # those of before, if it changes them
            raise self.broken(
                f"member {node} broadcasts {record}, and only {sorted(synced)} are synchronised"
            )

    def look(self, node: NodeId, told: Audit) -> None:
        """Whom an epoch was accepted of may change once a quorum has accepted it of another one."""
        super().look(node, msgspec.structs.replace(told, voted_for=0))
