"""Detects points whose periodic transmission (cause 1) has stopped while the station still responds."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.pipeline.flow.values.image import stale_after_ns

CHECK_EVERY_NS: Final = 1_000_000_000
# values closer together than this belong to one burst and do not indicate a period
_PERIOD_MIN_NS: Final = 100_000_000


class PeriodicPoints:
    """The transmission periods of one station's points, by column.

    They are measured, because the protocol does not state them.

    Cause 1 marks a point as periodic, so two transmissions are enough and no `CycleEstimate` is needed.
    """

    def __init__(self) -> None:
        self.periods_ns: Final[dict[int | None, int]] = {}  # at most one entry per tag, as in the next two
        # time of each point's last periodic transmission
        self._periodic_ns: Final[dict[int | None, int]] = {}
        # time of each point's last transmission with another cause
        self._received_ns: Final[dict[int | None, int]] = {}

    def measure_period(self, columns: Sequence[int | None], now_ns: int) -> None:
        """Record the points of one periodic ASDU. None stands for an object without a tag."""
        first = next((column for column in columns if column is not None), None)
        period_ns = now_ns - self._periodic_ns.get(first, now_ns)
        if first is not None and period_ns > self.periods_ns.get(first, _PERIOD_MIN_NS):
            self.periods_ns.update(dict.fromkeys(columns, period_ns))
        self._periodic_ns.update(dict.fromkeys(columns, now_ns))

    def record_other(self, columns: Sequence[int | None], now_ns: int) -> None:
        """Record points that arrived with another cause, which also refreshes them."""
        self._received_ns.update(dict.fromkeys(columns, now_ns))

    def restart(self, now_ns: int) -> None:
        """Restart the timers when data transfer starts, so that the pause is not measured as a period."""
        self._periodic_ns.clear()
        self._received_ns.update(dict.fromkeys(self.periods_ns, now_ns))

    def next_check_ns(self, now_ns: int) -> int:
        """Return the time before which no point can become overdue."""
        ends = map(self._overdue_ns, self.periods_ns)
        return max(now_ns + CHECK_EVERY_NS, min([now_ns + stale_after_ns(0), *ends]))

    def pop_overdue(self, now_ns: int) -> list[int]:
        """Return the points that are overdue, and stop watching them until they are periodic again."""
        overdue = [column for column in self.periods_ns if self._overdue_ns(column) <= now_ns]
        for column in overdue:
            del self.periods_ns[column]
            self._periodic_ns.pop(column, None)
        return [column for column in overdue if column is not None]

    def _overdue_ns(self, column: int | None) -> int:
        last_ns = max(self._periodic_ns.get(column, 0), self._received_ns.get(column, 0))
        return last_ns + stale_after_ns(self.periods_ns[column])
