"""A monitored item: one node that a client watches, and the values that wait to be published."""

from __future__ import annotations

import enum
import struct
from collections.abc import Callable
from typing import Final, Protocol

from drivers.opcua.subscriptions.encoding import with_overflow
from drivers.opcua.subscriptions.filters import EVERY_CHANGE, DataFilter, Sample
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import DataValue

_handle: Final = struct.Struct("<I").pack


class MonitoringMode(enum.IntEnum):
    """Part 4, 7.23."""

    DISABLED = 0
    SAMPLING = 1
    REPORTING = 2


class Outgoing:
    """What a subscription has to publish: the items whose queues it sends next, in order."""

    __slots__ = ("linked", "lost_events", "lost_values", "ready", "triggered")

    def __init__(self) -> None:
        self.lost_values = self.lost_events = 0  # because a queue was full
        self.ready: dict[MonitoredItem, None] = {}
        self.linked: dict[MonitoredItem, dict[MonitoredItem, None]] = {}  # and the items that trigger each
        self.triggered: dict[MonitoredItem, None] = {}  # sampled ones, whose queues go with the next message


class Source(Protocol):
    """Where samples of an item come from."""

    def join(self, item: MonitoredItem) -> None:
        """Push what is known now, and what passes the filter from now on."""
        ...

    def leave(self, item: MonitoredItem) -> None:
        """No more samples for it. `item.last` is what it was told last."""
        ...

    def sample(self, now_ns: int) -> None:
        """Push everything up to now (monotonic)."""
        ...


class MonitoredItem:
    """Samples that pass its filter wait here, encoded. The subscription takes them."""

    __slots__ = ("column", "discards_oldest", "filter", "handle", "id", "interval_ns", "last", "links",
                 "mode", "name", "outgoing", "queue", "size", "source", "times")  # fmt: skip

    is_event = False  # else its values are the fields of events
    takes_samples = False  # else `take` is told of each sample, changed or not
    take: Callable[[DataValue], None]

    def __init__(
        self,
        id: int,  # noqa: A002 - as the standard has it
        outgoing: Outgoing,
        source: Source,
        column: int = 0,
        *,
        name: str = "",
        client_handle: int,
        mode: MonitoringMode,
        interval_ns: int,
        size: int,
        discards_oldest: bool,
        times: int,
        filter: DataFilter = EVERY_CHANGE,  # noqa: A002
    ) -> None:
        self.id: Final = id
        self.outgoing: Final = outgoing
        self.source = source
        self.column = column  # of its layout, for a tag
        self.name: Final = name  # of the tag, else empty
        self.handle = _handle(client_handle)
        self.mode = mode
        self.interval_ns = interval_ns
        self.size = size
        self.discards_oldest = discards_oldest
        self.times = times
        self.filter = filter
        self.queue: list[bytes] = []  # at most `size`
        self.last: Sample | None = None  # reported last, where the filter needs it
        self.links: dict[MonitoredItem, None] | None = None  # reported when this one triggers

    @property
    def needs_each(self) -> bool:
        """Whether samples count that are replaced before the next message."""
        return self.size > 1 or bool(self.links)

    def begin(self) -> None:
        """Sample, unless it is disabled."""
        if self.mode is not MonitoringMode.DISABLED:
            self.source.join(self)

    def push(self, encoded: bytes) -> None:
        """A sample passed its filter."""
        queue = self.queue
        if not queue:
            queue.append(encoded)
            if self.mode is MonitoringMode.REPORTING:
                self.outgoing.ready[self] = None
        elif len(queue) < self.size:
            queue.append(encoded)
        elif self.size == 1:
            queue[0] = encoded
        else:
            self.outgoing.lost_values += 1
            if self.discards_oldest:
                del queue[0]
                queue[0] = with_overflow(queue[0])
                queue.append(encoded)
            else:
                queue[-1] = with_overflow(encoded)
        if self.links:
            self.outgoing.triggered.update(self.links)

    def resize(self, size: int) -> None:
        """Another length of the queue. What has no room any more is lost, and the overflow bit says so."""
        queue, self.size = self.queue, size
        surplus = len(queue) - size
        if surplus <= 0:
            return
        if self.discards_oldest or size == 1:
            del queue[:surplus]
            at = 0
        else:
            del queue[size - 1 : -1]
            at = -1
        if size > 1:
            queue[at] = with_overflow(queue[at])

    def set_mode(self, mode: MonitoringMode) -> None:
        """Report what waits, keep it, or forget it. Its source begins or ends with it."""
        before, self.mode = self.mode, mode
        if before is mode:
            return
        if mode is MonitoringMode.DISABLED:
            self.source.leave(self)
            self.clear()
            return
        if mode is MonitoringMode.REPORTING and self.queue:
            self.outgoing.ready[self] = None
        elif mode is MonitoringMode.SAMPLING:
            self.outgoing.ready.pop(self, None)
        if before is MonitoringMode.DISABLED:
            self.source.join(self)

    def repeat(self) -> None:
        """Report the current value again, unless another one waits."""
        if self.mode is MonitoringMode.REPORTING and not self.queue:
            self.source.leave(self)
            self.last = None
            self.source.join(self)

    def change(
        self,
        *,
        client_handle: int,
        interval_ns: int,
        size: int,
        discards_oldest: bool,
        times: int,
        filter: DataFilter,  # noqa: A002
    ) -> None:
        """Other settings. What was reported is not reported again."""
        is_sampled = self.mode is not MonitoringMode.DISABLED
        if is_sampled:
            self.source.leave(self)
        self.handle = _handle(client_handle)
        self.interval_ns = interval_ns
        self.discards_oldest = discards_oldest
        self.times = times
        self.filter = filter
        self.resize(size)
        if is_sampled:
            self.source.join(self)

    def move(self, source: Source, column: int) -> None:
        """Its node is sampled elsewhere now."""
        is_sampled = self.mode is not MonitoringMode.DISABLED
        if is_sampled:
            self.source.leave(self)
        self.source, self.column = source, column
        if is_sampled:
            source.join(self)

    def link(self, other: MonitoredItem) -> None:
        """Report that one when this one triggers."""
        is_sampled = not self.links and self.mode is not MonitoringMode.DISABLED
        if is_sampled:  # from now on each change counts
            self.source.leave(self)
        self.links = self.links or {}
        self.links[other] = None
        self.outgoing.linked.setdefault(other, {})[self] = None
        if is_sampled:
            self.source.join(self)

    def unlink(self, other: MonitoredItem) -> None:
        """No longer. Raises `Refused` where there was no link."""
        if not self.links or other not in self.links:
            raise Refused(StatusCode.BadMonitoredItemIdInvalid)
        del self.links[other]
        triggering = self.outgoing.linked[other]
        del triggering[self]
        if not triggering:
            del self.outgoing.linked[other]

    def end(self) -> None:
        """It is gone, with all that waits of it and its links."""
        if self.mode is not MonitoringMode.DISABLED:
            self.source.leave(self)
        self.clear()
        for item in list(self.links or ()):
            self.unlink(item)
        for item in list(self.outgoing.linked.get(self, ())):
            item.unlink(self)

    def clear(self) -> None:
        """Nothing waits any more."""
        self.queue.clear()
        self.last = None
        self.outgoing.ready.pop(self, None)
        self.outgoing.triggered.pop(self, None)
