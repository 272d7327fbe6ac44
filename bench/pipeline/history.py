"""Benchmark: the size of the history and the CPU time of trends, against VictoriaMetrics on the same data.

The gateway's time covers parsing the query, reading and encoding the JSON response, in this process. Its
newest half hour is not compacted yet, as on average in a running gateway.
"""

from __future__ import annotations

import shutil
import statistics
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import urlencode

import msgspec

from bench.fieldbus.can_bus import free_port
from bench.harness.rig import Proc, RigError, running, wait_for
from bench.harness.rows import Figures, Plan
from bench.pipeline.history_data import DAY_NS, Plant, compact, record
from gateway.core.clock import NS_PER_S
from gateway.core.formatting import rfc3339
from gateway.core.history import Page
from gateway.core.point import Priority
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.queries.historian import LIMIT_MAX, Historian, RunningEpoch
from gateway.pipeline.views.history import SpanRow, build_query, build_response

HOUR_NS = DAY_NS // 24
SPANS = 480
REPEATS = 7


class Peer:
    """A running VictoriaMetrics."""

    def __init__(self, process: Proc, url: str, directory: Path) -> None:
        self._process, self._url, self._directory = process, url, directory

    def request(self, path: str, data: bytes | None = None) -> bytes:
        """Send a request and return the response's body."""
        with urllib.request.urlopen(self._url + path, data, timeout=300) as response:
            return bytes(response.read())

    def is_ready(self) -> bool:
        """Return whether the server responds."""
        try:
            return self.request("/health") == b"OK"
        except OSError:
            return False

    def store(self, lines: bytes) -> None:
        """Import values."""
        self.request("/api/v1/import", lines)

    def merged_bytes(self) -> int:
        """Merge all data into its most compact form, and return its size on disk, including the index."""
        self.request("/internal/force_flush")
        self.request("/internal/force_merge")
        cpu_s = 0.0
        while (now_s := self._process.usage().cpu_s) - cpu_s > 0.05:  # until the merge has ended
            cpu_s = now_s
            time.sleep(2)
        files = [*(self._directory / "data").rglob("*"), *(self._directory / "indexdb").rglob("*")]
        return sum(file.stat().st_size for file in files if file.is_file())

    def trend_s(self, names: Sequence[str], from_ns: int, to_ns: int, every_ns: int) -> float:
        """Return the CPU time for the minimum, maximum and mean of each span."""
        step_s = every_ns // NS_PER_S
        query = {
            "query": f'rollup(value{{name=~"{"|".join(names)}"}}[{step_s}s])',
            "start": from_ns // NS_PER_S + step_s,
            "end": to_ns // NS_PER_S,
            "step": step_s,
            "nocache": 1,
        }
        path = f"/api/v1/query_range?{urlencode(query)}"
        if len(msgspec.json.decode(self.request(path))["data"]["result"]) != 3 * len(names):
            raise RigError("VictoriaMetrics did not return three series for each tag")
        return _median_s(lambda: self.request(path), lambda: self._process.usage().cpu_s)


@contextmanager
def victoria_metrics(folder: Path) -> Iterator[Peer]:
    """Run VictoriaMetrics with an empty database."""
    program = shutil.which("victoria-metrics")
    if program is None:
        raise RigError("victoria-metrics is not installed: sudo apt-get install victoria-metrics")
    address, directory = f"127.0.0.1:{free_port()}", folder / "victoria-metrics"
    command = [program, f"-httpListenAddr={address}", f"-storageDataPath={directory}", "-retentionPeriod=3"]
    with running("victoria-metrics", command, folder=folder) as process:
        peer = Peer(process, f"http://{address}", directory)
        wait_for("VictoriaMetrics", peer.is_ready, process)
        yield peer


def measure_history(folder: Path, plan: Plan) -> Figures:
    """Measure a day of 10,000 tags, a month of 200, and aggregates of many tags at once."""
    is_quick, figures = plan.window_s < 5, Figures(row="history")
    end_ns = time.time_ns() // DAY_NS * DAY_NS - DAY_NS
    for name, devices, tags, days in (("day", 100, 100, 1), ("month", 8, 25, 30)):
        plant = Plant(
            devices=8 if is_quick else devices,
            tags=tags,
            scan_ns=(60 if is_quick else 10) * NS_PER_S,
            from_ns=end_ns - days * DAY_NS,
            to_ns=end_ns + HOUR_NS // 2,
        )
        (folder / name).mkdir(parents=True)
        _compare(name, plant, folder / name, figures)
    _many_tags(folder / "many", end_ns, figures)
    return figures


