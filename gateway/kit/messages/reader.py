"""Turns the messages of one device into batches, and tracks how fresh each tag is."""

from __future__ import annotations

import enum
from collections.abc import Collection, Iterable, Sequence
from functools import cache
from itertools import count, repeat
from typing import Any, Final, Protocol, cast

from gateway.config.keys.zones import load_zone
from gateway.config.site import DeviceSpec
from gateway.config.tags.device_tags import per_template
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence, all_columns
from gateway.core.point import Layout, Value
from gateway.core.quality import Quality
from gateway.kit.messages.models import NEVER_NS, STALE_AFTER_NS, MessageKeys
from gateway.kit.messages.paths import ABSENT, follow, format_path, parse_path
from gateway.kit.messages.payloads import decode_payload
from gateway.kit.messages.selection import TagPaths
from gateway.kit.messages.tag_group import TagGroup
from gateway.kit.messages.times import parse_time
from gateway.kit.messages.values import MISSING, Flagged, with_quality

AGE_UNKNOWN: Final[Quality] = q.UNCERTAIN | q.STALE
COMM_LOST: Final[Quality] = q.BAD | q.COMM_LOST
_EXPIRED: Final[Quality] = q.BAD | q.STALE
_NOT_YET_READ: Final[Quality] = q.BAD | q.NOT_YET_READ
# An old value from a queue expires only after this time, because newer ones usually follow it.
_BACKLOG_GRACE_NS: Final = 2 * 10**9
_load_zone: Final = cache(load_zone)  # it reads a file
_SPARSE_RATIO: Final = 4
_TIME: Final = -1  # the key of the time field among the problems


class Age(enum.Enum):
    """The age of a message, according to its transport."""

    LIVE = "live"  # it was just sent
    LISTED = "listed"  # it was just sent in a list of readings, which the sender may have buffered
    QUEUED = "queued"  # it may have waited in a queue; it is newer than all earlier messages
    RETAINED = "retained"  # it is a stored copy of any age, and may have been received before


# In Python 3.11, looking up a member of an enum is slow.
_FRESH: Final = Age.LIVE, Age.LISTED
_BUFFERED: Final = Age.QUEUED, Age.LISTED
_RETAINED: Final = Age.RETAINED
_EVENT: Final = BatchKind.EVENT, BatchCause.EVENT, True
_AMBIGUOUS: Final = Flagged(None, q.BAD | q.CONFIG_FAULT, "found several items with its key, expected one")


class _State:
    """The last reading of one tag."""

    __slots__ = ("due_ns", "had_messages", "quality", "read_ns", "source_ns", "value")

    def __init__(self, due_ns: int) -> None:
        self.value: Value = None
        self.quality = _NOT_YET_READ
        self.due_ns = due_ns  # monotonic: when the tag becomes stale
        self.read_ns = 0  # wall clock: when the field last arrived; 0 if it never did
        self.source_ns: int | None = None
        self.had_messages = False  # the tag was looked for in a message before a reload


