"""A hub without a gateway: it has a manual clock, an in-memory journal and a simulated timer."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchKind
from gateway.core.point import Layout, Point, Priority, Value, ValueType
from gateway.core.ports import Receipt as CommitReceipt
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.values.image import Image

MS = 1_000_000
S = 1_000_000_000


class ManualClock:
    """A clock whose time is set by the test."""

    def __init__(self) -> None:
        self.now_ns = 100 * S

    def monotonic_ns(self) -> int:
        return self.now_ns

    def wall_ns(self) -> int:
        return self.now_ns

    def is_synchronised(self) -> bool:
        return True


class Receipt:
    def __init__(self) -> None:
        self.callbacks: list[Callable[[], None]] = []
        self.committed = False

    def is_committed(self) -> bool:
        return self.committed

    def on_commit(self, callback: Callable[[], None]) -> None:
        if self.committed:
            callback()
        else:
            self.callbacks.append(callback)

    def commit(self) -> None:
        self.committed = True
        for callback in self.callbacks:
            callback()


class FakeJournal:
    """A fake journal that records the appended batches and their receipts."""

    def __init__(self) -> None:
        self.records: list[tuple[Priority, str, Batch]] = []
        self.receipts: list[Receipt] = []
        self.blocked = False

    def append(self, batches: Sequence[tuple[Batch, str]], *, lane: Priority) -> Receipt:
        assert not self.blocked, "put in while it pushed back"
        self.records += [(lane, stream, batch) for batch, stream in batches]
        self.receipts.append(Receipt())
        return self.receipts[-1]

    def commit_soon(self) -> None:
        raise AssertionError("nobody waits for the disk here")

    def is_blocked(self) -> bool:
        return self.blocked


class FakeOutbox:
    """A fake outbox that records what is offered to it."""

    def __init__(self) -> None:
        self.offered: list[tuple[int, int]] = []
        self.lag = 0
        self.is_replaying = False

    def offer(self, batch: Batch, stream: str) -> None:
        self.offered.append((batch.epoch, batch.seq))


def layout(device: str = "d", count: int = 2) -> Layout:
    points = [Point(device=device, tag=f"t{n}", type=ValueType.INT) for n in range(count)]
    return Layout(device=device, scan="s", points=points)


class Rig:
    """A hub with a simulated timer. `run_until` acts as the event loop."""

    def __init__(self, *streams: Stream, layouts: tuple[Layout, ...]) -> None:
        self.clock = ManualClock()
        self.journal = FakeJournal()
        self.alarm: int | None = None
        self.wakeups = 0
        self.box = FakeOutbox()
        self.hub = Hub(
            clock=self.clock, journal=self.journal, epoch=7, image=Image(()), set_alarm=self._set_alarm
        )
        self.connect(*streams, layouts=layouts)

    def _set_alarm(self, deadline_ns: int | None) -> None:
        self.alarm = deadline_ns

    def connect(self, *streams: Stream, layouts: tuple[Layout, ...]) -> None:
        box: Any = self.box  # duck-typed as an outbox
        self.hub._connect([(stream, [box]) for stream in streams], Image(layouts))

    def put(
        self,
        layout: Layout,
        *values: Value,
        kind: BatchKind = BatchKind.SCAN,
        quality: int | tuple[int, ...] = q.GOOD,
    ) -> CommitReceipt:
        now_ns = self.clock.now_ns
        batch = Batch(
            layout=layout, values=values, received_ns=now_ns, monotonic_ns=now_ns, kind=kind, quality=quality
        )
        return self.hub.put(batch)

    def run_until(self, target_ns: int) -> None:
        while self.alarm is not None and self.alarm <= target_ns:
            self.clock.now_ns = max(self.clock.now_ns, self.alarm)
            self.wakeups += 1
            self.hub.on_deadline(self.clock.now_ns)
        self.clock.now_ns = target_ns


def stream(name: str, where: Layout, *, lane: Priority = Priority.NORMAL, **policy: int) -> Stream:
    return Stream(
        name=name,
        policy=ReportPolicy(**policy),  # type: ignore[arg-type]  # durations only
        lane=lane,
        columns={where: tuple(range(len(where)))},
    )
