"""A reference model for history queries: every sample is kept in a list and also written to a
real journal.
"""

from __future__ import annotations

import math
from collections.abc import Generator, Sequence
from itertools import combinations

from gateway.core.batch import Batch
from gateway.core.history import Bucket, HistoryPage, HistoryQuery, Pages, RunningEpoch
from gateway.core.point import Layout, Point, Priority, Value, ValueType
from gateway.core.quality import GOOD, Quality, is_good
from gateway.core.samples import Gap, Sample
from gateway.disk.block import Compression
from gateway.pipeline.journal.buckets import STEP_NS
from gateway.pipeline.journal.queries.historian import Historian
from gateway.pipeline.journal.queries.lane_scan import HistoryLane
from gateway.pipeline.journal.settings import JournalSettings
from gateway.pipeline.journal.span_summary import is_outage
from tests.disk.faulty import FaultyFileSystem
from tests.pipeline.journal.support import SECOND_NS, Bench, ManualClock, N

A = Priority.ALARM
SETTINGS = JournalSettings(
    segment_bytes=2500, cursor_save_ms=1000, mark_ms=1000, compression=Compression.ZSTD
)


def layout(device: str, tags: int) -> Layout:
    return Layout(
        device=device,
        scan="fast",
        points=[Point(device=device, tag=f"t{n}", type=ValueType.FLOAT) for n in range(tags)],
    )


PUMP, FAN = layout("pump", 2), layout("fan", 1)
LANE_BY_LAYOUT = {PUMP: N, FAN: A}


def complete_page(pages: Pages) -> HistoryPage:
    """Run all steps of one page and return the page."""

    def steps() -> Generator[None, None, None]:
        result.append((yield from pages))

    result: list[HistoryPage] = []
    for _ in steps():
        pass
    return result[0]