class MessageReader:
    """Reads the tags of one layout, or some of them, from messages. It does no I/O.

    `deadline_ns` is the monotonic time before which `expire` returns nothing. `values_taken` counts the
    fields that were read, and `values_expired` those that reached their `stale_after`, even while lost.
    """

    def __init__(
        self,
        device: DeviceSpec,
        layout: Layout,
        *,
        now_ns: int,
        tags: Iterable[str] | None = None,
        payload_format: str | None = None,
        timestamps: str | None = None,
        default_stale_after_ns: int = STALE_AFTER_NS,
        is_polled: bool = False,
    ) -> None:
        """Compile the reader. The device's model must derive from `MessageKeys`.

        `now_ns` is the monotonic time from which tags that never arrive are timed. `tags` selects tags of the
        layout, and `payload_format` replaces the device's `format` for them. `timestamps` is the link's
        setting. A reader that `is_polled` has all tags of its layout, and returns scans instead of events.
        """
        keys = cast("MessageKeys", device.model)
        self.layout: Final = layout
        names = None if tags is None else tuple(tags)
        self._compiled: Final = per_template(
            device.tags, TagGroup, tuple(layout.index) if names is None else names, keys.quality, keys.time
        )
        self._required: Final = per_template(device.tags, TagPaths, names).required
        self._awaited = self._required  # no message has had these yet
        self._is_simple = not (self._compiled.has_items or self._awaited)  # `_extract` reads the next record
        self._keys: Final = keys
        self._lacks_records = False
        columns = tuple([layout.index[name] for name in self._compiled.names])
        every = all_columns(len(layout))  # the image recognises this tuple by identity, and skips the merge
        self.columns: Final = every if columns == every else columns
        self.format: Final = payload_format or keys.format or ("plain" if self._compiled.is_plain else "json")
        is_timed = (device.model.timestamps or timestamps) != "gateway" and self.format != "plain"
        self._time_path: Final = keys.time if is_timed else None
        self.is_timed: Final = self._time_path is not None
        self._time_steps: Final = parse_path(self._time_path or "")
        self._zone: Final = _load_zone(keys.time_zone if self._time_path else "UTC")
        default_ns = keys.stale_after_ns or default_stale_after_ns
        self._stale_after: Final = [tag.stale_after_ns or default_ns for tag in self._compiled.tags]
        self._shortest_ns = min(self._stale_after, default=NEVER_NS)
        self._is_polled: Final = is_polled
        self._is_first_scan = self.is_timed  # an earlier run may have stored it, with the same device time
        self._extract: Final = self._compiled.extract
        self._states: Final = [_State(now_ns + length_ns) for length_ns in self._stale_after]
        # The last message, if it was complete, valid and recent, and `_states` does not reflect it yet:
        # values, quality, the monotonic time at which they were new, the time of arrival, and their own time.
        self._pending: tuple[tuple[Value, ...], Quality, int, int, int | None] | None = None
        self._problems: Final[dict[int, str]] = {}
        self._has_messages = False
        self._deadbands: Final = {
            columns[row]: band for row, band in self._compiled.deadbands.items()
        } or None
        self._newest_ns = 0  # the latest own time of any message
        self.deadline_ns = now_ns + self._shortest_ns
        self.values_taken = self.values_expired = 0

    def read(
        self, payload: bytes, *, received_ns: int, monotonic_ns: int, age: Age = Age.LIVE
    ) -> list[Batch]:
        """Decode a payload and return its batches. Raises `PayloadError`, and then changes nothing."""
        decoded = decode_payload(payload, self.format)
        return self.read_decoded(decoded, received_ns=received_ns, monotonic_ns=monotonic_ns, age=age)

    def read_decoded(
        self, decoded: Any, *, received_ns: int, monotonic_ns: int, age: Age = Age.LIVE
    ) -> list[Batch]:
        """Return the batches for a record: one for each reading that it has."""
        if not self._is_simple:
            return self._read_items(decoded, age, received_ns, monotonic_ns)
        results, is_clean = self._extract(decoded)
        source_ns, lag_ns = None, 0
        if self._time_path is not None and (is_clean or any(result is not MISSING for result in results)):
            source_ns = self._own_time(follow(decoded, self._time_steps), received_ns)
        if source_ns is not None:
            lag_ns = max(received_ns - source_ns, 0)
            is_clean = is_clean and lag_ns < self._shortest_ns and source_ns >= self._newest_ns
            self._newest_ns = max(self._newest_ns, min(source_ns, received_ns))
        self._has_messages = True
        if not (is_clean and age is not _RETAINED and self.columns):
            self._is_simple = not self._is_sparse(len(results) - results.count(MISSING))
            return self._read_rows(zip(count(), results, repeat(source_ns)), age, received_ns, monotonic_ns)
        origin_ns = monotonic_ns - lag_ns
        quality = AGE_UNKNOWN if source_ns is None and age not in _FRESH else q.GOOD
        self._pending = results, quality, origin_ns, received_ns, source_ns
        if (due_ns := origin_ns + self._shortest_ns) < self.deadline_ns:
            self.deadline_ns = due_ns
        if self._problems:
            for row in self._problems.keys() - {_TIME}:
                del self._problems[row]
        self.values_taken += len(results)
        batch = Batch(
            layout=self.layout,
            values=results,
            quality=quality,
            received_ns=received_ns,
            monotonic_ns=monotonic_ns,
            source_time_ns=source_ns,
        )
        if not self._is_polled:
            batch.columns, batch.deadbands = self.columns, self._deadbands
            batch.kind, batch.cause, batch.is_message = _EVENT
        elif self._is_first_scan:
            batch.recurrence, self._is_first_scan = Recurrence.PAST, False
        return [batch]

    def adopt(self, old: MessageReader, tags: Collection[str]) -> None:
        """Continue with what the reader before a reload knows of `tags` and of the required fields."""
        states, seen = old._settled_states(), [steps for steps in old._required if steps not in old._awaited]
        self._awaited = tuple(steps for steps in self._awaited if steps not in seen)
        for tag, row in self._compiled.rows.items():
            if tag in tags and (old_row := old._compiled.rows.get(tag)) is not None:
                state = self._states[row] = states[old_row]
                state.had_messages |= old._has_messages
                if state.due_ns != NEVER_NS:
                    state.due_ns += self._stale_after[row] - old._stale_after[old_row]
                if old_row in old._problems:
                    self._problems[row] = old._problems[old_row]
                self._newest_ns, self.deadline_ns = max(self._newest_ns, old._newest_ns), 0

    def has_own_time(self, record: Any, received_ns: int) -> bool:
        """Return whether a record has one device time for all its values."""
        if self._time_path is None or self._compiled.has_items:
            return False
        return self._own_time(follow(record, self._time_steps), received_ns) is not None

    def set_default_stale_after(self, default_ns: int) -> None:
        """Replace `default_stale_after_ns`, also for the values that were already read."""
        for row, state in enumerate(self._settled_states()):
            length_ns = self._compiled.tags[row].stale_after_ns or self._keys.stale_after_ns or default_ns
            state.due_ns += length_ns - self._stale_after[row]
            self._stale_after[row] = length_ns
        self._shortest_ns, self.deadline_ns = min(self._stale_after, default=NEVER_NS), 0

    def note_missing_records(self) -> None:
        """Record that a message arrived without the `records` path."""
        self._has_messages = self._lacks_records = True

    @property
    def lacks_records(self) -> bool:
        """Whether messages arrive without the `records` path, and none has had values."""
        return self._lacks_records and not self.values_taken

    def expire(self, now_ns: int, *, received_ns: int) -> list[Batch]:
        """Return the batches that mark tags as bad which are stale at the monotonic time `now_ns`."""
        if now_ns < self.deadline_ns:
            return []
        rows = []
        for row, state in enumerate(self._settled_states()):
            if state.due_ns > now_ns:
                continue
            state.due_ns = NEVER_NS
            self.values_expired += 1
            never_came = MISSING.quality if self._has_messages or state.had_messages else q.OVERDUE
            quality = _EXPIRED if state.read_ns else never_came
            if state.quality in {COMM_LOST, quality}:
                continue
            state.value, state.quality = None, quality
            rows.append(row)
        self.deadline_ns = min((state.due_ns for state in self._states), default=NEVER_NS)
        return self._events(rows, received_ns, now_ns)

    def lose(self, *, received_ns: int, monotonic_ns: int, quality: Quality = COMM_LOST) -> list[Batch]:
        """Return the batches that give all tags a bad quality. Tags that already have it are left out."""
        rows = [row for row, state in enumerate(self._settled_states()) if state.quality != quality]
        for row in rows:
            self._states[row].value, self._states[row].quality = None, quality
        return self._events(rows, received_ns, monotonic_ns)

    def current(self, tag: str) -> tuple[Value, Quality]:
        """Return the last value and quality of one of the reader's tags."""
        state = self._settled_states()[self._compiled.rows[tag]]
        return state.value, state.quality

    @property
    def is_silent(self) -> bool:
        """Whether no tag has a current reading: each is stale, lost, or has not arrived yet."""
        unread = q.COMM_LOST | q.NOT_YET_READ | q.NO_SUCH_ADDRESS
        return all(state.quality == _EXPIRED or state.quality & unread for state in self._settled_states())

    @property
    def problems(self) -> list[str]:
        """Descriptions of the fields that do not fit their tags, or that no message has had so far."""
        if self.lacks_records:
            return [f"no message so far has the field {self._keys.records}; check `records`"]
        texts = [f"time: {self._problems[_TIME]}"] if _TIME in self._problems else []
        if self._awaited and self._has_messages:
            path = format_path(self._awaited[0])
            texts.append(
                f"no message so far has the required field {path}, so the tags may not fit the device"
            )
        for row, state in enumerate(self._settled_states()):
            name, path = self._compiled.names[row], self._compiled.tags[row].at
            if row in self._problems:
                texts.append(f"{name}: {self._problems[row]}")
            elif (self._has_messages or state.had_messages) and not state.read_ns:
                texts.append(f"{name}: no message so far has the field {path}")
        return texts

    def _is_sparse(self, fields: int) -> bool:
        """Return whether following so many fields of a record is faster than trying all tags."""
        return fields * _SPARSE_RATIO < len(self._states) and not self._is_polled

    def _own_time(self, field: Any, received_ns: int) -> int | None:
        if field is ABSENT:
            self._problems[_TIME] = f"the last message has no field {self._time_path}"
            if self._keys.time_optional:
                del self._problems[_TIME]
            return None
        try:
            source_ns = parse_time(field, self._zone, received_ns)
        except ValueError as error:
            self._problems[_TIME] = str(error)
            return None
        self._problems.pop(_TIME, None)
        return source_ns

    def _settled_states(self) -> list[_State]:
        if self._pending is not None:
            (values, quality, origin_ns, received_ns, source_ns), self._pending = self._pending, None
            for state, value, length_ns in zip(self._states, values, self._stale_after, strict=True):
                state.value, state.quality, state.due_ns = value, quality, origin_ns + length_ns
                state.read_ns, state.source_ns = received_ns, source_ns
        return self._states

    def _read_items(self, record: Any, age: Age, received_ns: int, monotonic_ns: int) -> list[Batch]:
        """Read a record with keys, a quality field or awaited fields, or one that follows a sparse record."""
        self._has_messages, readings = True, self._compiled.items.readings(record)
        self._awaited = tuple(steps for steps in self._awaited if follow(record, steps) is ABSENT)
        self._is_simple = not (self._compiled.has_items or self._awaited or self._is_sparse(len(readings[0])))
        if len(readings) > 1 and self._is_polled:
            readings = [readings[0] + [(row, _AMBIGUOUS, time) for row, _, time in readings[1]]]
        elif len(readings) > 1 and age is _RETAINED and self._time_path is None:
            readings.reverse()  # each tag accepts only one such value, which must be the last
        elif len(readings) > 1 and age is Age.LIVE:
            age = Age.LISTED
        batches = []
        for reading in readings:
            rows = [
                (
                    row,
                    with_quality(result, q.UNCERTAIN | q.CONFIG_FAULT) if self._awaited else result,
                    None if self._time_path is None else self._own_time(time, received_ns),
                )
                for row, result, time in reading
            ]
            self._newest_ns = max([self._newest_ns, *(min(ns or 0, received_ns) for _, _, ns in rows)])
            batches += self._read_rows(rows, age, received_ns, monotonic_ns)
        return batches

    def _read_rows(
        self, results: Iterable[tuple[int, Any, int | None]], age: Age, received_ns: int, monotonic_ns: int
    ) -> list[Batch]:
        """Read (row, result, time) of a message that is partial, old, or has a field that is not good."""
        rows, problems, deadline_ns, taken = [], self._problems, self.deadline_ns, 0
        states, doubt = self._settled_states(), q.GOOD if age in _FRESH else AGE_UNKNOWN
        for row, value, source_ns in results:
            state = states[row]
            if value is MISSING or (age is _RETAINED and not _is_retained_news(state, source_ns)):
                continue
            taken += 1
            quality, lag_ns = (doubt, 0) if source_ns is None else (q.GOOD, max(received_ns - source_ns, 0))
            left_ns = self._stale_after[row] - lag_ns
            if left_ns <= 0:  # a backlog was valid at its time, but any other message claims to be current
                is_backlog = age in _BUFFERED
                quality, left_ns = (
                    (q.GOOD, _BACKLOG_GRACE_NS) if is_backlog else (AGE_UNKNOWN, left_ns + lag_ns)
                )
            if problems:
                problems.pop(row, None)
            if value.__class__ is Flagged:
                value, flags, problem = value
                quality = flags if flags & q.BAD else q.worst(flags, quality)
                if problem:
                    problems[row] = problem
            rows.append(row)
            due_ns = monotonic_ns + left_ns
            if source_ns is not None and source_ns < (state.source_ns or 0) and not state.quality & q.BAD:
                due_ns = max(due_ns, state.due_ns)  # the gateway keeps the newer value as the current one
            state.value, state.quality, state.due_ns = value, quality, due_ns
            state.read_ns, state.source_ns = received_ns, source_ns
            if due_ns < deadline_ns:  # min() is several times slower
                deadline_ns = due_ns
        self.deadline_ns = deadline_ns
        self.values_taken += taken
        if self._is_polled:
            return [self._scan(received_ns, monotonic_ns)]
        batches = self._events(rows, received_ns, monotonic_ns)
        for batch in batches:
            batch.is_message, batch.is_retained = True, age is _RETAINED
            if self._time_path is not None:
                times = tuple([states[row].source_ns for row in rows])
                batch.recurrence = Recurrence.PAST if age is _RETAINED else Recurrence.NEW
                batch.source_time_ns = times[0] if times.count(times[0]) == len(times) else times
        return batches

    def _scan(self, received_ns: int, monotonic_ns: int) -> Batch:
        """Return all tags of a polled layout. Those that the response lacks keep their times."""
        states = self._states
        for state in states:
            if state.quality in {COMM_LOST, _NOT_YET_READ, q.OVERDUE}:
                state.quality = MISSING.quality
        times = tuple([None if state.value is None else state.source_ns for state in states])
        is_first, self._is_first_scan = self._is_first_scan, False
        read_ns = tuple([received_ns if state.value is None else state.read_ns for state in states])
        return Batch(
            layout=self.layout,
            values=tuple([state.value for state in states]),
            quality=tuple([state.quality for state in states]),
            received_ns=received_ns,
            monotonic_ns=monotonic_ns,
            source_time_ns=times if any(times) else None,
            read_ns=None if read_ns.count(received_ns) == len(states) else read_ns,
            recurrence=Recurrence.PAST if is_first else Recurrence.NEW,
        )

    def _events(self, rows: Sequence[int], received_ns: int, monotonic_ns: int) -> list[Batch]:
        if not rows:
            return []
        states, columns = self._states, self.columns
        qualities = tuple([states[row].quality for row in rows])
        batch = Batch(
            layout=self.layout,
            values=tuple([states[row].value for row in rows]),
            quality=qualities[0] if qualities.count(qualities[0]) == len(qualities) else qualities,
            columns=tuple([columns[row] for row in rows]),
            kind=BatchKind.EVENT,
            cause=BatchCause.EVENT,
            received_ns=received_ns,
            monotonic_ns=monotonic_ns,
            deadbands=self._deadbands,
        )
        return [batch]


def _is_retained_news(state: _State, source_ns: int | None) -> bool:
    """Return whether a retained value may replace the last reading of a tag."""
    if not state.read_ns:
        return True
    is_lost = state.quality == COMM_LOST
    if source_ns is None:
        return is_lost
    last_ns = state.source_ns or state.read_ns
    return source_ns > last_ns or (is_lost and source_ns == last_ns)


class Expiring(Protocol):
    """A reader whose tags can become stale. See `MessageReader`."""

    deadline_ns: int

    def expire(self, now_ns: int, *, received_ns: int) -> list[Batch]:
        """Return the batches that are due at the monotonic time `now_ns`."""
        ...


def expire_all(readers: Iterable[Expiring], now_ns: int, *, received_ns: int) -> list[Batch]:
    """Return the batches of `MessageReader.expire` for many readers. Call it about once a second."""
    due = [reader for reader in readers if reader.deadline_ns <= now_ns]
    return [batch for reader in due for batch in reader.expire(now_ns, received_ns=received_ns)]
