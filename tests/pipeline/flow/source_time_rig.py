"""A hub that applies the rules for device timestamps."""

from __future__ import annotations

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Priority, Value
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.times.source_times import TimePolicy
from tests.pipeline.flow.hub_rig import Rig, S, layout

HOUR = 3600 * S
YEAR = 365 * 24 * HOUR
LOST = q.BAD | q.COMM_LOST
DOUBTED = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED


class SourceTimeRig:
    """One device with two tags behind a hub, in virtual time."""

    def __init__(self, report: ReportPolicy | None = None, **policy: bool) -> None:
        self.layout = layout()
        columns = {self.layout: (0, 1)}
        stream = Stream(name="a", policy=report or ReportPolicy(), lane=Priority.NORMAL, columns=columns)
        self.rig = Rig(stream, layouts=(self.layout,))
        self.rig.clock.now_ns = 56 * YEAR
        self.hub = self.rig.hub
        self.hub.source_times.configure({self.layout: TimePolicy(link="rtu", **policy)}, self.hub.image)
        self.requests = 0

    @property
    def now(self) -> int:
        return self.rig.clock.now_ns

    def put(
        self, *rows: tuple[int, Value, int | None], cause: BatchCause = BatchCause.EVENT, quality: int = 0
    ) -> None:
        """Put (column, value, device time) as one batch."""
        columns, values, times = zip(*rows, strict=True)
        self.hub.put(
            Batch(
                layout=self.layout, columns=columns, values=values, quality=quality, kind=BatchKind.EVENT,
                cause=cause, source_time_ns=times[0] if len(set(times)) == 1 else times,
                received_ns=self.now, monotonic_ns=self.now,
            )
        )  # fmt: skip

    def event(self, value: Value, at: int | None, column: int = 0, quality: int = 0) -> None:
        self.put((column, value, at), quality=quality)

    def respond(self, value: Value, at: int | None = None) -> None:
        self.put((0, value, at), cause=BatchCause.INTERROGATION)

    def scan(self, *values: Value, at: int | None = None) -> None:
        now = self.now
        self.hub.put(
            Batch(layout=self.layout, values=values, source_time_ns=at, received_ns=now, monotonic_ns=now)
        )

    def lose(self) -> None:
        self.put((0, None, None), (1, None, None), quality=LOST)

    def wait(self, seconds: int) -> None:
        for _ in range(seconds):
            self.rig.run_until(self.now + S)
            self.hub.each_second()
            self.requests += len(list(self.hub.source_times.devices_to_read()))

    def current(self, column: int = 0) -> tuple[Value, int]:
        reading = self.hub.image.find("d", f"t{column}")
        assert reading is not None
        return reading.value, reading.quality

    def stored_records(self, tag: str = "t0") -> list[tuple[Value, int, int, BatchCause]]:
        """Return value, quality, time and cause of each record of a tag."""
        return [
            (value, quality, batch.received_ns if at is None else at, batch.cause)
            for _, _, batch in self.rig.journal.records
            for point, value, quality, at in batch.rows()
            if point.tag == tag
        ]

    def latest_in_history(self) -> tuple[Value, int]:
        return max(reversed(self.stored_records()), key=lambda record: record[2])[:2]

    def warning(self) -> str:
        return "".join(self.hub.source_times.warnings().get("rtu", ()))
