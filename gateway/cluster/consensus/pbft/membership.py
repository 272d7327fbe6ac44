"""Who takes part from when on: a part of the state, equal on every member.

The papers have no change of members. Here each says in a request of its own whom it would take in or out, and
the slot in which a quorum agrees is the last one of an era. Two quorums share an honest member, so no two
changes can be agreed on for one slot; and f liars are neither a quorum nor can they hinder one.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.messages import Request
from gateway.cluster.consensus.strategy import NodeId

OPINIONS_MAX: Final = 16  # of a member; the oldest are forgotten


class MembershipState(msgspec.Struct, array_like=True):
    """Of the members, as a snapshot keeps it."""

    era: int = 0  # so many changes there were
    origin: int = 0  # the slot behind which this one began, where there was a change
    opinions: dict[NodeId, dict[NodeId, bool]] = msgspec.field(default_factory=dict)  # whose → of whom
    gone: list[NodeId] = msgspec.field(default_factory=list)  # numbers that are never used again

    def opinion(self, whose: NodeId, of: NodeId) -> bool | None:
        """Whether he should take part; None where nothing was said."""
        return self.opinions.get(whose, {}).get(of)

    def agree(self, requests: Iterable[Request], voters: tuple[NodeId, ...], slot: int) -> tuple[NodeId, ...]:
        """The voters behind this slot, which had these requests."""
        for request in requests:
            if request.client in voters:
                self._note(request)
        for node in sorted({node for opinions in self.opinions.values() for node in opinions}):
            takes_part = node not in voters
            agreed = sum(self.opinion(voter, node) is takes_part for voter in voters)
            after = tuple(sorted({*voters, node} if takes_part else set(voters) - {node}))
            if agreed >= sizes.quorum_of(len(voters)) and not sizes.problem_of(len(after)):
                self._change(node, slot, takes_part=takes_part)
                return after
        return voters

    def _note(self, request: Request) -> None:
        for opinion in request.opinions:
            if opinion.member not in self.gone:
                known = self.opinions.setdefault(request.client, {})
                known.pop(opinion.member, None)
                known[opinion.member] = opinion.takes_part
                if len(known) > OPINIONS_MAX:
                    del known[next(iter(known))]

    def _change(self, node: NodeId, slot: int, *, takes_part: bool) -> None:
        self.era += 1
        self.origin = slot
        for opinions in self.opinions.values():
            opinions.pop(node, None)
        if not takes_part:
            self.opinions.pop(node, None)
            self.gone.append(node)
