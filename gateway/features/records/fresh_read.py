"""Collects values that were read from the devices after a given moment. No I/O.

A response that arrives after the trigger may belong to a request that was sent before it. A driver starts the
next read of a tag only when the previous one has ended, so the second response is certain to be newer.
A named read can overlap a scan, so the two are counted separately.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final, NamedTuple

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, ScanPart
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.core.values.raw_conversion import has_null
from gateway.features.records.plan import Column

# Not the device's current value: none at all, an old one, or one that an operator entered or froze.
_NOT_CURRENT: Final = q.BAD | q.STALE | q.SUBSTITUTED | q.BLOCKED
_OF_VALUE: Final = q.INVALID | q.OUT_OF_RANGE | q.OVERFLOW  # reasons that lie in the value itself
_RESPONSES: Final = 2


class Sample(NamedTuple):
    """A value with its quality."""

    value: Value
    quality: Quality

    @property
    def is_current(self) -> bool:
        """Whether the quality allows the value to count as the device's current one."""
        return not self.quality & _NOT_CURRENT

    @property
    def is_invalid(self) -> bool:
        """Whether the device has an unusable value, such as NaN. Another read would find the same."""
        return bool(self.quality & _OF_VALUE) and q.of_value(self.quality) & ~_OF_VALUE == q.BAD

    @property
    def has_invalid_part(self) -> bool:
        """Whether the value, or an element, member or character of it, is invalid."""
        return bool(self.quality & q.INVALID) or (isinstance(self.value, list) and has_null(self.value))

    @property
    def is_disabled(self) -> bool:
        """Whether the configuration has disabled the tag's device."""
        return self.quality & q.DISABLED == q.DISABLED

    def degraded(self, quality: Quality) -> Sample:
        """Return the sample with a further doubt. A bad one is unchanged."""
        return self if self.quality & q.BAD else Sample(self.value, q.worst(self.quality, quality))


def rows_of(batch: Batch, columns: Collection[int]) -> Iterator[tuple[int, Sample]]:
    """Yield the column and sample of each row of the batch that belongs to one of `columns`."""
    if batch.columns is None:
        rows = [(column, column) for column in columns]
    else:
        rows = [(row, column) for row, column in enumerate(batch.columns) if column in columns]
    quality = batch.quality
    for row, column in rows:
        yield column, Sample(batch.values[row], quality[row] if isinstance(quality, tuple) else quality)


class _Pending:
    """The progress of one tag."""

    __slots__ = ("is_polled", "named_left", "responses_left", "since_ns")

    def __init__(self, since_ns: int, *, is_polled: bool) -> None:
        self.since_ns = since_ns  # values that were received earlier do not count
        self.is_polled: Final = is_polled
        self.responses_left = self.named_left = _RESPONSES if is_polled else 1

    def count_response(self, batch: Batch) -> bool:
        """Count a response, and return whether it is certain to be new."""
        if batch.part is ScanPart.NAMED:
            self.named_left -= 1
        else:
            self.responses_left -= 1
        return not (self.named_left and self.responses_left)


class FreshRead:
    """One attempt to get new values for a set of tags."""

    def __init__(self, *, polled: Iterable[Column], reported: Iterable[Column], since_ns: int) -> None:
        """Wait for responses for the `polled` tags, and for a report of each `reported` one.

        `since_ns` is the monotonic time of the trigger.
        """
        self.samples: Final[dict[Column, Sample]] = {}
        self.tags: Final[dict[str, list[str]]] = {}  # by device
        self.responses = 0  # those of polled tags that have advanced the read
        self._pending: Final[dict[Layout, dict[int, _Pending]]] = {}
        self._due: Final[set[str]] = set()  # devices that need a read request
        for columns, is_polled in ((polled, True), (reported, False)):
            for layout, number in columns:
                self._pending.setdefault(layout, {})[number] = _Pending(since_ns, is_polled=is_polled)
                self.tags.setdefault(layout.device, []).append(layout.declared_points[number].tag)
        self.repeat_requests()

    @property
    def is_complete(self) -> bool:
        """Whether every tag has a sample."""
        return not self._pending

    @property
    def awaits_reports(self) -> bool:
        """Whether a tag is missing that cannot be requested."""
        return any(
            not pending.is_polled for waiting in self._pending.values() for pending in waiting.values()
        )

    @property
    def needs_request(self) -> bool:
        """Whether `take_requests` would return a device."""
        return bool(self._due)

    def count_ended_scan(self, layout: Layout) -> None:
        """Count the scan that delivered the trigger as the first response: no older one can be running."""
        for pending in self._pending.get(layout, {}).values():
            pending.responses_left = 1

    def take_requests(self) -> list[str]:
        """Return the devices that must be read now, once."""
        devices = sorted(self._due & self._polled_devices())
        self._due.clear()
        return devices

    def repeat_requests(self) -> None:
        """Request another read of each polled device that still owes a response."""
        self._due.update(self._polled_devices())

    def accept(self, batch: Batch) -> None:
        """Take the new values from a batch."""
        waiting = self._pending.get(batch.layout)
        if waiting is None or batch.cause is BatchCause.HISTORY:
            return
        has_first_response = False
        for column, sample in rows_of(batch, waiting.keys()):
            pending, received_ns = waiting.get(column), _received_ns(batch, column)
            # An event may have waited in the device's buffer since before the trigger.
            if pending is None or (pending.is_polled and batch.cause is BatchCause.EVENT):
                continue
            if received_ns >= pending.since_ns:
                pending.since_ns = received_ns + 1
                self.responses += pending.is_polled
                if not pending.count_response(batch):
                    has_first_response = True
                else:
                    self.samples[Column(batch.layout, column)] = sample
                    del waiting[column]
        if not waiting:
            del self._pending[batch.layout]
        elif batch.kind is BatchKind.SCAN and batch.read_ns is None and batch.part is not ScanPart.MORE:
            self._due.add(batch.layout.device)
        elif has_first_response and all(pending.responses_left == 1 for pending in waiting.values()):
            self._due.add(batch.layout.device)  # the first round has ended

    def _polled_devices(self) -> set[str]:
        return {
            layout.device
            for layout, waiting in self._pending.items()
            if any(pending.is_polled for pending in waiting.values())
        }


def _received_ns(batch: Batch, column: int) -> int:
    """Return the monotonic time at which a value arrived. A scan may repeat values that arrived earlier."""
    if batch.read_ns is None:
        return batch.monotonic_ns
    return batch.monotonic_ns - max(0, batch.received_ns - batch.read_ns[column])
