"""Turns the channels that a report or a poll has touched into the batches of one device."""

from __future__ import annotations

import enum
from collections.abc import Collection, Mapping
from itertools import compress
from operator import attrgetter, itemgetter
from typing import Any, Final

from drivers.iec61850.client.baseline import Baseline
from drivers.iec61850.client.channels import UNREAD, Channel
from drivers.iec61850.quality import CLOCK_FLAGS, INVALID, TEST, convert_quality
from drivers.iec61850.wire import data
from drivers.iec61850.wire.report import DATA_UPDATE, INTEGRITY, INTERROGATION
from gateway.kit import driver as kit
from gateway.kit.driver import BatchCause, Quality
from gateway.kit.driver import quality as q

_REPEATS: Final = frozenset({INTEGRITY, INTERROGATION, INTEGRITY | INTERROGATION})
_BAD: Final = q.BAD
_UNSYNCHRONISED: Final = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED
# 2000-01-01. A relay whose clock was never set starts in 1970 or 1984, and may not say so.
_CLOCK_SET_NS: Final = 946_684_800 * 10**9
_WITHOUT_QUALITY: Final = convert_quality(None)
_TIME: Final = itemgetter(4)
_COLUMN: Final = attrgetter("column")
_Row = tuple[Channel, Any, Quality, int, bytes]


class Source(enum.Enum):
    """Where values come from."""

    REPORT = enum.auto()
    REPLAY = enum.auto()  # the relay's buffer, before the interrogation


def sample(channel: Channel) -> tuple[Any, Quality, int]:
    """Return a channel's value, quality and native flags."""
    if channel.root is None:
        return None, channel.fault, 0
    quality, native = convert_quality(channel.q)
    if quality & _BAD:
        return None, quality, native
    if channel.value is None or channel.value is UNREAD:
        return None, INVALID, native
    return channel.value, quality, native


