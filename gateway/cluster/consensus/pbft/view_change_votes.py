"""Votes to leave a view. No member leaves alone, because it may never vote again in a view that it has left.

In the papers, a member abandons its primary as soon as its own timer expires. If the others continue, it
cannot vote until they change the view too. Here a member only announces that it wants to leave, and keeps
voting. The others join once f + 1 members want to, and the view ends once a quorum does. A quorum contains f
+ 1 honest members, so every honest member then receives f + 1 votes.
"""

from __future__ import annotations

from typing import Final

from gateway.cluster.consensus.strategy import NodeId


class ViewChangeVotes:
    """The lowest view that each member wants to be in. The values never decrease."""

    def __init__(self, quorum: int, max_faulty: int) -> None:
        self._quorum: Final = quorum
        self._max_faulty: Final = max_faulty
        self._views: Final[dict[NodeId, int]] = {}

    def record(self, member: NodeId, view: int) -> None:
        """Record that `member` wants `view` or a later one."""
        self._views[member] = max(view, self.last_vote(member))

    def last_vote(self, member: NodeId) -> int:
        """Return the view that `member` last voted for, or 0."""
        return self._views.get(member, 0)

    def attested_view(self) -> int:
        """Return the highest view that f + 1 members want, and so at least one honest member."""
        return self._highest_view_with_votes(self._max_faulty + 1)

    def quorum_view(self) -> int:
        """Return the highest view that a quorum wants."""
        return self._highest_view_with_votes(self._quorum)

    def _highest_view_with_votes(self, count: int) -> int:
        views = sorted(self._views.values(), reverse=True)
        return views[count - 1] if len(views) >= count else 0
