"""What must always be true of honest PBFT members, whatever the others do."""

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
from tests.cluster.consensus.laws import Laws

WINDOW = 16  # slots above a stable checkpoint, in simulations


class PbftLaws(Laws):
    """No two honest members carry out different things in one slot, and nothing that no client signed."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.liars: frozenset[NodeId] = frozenset()  # nothing is expected of them
        self.made: dict[int, set[bytes]] = {}  # the text of every signature, by who really made it
        self.eras: dict[int, tuple[NodeId, ...]] = {}  # who takes part, as some honest member knows
        self._reached: dict[NodeId, int] = {}  # the last slot that an honest member ever carried out
        self._done: dict[
            NodeId, set[tuple[int, int]]
        ] = {}  # requests that a member carried out, since it began

        self._slots: dict[tuple[int, int], int] = {}  # where each request was carried out, by whomever
        self._words: dict[tuple[NodeId, str, int, int], bytes] = {}  # digests: who, what, view, slot
        self._left: dict[NodeId, int] = {}  # the view that an honest member waited for last
        self.is_said: Callable[[NodeId, NodeId, Sealed], bool] = lambda *_: True  # by its sender, truly

    def sent(self, node: NodeId, to: NodeId, message: Any) -> None:
        """An honest member never says two things of one place, nor votes in a view that it left."""
        if node in self.liars or not isinstance(message, Sealed) or not self.is_said(node, to, message):
            return
        plain = DECODER.decode(message.body)
        if isinstance(plain, ViewChange):
            left = self._left.get(node, 0)
            for claim in plain.prepared:  # a crash may have kept the commit back; now all know of it
                if claim.view >= left:
                    self._words.setdefault((node, "Commit", claim.view, claim.slot), claim.digest)
            self._left[node] = max(plain.view, left)
        elif isinstance(plain, PrePrepare | Prepare | Commit):
            place = (node, type(plain).__name__, plain.view, plain.slot)
            if place not in self._words and plain.view < self._left.get(node, 0):
                raise self.broken(f"member {node} left for view {self._left[node]}, and says {plain}")
            if self._words.setdefault(place, plain.digest) != plain.digest:
                raise self.broken(f"member {node} says {plain}, and said {self._words[place].hex()} there")

    def began(self, node: NodeId, snapshot: Snapshot | None) -> None:
        super().began(node, snapshot)
        self._done[node] = set()

    def said(self, node: NodeId, ready: Ready, told: Audit) -> None:
        if node not in self.liars:
            super().said(node, ready, told)
            for entry in ready.committed:
                self._check(node, entry)

    def _check(self, node: NodeId, entry: Record) -> None:
        for request in decode_batch(entry.data).requests:
            self._check_request(node, request)
            name = (request.client, request.timestamp)
            if self._slots.setdefault(name, entry.index) != entry.index:
                raise self.broken(
                    f"member {node} carries out request {name[1]} of client {name[0]} in slot {entry.index},"
                    f" and it was carried out in slot {self._slots[name]}"
                )

    def _check_request(self, node: NodeId, request: Request) -> None:
        name = (request.client, request.timestamp)
        if signed_part(request) not in self.made.get(request.client, ()):
            raise self.broken(f"member {node} carries out what client {name[0]} never signed: {request}")
        if name in self._done.setdefault(node, set()):
            raise self.broken(f"member {node} carries out request {name[1]} of client {name[0]} again")
        self._done[node].add(name)

    def look(self, node: NodeId, told: Audit) -> None:
        if node in self.liars:
            return
        super().look(node, told)
        era = era_of(told.term)
        if self.eras.setdefault(era, told.members.voters) != told.members.voters:
            raise self.broken(
                f"member {node} knows {told.members.voters} in era {era}, others know {self.eras[era]}"
            )
        self._reached[node] = max(told.committed, self._reached.get(node, 0))
        holders = sum(reached >= told.durable for reached in self._reached.values())
        if told.durable and holders <= sizes.faults_of(len(told.members.voters)):
            raise self.broken(
                f"member {node} forgets slots up to {told.durable}, {holders} honest members carried them out"
            )
        if told.last > max(told.durable + WINDOW, told.committed):  # a state may come before its proof
            raise self.broken(f"member {node} has taken slot {told.last} above checkpoint {told.durable}")
