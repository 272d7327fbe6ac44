"""Detects that an isolated gateway competes with its partner for a connection that allows one client."""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.core.pair.duty import Duty, OutputGate

DISPLACED_WITHIN_NS: Final = 120 * NS_PER_S  # two reconnects in this time suggest a competing client


class Displacement:
    """Watches the reconnects of one link or uplink."""

    def __init__(self, gate: OutputGate) -> None:
        self._gate: Final = gate
        self._term: int | None = None
        self._connects = 0
        self._reconnected_ns: int | None = None

    @property
    def is_displaced(self) -> bool:
        """Whether the connection is left to the partner. That ends when this gateway becomes active."""
        return self._term == self._gate.term

    def observe(self, connects: int, now_ns: int) -> bool:
        """Record the number of connections since the opening, and return whether to give way now."""
        added, self._connects = connects - max(1, self._connects), connects
        if self._gate.duty is not Duty.ISOLATED_LAST_ACTIVE:
            self._reconnected_ns = None
        elif added > 0:
            previous_ns, self._reconnected_ns = self._reconnected_ns, now_ns
            if added > 1 or (previous_ns is not None and now_ns - previous_ns < DISPLACED_WITHIN_NS):
                self._term = self._gate.term
                return True
        return False
