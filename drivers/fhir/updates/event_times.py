"""The time of the event that last set or deleted each part of a resource.

The times are stored with the resource in `meta.source`, so they are written atomically with it and survive
the loss of the gateway's state. Unlike an extension, this element needs no definition on a validating server,
and unlike a tag it does not accumulate. If another system replaces it, updates apply in order of arrival.

The format is `urn:edge-gateway:at:` and groups separated by colons. A group is six digits of seconds since
1970, `Z` (UTC) or `L` (local time, zone unknown), and a two-digit hash for each part, all in base 62.
"""

from __future__ import annotations

import hashlib
import re
import string
from collections import defaultdict
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

PREFIX: Final = "urn:edge-gateway:at:"
LENGTH_MAX: Final = 100  # of `meta.source` in HAPI FHIR's database
_DIGITS: Final = string.digits + string.ascii_letters
_GROUP: Final = re.compile(r"([0-9a-zA-Z]{6})([ZL])((?:[0-9a-zA-Z]{2})+)")
_TIME: Final = re.compile(  # HL7 v2 or ISO 8601 format
    r"(\d{4})-?(\d\d)-?(\d\d)(?:T?(\d\d)(?::?(\d\d)(?::?(\d\d)(?:\.\d+)?)?)?)?(Z|([+-])(\d\d):?(\d\d))?",
    re.ASCII,
)
_HOUR_S: Final = 3600
_DAY_S: Final = 24 * _HOUR_S
_ZONE_S_MAX: Final = 14 * _HOUR_S
_REPEATED_HOURS: Final = range(1, 4)  # hours of the day in which clocks are set back


class EventTime(NamedTuple):
    """An event time as an interval: a time with a precision of one minute covers that whole minute."""

    start_s: int
    has_zone: bool
    length_s: int = 1

    def is_before(self, other: EventTime) -> bool:
        """Return whether this event is certainly earlier than the other."""
        margin_s = 0
        if self.has_zone != other.has_zone:
            margin_s = _ZONE_S_MAX
        elif not self.has_zone and self._hour() == other._hour() and self._hour() in _REPEATED_HOURS:
            margin_s = _HOUR_S
        return self.start_s + self.length_s + margin_s <= other.start_s

    def is_in_future(self, now_s: float) -> bool:
        """Return whether the time is over a day ahead, so that the sender's or the gateway's clock must be
        wrong.
        """
        return self.start_s > now_s + _DAY_S

    def _hour(self) -> int:
        return self.start_s % _DAY_S // _HOUR_S


def parse_event_time(text: str) -> EventTime | None:
    """Parse an HL7 v2 or ISO 8601 time. Return None if it is invalid or less precise than a day."""
    match = _TIME.fullmatch(text)
    if match is None:
        return None
    year, month, day, hour, minute, second = (int(part or 0) for part in match.groups()[:6])
    try:
        start_s = int(datetime(year, month, day, hour, minute, second, tzinfo=UTC).timestamp())
    except ValueError:
        return None
    if match[8]:
        start_s -= int(f"{match[8]}1") * (int(match[9]) * _HOUR_S + int(match[10]) * 60)
    length_s = 1 if match[6] else 60 if match[5] else _HOUR_S if match[4] else _DAY_S
    return EventTime(start_s, bool(match[7]), length_s) if 0 <= start_s < len(_DIGITS) ** 6 else None


class PartTimes:
    """The event times of the parts of one resource."""

    def __init__(self, source: object) -> None:
        """Parse `meta.source`. A value that the gateway did not write gives no times."""
        self._times: dict[str, EventTime] = {}
        if isinstance(source, str) and source.startswith(PREFIX):
            for group in source.removeprefix(PREFIX).partition("#")[0].split(":"):  # HAPI adds a fragment
                if match := _GROUP.fullmatch(group):
                    time = EventTime(_decode_number(match[1]), match[2] == "Z")
                    self._times |= dict.fromkeys(re.findall("..", match[3]), time)

    def drop_future_times(self, now_s: float) -> None:
        """Drop future times from a wrong clock, which would block all updates until those
        times are reached.
        """
        self._times = {key: time for key, time in self._times.items() if not time.is_in_future(now_s)}

    def get(self, part: str) -> EventTime | None:
        """Return the time of a part, or None if it is unknown."""
        return self._times.get(part_hash(part))

    def latest(self) -> EventTime | None:
        """Return the time of the last event."""
        return max(self._times.values(), default=None)

    def record(self, part: str, time: EventTime) -> None:
        """Record that an event has set or deleted a part."""
        self._times[part_hash(part)] = EventTime(time.start_s, time.has_zone)

    def update(self, other: PartTimes) -> None:
        """Take each time of `other` that is later."""
        for key, time in other._times.items():
            self._times[key] = max(time, self._times.get(key, time))

    def forget(self, *parts: str) -> None:
        """Remove the times of these parts."""
        for part in parts:
            self._times.pop(part_hash(part), None)

    def source(self) -> str:
        """Return the value for `meta.source`.

        If it is too long, the oldest parts are merged into the next newer time.
        """
        by_time: dict[EventTime, str] = defaultdict(str)
        for key, time in sorted(self._times.items()):
            by_time[time] += key
        groups = sorted(by_time.items())
        while len(text := _format_source(groups)) > LENGTH_MAX:
            (oldest, keys), *groups = groups
            groups = [(groups[0][0], keys + groups[0][1]), *groups[1:]] if groups else [(oldest, keys[:-2])]
        return text


def times_of(resource: Mapping[str, Any]) -> PartTimes:
    """Return the event times of a resource."""
    meta = resource.get("meta")
    return PartTimes(meta.get("source") if isinstance(meta, dict) else None)


def part_hash(part: str) -> str:
    """Return the two digits that stand for a part. Two parts with the same hash share their time."""
    return _encode_number(int.from_bytes(hashlib.sha256(part.encode(errors="replace")).digest()[:4]), 2)


def _format_source(groups: list[tuple[EventTime, str]]) -> str:
    return PREFIX + ":".join(
        f"{_encode_number(time.start_s, 6)}{'Z' if time.has_zone else 'L'}{keys}" for time, keys in groups
    )


def _encode_number(number: int, width: int) -> str:
    base = len(_DIGITS)
    return "".join(_DIGITS[number // base**position % base] for position in reversed(range(width)))


def _decode_number(digits: str) -> int:
    return sum(
        _DIGITS.index(digit) * len(_DIGITS) ** position for position, digit in enumerate(reversed(digits))
    )
