"""Devices and tags that have had no value for some time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, GOOD, Quality
from gateway.features.alarms.alarm import Alarm, ClockReading, Reading, Silence
from gateway.features.alarms.register import AlarmRegister


class Source(msgspec.Struct, frozen=True):
    """What would show that somebody is there: a whole layout, or one column of it."""

    layout: Layout
    column: int | None
    old_after_ns: int | None  # older values do not count; None: values come only when they change


class LayoutState(msgspec.Struct, frozen=True):
    """What is known of a layout now."""

    quality: Quality | Sequence[Quality]
    monotonic_ns: int | Sequence[int]  # when it came


class SilenceWatch:
    """One alarm, looked at each second."""

    def __init__(self, alarm: Alarm, sources: Sequence[Source], now: ClockReading) -> None:
        self.alarm: Final = alarm
        self.sources: Final = tuple(sources)
        check = alarm.spec.check
        assert isinstance(check, Silence)
        self._check: Final = check
        # After a start there is time to speak, but who was silent before it still is.
        self._heard_ns = now.monotonic_ns - (check.after_ns if alarm.state.is_active else 0)

    def look(
        self, register: AlarmRegister, known: Callable[[Layout], LayoutState], now: ClockReading
    ) -> None:
        """Whether it has been silent for too long."""
        if any(_is_there(one, known(one.layout), now.monotonic_ns) for one in self.sources):
            self._heard_ns = now.monotonic_ns
        is_silent = now.monotonic_ns - self._heard_ns >= self._check.after_ns
        if is_silent is not self.alarm.state.is_active:
            reading = Reading(quality=BAD | COMM_LOST if is_silent else GOOD)
            register.judge(self.alarm, reading, now, holds=is_silent)


def _is_there(source: Source, known: LayoutState, now_ns: int) -> bool:
    """Whether something of it has a value that is not too old."""
    quality, came_ns, column = known.quality, known.monotonic_ns, source.column
    if column is not None:
        quality = quality if isinstance(quality, int) else quality[column]
        came_ns = came_ns if isinstance(came_ns, int) else came_ns[column]
    if isinstance(quality, int):
        if quality & BAD:
            return False
    elif all(one & BAD for one in quality):
        return False
    newest_ns = came_ns if isinstance(came_ns, int) else max(came_ns)
    return source.old_after_ns is None or now_ns - newest_ns < source.old_after_ns
