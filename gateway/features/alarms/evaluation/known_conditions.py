"""Decides whether the values of this run show that an alarm's state is right."""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Final

from gateway.core.quality import BAD
from gateway.features.alarms.evaluation.alarm import Alarm, Rate
from gateway.features.alarms.evaluation.no_data import NoDataWatch


class KnownConditions:
    """Call `update` each second, and then `is_known` for each alarm that is still in doubt."""

    def __init__(self) -> None:
        self._now_ns = 0
        self._has_data: Container[Alarm] = ()
        self._read_since_ns: Final[dict[str, int]] = {}  # of the rate alarms

    def update(self, watches: Iterable[NoDataWatch], now_ns: int) -> None:
        """Set the monotonic time and the state of the no-data alarms."""
        self._now_ns = now_ns
        self._has_data = {watch.alarm for watch in watches if watch.has_data}

    def clear(self) -> None:
        """Discard the observations, once no alarm is in doubt."""
        self._read_since_ns.clear()

    def is_known(self, alarm: Alarm) -> bool:
        """Return whether the condition is decided, and no delay is about to change the state."""
        is_decided = self._is_decided(alarm) or alarm in self._has_data or alarm.spec.check is None
        return is_decided and alarm.delay_started_ns is None

    def _is_decided(self, alarm: Alarm) -> bool:
        """Return whether the values so far decide the condition. A low rate needs its whole period."""
        name, check = alarm.spec.name, alarm.spec.check
        if alarm.reading.quality & BAD or (alarm.reading.is_undecided and not alarm.state.is_active):
            self._read_since_ns.pop(name, None)
            return False
        if isinstance(check, Rate) and not alarm.state.is_active:
            return self._now_ns - self._read_since_ns.setdefault(name, self._now_ns) >= check.over_ns
        return True
