"""What a member wants done next, and which writes are still under way: the same for every algorithm."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Any, Generic, TypeVar

from gateway.cluster.consensus.strategy import Envelope, Event, Load, NodeId, Read, Ready, Record, Snapshot

MarkT = TypeVar("MarkT")


class Agenda(Generic[MarkT]):
    """Fill it, `take` it, hear with `persisted` what became durable.

    A mark is the algorithm's own: it goes with a write and comes back once that is durable.
    """

    def __init__(self) -> None:
        self.records: list[Record] = []
        self.snapshot: Snapshot | None = None
        self.events: list[Event] = []
        self.reads: list[Read] = []
        self.loads: list[Load] = []
        self._send: list[Envelope] = []
        self._send_durable: list[Envelope] = []
        self._writes: deque[tuple[int, MarkT]] = deque()
        self._last_id = 0

    def say(self, to: NodeId, message: Any) -> None:
        """Send at once: for what promises nothing."""
        self._send.append(Envelope(to, message))

    def promise(self, to: NodeId, message: Any) -> None:
        """Send once everything until now is durable."""
        self._send_durable.append(Envelope(to, message))

    def is_empty(self) -> bool:
        """Whether there is nothing to do."""
        return not (
            self.records
            or self._send
            or self._send_durable
            or self.events
            or self.reads
            or self.loads
            or self.snapshot
        )

    def take(self, committed: tuple[Record, ...], mark: MarkT) -> Ready:
        """All of it, with entries to apply. `mark`: for `persisted`, where something is written."""
        self._last_id += 1
        if self.records or self.snapshot is not None:
            self._writes.append((self._last_id, mark))
        ready = Ready(
            id=self._last_id,
            records=tuple(self.records),
            snapshot=self.snapshot,
            send=tuple(self._send),
            send_durable=tuple(self._send_durable),
            committed=committed,
            reads=tuple(self.reads),
            loads=tuple(self.loads),
            events=tuple(self.events),
        )
        self.snapshot = None
        for told in (self.records, self._send, self._send_durable, self.reads, self.loads, self.events):
            told.clear()
        return ready

    def persisted(self, ready_id: int) -> Iterator[MarkT]:
        """The marks of everything that is durable now and was not before, in order."""
        while self._writes and self._writes[0][0] <= ready_id:
            yield self._writes.popleft()[1]

    @property
    def under_way(self) -> Iterator[MarkT]:
        """The marks of writes that are not durable yet."""
        return (mark for _, mark in self._writes)
