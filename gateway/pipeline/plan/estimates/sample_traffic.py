"""Simulates a configuration's traffic with batches of synthetic values that follow a random walk."""

from __future__ import annotations

import math
import random
from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.flow.reporting.report import ReportOn
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.estimates.costs import LinkCost

REPORTED_EVERY_NS: Final = 60_000_000_000  # assumed interval for values that a device sends unsolicited
WALL_NS: Final = 1_767_225_600_000_000_000  # a date in 2026, so that timestamps have a realistic size


class Flow(msgspec.Struct, frozen=True):
    """The rate and content of one layout's records in one stream."""

    stream: Stream
    layout: Layout
    columns: tuple[int, ...]  # the columns in each record
    per_s: float


class SampleValues:
    """A deterministic generator of synthetic values."""

    def __init__(self) -> None:
        self._random = random.Random(1)  # noqa: S311 - only used for estimates
        self._state: dict[str, float] = {}
        self._seq = 0

    def batch(self, flow: Flow) -> Batch:
        """Return the next batch of a flow."""
        self._seq += 1
        now_ns = WALL_NS + self._seq * 10_137_413
        points = flow.layout.points
        return Batch(
            layout=flow.layout,
            values=tuple([self._next(points[column]) for column in flow.columns]),
            columns=None if len(flow.columns) == len(flow.layout) else flow.columns,
            received_ns=now_ns,
            monotonic_ns=now_ns % 10**15,
            epoch=WALL_NS // 10**9,
            seq=self._seq,
        )

    def _next(self, point: Point) -> Value:
        if point.type is ValueType.BOOL:
            return self._random.random() < 0.5
        if point.type is ValueType.STRING:
            return f"{self._random.randrange(10**8):08d}"
        if point.type is ValueType.BYTES:
            return self._random.randbytes(8)
        if point.type is ValueType.STRUCTURE:  # only the device knows the real size
            return [self._random.random() for _ in range(8)]
        is_int = point.type is ValueType.INT
        step = self._random.randrange(-10, 11) * (1 if is_int else 0.1)
        value = self._state.get(point.name, 1000 + len(self._state)) + step
        self._state[point.name] = value
        return int(value) if is_int else float(value)


def flows_of(stream: Stream, periods_ns: Mapping[Layout, float], share: float) -> Iterator[Flow]:
    """Yield a stream's flows for each layout, assuming that the fraction `share` of
    values changes per scan.
    """
    policy = stream.policy
    for layout, columns in stream.columns.items():
        if periods_ns[layout] == math.inf:
            continue
        period_s = max(periods_ns[layout], policy.min_ns if policy.on is ReportOn.CHANGE else 0) / 1e9
        unchanged = (1 - share) ** (period_s * 1e9 / periods_ns[layout])  # in all scans of a `min` interval
        changed = len(columns) if policy.on is ReportOn.SCAN else len(columns) * (1 - unchanged)
        fewer, fraction = divmod(round(changed, 9), 1)  # 1.4 values are one in 60 % of the scans, else two
        for count, scans in ((int(fewer), 1 - fraction), (int(fewer) + 1, fraction)):
            if count and scans:
                yield Flow(stream, layout, columns[:count], scans / period_s)
        still = len(columns) - round(changed)
        if policy.heartbeat_ns and still > 0:
            yield Flow(stream, layout, columns[-still:], 1e9 / policy.heartbeat_ns)


def periods_of(compiled: CompiledSite, costs: list[LinkCost]) -> dict[Layout, float]:
    """Return each layout's scan period in ns. For continuous scans it is the duration of their requests."""
    periods: dict[Layout, float] = {}
    scanned = {link.name: link for link in costs}
    for name, parts in compiled.links.items():
        link = scanned.get(name)
        if link is None:
            periods.update(dict.fromkeys(parts.layouts, REPORTED_EVERY_NS))
            continue
        classes = {cost.name: cost for cost in link.classes}
        for layout in parts.layouts:
            every_ns = compiled.site.scans[layout.scan].every_ns
            if not every_ns:
                cost = classes[layout.scan]
                every_ns = max(
                    1, round(cost.requests * link.answer_ns / link.in_flight) + cost.wire_ns + cost.gap_ns
                )
            periods[layout] = every_ns
    periods.update(dict.fromkeys(compiled.supplied, REPORTED_EVERY_NS))
    if compiled.windows is not None:
        for group in compiled.windows.groups:
            periods[group.layout] = group.publish_interval_ns or REPORTED_EVERY_NS
    shortest: dict[str, float] = {}  # by scan class
    for layout, period_ns in periods.items():
        shortest[layout.scan] = min(period_ns, shortest.get(layout.scan, period_ns))
    for layout in compiled.virtual.layouts:  # calculated as often as their inputs are read
        scan_name = layout.scan or layout.attributes.get("scan", "")  # the latter if they test quality
        scan = compiled.site.scans.get(scan_name)
        own_ns = scan.every_ns if scan is not None else 0
        periods[layout] = own_ns or shortest.get(scan_name, REPORTED_EVERY_NS)
    periods.update(dict.fromkeys(compiled.disabled, math.inf))  # they are never read
    periods |= {block.layout: periods[block.source] for block in compiled.tallies}
    return periods