class Intake:
    """Decides which values are news, and with which cause they are passed on."""

    def __init__(self, device: kit.DeviceSpec, layout: kit.Layout, clock: kit.Clock) -> None:
        self.batcher: Final = kit.EventBatcher(
            layout,
            limits=kit.limits_of(device, layout),
            deadbands=[kit.deadband_of(layout, column) for column in range(len(layout))],
        )
        self.in_test: Final[set[Channel]] = set()
        self._clock: Final = clock
        self._polled: Final[set[Channel]] = set()  # those whose current value is from a poll
        self._unread: Final = set(range(len(layout)))  # columns without a current value since the start

    def add_report(
        self, touched: Mapping[Channel, int], baseline: Baseline, source: Source, entry_time: bytes = b""
    ) -> None:
        """Add the channels of a report, each with its reason. `entry_time` stands in for a missing `t`."""
        events: list[_Row] = []
        states: list[_Row] = []
        is_replay = source is Source.REPLAY
        previous, was_stored, polled = baseline.values, baseline.was_stored, self._polled
        bits: bytes | None = None  # most channels of a report have the same `q`
        converted = _WITHOUT_QUALITY
        for channel, reason in touched.items():
            value, time, last = channel.value, channel.t, previous.get(channel)
            if channel.q != bits:
                converted = convert_quality(bits := channel.q)
            quality, native = converted
            channel.t = b""
            if quality & _BAD:
                value = None
            elif value is None:
                quality = INVALID
            elif value is UNREAD:
                continue
            previous[channel] = value, quality, time
            is_same = (
                (last[0] == value and last[1] == quality) if last else was_stored(channel, value, quality)
            )
            if not is_same and channel.kind != "float":
                baseline.unsaved.add(channel)
            row = channel, value, quality, native, entry_time if entry_time and not any(time[:7]) else time
            if reason not in _REPEATS:
                # The attributes of a data object are reported together and share `t`, so a new `t` is no
                # change. An update leaves out only the parts of the object that have their own, old `t`.
                if not is_same or (reason & DATA_UPDATE and (not time or last is None or time != last[2])):
                    events.append(row)
                elif channel in polled and not is_replay:
                    states.append(row)
            elif not is_replay:
                states.append(row)
            elif channel.kind == "float" if is_same is None else not is_same:
                events.append(row)
        if polled and not is_replay:
            polled.difference_update(touched)
        self._add_reported(BatchCause.HISTORY if is_replay else BatchCause.EVENT, events, states)

    def _add_reported(self, cause: BatchCause, events: list[_Row], states: list[_Row]) -> None:
        """Add the events of a report in the order of their times, and those of its states that are news."""
        if events:
            self._add(cause, _shorten(_by_time(events) if len(events) > 1 else events))
        if states:
            has_changed = self.batcher.has_changed
            changed = [row for row in _shorten(states) if has_changed(row[0].column, row[1], row[2])]
            self._add(BatchCause.INTERROGATION, changed)

    def add_poll(self, touched: Collection[Channel], replayed_later: Collection[Channel]) -> None:
        """Add the changes of a poll. A change is no event if the relay's buffer will deliver it as one."""
        rows: list[_Row] = []
        for channel in touched:
            if channel.value is not UNREAD or channel.root is None:
                rows.append((channel, *sample(channel), channel.t))
            channel.t = b""
        by_cause: dict[BatchCause, list[_Row]] = {}
        for row in _shorten(rows):
            channel = row[0]
            if self.batcher.has_changed(channel.column, row[1], row[2]):
                self._polled.add(channel)
                if not self.batcher.is_known(channel.column) or channel in replayed_later:
                    cause = BatchCause.INTERROGATION
                elif channel.kind == "float":
                    cause = BatchCause.CYCLIC
                elif row[2] == q.GOOD and row[1] == self.batcher.good_value(channel.column):
                    cause = BatchCause.INTERROGATION  # it only confirms an event that was out of order
                else:
                    cause = BatchCause.EVENT
                by_cause.setdefault(cause, []).append(row)
        for cause, changed in by_cause.items():
            self._add(cause, _by_time(changed) if cause is BatchCause.EVENT else changed)

    def batches(self, received_ns: int, monotonic_ns: int) -> list[kit.Batch]:
        """Return the batches of everything that was added."""
        batches = self.batcher.batches(received_ns=received_ns, monotonic_ns=monotonic_ns)
        for batch in batches:
            batch.is_late = batch.cause is BatchCause.HISTORY  # alarms and control centres have not seen them
        return batches

    def _add(self, cause: BatchCause, rows: list[_Row]) -> None:
        """Add rows. A first state gets its own cause, as control centres may already have its event."""
        if (unread := self._unread) and cause is not BatchCause.HISTORY:
            is_first = [row[0].column in unread for row in rows]
            unread.difference_update([row[0].column for row in rows if row[1] is not None])
            if cause is BatchCause.INTERROGATION:
                self._add_rows(BatchCause.INTEGRITY, list(compress(rows, is_first)))
                rows = [row for row, first in zip(rows, is_first, strict=True) if not first]
        self._add_rows(cause, rows)

    def _add_rows(self, cause: BatchCause, rows: list[_Row]) -> None:
        if not rows:
            return
        channels, values, qualities, natives, stamps = zip(*rows, strict=True)
        if self.in_test or any(natives):
            self.in_test.difference_update(channels)
            self.in_test.update([row[0] for row in rows if row[3] & TEST])
        times: dict[bytes, int | None] = {}
        doubtful = []
        for stamp in set(stamps):
            time_ns = times[stamp] = data.time_ns(stamp) or None
            if time_ns and (stamp[7] & CLOCK_FLAGS or time_ns < _CLOCK_SET_NS):
                doubtful.append(stamp)
        doubts = [0] * len(stamps)
        if doubtful:
            by_stamp = dict.fromkeys(doubtful, _UNSYNCHRONISED)
            doubts = [by_stamp.get(stamp, 0) for stamp in stamps]
        self.batcher.begin(cause, received_ns=self._clock.wall_ns(), monotonic_ns=self._clock.monotonic_ns())
        self.batcher.add(
            list(map(_COLUMN, channels)),
            values=values,
            quality=qualities,
            native=natives,
            times=list(map(times.__getitem__, stamps)),
            doubts=doubts,
        )


def _by_time(rows: list[_Row]) -> list[_Row]:
    """Sort rows by their times. Those without one get the time of arrival, so they come last."""
    if len(rows) > 1:
        rows.sort(key=_TIME)
        if not any(rows[0][4][:7]):
            rows.sort(key=lambda row: not any(row[4][:7]))
    return rows


def _shorten(rows: list[_Row]) -> list[_Row]:
    """Give 32-bit floats their shortest decimal form."""
    if len(rows) == 1:  # most reports; this saves two comprehensions
        channel, value, quality, native, time = rows[0]
        if channel.is_single and value is not None:
            return [(channel, kit.shortest_singles([value])[0], quality, native, time)]
        return rows
    singles = [row[1] for row in rows if row[0].is_single and row[1] is not None]
    if not singles:
        return rows
    take = iter(kit.shortest_singles(singles)).__next__
    return [
        (channel, take() if channel.is_single and value is not None else value, quality, native, time)
        for channel, value, quality, native, time in rows
    ]
