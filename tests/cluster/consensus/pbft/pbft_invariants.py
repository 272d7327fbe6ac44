"""Invariants of honest PBFT members, regardless of what faulty members do."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.messages import (
    DECODER,
    Commit,
    Prepare,
    PrePrepare,
    Request,
    Sealed,
    ViewChange,
    decode_batch,
    signed_part,
)
from gateway.cluster.consensus.pbft.views import era_of
from gateway.cluster.consensus.strategy import Audit, NodeId, Ready, Record, Snapshot
from tests.cluster.consensus.invariants import Invariants

WINDOW = 16  # slots above a stable checkpoint, in simulations


class PbftInvariants(Invariants):
    """Checks that honest members execute the same batch in each slot, and only requests
    signed by a client.
    """

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.liars: frozenset[NodeId] = frozenset()  # Byzantine members, which are not checked
        self.made: dict[int, set[bytes]] = {}  # signed payloads, by their real signer
        self.eras: dict[int, tuple[NodeId, ...]] = {}  # voters of each era, as known to some honest member
        self._reached: dict[NodeId, int] = {}  # highest slot that each honest member has ever executed
        self._done: dict[
            NodeId, set[tuple[int, int]]
        ] = {}  # requests that each member has executed since it started

        self._slots: dict[tuple[int, int], int] = {}  # slot in which each request was executed
        # digest by (member, message type, view, slot)
        self._digests: dict[tuple[NodeId, str, int, int], bytes] = {}
        self._left: dict[NodeId, int] = {}  # latest view that each honest member asked to change to
        # whether it really comes from its sender
        self.is_authentic: Callable[[NodeId, NodeId, Sealed], bool] = lambda *_: True

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        """Check that an honest member never equivocates about a slot or votes in a view that it has left."""
        if node in self.liars or not isinstance(message, Sealed) or not self.is_authentic(node, to, message):
            return
        decoded = DECODER.decode(message.body)
        if isinstance(decoded, ViewChange):
            left = self._left.get(node, 0)
            for claim in decoded.prepared:  # a crash may have suppressed the commit; the claim reveals it
                if claim.view >= left:
                    self._digests.setdefault((node, "Commit", claim.view, claim.slot), claim.digest)
            self._left[node] = max(decoded.view, left)
        elif isinstance(decoded, PrePrepare | Prepare | Commit):
            key = (node, type(decoded).__name__, decoded.view, decoded.slot)
            if key not in self._digests and decoded.view < self._left.get(node, 0):
                raise self.violation(f"member {node} left for view {self._left[node]}, and says {decoded}")
            if self._digests.setdefault(key, decoded.digest) != decoded.digest:
                raise self.violation(
                    f"member {node} sends {decoded}, but sent {self._digests[key].hex()} there"
                )

    def on_started(self, node: NodeId, snapshot: Snapshot | None) -> None:
        super().on_started(node, snapshot)
        self._done[node] = set()

    def on_ready(self, node: NodeId, ready: Ready, audit: Audit) -> None:
        if node not in self.liars:
            super().on_ready(node, ready, audit)
            for entry in ready.committed:
                self._check(node, entry)

    def _check(self, node: NodeId, entry: Record) -> None:
        for request in decode_batch(entry.data).requests:
            self._check_request(node, request)
            name = (request.client, request.timestamp)
            if self._slots.setdefault(name, entry.index) != entry.index:
                raise self.violation(
                    f"member {node} carries out request {name[1]} of client {name[0]} in slot {entry.index},"
                    f" and it was carried out in slot {self._slots[name]}"
                )

    def _check_request(self, node: NodeId, request: Request) -> None:
        name = (request.client, request.timestamp)
        if signed_part(request) not in self.made.get(request.client, ()):
            raise self.violation(f"member {node} carries out what client {name[0]} never signed: {request}")
        if name in self._done.setdefault(node, set()):
            raise self.violation(f"member {node} carries out request {name[1]} of client {name[0]} again")
        self._done[node].add(name)

    def check_state(self, node: NodeId, audit: Audit) -> None:
        if node in self.liars:
            return
        super().check_state(node, audit)
        era = era_of(audit.term)
        if self.eras.setdefault(era, audit.members.voters) != audit.members.voters:
            raise self.violation(
                f"member {node} knows {audit.members.voters} in era {era}, others know {self.eras[era]}"
            )
        self._reached[node] = max(audit.committed, self._reached.get(node, 0))
        holders = sum(reached >= audit.durable for reached in self._reached.values())
        if audit.durable and holders <= sizes.max_faulty_of(len(audit.members.voters)):
            raise self.violation(
                f"member {node} forgets slots up to {audit.durable}, {holders} honest members carried "
                "them out"
            )
        # a snapshot may arrive before its proof
        if audit.last > max(audit.durable + WINDOW, audit.committed):
            raise self.violation(
                f"member {node} has taken slot {audit.last} above checkpoint {audit.durable}"
            )
