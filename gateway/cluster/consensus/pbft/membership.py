"""PBFT membership changes. Part of the replicated state.

The papers do not cover membership changes. Here each member submits a request with its votes to add or remove
members, and the slot in which a quorum agrees is the last one of an era. Two quorums share an honest member,
so only one change can be agreed per slot. The f faulty members can neither form a quorum nor block one.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.cluster.consensus.pbft import sizes
from gateway.cluster.consensus.pbft.messages import Request
from gateway.cluster.consensus.strategy import NodeId

OPINIONS_MAX: Final = 16  # membership votes kept per member; the oldest are discarded


class MembershipState(msgspec.Struct, array_like=True):
    """Membership votes and history, as stored in a snapshot."""

    era: int = 0  # number of membership changes so far
    origin: int = 0  # slot after which this era started, if there has been a change
    # voter → candidate → whether it should be a member
    opinions: dict[NodeId, dict[NodeId, bool]] = msgspec.field(default_factory=dict)
    gone: list[NodeId] = msgspec.field(default_factory=list)  # IDs of removed members, which are never reused

    def opinion(self, voter: NodeId, of: NodeId) -> bool | None:
        """Return a voter's vote on whether `of` should be a member, or None if it has not voted."""
        return self.opinions.get(voter, {}).get(of)

    def apply_votes(
        self, requests: Iterable[Request], voters: tuple[NodeId, ...], slot: int
    ) -> tuple[NodeId, ...]:
        """Count the membership votes in the `requests` of `slot`, and return the voters after that slot."""
        for request in requests:
            if request.client in voters:
                self._record_votes(request)
        for node in sorted({node for opinions in self.opinions.values() for node in opinions}):
            takes_part = node not in voters
            agreed = sum(self.opinion(voter, node) is takes_part for voter in voters)
            after = tuple(sorted({*voters, node} if takes_part else set(voters) - {node}))
            if agreed >= sizes.quorum_size(len(voters)) and not sizes.size_error(len(after)):
                self._change(node, slot, takes_part=takes_part)
                return after
        return voters

    def _record_votes(self, request: Request) -> None:
        for opinion in request.opinions:
            if opinion.member not in self.gone:
                votes = self.opinions.setdefault(request.client, {})
                votes.pop(opinion.member, None)
                votes[opinion.member] = opinion.takes_part
                if len(votes) > OPINIONS_MAX:
                    del votes[next(iter(votes))]

    def _change(self, node: NodeId, slot: int, *, takes_part: bool) -> None:
        self.era += 1
        self.origin = slot
        for opinions in self.opinions.values():
            opinions.pop(node, None)
        if not takes_part:
            self.opinions.pop(node, None)
            self.gone.append(node)
