"""A fake clock, endpoint and outbox for the MQTT uplink's flow control."""

from __future__ import annotations

import asyncio
from collections import deque

from gateway.aio.transport.close_cause import CloseCause
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from tests.support.virtual_time import now_ns

LAYOUT = Layout(device="d", scan="s", points=[Point(device="d", tag="t", type=ValueType.INT)])
SECOND_NS = 1_000_000_000


class FakeClock:
    def wall_ns(self) -> int:
        return now_ns()

    def monotonic_ns(self) -> int:
        return now_ns()

    def is_synchronised(self) -> bool:
        return True


class FakeEndpoint:
    """A fake endpoint that records when the uplink drops the connection."""

    address = "broker:1883"
    unsent_bytes = 0
    close_cause = CloseCause.OTHER

    def __init__(self) -> None:
        self.dropped: list[str] = []

    def wake(self) -> None: ...

    def acknowledge_now(self) -> None: ...
    def expect(self, size_bytes: int, timeout_s: float) -> None: ...
    def gather(self, for_s: float) -> None: ...

    def flush(self) -> None: ...

    def mark_established(self) -> None: ...

    def drop(self, reason: str, cause: CloseCause = CloseCause.OTHER) -> None:
        self.dropped.append(reason)

    async def keep_connected(self, owner: object) -> None:
        await asyncio.Event().wait()


class FakeOutbox:
    """An outbox that returns the records that a test queues."""

    has_backlog = True
    is_compressing = False
    traffic, sent_bytes = ("", 1.0), 0

    def __init__(self, *, is_historical: bool = False) -> None:
        self.waiting: deque[int] = deque()
        self.acknowledged: list[int] = []
        self.is_historical = is_historical

    def online(self) -> None: ...

    def offline(self) -> None: ...

    def take(self) -> DeliveryEntry | None:
        if not self.waiting:
            return None
        number = self.waiting.popleft()
        batch = Batch(layout=LAYOUT, values=(number,), received_ns=0, epoch=1, seq=number)
        return DeliveryEntry(
            self,  # type: ignore[arg-type]  # a stand-in
            after=(1, number - 1),
            position=(1, number),
            batch=batch,
            stream="s",
            is_historical=self.is_historical,
        )

    def acknowledge(self, entry: DeliveryEntry) -> None:
        self.acknowledged.append(entry.position[1])