class HistoryModel:
    """A journal on one disk across several runs, with a reference list of its samples."""

    def __init__(self) -> None:
        self.disk = FaultyFileSystem()
        self.clock = ManualClock()
        self.samples: list[Sample] = []
        self.runs: list[tuple[int, int, int]] = []  # epoch, start time, last time known to be running
        self.stopped_ns: dict[int, int] = {}  # monotonic end of each finished run, by epoch
        self.boots = 0
        self.shown: list[tuple[int, int]] = []  # the periods of the clock before the current one
        self.start()

    def start(self) -> None:
        self.bench = Bench(
            self.disk, clock=self.clock, settings=SETTINGS, lanes=(N, A), layouts=(PUMP, FAN),
            boot_id=f"boot-{self.boots}",
        )  # fmt: skip
        for lane in self.bench.journal._each_lane:
            lane.keeps_history = True
        self.runs.append((self.bench.journal.epoch, self.clock.wall_ns(), self.clock.wall_ns()))
        self._shown_since_ns = self.clock.wall_ns()

    @property
    def now(self) -> RunningEpoch:
        return RunningEpoch(self.clock.wall_ns(), self.bench.journal.epoch)

    def restart(self, off_ns: int) -> None:
        """Stop cleanly, stay off for `off_ns`, and start again."""
        self.bench.journal.close()
        epoch, first, _ = self.runs[-1]
        self.runs[-1] = (epoch, first, self.clock.wall_ns())
        self.stopped_ns[epoch] = self.clock.monotonic_ns()
        self.set_clock(off_ns)
        self.boots += 1
        self.clock.now_ns = SECOND_NS
        self.start()

    def set_clock(self, by_ns: int) -> None:
        self.shown.append((self._shown_since_ns, self.clock.wall_ns()))
        self.clock.now_wall_ns += by_ns
        self._shown_since_ns = self.clock.wall_ns()

    def wait(self, by_ns: int) -> None:
        self.clock.now_ns += by_ns
        self.clock.now_wall_ns += by_ns

    def put(
        self,
        block: Layout,
        values: Sequence[Value],
        *,
        quality: Quality = GOOD,
        source_ns: int | None = None,
        streams: str = "a",
        columns: tuple[int, ...] | None = None,
        missing: int = 0,
        time_quality: Quality = GOOD,
        is_committed: bool = True,
    ) -> None:
        """Record one scan in each of `streams`. The history must contain it only once."""
        bench = self.bench
        is_in_order = columns is None or list(columns) == sorted(set(columns))
        for number, stream in enumerate(streams):
            bench.seq += 1
            batch = Batch(
                layout=block, values=tuple(values), received_ns=self.clock.wall_ns(), quality=quality,
                monotonic_ns=self.clock.monotonic_ns(), source_time_ns=source_ns, columns=columns,
                epoch=bench.journal.epoch, seq=bench.seq, missing=missing, time_quality=time_quality,
            )  # fmt: skip
            bench.journal.append(batch, lane=LANE_BY_LAYOUT[block], stream=stream)
            for row, column in enumerate(columns if columns is not None else range(len(block))):
                sample = Sample(
                    key=(batch.epoch, batch.seq, column if is_in_order else row), point=block.points[column],
                    time_ns=batch.received_ns if source_ns is None else source_ns,
                    is_device_time=source_ns is not None, received_ns=batch.received_ns,
                    monotonic_ns=batch.monotonic_ns, value=values[row], quality=quality, time_quality=0,
                )  # fmt: skip
                if not number:
                    self.samples.append(sample)
        if is_committed:
            bench.journal.commit()

    # Queries

    def historian(self) -> Historian:
        return Historian(
            [
                HistoryLane(
                    lane.priority.name.lower(), lane.log, lane.segment_indexes, self.bench.journal._boots
                )
                for lane in self.bench.journal._each_lane
            ],
            filesystem=self.disk,
            report=self.bench.journal._report,
        )

    def query(self, *, remembers: bool = True, **query: object) -> list[Sample | Gap | Bucket]:
        """Return the rows of all pages. Unless `remembers` is set, each page uses a new historian."""
        params: dict[str, object] = {"wanted": lambda _device, _tag: True} | query
        rows: list[Sample | Gap | Bucket] = []
        historian = self.historian()
        while True:
            if not remembers:
                historian = self.historian()
            page = complete_page(historian.query(HistoryQuery(**params), self.now))  # type: ignore[arg-type]  # keywords
            assert len(page.rows) <= int(str(params.get("limit", 1000)))
            rows += page.rows
            if not page.after:
                return rows
            params["after"] = page.after

    # Expected results

    def values(self, from_ns: int, to_ns: int) -> list[Sample]:
        return [sample for sample in self.samples if from_ns <= sample.time_ns < to_ns]

    def aggregate(
        self, name: str, start_ns: int, end_ns: int, *, only_while_running: bool = False
    ) -> tuple[int, int, float, float]:
        """Compute (good values, other values, good nanoseconds, area) of one span naively, interval by
        interval. With `only_while_running`, no old event holds before the start of its run.
        """
        lasts = {epoch: last for epoch, _, last in self.runs}
        lasts[self.runs[-1][0]] = self.clock.wall_ns()
        point_samples = [sample for sample in self.samples if sample.point.name == name]
        inside = [sample for sample in point_samples if start_ns <= sample.time_ns < end_ns]
        good = sum(is_good(sample.quality) for sample in inside)
        good_ns, area, known_until = 0, 0.0, {}
        in_order = [
            sample for n, sample in enumerate(point_samples) if not _is_late(point_samples[:n], sample)
        ]
        for n, sample in enumerate(in_order):
            after = in_order[n + 1] if n + 1 < len(in_order) else None
            if after is None or after.key[0] != sample.key[0]:
                end = lasts[sample.key[0]]
                if sample.key[0] in self.stopped_ns:
                    held_ns = self.stopped_ns[sample.key[0]] - sample.monotonic_ns
                    true, own = sample.received_ns + held_ns, sample.time_ns + held_ns
                    if end - true > STEP_NS and abs(true - own) < abs(end - own):
                        end = true
            else:
                end = after.time_ns
                true = sample.time_ns + after.monotonic_ns - sample.monotonic_ns
                if not (sample.is_device_time or after.is_device_time) and abs(true - end) > STEP_NS:
                    end = true
            begin, epoch = sample.time_ns, sample.key[0]
            covered = max([until for run, until in known_until.items() if run < epoch], default=begin)
            is_covered = begin < covered <= sample.received_ns
            if sample.is_device_time and (
                is_covered or only_while_running or begin < self._repeated_until_ns(epoch)
            ):
                begin = max(begin, next(started for run, started, _ in self.runs if run == epoch))
            if not is_outage(sample.quality):
                known_until[epoch] = end
            held_ns = max(0, min(end, end_ns) - max(begin, start_ns))
            if is_good(sample.quality):
                good_ns += held_ns
                area += float(sample.value) * held_ns  # type: ignore[arg-type]  # numbers only
        return good, len(inside) - good, good_ns, area

    def _repeated_until_ns(self, epoch: int) -> float:
        """Return the highest time from which the clock was set back between two runs, up to this one."""
        runs = [run for run in self.runs if run[0] <= epoch]
        ends = [old[2] for old, new in combinations(runs, 2) if new[1] < old[2]]
        return max(ends, default=-math.inf)


def _is_late(earlier: list[Sample], sample: Sample) -> bool:
    current: Sample | None = None
    for candidate in earlier:
        if current is None or current.key[0] != candidate.key[0] or not _is_out_of_order(current, candidate):
            current = candidate
    return current is not None and current.key[0] == sample.key[0] and _is_out_of_order(current, sample)


def _is_out_of_order(current: Sample, sample: Sample) -> bool:
    return sample.is_device_time and sample.time_ns < current.time_ns
