"""Sum up the data that a gateway has accepted but not yet delivered. No I/O.

Each queue is read from only one part of the status. Data for two receivers is in two queues, and counts in
each. The structs have only the necessary fields, because the gateway may run a different release from its
agent.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Final

import msgspec

# Other components report work in progress, or repeat a queue that the status describes in more detail.
_QUEUE_KINDS: Final = frozenset({"recipient", "site"})


class Backlog(msgspec.Struct, frozen=True):
    """The backlog of one queue, or the sum of several.

    Size and age cover only the queues that report them.
    """

    items: int
    size_bytes: int = 0
    age_s: float | None = None


class _Destination(msgspec.Struct, frozen=True):
    waiting: int = 0
    waiting_bytes: int = 0
    oldest_s: float | None = None
    refused: int = 0  # dead-lettered; not included in `waiting`


class _Documents(msgspec.Struct, frozen=True):
    destinations: tuple[_Destination, ...] = ()


class Services(msgspec.Struct, frozen=True):
    """The `services` field of the gateway's status."""

    documents: _Documents | None = None

    def backlogs(self) -> Iterator[Backlog]:
        """Yield the backlogs of the document queues, including held and removed ones."""
        for queue in self.documents.destinations if self.documents else ():
            yield Backlog(queue.waiting, queue.waiting_bytes, queue.oldest_s)
            yield Backlog(queue.refused)


class Server(msgspec.Struct, frozen=True):
    """An element of `servers` in the gateway's status."""

    backlog: int = 0


class Component(msgspec.Struct, frozen=True):
    """An element of `components` in the gateway's status."""

    kind: str
    state: str = "ok"
    pending: int = 0
    pending_unit: str = ""

    @property
    def backlog(self) -> Backlog:
        """The part of the component's pending work that appears nowhere else in the status."""
        return Backlog(self.pending if self.kind in _QUEUE_KINDS else 0)

    @property
    def may_have_rejected_messages(self) -> bool:
        """Whether this is an uplink that may have rejected messages.

        A removed uplink shows them only by its state.
        """
        return self.kind == "uplink" and (self.state == "degraded" or "messages" in self.pending_unit)


class _RejectedTopic(msgspec.Struct, frozen=True):
    messages: int
    size_bytes: int
    since: datetime


class RejectedMessages(msgspec.Struct, frozen=True):
    """The messages that brokers have rejected. They are no longer in their uplink's backlog."""

    topics: tuple[_RejectedTopic, ...] = ()

    def backlogs(self, now: datetime | None) -> Iterator[Backlog]:
        """Yield a backlog for each topic, with the time since its first rejection as the age."""
        for topic in self.topics:
            age_s = None if now is None else (now - topic.since).total_seconds()
            yield Backlog(topic.messages, topic.size_bytes, age_s)


def total(queues: Iterable[Backlog]) -> Backlog:
    """Return the sum of the backlogs, with the greatest age."""
    backlogs = list(queues)
    return Backlog(
        sum(backlog.items for backlog in backlogs),
        sum(backlog.size_bytes for backlog in backlogs),
        max((backlog.age_s for backlog in backlogs if backlog.age_s is not None), default=None),
    )
