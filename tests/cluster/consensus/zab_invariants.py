"""Invariants of Zab members, from Junqueira, Reed and Serafini (2011), section 3."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Audit, NodeId, Ready, Record
from gateway.cluster.consensus.zab.messages import Ack, AckEpoch
from tests.cluster.consensus.invariants import RaftInvariants

COUNTER_MAX = 63  # small, so that epochs run out of counter values


class ZabInvariants(RaftInvariants):
    """Checks Raft's log matching on Zab histories, with epochs in place of terms.

    In addition, an epoch is accepted from only one leader, nothing is broadcast in an epoch before a quorum
    has its history, and transaction IDs increase.
    """

    def __init__(self, name: str, *, counter_max: int = COUNTER_MAX) -> None:
        super().__init__(name)
        self._counter_max = counter_max
        self._first: dict[int, int] = {}  # index of the first entry of each epoch
        self._synced: dict[int, set[NodeId]] = {}  # members that acknowledged that entry
        self._begun: set[int] = set()  # epochs in which something was broadcast
        self._transactions: dict[int, tuple[int, int]] = {}  # by zxid: (index, epoch)

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        if isinstance(message, AckEpoch) and message.is_promise:
            self._vote(node, to, message.epoch)
        elif isinstance(message, Ack) and not message.is_behind:
            first = self._first.get(message.epoch)
            if first is not None and message.index >= first:
                self._synced.setdefault(message.epoch, set()).add(node)

    def on_ready(self, node: NodeId, ready: Ready, audit: Audit) -> None:
        for record in ready.records:
            if record.kind <= ENTRY_KIND_MAX:
                self._number(record)
                leads = record.term == audit.term and audit.voted_for == node
                if leads and record.index > self._first[record.term]:
                    self._must_be_synced(node, record)
        super().on_ready(node, ready, audit)

    def _number(self, record: Record) -> None:
        """Check that each zxid (epoch and counter) is used only once."""
        counter = record.index - self._first.setdefault(record.term, record.index)
        zxid = record.term * (self._counter_max + 1) + counter
        position = (record.index, record.term)
        if self._transactions.setdefault(zxid, position) != position:
            raise self.violation(f"entries {self._transactions[zxid]} and {position} have the same zxid")

    def _must_be_synced(self, node: NodeId, record: Record) -> None:
        """Check that phase 3 begins only after a quorum has acknowledged NEWLEADER."""
        if record.term in self._begun:
            return
        self._begun.add(record.term)
        synced = {node, *self._synced.get(record.term, ())}
        # the old membership, if this entry changes it
        if not quorum.is_quorum(self._audits[node].members, synced):
            raise self.violation(
                f"member {node} broadcasts {record}, and only {sorted(synced)} are synchronised"
            )

    def check_state(self, node: NodeId, audit: Audit) -> None:
        """Check the state without the vote: an epoch's leader may change once a quorum has accepted another
        one.
        """
        super().check_state(node, msgspec.structs.replace(audit, voted_for=0))
