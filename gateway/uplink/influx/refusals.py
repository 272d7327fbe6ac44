"""Finds the fields that InfluxDB refuses from its responses, and adapts later requests.

A value whose type its field refuses goes to the field `NAME_TYPE`. Other refused fields are left out.
"""

from __future__ import annotations

import math
import re
from collections.abc import Awaitable, Callable, Container, Sequence
from typing import Final, NamedTuple, TypeAlias

from gateway.core.clock import NS_PER_S
from gateway.uplink.influx.lines import (
    Field,
    field_type,
    is_quality,
    measurement_of,
    parse_line,
    time_of,
    unescape_name,
)
from gateway.uplink.influx.responses import Conflict, column_of_other_type, is_over_limit

CONFLICT_NS: Final = 60 * NS_PER_S  # how long a refusal applies without another request
PARTIAL_LINES_MAX: Final = 2_000  # in one partial write, so that the list of errors fits into a response
_HOUR_NS: Final = 3600 * NS_PER_S  # the shortest duration of a shard
_COMPLETE_ERRORS_MAX: Final = 99  # a server may truncate a longer list
# The usual line of one good number or boolean: its measurement, tags, value and timestamp.
_PLAIN_LINE: Final = re.compile(
    rb'([^\\, #]++)([^\\ ]*+) v=(-?\d++(?:i|\.\d++)?|true|false)(,q="good",ts="[a-z-]++" (\d{1,19}))'
)

# The lines to send instead of a line, and its refused parts with their reasons.
Filtered: TypeAlias = tuple[list[bytes], list[tuple[bytes, str]]]
# Writes lines, and returns the reason for each that was not stored, by its index.
PartialWrite: TypeAlias = Callable[[Sequence[bytes]], Awaitable[dict[int, str]]]


class _Refused(NamedTuple):
    expiry_ns: float
    is_about_type: bool
    reason: str
    hours: set[int | None]  # of the refused timestamps; None stands for all


class RefusedFields:
    """The fields that the server refuses with any value of one type."""

    def __init__(self, tag_names: Container[bytes] = ()) -> None:
        """No value is moved to a field in `tag_names`, which belongs to another tag."""
        self.tag_names = tag_names
        self.moved: Final[dict[Conflict, bytes]] = {}  # the key that each of these has been given
        self._conflicts: Final[dict[Conflict, _Refused]] = {}
        self._measurements: set[bytes] = set()
        self._plain_keys: Final[dict[tuple[bytes, str, int], bytes]] = {}  # a cache for one request

    def __len__(self) -> int:
        return len(self._conflicts)

    def add(self, conflict: Conflict, reason: str, now_ns: int, hour: int | None = None) -> bool:
        """Remember a refused field for one hour of timestamps or for all, and return whether it is new."""
        is_about_type = not is_over_limit(reason)
        # A column of InfluxDB 3 keeps its type. The others decide for each shard.
        expiry_ns = math.inf if is_about_type and hour is None else now_ns + CONFLICT_NS
        hours = self._conflicts.setdefault(conflict, _Refused(expiry_ns, is_about_type, reason, set())).hours
        is_new = hour not in hours
        hours.add(hour)
        self._plain_keys.clear()
        self._measurements.add(conflict.measurement)
        return is_new

    def add_for_shard(self, conflict: Conflict, reason: str, now_ns: int, lines: Sequence[bytes]) -> bool:
        """Remember a conflict that InfluxDB 1 or 2 found in `lines`. Return False if they must be divided.

        These servers keep field types for each shard, and the response does not name the shard.
        """
        hours = {
            time_of(text) // _HOUR_NS
            for text in lines
            if measurement_of(text) == conflict.measurement and conflict.field + b"=" in unescape_name(text)
        }
        return len(hours) == 1 and self.add(conflict, reason, now_ns, hours.pop())

    def expire(self, now_ns: int, count_max: int | None) -> None:
        """Forget at most `count_max` fields that are due for another attempt."""
        self._plain_keys.clear()
        due = [conflict for conflict, entry in self._conflicts.items() if entry.expiry_ns <= now_ns]
        for conflict in due[:count_max]:
            del self._conflicts[conflict]
        self._measurements = {conflict.measurement for conflict in self._conflicts}

    def on_stored(self, text: bytes) -> None:
        """Forget the fields of a valid line that the server has stored."""
        if (measurement := measurement_of(text)) in self._measurements:
            for field in parse_line(text).fields:
                self._conflicts.pop(_conflict(measurement, field), None)

    def filter(self, text: bytes) -> Filtered:
        """Rename or remove the refused fields of a line, because the server would drop all of it."""
        if plain := _PLAIN_LINE.fullmatch(text):  # for speed, as such lines of all types share a field
            measurement, tags, value, rest, time_ns = plain.groups()
            shape = measurement, field_type(value), int(time_ns) // _HOUR_NS
            if shape not in self._plain_keys:
                self._plain_keys[shape] = self._plain_key(text)
            if key := self._plain_keys[shape]:
                return [b"%b%b %b=%b%b" % (measurement, tags, key, value, rest)], []
        return self._filter_fields(text)

    def _plain_key(self, text: bytes) -> bytes:
        """Return the key for the value of a plain line, or nothing if more than that key must change."""
        kept, refused = self._filter_fields(text)
        fields = [] if refused else parse_line(kept[0]).fields
        return fields[0][0] if [key for key, _ in fields[1:]] == [b"q", b"ts"] else b""

    def _filter_fields(self, text: bytes) -> Filtered:
        if (measurement := measurement_of(text)) not in self._measurements:
            return [text], []
        try:
            line = parse_line(text)
        except ValueError:  # the server decides
            return [text], []
        kept: list[Field] = []
        refused: list[tuple[bytes, str]] = []
        hours = None, line.time_ns // _HOUR_NS
        for group in line.groups():
            placed = [self._place(measurement, field, hours, line.fields) for field in group]
            if reasons := [reason for _, reason in placed if reason]:
                refused.append((line.encode(group), reasons[0]))
            else:
                kept += [field for field, _ in placed]
        return ([line.encode(kept)] if kept else []), refused

    def _place(
        self, measurement: bytes, field: Field, hours: tuple[None, int], others: Sequence[Field]
    ) -> tuple[Field, str]:
        """Return a field with the first key that may accept it, and the reason if there is none."""
        key, value = field
        first = conflict = _conflict(measurement, field)
        while (entry := self._conflicts.get(conflict)) is not None and not entry.hours.isdisjoint(hours):
            if not entry.is_about_type or is_quality(value):  # without its quality, a value would look good
                return field, entry.reason
            key += (suffix := b"_" + conflict.refused_type.encode())
            while unescape_name(key) in self.tag_names or any(key == other for other, _ in others):
                key += suffix
            conflict = _conflict(measurement, (key, value))
        if conflict is not first:
            self.moved[first] = conflict.field
        return (key, value), ""


