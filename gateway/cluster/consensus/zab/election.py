"""Phase 0: members tell each other whom they would follow, until a majority agrees on one.

ZooKeeper's fast leader election: votes rise towards the member with the newest history, rounds keep late
votes of an earlier election out, and who has a leader already says so to those that look for one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import Members, NodeId
from gateway.cluster.consensus.zab.messages import Notification, Standing, Vote
from gateway.cluster.consensus.zab.settings import Settings


class Election:
    """One search for a leader. `elected` tells who it is, once that is settled."""

    def __init__(
        self,
        own: Vote,
        round_: int,
        members: Members,
        settings: Settings,
        say: Callable[[NodeId, Any], None],
        now_ns: int,
        *,
        node: NodeId,
    ) -> None:
        """`own`: for ourselves, where we may lead."""
        self.round = round_
        self.elected: NodeId | None = None
        self._node: Final = node
        self._own: Final = own
        self._vote = own
        self._members: Final = members
        self._settings: Final = settings
        self._say: Final = say
        self._others: Final = set(quorum.all_voters(members) - {node})
        self._votes: dict[NodeId, Vote] = {node: own}
        self._decide_ns: int | None = None  # no better vote until then, and it is settled
        self._again_ns = now_ns
        self._wait_ns = settings.heartbeat_ns
        self.tick(now_ns)

    def deadline_ns(self) -> int:
        """When `tick` has something to do."""
        return self._again_ns if self._decide_ns is None else min(self._decide_ns, self._again_ns)

    def tick(self, now_ns: int) -> None:
        """Settle, or say it again: words are lost."""
        if self._decide_ns is not None and now_ns >= self._decide_ns:
            self.elected = self._vote.leader
        elif now_ns >= self._again_ns:
            self._tell()
            self._again_ns = now_ns + self._wait_ns
            self._wait_ns = min(2 * self._wait_ns, self._settings.election_ns)
            self._look(now_ns)

    def _tell(self) -> None:
        for node in sorted(self._others):
            self._say(node, self.notification())

    def notification(self) -> Notification:
        """What we say now."""
        return Notification(self.round, self._vote, Standing.LOOKING)

    def take(self, sender: NodeId, message: Notification, now_ns: int) -> None:
        """Somebody's vote. He may know of newer members, himself among them, and need ours."""
        self._others.add(sender)
        if message.standing is Standing.LEADING:
            self.round = max(self.round, message.round)
            self.elected = sender  # discovery finds out whether it may: our list of members may be old
            return
        if message.standing is Standing.FOLLOWING:
            self._others.update({message.vote.leader} - {self._node})
            if message.vote.leader == self._node:
                self._votes[sender] = self._own  # he waits for us already
                self._look(now_ns)
            return
        if message.round > self.round:
            self.round = message.round
            self._votes = {}
            self._change(max(self._own, message.vote))
        elif message.round < self.round:
            self._say(sender, self.notification())
            return
        elif message.vote > self._vote:
            self._change(message.vote)
        self._votes[sender] = message.vote
        self._look(now_ns)

    def _change(self, vote: Vote) -> None:
        self._vote = vote
        self._votes[self._node] = vote
        self._decide_ns = None
        self._tell()

    def _look(self, now_ns: int) -> None:
        agreed = [node for node, vote in self._votes.items() if vote == self._vote]
        if not quorum.is_quorum(self._members, agreed):
            self._decide_ns = None
        elif self._decide_ns is None:
            self._decide_ns = now_ns + self._settings.settle_ns
