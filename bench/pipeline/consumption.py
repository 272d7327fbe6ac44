"""Benchmark: the CPU time of a year's consumption by month, from 30 days of values and hourly aggregates.

Each meter is a device of its own. Generating the history takes minutes for 100 meters and ten times as long
for 1,000, so it is kept in `.built` until the code that writes it changes.
"""

from __future__ import annotations

import hashlib
import random
import shutil
import statistics
import time
from contextlib import closing
from datetime import date, timedelta
from pathlib import Path
from zoneinfo import ZoneInfo

import msgspec

from bench.harness.rig import RigError
from bench.harness.rows import Figures, Plan
from bench.pipeline.history_data import DAY_NS, SimulatedClock, compact, open_journal
from gateway.core.aggregates.time_spans import Every
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.consumption import Doubt
from gateway.core.history import HistoryPage, RunningEpoch, consumption_query
from gateway.core.meter_entries import DatedEntry, EntryKind, MeterEntry
from gateway.core.point import Layout, Point, Priority, ValueType
from gateway.pipeline.journal.columnar.policy import HistoryLimits
from gateway.pipeline.journal.journal import Journal

ROOT = Path(__file__).parents[2]
LIMITS = HistoryLimits(keep_ns=30 * DAY_NS, max_bytes=4 * 10**9, aggregates_keep_ns=1100 * DAY_NS)
ZONE = ZoneInfo("Europe/Berlin")
KINDS: tuple[EntryKind, ...] = ("tenant", "leave-out", "same")
MONTHS_NS = [Every("month").start_ns(2025 * 12 + month, ZONE) for month in range(13)]
HOUR_NS = DAY_NS // 24
END_NS = MONTHS_NS[-1] + HOUR_NS // 2
REPEATS = 5


def measure_consumption(folder: Path, plan: Plan, meters: int) -> Figures:
    """Measure the query behind a year's table, with three entries for each meter."""
    figures = Figures(row="consumption" if meters == 100 else f"consumption {meters}")
    meters = meters // 50 if plan.window_s < 5 else meters
    shutil.copytree(_generated(meters), folder)
    names = [f"meter-{number}/energy" for number in range(meters)]
    with closing(open_journal(folder, SimulatedClock(END_NS), LIMITS)) as journal:
        year_s = statistics.median(_year_s(journal, names, _entries(names)) for _ in range(REPEATS))
    figures.extra |= {"year s": year_s, "ms per meter": year_s * 1e3 / meters}
    figures.lines.append(
        f"a year of {meters:,} meters by month, with {3 * meters:,} entries, takes {year_s:.2f} s of CPU"
    )
    return figures


def _entries(names: list[str]) -> dict[str, list[DatedEntry]]:
    """Return a move, a left-out day and a step of the same meter, on other days for each meter."""
    rng, entries = random.Random(1), {}
    for name in names:
        days = [
            (date(2025, 1, 1) + timedelta(days=day)).isoformat() for day in sorted(rng.sample(range(365), 3))
        ]
        stored = [
            MeterEntry(meter=name, kind=kind, day=day)
            for kind, day in zip(rng.sample(KINDS, 3), days, strict=True)
        ]
        entries[name] = [DatedEntry(*entry.bounds_ns(ZONE), entry.day, entry) for entry in stored]
    return entries


def _year_s(journal: Journal, names: list[str], entries: dict[str, list[DatedEntry]]) -> float:
    """Return the CPU time of a query by a new historian, which has cached nothing."""
    started_s = time.process_time()
    query = msgspec.structs.replace(consumption_query(names, MONTHS_NS), entries=entries)
    steps = journal.historian().query(query, RunningEpoch(END_NS, 0))
    page = None
    while not isinstance(page, HistoryPage):
        try:
            next(steps)
        except StopIteration as end:
            page = end.value
    cpu_s = time.process_time() - started_s
    for name in names:
        doubts = [period.doubt for period in page.consumption[name] if period.doubt or not period.amount]
        if doubts != [Doubt.LEFT_OUT]:
            raise RigError(
                f"{name}: found {doubts}, expected exact months except the one with a left-out day"
            )
    return cpu_s


def _generated(meters: int) -> Path:
    sources = [Path(__file__), *ROOT.glob("gateway/pipeline/journal/columnar/*.py")]
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, sorted(sources)))).hexdigest()[:16]
    directory = ROOT / ".built" / f"consumption-{meters}" / digest
    if not directory.exists():
        shutil.rmtree(directory.parent, ignore_errors=True)
        unfinished = directory.with_name("unfinished")
        unfinished.mkdir(parents=True)
        _record(meters, unfinished)
        unfinished.rename(directory)
    return directory


def _record(meters: int, directory: Path) -> None:
    """Record a file for each day, and for each hour of the last day. The last half hour stays in rows."""
    rng, clock = random.Random(1), SimulatedClock(MONTHS_NS[0] - 11 * HOUR_NS)
    points = [
        Point(device=f"meter-{n}", tag="energy", type=ValueType.FLOAT, unit="kWh") for n in range(meters)
    ]
    layouts = [Layout(device=point.device, scan="normal", points=[point]) for point in points]
    counts, seq, sealed_ns = [rng.randrange(10**5, 10**7) for _ in points], 0, clock.now_ns
    with closing(open_journal(directory, clock, LIMITS)) as journal:
        while (left_ns := END_NS - clock.now_ns) > 0:
            batches = []
            for number, layout in enumerate(layouts):
                counts[number] += rng.randint(1, 200)
                seq += 1
                batch = Batch(
                    layout=layout, values=(counts[number] / 100,), received_ns=clock.now_ns,
                    monotonic_ns=clock.monotonic_ns(), epoch=journal.epoch, seq=seq,
                )  # fmt: skip
                batches.append((batch, "history"))
            journal.append_all(batches, lane=Priority.NORMAL)
            if clock.now_ns - sealed_ns >= (DAY_NS if left_ns > DAY_NS else HOUR_NS):
                sealed_ns = clock.now_ns
                journal.seal(Priority.NORMAL)
                journal.commit()
                compact(journal, LIMITS)
            scan_s = 900 if left_ns > LIMITS.keep_ns else 300 if left_ns > DAY_NS else 10
            clock.now_ns += scan_s * NS_PER_S
        journal.commit()