async def write_partially(
    lines: Sequence[tuple[int, bytes]], write: PartialWrite, known: RefusedFields, now_ns: int
) -> list[tuple[int, bytes, str]]:
    """Store (row index, line) pairs in InfluxDB 3, and return (row index, part, reason) for refused parts.

    A refused line is written again as one line for each field, which the server merges. It therefore names
    all refused fields in one response, whereas it reports only the first error of a line.
    """
    refused: list[tuple[int, bytes, str]] = []
    waiting = list(reversed(lines))
    while waiting:
        request: list[tuple[int, bytes]] = []
        while waiting and len(request) < PARTIAL_LINES_MAX:
            index, text = waiting.pop()
            kept, parts = known.filter(text)
            request += [(index, line) for line in kept]
            refused += [(index, *part) for part in parts]
        errors = await write([text for _, text in request]) if request else {}
        again: list[tuple[int, bytes]] = []
        for position, reason in sorted(errors.items()):
            index, text = request[position]
            try:
                line = parse_line(text)
            except ValueError:
                refused.append((index, text, reason))
                continue
            if len(groups := line.groups()) == 1:
                conflicts = [_conflict(measurement_of(text), field) for field in line.fields]
                column = column_of_other_type(reason)
                if wrong := [conflict for conflict in conflicts if conflict.field == column]:
                    known.add(wrong[0], reason, now_ns)
                    again.append((index, text))  # the filter now renames or removes that field
                    continue
                refused.append((index, text, reason))
                if len(conflicts) == 1 and is_over_limit(reason):
                    known.add(conflicts[0], reason, now_ns)
            elif len(again) < PARTIAL_LINES_MAX:
                again += [(index, line.encode(group)) for group in groups]
            else:  # the lines before it will probably reveal its refused fields
                again.append((index, text))
        if len(errors) > _COMPLETE_ERRORS_MAX:
            again += request[max(errors) + 1 :]
        waiting += reversed(again)
    return refused


def _conflict(measurement: bytes, field: Field) -> Conflict:
    return Conflict(measurement, unescape_name(field[0]), field_type(field[1]))
