"""Decides when the alarm of a lasting fault is raised again for a new cause. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.features.alarms.evaluation.system_delays import HOLD_NS

FORGET_NS: Final = 3600 * NS_PER_S  # a cause that returns sooner is the same fault


class FaultCauses:
    """The causes that an active alarm has already reported."""

    def __init__(self, causes: Collection[str], now_ns: int) -> None:
        """`causes` are those for which the alarm was raised."""
        self._reported_ns = dict.fromkeys(causes, now_ns)  # when each was last present
        self._new_ns: dict[str, int] = {}  # since when each other one has been present

    def update(self, causes: Collection[str], now_ns: int, hold_ns: int = HOLD_NS) -> bool:
        """Record the current causes. Return True once for new ones, when one has lasted for `hold_ns`."""
        reported = {cause: at_ns for cause, at_ns in self._reported_ns.items() if now_ns - at_ns < FORGET_NS}
        self._new_ns = {cause: self._new_ns.get(cause, now_ns) for cause in causes if cause not in reported}
        is_due = any(now_ns - since_ns >= hold_ns for since_ns in self._new_ns.values())
        if is_due:
            self._new_ns = {}
        self._reported_ns = reported | {cause: now_ns for cause in causes if cause not in self._new_ns}
        return is_due
