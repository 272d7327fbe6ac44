"""Finds the hour of a station's events with short time tags (CP24Time2a), which have only minutes.

A station announces the hour of the events that follow with a spontaneous clock message. Without one, the
hour follows from the arrival, unless the event may have waited in the station's buffer for an hour or more.
"""

from __future__ import annotations

from typing import Final

from drivers.iec104.timestamps import UNRELIABLE_TIME, Zone
from drivers.iec104.wire.timetag import CP24_SIZE, decode_cp24
from gateway.core import quality as q
from gateway.core.clock import NS_PER_S
from gateway.core.quality import Quality

_MINUTE_NS: Final = 60 * NS_PER_S
_HOUR_NS: Final = 60 * _MINUTE_NS
_SKEW_NS: Final = 5 * _MINUTE_NS  # a station's clock may be this far ahead
_FRESH_NS: Final = 10 * NS_PER_S  # an event this close to its arrival was not buffered
_QUIET_NS: Final = 15 * NS_PER_S  # a pause this long shows that the station's buffer is empty
_BACKLOG_NS_MAX: Final = 10 * _MINUTE_NS  # and so does this time, for a station that never pauses


class ShortTimes:
    """The hour of one station. All times are wall-clock times."""

    def __init__(self, zone: Zone) -> None:
        self._zone: Final = zone
        self._hour_ns: int | None = None  # the start of the announced hour
        self._hour_quality: Quality = q.GOOD
        self._is_present_hour = False  # it was the gateway's hour too when it was announced
        self._expiry_ns = 0  # a station that is connected has left that hour by then
        self._newest_ns = 0  # of the events in that hour
        self._outage_ns: int | None = 0  # since when events may be buffered: 0 if unknown, None if none are
        self._started_ns: int | None = None  # of the data transfer
        self._active_ns = 0  # the last arrival that may have held up buffered events
        self._has_marked = False  # an event of this backlog

    def on_transfer_start(self, now_ns: int) -> None:
        """Expect the events that the station has buffered."""
        self._started_ns = self._active_ns = now_ns

    def on_transfer_stop(self, now_ns: int) -> None:
        """Record the start of an outage, unless events of an earlier one may still be buffered."""
        self.on_traffic(now_ns)
        self._started_ns = None
        if self._outage_ns is None:
            self._outage_ns = now_ns

    def on_traffic(self, received_ns: int) -> None:
        """Record the arrival of events or interrogated values. Call it before `read`."""
        if self._outage_ns is not None and self._started_ns is not None:
            is_quiet = received_ns - self._active_ns > _QUIET_NS
            if is_quiet or received_ns - self._started_ns > _BACKLOG_NS_MAX:
                self._outage_ns, self._has_marked = None, False
            self._active_ns = received_ns
        if self._outage_ns is None and received_ns >= self._expiry_ns:
            self._hour_ns = None

    def on_clock_set(self, received_ns: int) -> None:
        """Forget the hour of a clock that has been set, unless buffered events still need it."""
        self.on_traffic(received_ns)
        if self._outage_ns is None:
            self._hour_ns = None

    def announce(self, octets: bytes, received_ns: int) -> None:
        """Take the hour from the CP56Time2a of a spontaneous clock message."""
        self.on_traffic(received_ns)
        time_ns, self._hour_quality = self._zone.read(octets)
        if time_ns is None:
            self._hour_ns = None
            return
        self._hour_ns = self._newest_ns = hour_ns = time_ns - _within_hour_ns(octets)
        self._is_present_hour = hour_ns - _SKEW_NS <= received_ns < hour_ns + _HOUR_NS
        self._expiry_ns = (hour_ns if self._is_present_hour else received_ns) + _HOUR_NS

    def read(self, octets: bytes, received_ns: int) -> tuple[int | None, Quality]:
        """Return the time of an event and its quality, which is uncertain if the hour is a guess."""
        nearest_ns, quality = self._zone.read_short(octets, received_ns)
        if nearest_ns is None:
            return None, quality
        if self._hour_ns is not None:
            time_ns = self._hour_ns + _within_hour_ns(octets)
            if self._is_present_hour and time_ns > received_ns + _HOUR_NS // 2:
                return nearest_ns, quality  # the announcement has overtaken an event of the hour before
            if time_ns >= self._newest_ns - _HOUR_NS // 2:
                self._newest_ns = max(self._newest_ns, time_ns)
                return time_ns, quality | self._hour_quality
            self._hour_ns = None  # the minutes have started again without an announcement
        if self._outage_ns is None or received_ns - self._outage_ns < _HOUR_NS // 2 - _SKEW_NS:
            return nearest_ns, quality
        time_ns = nearest_ns - _HOUR_NS if nearest_ns > received_ns + _SKEW_NS else nearest_ns
        if received_ns - self._outage_ns < _HOUR_NS - _SKEW_NS:
            return time_ns, quality
        self._has_marked |= abs(time_ns - received_ns) > _FRESH_NS
        return time_ns, quality | UNRELIABLE_TIME if self._has_marked else quality


def _within_hour_ns(octets: bytes) -> int:
    tag = decode_cp24(octets[:CP24_SIZE])
    return tag.minute * _MINUTE_NS + tag.millisecond * 1_000_000
