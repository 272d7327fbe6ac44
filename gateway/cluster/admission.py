"""Whether this member may take part: before it does, it hears what the others remember of it.

A member that has forgotten what it promised does not always know. The others do: each of them tells it with
its first word what it saw of it last.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.memory_check import MemoryLost
from gateway.cluster.wire.origins import is_foreign_refusal

NEW_S: Final = 10.0  # that a member waits for others before it takes part for the first time
BACK_S: Final = 1.0  # … and after a start: it knows itself what it promised, as far as can be seen here
OBJECTION_S: Final = 5.0  # longer, for the greeting of a member that has refused this one as forgetful
FORGOTTEN: Final = "has forgotten what it promised"  # in such a refusal


class Advice(msgspec.Struct, frozen=True):
    """What people are to do where a member takes no part any more."""

    forgotten: str = ""  # what it promised
    removed: str = ""  # from the cluster
    replaced: str = ""  # the others have formed a new cluster from a snapshot


class Admission:
    """`wait` at a start; `reminded` whenever another member says what it remembers."""

    def __init__(self, voters: Callable[[], AbstractSet[NodeId]], node: NodeId, *, is_doubting: bool) -> None:
        """`voters`: those whose word counts. `is_doubting`: a third of them may lie."""
        self._voters: Final = voters
        self._greeted: Final = {node}  # who remembers nothing that we do not
        self._is_doubting: Final = is_doubting
        self._reminders: Final[dict[NodeId, str]] = {}  # what others say that we have forgotten
        self._news: Final = asyncio.Event()
        self._foreign: AbstractSet[NodeId] = frozenset()  # members of another cluster
        self._objecting: AbstractSet[NodeId] = frozenset()  # members that refuse this one as forgetful
        self._is_in = self._is_over = False
        self.awaited: tuple[NodeId, ...] = ()  # whom `wait` waits for

    def notice(self, refusals: Mapping[NodeId, str]) -> None:
        """Take note that a member has answered. `refusals` are those of all members that refuse this one."""
        self._foreign = {node for node, refusal in refusals.items() if is_foreign_refusal(refusal)}
        self._objecting = {node for node, refusal in refusals.items() if FORGOTTEN in refusal}
        self._news.set()

    def end(self) -> None:
        """Nobody needs to wait any more."""
        self._is_over = True
        self._news.set()

    def reminded(self, by: NodeId, reason: str) -> None:
        """What another member says that we have forgotten; empty: nothing.

        Raises `MemoryLost` where we must not take part. Once in, one member alone does not end that: it may
        be the one that was left over from an earlier cluster.
        """
        if not reason:
            self._reminders.pop(by, None)
            self._greeted.add(by)
            self._news.set()
            return
        self._reminders[by] = reason
        voters, lies_max = self._voters(), self._lies_max()
        count = len(self._reminders.keys() & (voters | {by}))
        quorum = len(voters) - lies_max if self._is_doubting else len(voters) // 2 + 1
        if count > lies_max and (not self._is_in or len(voters) - count < quorum):
            names = ", ".join(map(str, sorted(self._reminders)))
            raise MemoryLost(
                f"this member has forgotten what it promised, as member {names} remembers: {reason}"
            )

    def _lies_max(self) -> int:
        return (len(self._voters()) - 1) // 3 if self._is_doubting else 0

    async def wait(
        self, connected: Callable[[], AbstractSet[NodeId]], *, patience_s: float, needs_all: bool
    ) -> None:
        """Until all other voters greeted us, or took our greeting: `connected`. At most for so long.

        `needs_all`: for as long as it takes, only liars are not needed.
        """
        with suppress(TimeoutError):
            async with asyncio.timeout(patience_s):
                await self._hear(lambda: connected() | self._foreign, missing_max=0)
        with suppress(TimeoutError):
            async with asyncio.timeout(OBJECTION_S):
                await self._hear(lambda: self._voters() - self._objecting, missing_max=self._lies_max())
        if needs_all:
            await self._hear(connected, missing_max=self._lies_max())
        self.awaited = ()
        self._is_in = True

    async def _hear(self, connected: Callable[[], AbstractSet[NodeId]], *, missing_max: int) -> None:
        while not self._is_over:
            missing = self._voters() - connected() - self._greeted
            if len(missing) <= missing_max:
                return
            self.awaited = tuple(sorted(missing))
            self._news.clear()
            await self._news.wait()
