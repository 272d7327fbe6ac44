"""Reads that see everything acknowledged before they were asked, without an entry in the log.

Whoever leads notes what is decided, and answers once a quorum has confirmed, by a heartbeat sent after that,
that nobody else leads (Ongaro's dissertation, section 6.4). Followers ask the leader.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import NodeId


class Asked(msgspec.Struct):
    """A read that waits for a heartbeat sent after it."""

    id: int
    by: NodeId
    index: int = 0
    round: int = 0  # of that heartbeat; 0: none yet


class Reads:
    """The leader's end."""

    def __init__(self, most: int) -> None:
        self._most: Final = most
        self._asked: deque[Asked] = deque()

    def __bool__(self) -> bool:
        """Whether any wait."""
        return bool(self._asked)

    def take(self, id_: int, by: NodeId) -> bool:
        """One more. False: too many wait."""
        if len(self._asked) >= self._most:
            return False
        self._asked.append(Asked(id_, by))
        return True

    def begin(self, round_: int, index: int) -> bool:
        """Those that came since the last heartbeat wait for the next one; `index`: what is decided.

        False: there are none.
        """
        if not self._asked or self._asked[-1].round:
            return False
        for asked in reversed(self._asked):
            if asked.round:
                break
            asked.round, asked.index = round_, index
        return True

    def confirmed(self, round_: int) -> Iterator[Asked]:
        """Those whose heartbeat a quorum has answered."""
        while self._asked and 0 < self._asked[0].round <= round_:
            yield self._asked.popleft()

    def of(self, node: NodeId) -> list[int]:
        """What a member asked and has no answer to."""
        return [asked.id for asked in self._asked if asked.by == node]


class PendingReads:
    """The follower's end: what it asked its leader."""

    def __init__(self, most: int, patience_ns: int) -> None:
        self._most: Final = most
        self._patience_ns: Final = patience_ns
        self._until_ns: dict[int, int] = {}  # oldest first

    def take(self, id_: int, now_ns: int) -> bool:
        """One more. False: too many wait."""
        if len(self._until_ns) >= self._most:
            return False
        self._until_ns[id_] = now_ns + self._patience_ns
        return True

    def end(self, id_: int) -> bool:
        """There is an answer. False: nobody waits for it any more."""
        return self._until_ns.pop(id_, None) is not None

    def late(self, now_ns: int) -> Iterator[int]:
        """Those that will get none: the question or its answer was lost."""
        while self._until_ns and now_ns >= next(iter(self._until_ns.values())):
            id_ = next(iter(self._until_ns))
            del self._until_ns[id_]
            yield id_
