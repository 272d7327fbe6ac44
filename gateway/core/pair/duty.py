"""The duty of a gateway in a redundant pair, which governs all of its outputs."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from typing import Final

from gateway.core.clock import Clock
from gateway.core.pair.partner_writes import PartnerWrites


class Duty(Enum):
    """The part that a gateway plays at present."""

    SINGLE = "single"  # not in a pair
    ACTIVE = "active"  # holds the lease, or an administrator has forced the role
    STANDBY = "standby"
    ISOLATED = "isolated"  # without a majority
    ISOLATED_LAST_ACTIVE = "isolated-last-active"  # the same, with no sign that the partner has taken over


class Output(Enum):
    """A kind of activity that two gateways must coordinate."""

    WRITE = "write"  # any request that changes a device
    BUS = "bus"  # a serial line or bus on which two masters would disturb each other
    SESSION = "session"  # a connection or session that allows only one client
    PUBLISH = "publish"  # values, records and notifications, where duplicates are better than silence


_ALLOWED: Final = {
    Duty.SINGLE: frozenset(Output),
    Duty.ACTIVE: frozenset(Output),
    Duty.STANDBY: frozenset[Output](),
    Duty.ISOLATED: frozenset({Output.PUBLISH}),
    Duty.ISOLATED_LAST_ACTIVE: frozenset({Output.PUBLISH, Output.SESSION}),
}


class OutputGate:
    """Decides which outputs a gateway may use. Each gateway has one, and only its pair service changes it."""

    def __init__(self, clock: Clock, duty: Duty = Duty.SINGLE) -> None:
        self._clock: Final = clock
        self._duty = duty
        self._until_ns: int | None = None
        self._listeners: Final[list[Callable[[], None]]] = []
        self._totals_listeners: Final[list[Callable[[], None]]] = []
        self.partner_writes: Final = PartnerWrites(clock)
        self.term = 0  # increases each time that this gateway becomes active
        self.has_current_totals = True  # false while the partner may have newer ones

    @property
    def duty(self) -> Duty:
        """The present duty. A lease ends by the clock, so this is also right just after a long pause."""
        if self._until_ns is not None and self._clock.monotonic_ns() >= self._until_ns:
            return Duty.ISOLATED_LAST_ACTIVE
        return self._duty

    def allows(self, output: Output) -> bool:
        """Return whether the output may be used now. Do not await anything between this call and a write."""
        return output in _ALLOWED[self.duty]

    def set_duty(self, duty: Duty, *, until_ns: int | None = None) -> None:
        """Change the duty, or extend the lease of `Duty.ACTIVE` to the monotonic time `until_ns`."""
        is_changed = duty is not self._duty or duty is not self.duty
        self._duty = duty
        self._until_ns = until_ns if duty is Duty.ACTIVE else None
        if not is_changed:
            return
        if duty is Duty.ACTIVE:
            self.term += 1
        for listener in tuple(self._listeners):
            listener()

    def set_totals(self, *, are_current: bool) -> None:
        """Set `has_current_totals`, and announce a change."""
        if are_current != self.has_current_totals:
            self.has_current_totals = are_current
            for listener in self._totals_listeners:
                listener()

    def on_totals(self, listener: Callable[[], None]) -> None:
        """Call `listener` after each change by `set_totals`."""
        self._totals_listeners.append(listener)

    def on_change(self, listener: Callable[[], None]) -> Callable[[], None]:
        """Call `listener` after each change of duty. Return a function that ends the calls."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)
