"""Monitors each uplink's line: its state, its throughput and the demand on it."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterable
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.formatting import rfc3339
from gateway.pipeline.delivery.network_link_state import NetworkLinkClassifier, NetworkLinkState
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.uplink import UplinkReport
from gateway.pipeline.views.network_links import LineInterval, LineView
from gateway.pipeline.views.source import BudgetStatus

DEMAND_WINDOW_S: Final = 30.0  # smoothing window for the demand
FULL_SHARE: Final = 0.5  # share of that window above which a link counts as saturated
HISTORY_INTERVAL_NS: Final = 300_000_000_000
HISTORY_MAX: Final = 288  # one day of history


class HistoryInterval(msgspec.Struct, frozen=True):
    """A five-minute interval in a line's history."""

    until_ns: int  # wall clock
    state: NetworkLinkState  # worst state in the interval
    carries: float  # last known throughput, in bytes per second
    need: float  # peak demand, in bytes per second
    sent: float  # mean bytes per second sent


class NetworkLinkMonitor:
    """Monitors the line of one uplink. `update` is called every second."""

    def __init__(self, clock: Clock) -> None:
        self.state = NetworkLinkState.OFFLINE
        self.throughput = 0.0  # throughput in bytes per second; 0 if unknown
        self.is_exact = False
        self.demand = 0.0  # demand from new values, in bytes per second
        self.history: Final[deque[HistoryInterval]] = deque(maxlen=HISTORY_MAX)
        self._clock: Final = clock
        self._classifier: Final = NetworkLinkClassifier()
        self._offered: dict[Outbox, int] = {}
        self._full = 0.0  # share of the last 30 seconds in which the link was saturated
        self._full_ns = 0
        self._updated_ns = 0
        self._observed_s = 0.0  # time observed so far, at most `DEMAND_WINDOW_S`
        self._worst, self._peak_demand = NetworkLinkState.GOOD, 0.0
        self._past_ns: int | None = None
        self._past_sent = 0

    def update(self, report: UplinkReport, outboxes: Iterable[Outbox]) -> None:
        """Update the measurements, state and history from the uplink's report."""
        now_ns = self._clock.monotonic_ns()
        self._measure(outboxes, report.line_full_ns, now_ns)
        self.throughput, self.is_exact = report.carries, report.is_carries_exact
        self.state = self._classifier.update(
            is_up=report.is_up,
            carries=self.throughput,
            is_exact=self.is_exact,
            is_full=self._full > FULL_SHARE,
            need=self.demand,
            now_ns=now_ns,
        )
        self._update_history(report, now_ns)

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
        took_s = (now_ns - self._updated_ns) / 1e9
        if self._updated_ns and took_s > 0:
            self._observed_s = min(DEMAND_WINDOW_S, self._observed_s + took_s)
            weight = min(1.0, took_s / self._observed_s)
            self.demand += (size / took_s - self.demand) * weight
            full = min(1.0, max(0, full_ns - self._full_ns) / 1e9 / took_s)
            self._full += (full - self._full) * weight
        self._full_ns = full_ns
        self._updated_ns = now_ns

    def _update_history(self, report: UplinkReport, now_ns: int) -> None:
        order = tuple(NetworkLinkState)
        self._worst = max(self._worst, self.state, key=order.index)
        self._peak_demand = max(self._peak_demand, self.demand)
        if self._past_ns is None:
            self._past_ns, self._past_sent = now_ns, report.bytes_sent
        took_ns = now_ns - self._past_ns
        if took_ns >= HISTORY_INTERVAL_NS:
            sent = max(0, report.bytes_sent - self._past_sent) * 1e9 / took_ns
            interval = HistoryInterval(
                self._clock.wall_ns(), self._worst, self.throughput, self._peak_demand, sent
            )
            self.history.append(interval)
            self._past_ns, self._past_sent = now_ns, report.bytes_sent
            self._worst, self._peak_demand = self.state, self.demand


def line_view(
    name: str, line: NetworkLinkMonitor, *, budget: BudgetStatus | None, sends_less: str
) -> LineView:
    """Convert a link's measurements to the API's `LineView`."""
    return LineView(
        name=name,
        line=line.state.value,
        carries=round(line.throughput, 1) or None,
        at_least=line.throughput > 0 and not line.is_exact,
        need=round(line.demand, 1),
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
                for interval in line.history
            ]
        ),
    )


class NetworkLinkMonitors:
    """The link monitors of all uplinks, by name. A restarted uplink keeps its history."""

    def __init__(self, clock: Clock) -> None:
        self._clock: Final = clock
        self._monitors: Final[dict[str, NetworkLinkMonitor]] = {}

    def for_uplink(self, name: str) -> NetworkLinkMonitor:
        """Return an uplink's monitor, creating it if necessary."""
        watch = self._monitors.get(name)
        if watch is None:
            watch = self._monitors[name] = NetworkLinkMonitor(self._clock)
        return watch

    def keep(self, names: Collection[str]) -> None:
        """Discard the monitors of all uplinks that are not in `names`."""
        for name in self._monitors.keys() - set(names):
            del self._monitors[name]
