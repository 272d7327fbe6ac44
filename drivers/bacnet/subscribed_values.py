"""Publishes one device's subscribed values, which arrive from notifications and from concurrent reads."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from drivers.bacnet.link_plan import Group
from drivers.bacnet.reader import Reader
from drivers.bacnet.remote import RemoteDevice
from drivers.bacnet.values import Sample
from gateway.core import quality as q
from gateway.core.batch import PART_NS, Batch, BatchCause
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.core.ports import Receipt, Sink
from gateway.kit.event_batcher import COMM_LOST, EventBatcher

# Limit (BACnet): COV notifications of one device that wait while the storage accepts nothing.
# Beyond: The oldest are discarded and counted in the link's status; the values are read again afterwards.
WAITING_MAX: Final = 10_000
_TICK_NS: Final = 1_000_000  # the resolution of times in most payloads
_UNREAD: Final = Sample(None, q.BAD | q.NOT_YET_READ)


class SubscribedValues:
    """The current values by column. An older response never replaces a newer one, or a notification."""

    def __init__(
        self, group: Group, remote: RemoteDevice, *, sink: Sink, clock: Clock, on_blocked: Callable[[], None]
    ) -> None:
        """After `on_blocked`, the caller must call `flush` until no batch is waiting."""
        self.batcher: Final = EventBatcher(group.layout, limits=group.limits, starts_with_state=True)
        self.samples: Final = [_UNREAD] * len(group.items)
        self.waiting: Final[deque[Batch]] = deque(maxlen=WAITING_MAX)
        self._receipt: Receipt | None = None  # of the last batch
        self.discarded = 0
        self.notifications = 0
        self.last_notification: Final = [0] * len(group.items)  # the count when each column was notified
        self._read_ns: Final = [0] * len(group.items)
        self._published_ns = 0
        self._remote: Final = remote
        self._sink: Final = sink
        self._clock: Final = clock
        self._on_blocked: Final = on_blocked

    def notify(self, samples: Mapping[int, Sample]) -> None:
        """Publish a notification's changes. Each renewal repeats the current value, which is no event."""
        self.notifications += 1
        for column in samples:
            self.last_notification[column] = self.notifications
        self._publish(BatchCause.EVENT, {n: new for n, new in samples.items() if new != self.samples[n]})

    async def read(self, reader: Reader, *, is_requested: bool = False) -> dict[int, Sample]:
        """Read, publish and return values. Unchanged ones are published only if `is_requested`."""
        before = self.notifications
        result: dict[int, Sample] = {}
        pending: list[tuple[int, Sequence[int]]] = []

        def publish() -> None:
            updates = {}
            for at_ns, columns in pending:
                for column in columns:
                    sample = current = self.samples[column]
                    if self.last_notification[column] <= before and self._read_ns[column] <= at_ns:
                        sample, self._read_ns[column] = result[column], at_ns
                    if is_requested or sample != current:
                        updates[column] = sample
            if updates:
                self._publish(BatchCause.INTEGRITY, updates, pending[0][0])
            pending.clear()

        def accept(columns: Sequence[int], samples: Sequence[Sample], at_ns: int) -> None:
            if pending and abs(at_ns - pending[0][0]) > PART_NS:
                publish()
            result.update(zip(columns, map(self._remote.unless_halted, samples), strict=True))
            pending.append((at_ns, columns))

        try:
            await reader.read(accept)
        except LinkError:
            publish()
            raise
        publish()
        return result

    def lose(self) -> None:
        """Mark all values as lost."""
        lost = Sample(None, COMM_LOST)
        self._read_ns[:] = [self._clock.monotonic_ns()] * len(self.samples)
        self._publish(
            BatchCause.INTEGRITY, {n: lost for n, sample in enumerate(self.samples) if sample != lost}
        )

    def flush(self) -> None:
        """Pass on the waiting batches that the storage accepts."""
        while self.waiting and not self._sink.is_blocked():
            self._receipt = self._sink.put(self.waiting.popleft())

    def acknowledge_when_stored(self, acknowledge: Callable[[], None]) -> None:
        """Call back once the values so far are on disk, but never if some wait: the device then retries."""
        if self.waiting:
            return
        if self._receipt is None or self._receipt.is_committed():
            acknowledge()
        else:
            self._receipt.on_commit(acknowledge)
            self._sink.commit_soon()

    def _publish(self, cause: BatchCause, updates: dict[int, Sample], at_ns: int | None = None) -> None:
        if not updates:
            return
        now_ns = self._clock.monotonic_ns()
        at_ns = self._published_ns = (
            now_ns if at_ns is None else min(now_ns, max(at_ns, self._published_ns + _TICK_NS))
        )
        times = {"received_ns": self._clock.wall_ns() - (now_ns - at_ns), "monotonic_ns": at_ns}
        for column, sample in updates.items():
            self.samples[column] = sample
        self.batcher.begin(cause, **times)
        self.batcher.add(
            list(updates),
            values=[sample.value for sample in updates.values()],
            quality=[sample.quality for sample in updates.values()],
            native=[0] * len(updates),
            times=[None] * len(updates),
            doubts=[q.GOOD] * len(updates),
        )
        for batch in self.batcher.batches(**times):
            if len(self.waiting) == self.waiting.maxlen:
                self.discarded += 1
                for column in self.waiting[0].columns or ():  # so that the next read publishes it again
                    self.samples[column] = _UNREAD
            self.waiting.append(batch)
        self.flush()
        if len(self.waiting) == 1:
            self._on_blocked()
