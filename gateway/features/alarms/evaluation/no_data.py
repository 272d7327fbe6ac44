"""No-data alarms, for devices and tags that have had no value for some time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, DISABLED, GOOD, SUBSTITUTED, Quality
from gateway.features.alarms.evaluation.alarm import Alarm, ClockReading, NoData, Reading
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.pipeline.flow.reporting.batch_rows import item_at


class Source(msgspec.Struct, frozen=True):
    """The values that show a device or tag to be alive: a whole layout, or one of its columns."""

    layout: Layout
    column: int | None
    old_after_ns: int | None  # older values do not count; None if values are reported only on change
    is_disabled: bool = False  # its device is disabled, so no value is expected
    is_sent_unasked: bool = False  # only the arrival of a value shows that its device is alive


class LayoutState(msgspec.Struct, frozen=True):
    """The current qualities and arrival times of a layout's values."""

    quality: Quality | Sequence[Quality]
    monotonic_ns: int | Sequence[int]  # when the values arrived


class NoDataWatch:
    """Monitors one no-data alarm. It is checked every second."""

    def __init__(self, alarm: Alarm, sources: Sequence[Source], now: ClockReading) -> None:
        self.alarm: Final = alarm
        self.sources: Final = tuple(sources)
        self.has_data = False  # at the last check
        self._partner_has_data = not alarm.state.is_active
        check = alarm.spec.check
        assert isinstance(check, NoData)
        self._check: Final = check
        # After a start, a source gets the full timeout, unless its alarm was already active.
        self._last_value_ns = now.monotonic_ns - (check.after_ns if alarm.state.is_active else 0)

    def continue_from(self, old: NoDataWatch) -> None:
        """Keep counting across a reload, which makes no device send its values again."""
        if all(source.is_sent_unasked for source in (*old.sources, *self.sources)):
            self._last_value_ns, self._partner_has_data = old._last_value_ns, old._partner_has_data

    def silent_ns(self, now_ns: int) -> int:
        """Return the time since the last value."""
        return now_ns - self._last_value_ns

    def follow(self, silent_ns: int | None, now_ns: int) -> None:
        """On a standby, adopt the active gateway's time without values. None means that it has values."""
        self._partner_has_data = silent_ns is None
        if silent_ns is not None and not self.has_data:
            self._last_value_ns = now_ns - silent_ns

    def check(
        self,
        register: AlarmRegister,
        state_of: Callable[[Layout], LayoutState],
        now: ClockReading,
        *,
        is_standby: bool = False,
    ) -> None:
        """Raise or clear the alarm, depending on how long there has been no fresh value."""
        times = [_alive_ns(source, state_of(source.layout), now.monotonic_ns) for source in self.sources]
        alive_ns = max((time_ns for time_ns in times if time_ns is not None), default=None)
        self.has_data = alive_ns is not None and now.monotonic_ns - alive_ns < self._check.after_ns
        is_disabled = any(source.is_disabled for source in self.sources)
        if not is_standby:
            self._partner_has_data = self.has_data  # assumed after a switch, until the partner reports
        if is_disabled or (is_standby and self._partner_has_data):
            self._last_value_ns = now.monotonic_ns
        elif alive_ns is not None:
            self._last_value_ns = max(self._last_value_ns, alive_ns)
        is_silent = now.monotonic_ns - self._last_value_ns >= self._check.after_ns
        if is_silent is not self.alarm.state.is_active:
            reading = Reading(quality=BAD | COMM_LOST if is_silent else DISABLED if is_disabled else GOOD)
            register.evaluate(self.alarm, reading, now, holds=is_silent)


def _alive_ns(source: Source, state: LayoutState, now_ns: int) -> int | None:
    """Return the latest time at which the current values show the source to be alive, if there is one."""
    if not source.is_sent_unasked:
        return now_ns if _has_fresh_value(source, state, now_ns) else None
    if source.column is None and state.quality == GOOD:  # only for speed
        return state.monotonic_ns if isinstance(state.monotonic_ns, int) else max(state.monotonic_ns)
    times = []
    for column in range(len(source.layout)) if source.column is None else (source.column,):
        quality, arrived_ns = item_at(state.quality, column), item_at(state.monotonic_ns, column)
        if not quality & BAD:  # a substitute value hides the arrival of the device's
            times.append(now_ns if quality & SUBSTITUTED else arrived_ns)
    return max(times, default=None)


def _has_fresh_value(source: Source, state: LayoutState, now_ns: int) -> bool:
    """Return whether the source has at least one value that is not bad, and has been updated
    recently enough.
    """
    quality, received_ns, column = state.quality, state.monotonic_ns, source.column
    if column is not None:
        quality = quality if isinstance(quality, int) else quality[column]
        received_ns = received_ns if isinstance(received_ns, int) else received_ns[column]
    if isinstance(quality, int):
        if quality & BAD:
            return False
    elif all(item & BAD for item in quality):
        return False
    newest_ns = received_ns if isinstance(received_ns, int) else max(received_ns)
    return source.old_after_ns is None or now_ns - newest_ns < source.old_after_ns
