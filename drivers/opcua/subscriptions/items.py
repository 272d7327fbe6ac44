"""Monitored items: each watches one node for a client and queues its values until they are published."""

from __future__ import annotations

import enum
import struct
from collections.abc import Callable
from typing import Final, Protocol

from drivers.opcua.subscriptions.encoding import SEMANTICS_CHANGED, with_overflow, with_status_bits
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.subscriptions.filters import EVERY_CHANGE, DataFilter, Sample
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import DataValue

_handle: Final = struct.Struct("<I").pack
_UNLIKE_ANY: Final[Sample] = (None, -1, None)  # no sample has this status, so the next one passes any filter
_UNCHANGED, _CHANGED, _QUEUED = range(3)  # progress of reporting SemanticsChanged


class MonitoringMode(enum.IntEnum):
    """The monitoring mode of an item (Part 4, 7.23)."""

    DISABLED = 0
    SAMPLING = 1
    REPORTING = 2


class Outgoing:
    """The items whose queued values a subscription will publish next, in order."""

    __slots__ = ("linked", "lost_events", "lost_values", "ready", "triggered")

    def __init__(self) -> None:
        self.lost_values = self.lost_events = 0  # dropped because a queue was full
        self.ready: dict[MonitoredItem, None] = {}
        # each linked item and the items that trigger it
        self.linked: dict[MonitoredItem, dict[MonitoredItem, None]] = {}
        # items in Sampling mode whose queues go into the next message
        self.triggered: dict[MonitoredItem, None] = {}


class Source(Protocol):
    """A provider of samples for monitored items."""

    def join(self, item: MonitoredItem) -> None:
        """Attach `item`: push the current value now, and every sample that passes its filter from now on."""
        ...

    def leave(self, item: MonitoredItem) -> None:
        """Detach `item`, leaving the last sample reported to it in `item.last`."""
        ...

    def sample(self, now_ns: int) -> None:
        """Push all samples up to `now_ns` (monotonic)."""
        ...


class MonitoredItem:
    """A monitored item.

    It queues the encoded samples that pass its filter until the subscription publishes them.
    """

    __slots__ = ("column", "discards_oldest", "filter", "handle", "id", "interval_ns", "last", "links",
                 "mode", "name", "outgoing", "queue", "semantics", "size", "source", "times")  # fmt: skip

    is_event = False  # True if the queued values are event field lists
    takes_samples = False  # True if `take` is called with every sample, changed or not
    take: Callable[[DataValue], None]

    def __init__(
        self,
        id: int,  # noqa: A002 - the name used by the standard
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
        self.column = column  # for a tag: its column in the layout
        self.name: Final = name  # tag name; empty for other nodes
        self.handle = _handle(client_handle)
        self.mode = mode
        self.interval_ns = interval_ns
        self.size = size
        self.discards_oldest = discards_oldest
        self.times = times
        self.filter = filter
        self.semantics = _UNCHANGED
        self.queue: list[bytes] = []  # at most `size`
        self.last: Sample | None = None  # last reported sample, if the filter needs it
        self.links: dict[MonitoredItem, None] | None = None  # items to report when this one triggers

    @property
    def needs_every_sample(self) -> bool:
        """Whether the item needs every sample, including those superseded before the next message."""
        return self.size > 1 or bool(self.links)

    def start(self) -> None:
        """Start sampling, unless the item is disabled."""
        if self.mode is not MonitoringMode.DISABLED:
            self.source.join(self)

    def push(self, encoded: bytes) -> None:
        """Queue an encoded sample that has passed the filter."""
        queue = self.queue
        if self.semantics:
            encoded = self._mark_semantics(encoded)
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

    def _mark_semantics(self, encoded: bytes) -> bytes:
        """Set SemanticsChanged on the first value, and on one that may displace it (Part 4, 7.39.1)."""
        if self.semantics == _CHANGED or len(self.queue) >= self.size:
            self.semantics = _QUEUED
            return with_status_bits(encoded, SEMANTICS_CHANGED)
        if not self.queue:
            self.semantics = _UNCHANGED
        return encoded

    def resize(self, size: int) -> None:
        """Change the queue size. Values that no longer fit are discarded and the overflow bit is set."""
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
            self.outgoing.lost_values += surplus
            queue[at] = with_overflow(queue[at])

    def set_mode(self, mode: MonitoringMode) -> None:
        """Change the monitoring mode, which reports, holds or discards the queued values.

        Disabling the item detaches it from its source; enabling it attaches it again.
        """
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

    def resend(self) -> None:
        """Report the current value again, unless a value is already queued."""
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
        """Apply new monitoring parameters. Values that were already reported are not repeated."""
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

    def move(self, source: Source, column: int, new_filter: DataFilter | None = None) -> None:
        """Switch the item to another source and column. `new_filter` is given if the semantics changed."""
        is_sampled = self.mode is not MonitoringMode.DISABLED
        if is_sampled:
            self.source.leave(self)
        self.source, self.column = source, column
        if new_filter is not None:
            self.filter, self.last, self.semantics = new_filter, _UNLIKE_ANY, _CHANGED
        if is_sampled:
            source.join(self)

    def link(self, other: MonitoredItem) -> None:
        """Add a triggering link: report `other` whenever this item triggers."""
        is_sampled = not self.links and self.mode is not MonitoringMode.DISABLED
        if is_sampled:  # re-attach, because the item now needs every change
            self.source.leave(self)
        self.links = self.links or {}
        self.links[other] = None
        self.outgoing.linked.setdefault(other, {})[self] = None
        if is_sampled:
            self.source.join(self)

    def unlink(self, other: MonitoredItem) -> None:
        """Remove the triggering link to `other`. Raises `SubscriptionError` if there is no such link."""
        if not self.links or other not in self.links:
            raise SubscriptionError(StatusCode.BadMonitoredItemIdInvalid)
        del self.links[other]
        triggering = self.outgoing.linked[other]
        del triggering[self]
        if not triggering:
            del self.outgoing.linked[other]

    def end(self) -> None:
        """Stop sampling, discard the queued values and remove all triggering links."""
        if self.mode is not MonitoringMode.DISABLED:
            self.source.leave(self)
        self.clear()
        for item in list(self.links or ()):
            self.unlink(item)
        for item in list(self.outgoing.linked.get(self, ())):
            item.unlink(self)

    def clear(self) -> None:
        """Discard the queued values and the last reported sample."""
        self.queue.clear()
        self.last = None
        self.outgoing.ready.pop(self, None)
        self.outgoing.triggered.pop(self, None)
