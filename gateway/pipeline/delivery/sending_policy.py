"""What each uplink sends now: everything, what its rules say of slow lines, or alarms only."""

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
    """Of all uplinks, by name."""

    def __init__(self, *, clock: Clock, hub: Hub, deliveries: Deliveries, budgets: Budgets) -> None:
        self.budgets: Final = budgets
        self._hub: Final = hub
        self._deliveries: Final = deliveries
        self._lines: Final = LineWatches(clock)
        self._done: Final[dict[str, tuple[Sparing, Collection[str]]]] = {}  # since the last reload
        self._reasons: Final[dict[str, str]] = {}
        self._spared: Final[Counter[str]] = Counter()

    def line(self, name: str) -> LineWatch:
        """Of one uplink."""
        return self._lines.of(name)

    def reason(self, name: str) -> str:
        """Why an uplink sends less than everything; empty where it does not."""
        return self._reasons.get(name, "")

    def is_used_up(self, name: str) -> bool:
        """Whether only alarms go."""
        return self._done.get(name, (Sparing.NOTHING,))[0] is Sparing.ALL_BUT_ALARMS

    def spared(self, name: str) -> int:
        """Values that were not sent because of that, and will not be."""
        return self._spared[name]

    def keep(self, names: Collection[str]) -> None:
        """Forget all other uplinks."""
        self._lines.keep(names)

    def look(self, name: str, report: UplinkReport) -> None:
        """Each second."""
        lanes = self._deliveries.lanes_of(name)
        line = self._lines.of(name)
        line.look(report, chain.from_iterable(lanes))
        by_line = Sparing.AS_RULES_SAY if line.state.is_slow else Sparing.NOTHING
        by_budget, closed = self.budgets.look(name, report, lanes[-1])
        wanted = max(by_line, by_budget), closed
        if wanted[0] is not Sparing.NOTHING or self._done.get(name) != wanted:
            streams = frozenset([one.stream.name for one in self._deliveries.of(name)])
            self._spared[name] += self._hub.take_spared(streams)
        if self._done.get(name) != wanted:
            self._done[name] = wanted
            spare(self._deliveries.of(name), *wanted, self._hub)
        self._reasons[name] = _reason(by_line, by_budget, closed, line.state.value)

    def reloaded(self) -> None:
        """The hub may take over its part of a configuration only now: it is told again."""
        self._done.clear()


def _reason(by_line: Sparing, by_budget: Sparing, closed: Collection[str], state: str) -> str:
    if by_budget is Sparing.ALL_BUT_ALARMS:
        return "only alarms are sent: the data budget is used up"
    if by_line is not Sparing.NOTHING:
        return f"rules do as on_slow_line says: the line is {state}"
    if by_budget is not Sparing.NOTHING:
        return "rules do as on_slow_line says: the data budget would not last"
    return f"outside of its hours: {', '.join(sorted(closed))}" if closed else ""
