"""What parts of this gateway hear of the cluster, beside the bus for values: who leads, and what changed.

`consensus.elect` and `consensus.replicate`. They are for inside: members talk to each other over their own
connections, and nothing here can slow them down. Each listener has a bound; one that is too slow is told
that it missed something, and reads the store.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final, Generic, TypeVar

import msgspec

from gateway.cluster.consensus.strategy import Event, NodeId
from gateway.cluster.log import GroupId
from gateway.cluster.member import Member
from gateway.cluster.wire.changes import Change
from gateway.core.bounded import Bound, Level

# Limit (Cluster): Events of a channel that one subscriber has not read.
# Beyond: The oldest are dropped, and the subscriber is notified.
WAITING_MAX: Final = 1024  # events that one listener has not taken
EVENTS: Final = Bound(
    noun="cluster_channel",
    unit="events",
    what="events for a part of the gateway that follows the cluster",
    beyond="the oldest are dropped, and this part is told",
    lost="dropped",
    labels=("channel",),
    holds=("Listener._waiting",),
)


class Elected(msgspec.Struct, frozen=True):
    """`consensus.elect`: who leads a group from now on, as far as this member knows; 0 for nobody."""

    group: GroupId
    leader: NodeId
    term: int
    is_us: bool


class Replicated(msgspec.Struct, frozen=True):
    """`consensus.replicate`: what was decided and is applied here. `is_gap`: some before it are missing."""

    group: GroupId
    changes: tuple[Change, ...]
    is_gap: bool = False


E = TypeVar("E")


class Listener(Generic[E]):
    """`await take()` again and again; `missed` rises where that is too seldom."""

    def __init__(self) -> None:
        self._waiting: deque[E] = deque()
        self._arrived: Final = asyncio.Event()
        self.missed = 0

    def put(self, event: E) -> None:
        """One more."""
        if len(self._waiting) >= WAITING_MAX:
            self._waiting.popleft()
            self.missed += 1
        self._waiting.append(event)
        self._arrived.set()

    async def take(self) -> E:
        """The next one."""
        while not self._waiting:
            self._arrived.clear()
            await self._arrived.wait()
        return self._waiting.popleft()

    def __len__(self) -> int:
        return len(self._waiting)


class Channel(Generic[E]):
    """Everybody who listens gets every event from then on."""

    def __init__(self, name: str) -> None:
        self.name: Final = name
        self.last: E | None = None
        self._listeners: Final[list[Listener[E]]] = []
        self._missed = 0  # of those that are gone

    def __bool__(self) -> bool:
        return bool(self._listeners)

    def open(self) -> Listener[E]:
        """Begin to listen; `close` it."""
        listener: Listener[E] = Listener()
        self._listeners.append(listener)
        return listener

    def close(self, listener: Listener[E]) -> None:
        """Listen no more."""
        self._listeners.remove(listener)
        self._missed += listener.missed

    def put(self, event: E) -> None:
        """Tell everybody."""
        self.last = event
        for listener in self._listeners:
            listener.put(event)

    async def until(self, true: Callable[[E], bool], *, timeout_s: float) -> bool:
        """Whether an event that fits came in time."""
        listener = self.open()
        try:
            async with asyncio.timeout(timeout_s):
                while not true(await listener.take()):
                    pass
        except TimeoutError:
            return False
        finally:
            self.close(listener)
        return True

    def level(self) -> Level:
        """How much the slowest has left."""
        depth = max(map(len, self._listeners), default=0)
        missed = self._missed + sum(listener.missed for listener in self._listeners)
        return EVENTS.at(depth, WAITING_MAX, missed, self.name)


class Channels:
    """Both of them, for all groups of a member."""

    def __init__(self, node: NodeId) -> None:
        self._node: Final = node
        self.elect: Final[Channel[Elected]] = Channel("elect")
        self.replicate: Final[Channel[Replicated]] = Channel("replicate")

    def listen(self, group: GroupId, member: Member) -> None:
        """Hear what this member says."""
        revision = member.store.revision

        def on_event(_: Event) -> None:
            told = member.strategy.audit()
            last = self.elect.last
            elected = Elected(group, told.leader, told.term, told.leader == self._node)
            if elected != last:
                self.elect.put(elected)

        def on_applied(_: int) -> None:
            nonlocal revision
            store, before = member.store, revision
            revision = store.revision
            if revision != before and self.replicate:
                changes = store.changes_after(before)
                self.replicate.put(Replicated(group, tuple(changes or ()), is_gap=changes is None))

        member.on_event = on_event
        member.on_applied = on_applied

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return (self.elect.level(), self.replicate.level())
