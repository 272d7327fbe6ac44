"""Report of corners: a value is sent where the line through the values bends, as by a swinging door.

From the value that was sent last, all lines are kept that pass every value since then within the deadband.
Where none of them reaches the next value, the value before it was a corner: it is sent, and the next line
begins there. So straight lines between what is sent are never further from what was read than the deadband.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.pipeline.flow.report import PointReportState, Reporter, ReportPolicy, deadband_of, part_of

_NEVER_NS: Final = 1 << 63


class _Line(msgspec.Struct):
    """From what was sent last of one tag."""

    value: Value
    at_ns: int  # when that was read
    sent_ns: int
    low: float = float("-inf")  # slopes that pass all values since
    high: float = float("inf")
    is_flat: bool = True  # every value since is the same


class BendReporter:
    """As `Reporter`. Events, texts and switches go out as they change."""

    def __init__(
        self, layout: Layout, *, policy: ReportPolicy, columns: tuple[int, ...] | None = None
    ) -> None:
        self._layout: Final = layout
        self._policy: Final = policy
        self._plain: Final = Reporter(layout, policy=ReportPolicy(), columns=columns)
        self._own: Final = tuple(self._plain.columns)
        self._bands: Final = [deadband_of(layout, column) for column in self._own]
        self._has_lines: Final = [_has_lines(layout.points[column]) for column in self._own]
        self._latest: Batch | None = None  # the whole layout
        self._lines: list[_Line] = []
        self._steps: list[int] = []  # to be sent as they are now, behind the corner before them
        self._spared = False
        self.deadline_ns = _NEVER_NS

    def reports(self, policy: ReportPolicy, columns: tuple[int, ...] | None) -> bool:
        """As `Reporter.reports`."""
        return self._policy == policy and self._plain.reports(ReportPolicy(), columns)

    @property
    def columns(self) -> Iterable[int]:
        """As `Reporter.columns`."""
        return self._own

    @property
    def spared(self) -> int:
        """As `Reporter.spared`."""
        return self._plain.spared

    @spared.setter
    def spared(self, count: int) -> None:
        self._plain.spared = count

    def spare(self, min_ns: int, now_ns: int) -> None:
        """As `Reporter.spare`: meanwhile changes are sent, and no corners."""
        self._plain.spare(min_ns, now_ns)
        if self._spared and not min_ns:
            self._latest = None  # begin anew
        self._spared = min_ns > 0
        self.deadline_ns = self._plain.deadline_ns if self._spared else _NEVER_NS

    def offer(self, batch: Batch, now_ns: int) -> Batch | None:
        """What goes out now: corners as they were read before, or what changed at once."""
        if self._spared or batch.kind is Kind.EVENT:
            out = self._plain.offer(batch, now_ns)
            if self._spared:
                self.deadline_ns = self._plain.deadline_ns
            elif out is not None and batch.cause is Cause.INTEGRITY:  # it corrects the last scan: start anew
                self._latest, self.deadline_ns = None, _NEVER_NS
            return out
        before, self._latest = self._latest, batch
        if before is None:
            return self._send_now(range(len(self._own)), now_ns)
        corners, steps = self._follow(before, batch, now_ns)
        if corners:
            self._steps = steps
            out = self._part(before, corners)
        else:
            out = self._send_now(steps, now_ns) if steps else None
        self._set_deadline(now_ns)
        return out

    def due(self, now_ns: int) -> Batch | None:
        """What changed at once behind a corner, and heartbeats."""
        if self._spared:
            out = self._plain.due(now_ns)
            self.deadline_ns = self._plain.deadline_ns
            return out
        if self._latest is None or now_ns < self.deadline_ns:
            return None
        limit_ns = now_ns - self._policy.heartbeat_ns
        alive = (
            [place for place, line in enumerate(self._lines) if line.sent_ns <= limit_ns]
            if self._policy.heartbeat_ns
            else []
        )
        out = self._send_now(sorted({*self._steps, *alive}), now_ns)
        self._set_deadline(now_ns)
        return out

    def again(self, now_ns: int) -> Batch | None:
        """As `Reporter.again`."""
        if self._spared:
            return self._plain.again(now_ns)
        if self._latest is None:
            return None
        told = self._send_now(range(len(self._own)), now_ns)
        assert told is not None
        told.kind = Kind.SNAPSHOT
        return told

    def standing(self, column: int) -> PointReportState | None:
        """As `Reporter.standing`."""
        if self._spared:
            return self._plain.standing(column)
        if self._latest is None or column not in self._own:
            return None
        place = self._own.index(column)
        line = self._lines[place]
        return PointReportState(
            policy=self._policy,
            deadband=self._bands[place],
            last=line.value,
            quality=self._latest.quality_column()[column],
            sent_ns=line.sent_ns,
            is_held=not line.is_flat,
        )

    # Lines

    def _follow(self, before: Batch, batch: Batch, now_ns: int) -> tuple[list[int], list[int]]:
        """Places whose value before was a corner, and those that are sent as they are now."""
        corners, steps = list[int](), list[int]()
        values, old, lines = batch.values, before.values, self._lines
        is_same = batch.quality == before.quality
        quality = () if is_same else batch.quality_column()
        old_quality = () if is_same else before.quality_column()
        for place, column in enumerate(self._own):
            line, value = lines[place], values[column]
            has_changed = not is_same and quality[column] != old_quality[column]
            if line.is_flat and value == line.value and not has_changed:
                continue
            if has_changed or not self._has_lines[place]:
                steps.append(place)
                is_corner = not line.is_flat
            else:
                is_corner = not self._reaches(place, value, before, batch)
            if is_corner:
                corners.append(place)
                lines[place] = _Line(old[column], before.monotonic_ns, now_ns)
                self._reaches(place, value, before, batch)
        return corners, steps

    def _reaches(self, place: int, value: Value, before: Batch, batch: Batch) -> bool:
        """Whether a line from what was sent last reaches `value`; then only those that do are left."""
        line, band = self._lines[place], self._bands[place]
        begin = line.value
        if not isinstance(value, int | float) or not isinstance(begin, int | float):
            return False
        flat_ns = before.monotonic_ns - line.at_ns
        if line.is_flat and flat_ns > 0:
            line.low, line.high = -band / flat_ns, band / flat_ns
        line.is_flat = False
        took_ns = max(1, batch.monotonic_ns - line.at_ns)
        slope, give = (value - begin) / took_ns, band / took_ns
        if not line.low <= slope <= line.high:
            return False
        line.low, line.high = max(line.low, slope - give), min(line.high, slope + give)
        return True

    # What goes out

    def _send_now(self, places: Collection[int], now_ns: int) -> Batch | None:
        """As they are now; a new line begins there."""
        batch = self._latest
        assert batch is not None
        self._steps = []
        if not self._lines:
            self._lines = [_Line(None, 0, 0) for _ in self._own]
        for place in places:
            self._lines[place] = _Line(batch.values[self._own[place]], batch.monotonic_ns, now_ns)
        self._set_deadline(now_ns)
        return self._part(batch, places) if places else None

    def _part(self, batch: Batch, places: Collection[int]) -> Batch:
        columns = [self._own[place] for place in places]
        is_whole = len(columns) == len(self._layout)
        return part_of(
            batch, columns=None if is_whole else tuple(columns), rows=None if is_whole else columns
        )

    def _set_deadline(self, now_ns: int) -> None:
        if self._steps:
            self.deadline_ns = now_ns
        elif self._policy.heartbeat_ns:
            self.deadline_ns = min(line.sent_ns for line in self._lines) + self._policy.heartbeat_ns
        else:
            self.deadline_ns = _NEVER_NS


def _has_lines(point: Point) -> bool:
    return point.type in {ValueType.INT, ValueType.FLOAT} and not point.labels and not point.flags
