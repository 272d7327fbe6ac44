"""Decides what each uplink sends: everything, what `on_slow_line` allows, or only alarms."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from itertools import chain
from typing import Final

from gateway.core.clock import NS_PER_S, Clock
from gateway.pipeline.delivery.budgets import Budgets
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.network_link_monitor import NetworkLinkMonitor, NetworkLinkMonitors
from gateway.pipeline.delivery.network_link_state import NetworkLinkState
from gateway.pipeline.delivery.throttling import ThrottlingLevel, apply_throttling, has_slow_line_rule
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.uplink import UplinkReport

STEADY_NS: Final = 5 * NS_PER_S  # update interval of an uplink whose throttling cannot change


class SendingPolicy:
    """The throttling state of all uplinks, by uplink name."""

    def __init__(self, *, clock: Clock, hub: Hub, deliveries: Deliveries, budgets: Budgets) -> None:
        self.budgets: Final = budgets
        self._clock: Final = clock
        self._steady_until_ns: Final[dict[str, int]] = {}
        self._hub: Final = hub
        self._deliveries: Final = deliveries
        self._link_monitors: Final = NetworkLinkMonitors(clock)
        self._applied: Final[dict[str, tuple[ThrottlingLevel, Collection[str]]]] = {}  # since the last reload
        self._reasons: Final[dict[str, str]] = {}
        self._dropped_values: Final[Counter[str]] = Counter()

    def link_monitor(self, name: str) -> NetworkLinkMonitor:
        """Return the line monitor of an uplink."""
        return self._link_monitors.for_uplink(name)

    def reason(self, name: str) -> str:
        """Return why an uplink is throttled, or an empty string if it is not."""
        return self._reasons.get(name, "")

    def is_used_up(self, name: str) -> bool:
        """Return whether the uplink's data budget is used up, so that it sends only alarms."""
        return self._applied.get(name, (ThrottlingLevel.NOTHING,))[0] is ThrottlingLevel.ALL_BUT_ALARMS

    def dropped_values(self, name: str) -> int:
        """Return the number of values that throttling has dropped for an uplink."""
        return self._dropped_values[name]

    def keep(self, names: Collection[str]) -> None:
        """Discard the state of all uplinks that are not in `names`."""
        self._link_monitors.keep(names)
        for table in (self._reasons, self._dropped_values):
            for name in table.keys() - names:
                del table[name]

    def update(self, name: str, report: UplinkReport) -> None:
        """Update an uplink's throttling from its link state and data budget. Called every second.

        A good link with spare capacity and no budget stays unthrottled, so it is only measured every few
        seconds.
        """
        if not _has_spare_capacity(report) or self._clock.monotonic_ns() >= self._steady_until_ns.get(
            name, 0
        ):
            self._update(name, report)

    def refresh(self, name: str, report: UplinkReport) -> None:
        """Bring the measurements of an uplink up to date before they are shown, if `update` skips it."""
        if name in self._steady_until_ns:
            self._update(name, report)

    def _update(self, name: str, report: UplinkReport) -> None:
        lanes = self._deliveries.lanes_of(name)
        line = self._link_monitors.for_uplink(name)
        line.update(report, chain.from_iterable(lanes))
        by_line = ThrottlingLevel.AS_RULES_SAY if line.state.is_slow else ThrottlingLevel.NOTHING
        by_budget, closed = self.budgets.update(name, report, lanes[-1])
        desired = max(by_line, by_budget), closed
        if desired[0] is not ThrottlingLevel.NOTHING or self._applied.get(name) != desired:
            streams = frozenset([delivery.stream.name for delivery in self._deliveries.for_consumer(name)])
            self._dropped_values[name] += self._hub.take_throttled_count(streams)
        if self._applied.get(name) != desired:
            self._applied[name] = desired
            apply_throttling(self._deliveries.for_consumer(name), *desired, self._hub)
        has_rule = desired[0] is not ThrottlingLevel.NOTHING and has_slow_line_rule(
            self._deliveries.for_consumer(name)
        )
        self._reasons[name] = _reason(by_line, by_budget, closed, line.state.value, has_rule=has_rule)
        if line.state is NetworkLinkState.GOOD and _has_spare_capacity(report) and not self.budgets.has(name):
            self._steady_until_ns[name] = self._clock.monotonic_ns() + STEADY_NS
        else:
            self._steady_until_ns.pop(name, None)

    def on_reload(self) -> None:
        """Clear the cached throttling state after a reload, so that it is applied to the hub again."""
        self._applied.clear()
        self._steady_until_ns.clear()


def _has_spare_capacity(report: UplinkReport) -> bool:
    return report.is_up and not report.is_carries_exact


def _reason(
    by_line: ThrottlingLevel,
    by_budget: ThrottlingLevel,
    closed: Collection[str],
    state: str,
    *,
    has_rule: bool,
) -> str:
    if by_budget is ThrottlingLevel.ALL_BUT_ALARMS:
        return "only alarms are sent: the data budget is used up"
    if by_line is not ThrottlingLevel.NOTHING and not has_rule:
        return f"the line is {state}: values wait in the buffer until it can carry them"
    if by_budget is not ThrottlingLevel.NOTHING and not has_rule:
        return "the data budget would run out early, and no rule has on_slow_line to send less"
    if by_line is not ThrottlingLevel.NOTHING:
        return f"throttled according to on_slow_line: the line is {state}"
    if by_budget is not ThrottlingLevel.NOTHING:
        return "throttled according to on_slow_line: the data budget would run out early"
    return f"outside sending hours: {', '.join(sorted(closed))}" if closed else ""
