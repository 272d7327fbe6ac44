"""Decides what each uplink sends: everything, what `on_slow_line` allows, or only alarms."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from itertools import chain
from typing import Final

from gateway.core.clock import Clock
from gateway.pipeline.delivery.budgets import Budgets
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.line_watch import LineWatch, LineWatches
from gateway.pipeline.delivery.sparing import Sparing, spare
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.uplink import UplinkReport


class SendingPolicy:
    """The throttling state of all uplinks, by uplink name."""

    def __init__(self, *, clock: Clock, hub: Hub, deliveries: Deliveries, budgets: Budgets) -> None:
        self.budgets: Final = budgets
        self._hub: Final = hub
        self._deliveries: Final = deliveries
        self._lines: Final = LineWatches(clock)
        self._done: Final[dict[str, tuple[Sparing, Collection[str]]]] = {}  # since the last reload
        self._reasons: Final[dict[str, str]] = {}
        self._spared: Final[Counter[str]] = Counter()

    def line(self, name: str) -> LineWatch:
        """Return the network link monitor of an uplink."""
        return self._lines.of(name)

    def reason(self, name: str) -> str:
        """Return why an uplink is throttled, or an empty string if it is not."""
        return self._reasons.get(name, "")

    def is_used_up(self, name: str) -> bool:
        """Return whether the uplink's data budget is used up, so that it sends only alarms."""
        return self._done.get(name, (Sparing.NOTHING,))[0] is Sparing.ALL_BUT_ALARMS

    def spared(self, name: str) -> int:
        """Return the number of values that throttling has dropped for an uplink."""
        return self._spared[name]

    def keep(self, names: Collection[str]) -> None:
        """Discard the link monitors of all uplinks that are not in `names`."""
        self._lines.keep(names)

    def look(self, name: str, report: UplinkReport) -> None:
        """Update an uplink's throttling from its link state and data budget. Called every second."""
        lanes = self._deliveries.lanes_of(name)
        line = self._lines.of(name)
        line.look(report, chain.from_iterable(lanes))
        by_line = Sparing.AS_RULES_SAY if line.state.is_slow else Sparing.NOTHING
        by_budget, closed = self.budgets.look(name, report, lanes[-1])
        desired = max(by_line, by_budget), closed
        if desired[0] is not Sparing.NOTHING or self._done.get(name) != desired:
            streams = frozenset([delivery.stream.name for delivery in self._deliveries.of(name)])
            self._spared[name] += self._hub.take_spared(streams)
        if self._done.get(name) != desired:
            self._done[name] = desired
            spare(self._deliveries.of(name), *desired, self._hub)
        self._reasons[name] = _reason(by_line, by_budget, closed, line.state.value)

    def reloaded(self) -> None:
        """Clear the cached throttling state after a reload, so that it is applied to the hub again."""
        self._done.clear()


def _reason(by_line: Sparing, by_budget: Sparing, closed: Collection[str], state: str) -> str:
    if by_budget is Sparing.ALL_BUT_ALARMS:
        return "only alarms are sent: the data budget is used up"
    if by_line is not Sparing.NOTHING:
        return f"throttled according to on_slow_line: the network link is {state}"
    if by_budget is not Sparing.NOTHING:
        return "throttled according to on_slow_line: the data budget would run out early"
    return f"outside sending hours: {', '.join(sorted(closed))}" if closed else ""
