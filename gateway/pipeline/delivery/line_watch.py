"""Monitors each uplink's network link: its state, its throughput and the demand on it."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.figures import rfc3339
from gateway.pipeline.delivery.line_state import LineJudge, LineState
from gateway.pipeline.flow.outbox import Outbox
from gateway.pipeline.flow.uplink import UplinkReport
from gateway.pipeline.views.lines import LineInterval, LineView
from gateway.pipeline.views.source import BudgetStatus

NEED_S: Final = 30.0  # smoothing window for the demand
FULL_SHARE: Final = 0.5  # share of that window above which a link counts as saturated
PAST_EVERY_NS: Final = 300_000_000_000
PAST_MAX: Final = 288  # one day of history


class PastLine(msgspec.Struct, frozen=True):
    """A five-minute interval in a network link's history."""

    until_ns: int  # wall clock
    state: LineState  # worst state in the interval
    carries: float  # last known throughput, in bytes per second
    need: float  # peak demand, in bytes per second
    sent: float  # mean bytes per second sent


class LineWatch:
    """Monitors the network link of one uplink. `look` is called every second."""

    def __init__(self, clock: Clock) -> None:
        self.state = LineState.OFFLINE
        self.carries = 0.0  # throughput in bytes per second; 0 if unknown
        self.is_exact = False
        self.need = 0.0  # demand from new values, in bytes per second
        self.past: Final[deque[PastLine]] = deque(maxlen=PAST_MAX)
        self._clock: Final = clock
        self._judge: Final = LineJudge()
        self._offered: dict[Outbox, int] = {}
        self._full = 0.0  # share of the last 30 seconds in which the link was saturated
        self._full_ns = 0
        self._looked_ns = 0
        self._looked_s = 0.0  # time observed so far, at most `NEED_S`
        self._worst, self._need_most = LineState.GOOD, 0.0
        self._past_ns: int | None = None
        self._past_sent = 0

    def look(self, report: UplinkReport, outboxes: Iterable[Outbox]) -> None:
        """Update the measurements, state and history from the uplink's report."""
        now_ns = self._clock.monotonic_ns()
        self._measure(outboxes, report.line_full_ns, now_ns)
        self.carries, self.is_exact = report.carries, report.is_carries_exact
        self.state = self._judge.look(
            is_up=report.is_up,
            carries=self.carries,
            is_exact=self.is_exact,
            is_full=self._full > FULL_SHARE,
            need=self.need,
            now_ns=now_ns,
        )
        self._remember(report, now_ns)

    def _measure(self, outboxes: Iterable[Outbox], full_ns: int, now_ns: int) -> None:
        """Update the smoothed saturation and demand.

        New records are assumed to have their rule's mean size.
        """
        before, self._offered = self._offered, {}
        size = 0.0
        for box in outboxes:
            self._offered[box] = box.offered
            if box.sent:
                size += (box.offered - before.get(box, box.offered)) * box.sent_bytes / box.sent
        took_s = (now_ns - self._looked_ns) / 1e9
        if self._looked_ns and took_s > 0:
            self._looked_s = min(NEED_S, self._looked_s + took_s)
            weight = min(1.0, took_s / self._looked_s)
            self.need += (size / took_s - self.need) * weight
            full = min(1.0, max(0, full_ns - self._full_ns) / 1e9 / took_s)
            self._full += (full - self._full) * weight
        self._full_ns = full_ns
        self._looked_ns = now_ns

    def _remember(self, report: UplinkReport, now_ns: int) -> None:
        order = tuple(LineState)
        self._worst = max(self._worst, self.state, key=order.index)
        self._need_most = max(self._need_most, self.need)
        if self._past_ns is None:
            self._past_ns, self._past_sent = now_ns, report.bytes_sent
        took_ns = now_ns - self._past_ns
        if took_ns >= PAST_EVERY_NS:
            sent = max(0, report.bytes_sent - self._past_sent) * 1e9 / took_ns
            interval = PastLine(self._clock.wall_ns(), self._worst, self.carries, self._need_most, sent)
            self.past.append(interval)
            self._past_ns, self._past_sent = now_ns, report.bytes_sent
            self._worst, self._need_most = self.state, self.need


def line_view(name: str, line: LineWatch, *, budget: BudgetStatus | None, sends_less: str) -> LineView:
    """Convert a link's measurements to the API's `LineView`."""
    return LineView(
        name=name,
        line=line.state.value,
        carries=round(line.carries, 1) or None,
        at_least=line.carries > 0 and not line.is_exact,
        need=round(line.need, 1),
        budget=budget,
        sends_less=sends_less,
        past=tuple(
            [
                LineInterval(
                    until=rfc3339(interval.until_ns),
                    line=interval.state.value,
                    carries=round(interval.carries, 1) or None,
                    need=round(interval.need, 1),
                    sent=round(interval.sent, 1),
                )
                for interval in line.past
            ]
        ),
    )


class LineWatches:
    """The link monitors of all uplinks, by name. A restarted uplink keeps its history."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._known: Final[dict[str, LineWatch]] = {}

    def of(self, name: str) -> LineWatch:
        """Return an uplink's monitor, creating it if necessary."""
        watch = self._known.get(name)
        if watch is None:
            watch = self._known[name] = LineWatch(self._clock)
        return watch

    def keep(self, names: Collection[str]) -> None:
        """Discard the monitors of all uplinks that are not in `names`."""
        for name in self._known.keys() - set(names):
            del self._known[name]