def _compare(name: str, plant: Plant, folder: Path, figures: Figures) -> None:
    with victoria_metrics(folder) as peer:
        journal, count = record(plant, folder / "journal", peer.store)
        with closing(journal):
            peer_bytes = peer.merged_bytes() / count
            started_s = time.process_time()
            compact(journal)
            compaction_us = (time.process_time() - started_s) / count * 1e6
            own_bytes = sum(segment.size for segment in journal.segments(Priority.NORMAL)) / count
            figures.extra[f"{name} bytes x"] = own_bytes / peer_bytes
            figures.lines.append(
                f"a {name} of {plant.devices * plant.tags:,} tags, {count:,} values: {own_bytes:.2f} bytes "
                f"each (VictoriaMetrics {peer_bytes:.2f}); compaction takes {compaction_us:.1f} µs per value"
            )
            names = [f"d{number * plant.devices // 8}/t{plant.tags - 1 - number}" for number in range(8)]
            every_ns = (plant.to_ns - plant.from_ns) // DAY_NS * DAY_NS // SPANS
            # The console rounds long spans up to whole hours, which precomputed aggregates serve.
            for label, step_ns in {
                name: every_ns,
                f"{name} in hours": every_ns + -every_ns % HOUR_NS,
            }.items():
                own_s = _trend_s(journal, names, plant, f"{step_ns // NS_PER_S}s")
                peer_s = peer.trend_s(names, plant.from_ns, plant.to_ns, step_ns)
                figures.extra[f"{label} x"] = own_s / peer_s
                figures.lines.append(
                    f"  8 tags in spans of {step_ns // NS_PER_S // 60} min: {own_s * 1e3:.0f} ms of CPU "
                    f"(VictoriaMetrics {peer_s * 1e3:.0f} ms)"
                )


def _many_tags(folder: Path, from_ns: int, figures: Figures) -> None:
    plant = Plant(devices=8, tags=200, scan_ns=NS_PER_S // 20, from_ns=from_ns, to_ns=from_ns + 15 * NS_PER_S)
    journal, _ = record(plant, folder, None)
    with closing(journal):
        patterns = [f"d{number}/*" for number in range(plant.devices)]
        together_s = _trend_s(journal, patterns, plant, "50ms", repeats=1)
        apart_s = sum(_trend_s(journal, [pattern], plant, "50ms", repeats=1) for pattern in patterns)
    figures.extra["many tags x"] = together_s / apart_s
    figures.lines.append(
        f"50 ms aggregates of 8 devices with 200 tags: {together_s:.1f} s at once, {apart_s:.1f} s apart"
    )


def _trend_s(
    journal: Journal, tags: Sequence[str], plant: Plant, every: str, repeats: int = REPEATS
) -> float:
    historian, now = journal.historian(), RunningEpoch(plant.to_ns + HOUR_NS, journal.epoch)
    parameters = {"from": rfc3339(plant.from_ns), "to": rfc3339(plant.to_ns), "every": every}
    return _median_s(lambda: _query(historian, tags, parameters, now), time.process_time, repeats)


def _query(historian: Historian, tags: Sequence[str], parameters: dict[str, str], now: RunningEpoch) -> None:
    after, count = "", 0
    while True:
        query = build_query(tags, parameters | {"limit": str(LIMIT_MAX), "after": after}, now.wall_ns)
        steps, page = historian.query(query, now), None
        while not isinstance(page, Page):
            try:
                next(steps)
            except StopIteration as end:
                page = end.value
        response = build_response(query, page)
        msgspec.json.encode(response)
        count += sum([row.count for row in response.rows if isinstance(row, SpanRow)])
        if not (after := page.after):
            break
    if not count:
        raise RigError(f"the history has no values of {', '.join(tags)}")


def _median_s(work: Callable[[], object], cpu_s: Callable[[], float], repeats: int = REPEATS) -> float:
    times = []
    for _ in range(repeats):
        started_s = cpu_s()
        work()
        times.append(cpu_s() - started_s)
    return statistics.median(times)
