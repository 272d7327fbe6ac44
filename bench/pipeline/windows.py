"""Benchmark: time-window tags, ten for each of 1,000 tags, compared with one object per window that processes
every value.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC
from statistics import median
from typing import Final

import msgspec

from bench.harness.rows import Figures, Plan
from bench.harness.sites import SiteSpec
from gateway.core.aggregates.time_spans import Every
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.windows.engine import TimeWindows
from gateway.pipeline.windows.plan import WindowGroup, WindowPlan, WindowTag

FUNCTIONS: Final = ("mean", "min", "max", "count", "total")
ON_SITES: Final = (*FUNCTIONS, "std", "delta", "slope", "first", "last")
SPAN_COUNT: Final = 2  # each function is computed over two window lengths
REPETITIONS: Final = 7  # repeated because other processes share the machine
SPANS_S: Final = (300, 900)
DEVICES, TAGS = 10, 100
SECOND_NS: Final = 1_000_000_000


def measure_windows(plan: Plan) -> Figures:
    """Measure the CPU time per value in µs for both implementations, and their ratio."""
    figures = Figures(row="windows")
    rng = random.Random(20)
    scans = [tuple([rng.random() * 100 for _ in range(TAGS)]) for _ in range(50)]
    repetitions = [
        (_measure_gateway(scans, plan.window_s), _measure_naive(scans, plan.window_s))
        for _ in range(REPETITIONS)
    ]
    for (_, gateway_means), (_, means) in repetitions:
        figures.wrong += sum([abs(gateway_means[tag] - mean) > 1e-9 for tag, mean in enumerate(means)])
    figures.extra["objects x"] = median([folded[0] / alone[0] for folded, alone in repetitions])
    folded_us, alone_us = (median([repetition[side][0] for repetition in repetitions]) for side in (0, 1))
    figures.lines.append(
        f"ten windows: {folded_us:.2f} µs per value; one object per window: {alone_us:.2f} µs"
    )
    return figures


def measure_on_all_tags(measured: Callable[[str, SiteSpec], Figures], site: SiteSpec) -> Figures:
    """Compare a gateway with ten time-window tags per tag against one with as many extra plain tags, and one
    with neither.

    All three run at the same time, because the machine's load changes within minutes.
    """
    figures = Figures(row="windows on all tags")
    texts = [
        f"expr: {function}(r{number:03d}), every: 15m"
        for number in range(site.registers)
        for function in ON_SITES
    ]
    replace = msgspec.structs.replace
    sites = {
        "windows none": site,
        "windows all": replace(site, windows=texts),
        "windows plain": replace(site, others=len(texts)),
    }
    with ThreadPoolExecutor(len(sites)) as together:
        without, with_them, with_plain = together.map(measured, sites.keys(), sites.values())
    for name, result in (("", with_them), ("plain ", with_plain)):
        assert result.cpu_percent is not None
        assert without.cpu_percent is not None
        assert result.rss_mb is not None
        assert without.rss_mb is not None
        figures.extra[f"{name}cpu x"] = result.cpu_percent / without.cpu_percent
        figures.extra[f"{name}memory x"] = result.rss_mb / without.rss_mb
    figures.lines += [
        f"{result.row}: {result.cpu_percent:.1f} % of a core, {result.rss_mb:.0f} MB"
        for result in (without, with_them, with_plain)
    ]
    figures.wrong = without.wrong + with_them.wrong + with_plain.wrong
    return figures


def measure_on_site(measured: Callable[[str, SiteSpec], Figures], site: SiteSpec) -> Figures:
    """Compare a gateway with ten time-window tags per device against one without them."""
    figures = Figures(row="windows site")
    texts = [f"expr: {function}(r{number:03d}), every: 15m" for number, function in enumerate(ON_SITES)]
    without = measured("windows none", site)
    with_them = measured("windows ten", msgspec.structs.replace(site, windows=texts))
    for name, value, other in (
        ("cpu x", with_them.cpu_percent, without.cpu_percent),
        ("memory x", with_them.rss_mb, without.rss_mb),
    ):
        assert value is not None
        assert other is not None
        figures.extra[name] = value / other
    figures.wrong = without.wrong + with_them.wrong
    return figures


def _measure_gateway(scans: list[tuple[float, ...]], for_s: float) -> tuple[float, list[float]]:
    """Return the gateway's CPU time per value in µs, and one device's means for the first five minutes."""
    sources = [_build_layout(f"d{number}", [f"t{tag}" for tag in range(TAGS)]) for number in range(DEVICES)]
    groups = [_build_window_group(source, span_s) for source in sources for span_s in SPANS_S]
    time_windows = TimeWindows(WindowPlan(groups=tuple(groups), zone=UTC), wall_ns=0, monotonic_ns=0)
    means: list[Value] = []
    second, values, started = 0, 0, time.process_time()
    while time.process_time() - started < for_s / 15 or not means:
        now_ns = second * SECOND_NS
        for source in sources:
            row = scans[second % len(scans)]
            for _ in time_windows.after(
                Batch(layout=source, values=row, received_ns=now_ns, monotonic_ns=now_ns)
            ):
                pass
            values += TAGS
        second += 1
        for batch in time_windows.due(second * SECOND_NS, second * SECOND_NS):
            if not means and batch.layout is groups[0].layout:
                means = list(batch.values[:TAGS])
    return (time.process_time() - started) / values * 1e6, [float(str(mean)) for mean in means]


def _build_layout(device: str, tags: list[str]) -> Layout:
    return Layout(
        device=device, scan="", points=[Point(device=device, tag=tag, type=ValueType.FLOAT) for tag in tags]
    )


def _build_window_group(source: Layout, span_s: int) -> WindowGroup:
    names = [(function, column) for function in FUNCTIONS for column in range(TAGS)]
    layout = _build_layout(
        f"{source.device}-{span_s}", [f"{function}-{column}" for function, column in names]
    )
    tags = [
        WindowTag(function=function, source=0, column=column, inside="", text="")
        for function, column in names
    ]
    return WindowGroup(
        layout=layout,
        sources=(source,),
        tags=tuple(tags),
        every=Every(unit="step", step_s=span_s),
        description="",
    )


class NaiveWindow:
    """The baseline: a typical hand-written window that processes each value individually."""

    __slots__ = ("area", "at_s", "count", "high", "last", "low", "seconds")

    def __init__(self) -> None:
        self.area = self.seconds = self.at_s = 0.0
        self.low, self.high, self.count = float("inf"), float("-inf"), 0
        self.last: float | None = None

    def add(self, value: float, at_s: float) -> None:
        """Add a value that was read at `at_s`."""
        if self.last is not None:
            held_s = at_s - self.at_s
            self.area += self.last * held_s
            self.seconds += held_s
        if value < self.low:
            self.low = value
        if value > self.high:
            self.high = value
        self.count += 1
        self.last, self.at_s = value, at_s


def _measure_naive(scans: list[tuple[float, ...]], for_s: float) -> tuple[float, list[float]]:
    """Return the baseline's CPU time per value in µs for 100 tags, and their five-minute means."""
    objects = [[NaiveWindow() for _ in range(len(FUNCTIONS) * SPAN_COUNT)] for _ in range(TAGS)]
    means: list[float] = []
    second, values, started = 0, 0, time.process_time()
    while time.process_time() - started < for_s / 15 or not means:
        row = scans[second % len(scans)]
        for value, tag_windows in zip(row, objects, strict=True):
            for window in tag_windows:
                window.add(value, second)
        values += TAGS
        second += 1
        if second == SPANS_S[0] + 1:
            means = [tag_windows[0].area / tag_windows[0].seconds for tag_windows in objects]
    return (time.process_time() - started) / values * 1e6, means
