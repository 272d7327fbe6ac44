"""Separates values of one tag that have the same timestamp, since InfluxDB would keep only the last."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final, NamedTuple, TypeAlias

import msgspec

from gateway.core.batch import Batch, BatchKind
from gateway.core.quality import SPAN_START, STALE, as_possible_repeat
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.uplink.influx.other_writers import OtherWriters, PairRole

_EVENT: Final = BatchKind.EVENT  # in Python 3.11, looking up a member of an enum is slow
# Limit (Databases and HTTP): Different timestamps of one tag that an InfluxDB uplink remembers.
# Beyond: An event whose device time is not newer than all forgotten ones is moved by some nanoseconds.
TIMES_MAX: Final = 8


class UsedTimes(NamedTuple):
    """The last timestamps of a series, newest first, and the nanoseconds that were last added to each.

    Of `TIMES_MAX` entries, the last has the greatest time and offset of all that were forgotten.
    """

    times_ns: tuple[int, ...]
    offsets_ns: tuple[int, ...]
    content: object  # of the last value; its `repr` after a restart


def _fold(numbers: tuple[int, ...]) -> tuple[int, ...]:
    """Shorten times or offsets to `TIMES_MAX`."""
    return (
        numbers if len(numbers) <= TIMES_MAX else (*numbers[: TIMES_MAX - 1], max(numbers[TIMES_MAX - 1 :]))
    )


_UNUSED: Final = UsedTimes((), (), None)
TagTimes: TypeAlias = dict[tuple[str, str, str], UsedTimes]  # by stream, device and tag


class DistinctTimes:
    """Moves a value that has the time of a predecessor one nanosecond past it.

    A repeat of the same value, as in a heartbeat, is not moved.
    """

    def __init__(self) -> None:
        # Two events of a tag have had the same gateway time in different requests.
        self.repeating_devices: Final[set[str]] = set()
        self.has_coarse_times = False  # there was an event of such a device, or with a device time
        self.others: Final = OtherWriters()
        self._last: Final[dict[Hashable, UsedTimes]] = {}
        self._newest_ns: Final[dict[tuple[str, str], int]] = {}  # by stream and device, of `_last`
        # By stream and device: the last events, if they share a time and an offset. `_last` may lack them.
        self._uniform: Final[dict[tuple[str, str], tuple[Batch, tuple[int, ...], tuple[int, ...]]]] = {}

    def copy(self) -> DistinctTimes:
        """Return a copy for `snapshot`, quickly."""
        copy = DistinctTimes()
        copy.others.gap = self.others.gap
        copy.others.bounds_ns.update(self.others.bounds_ns)
        copy.others.leads_ns.update(self.others.leads_ns)
        copy.repeating_devices.update(self.repeating_devices)
        copy._last.update(self._last)
        copy._uniform.update(self._uniform)
        return copy

    def snapshot(self) -> TagTimes:
        """Return the times of all tags."""
        for key in list(self._uniform):
            self._spread(key)
        return {series: used for series, used in self._last.items() if isinstance(series, tuple)}

    def resume(self, times: TagTimes) -> None:
        """Continue from a snapshot."""
        for (stream, device, tag), used in times.items():
            self._last[stream, device, tag] = used
            self._newest_ns[stream, device] = max(self._newest_ns.get((stream, device), 0), *used.times_ns)

    def on_role(self, role: PairRole | None, now_ns: int) -> None:
        """Check each tag's next event, because the gateway's role in a pair has changed."""
        self.others.on_role(role, now_ns)
        for key in list(self._uniform):
            self._spread(key)

    def offset_ns(
        self,
        series: Hashable,
        time_ns: int,
        content: object,
        *,
        is_event: bool,
        may_be_stored: bool = False,
        is_coarse: bool = False,
    ) -> int:
        """Return the nanoseconds to add to the time of a series' next value. Equal events are distinct.

        A value that `may_be_stored` by an earlier run is moved too, so that the stored one keeps its quality.
        A time that `is_coarse` may equal a forgotten one.
        """
        times_ns, offsets_ns, last_content = self._last.get(series, _UNUSED)
        offset_ns = int(may_be_stored)
        if time_ns in times_ns[: TIMES_MAX - 1]:
            index = times_ns.index(time_ns)
            is_other = may_be_stored if index else last_content not in (content, repr(content))
            offset_ns = offsets_ns[index] + (is_event or is_other)
            times_ns = times_ns[:index] + times_ns[index + 1 :]
            offsets_ns = offsets_ns[:index] + offsets_ns[index + 1 :]
        elif is_coarse and len(times_ns) == TIMES_MAX and time_ns <= times_ns[-1]:
            offset_ns = offsets_ns[-1] + 1
        self._last[series] = UsedTimes(_fold((time_ns, *times_ns)), _fold((offset_ns, *offsets_ns)), content)
        return offset_ns

    def separate(self, stream: str, batch: Batch) -> Batch:
        """Return the batch, or a copy in which some values are moved."""
        source_ns, is_event = batch.source_time_ns, batch.kind is _EVENT
        if source_ns is None and not is_event:
            return batch  # each scan has a time of its own
        key = stream, batch.layout.device
        common_ns = batch.time_ns(source_ns) if is_event and not isinstance(source_ns, tuple) else None
        if (uniform := self._uniform.get(key)) is not None:
            last, times_ns, offsets_ns = uniform
            if common_ns is not None and last.layout is batch.layout and last.columns == batch.columns:
                is_alike = source_ns is None or (not batch.quality and batch.recurrence == last.recurrence)
                if common_ns > times_ns[0] and is_alike:
                    kept = TIMES_MAX - 1  # these times ascend, so they need no `_fold`
                    self._uniform[key] = batch, (common_ns, *times_ns[:kept]), _fold((0, *offsets_ns))
                    if source_ns is not None:
                        self.others.note_time(key, common_ns, batch.time_ns())
                    return batch
                is_same_read = source_ns is None and common_ns == times_ns[0]
                if is_same_read and isinstance(batch.time_quality, int):
                    self._uniform[key] = batch, times_ns, (offsets_ns[0] + 1, *offsets_ns[1:])
                    time_ns, time_quality = common_ns + offsets_ns[0] + 1, batch.time_quality | SPAN_START
                    return msgspec.structs.replace(batch, source_time_ns=time_ns, time_quality=time_quality)
            self._spread(key)
        result = self._separate_rows(stream, batch)
        if result is batch and common_ns is not None and common_ns == self._newest_ns[key]:
            self._uniform[key] = batch, (common_ns,), (0,)
        return result

    def on_divided_burst(self, device: str) -> None:
        """Note that a request continues the events of one gateway time. A crash may replay only that part."""
        self.repeating_devices.add(device)
        self.has_coarse_times = True

    def _spread(self, key: tuple[str, str]) -> None:
        """Move an entry of `_uniform` to its tags. Their last time is the one that began the entry."""
        batch, times_ns, offsets_ns = self._uniform.pop(key)
        self._newest_ns[key] = times_ns[0]
        for point, value, quality, _ in batch.rows():
            used = self._last[series := (key[0], point.device, point.tag)]
            self._last[series] = UsedTimes(
                _fold(times_ns + used.times_ns[1:]), _fold(offsets_ns + used.offsets_ns[1:]), (value, quality)
            )

    def _raise_offset(self, series: Hashable, minimum_ns: int) -> int:
        """Raise the last offset of a series to a minimum, and return it."""
        used = self._last[series]
        offset_ns = max(used.offsets_ns[0], minimum_ns)
        self._last[series] = used._replace(offsets_ns=(offset_ns, *used.offsets_ns[1:]))
        return offset_ns

    def _separate_rows(self, stream: str, batch: Batch) -> Batch:
        is_event, gap, arrival_ns = batch.kind is BatchKind.EVENT, self.others.gap, batch.time_ns()
        times: list[int | None] = []
        moved: list[int] = []  # rows that were moved from the gateway's time
        repeats: set[int] = set()
        key = stream, batch.layout.device
        is_changed, newest_ns = False, self._newest_ns.get(key, 0)
        for row, (point, value, quality, source_ns) in enumerate(batch.rows()):
            time_ns = batch.time_ns(source_ns)
            newest_ns = max(newest_ns, time_ns)
            series = stream, point.device, point.tag
            is_old = is_event and source_ns is not None and bool(quality & STALE)
            is_new = is_event and (source_ns is None or not item_at(batch.recurrence, row))
            is_coarse = is_old or (is_new and source_ns is not None)
            earlier = self._last.get(series, _UNUSED)
            offset_ns = self.offset_ns(
                series, time_ns, (value, quality), is_event=is_new, may_be_stored=is_old, is_coarse=is_coarse
            )
            if is_new and (source_ns is not None or point.device in self.repeating_devices):
                self.has_coarse_times = True
                if gap is not None and (source_ns is not None or gap.is_resent(batch)):
                    is_forgotten = offset_ns > 0 and time_ns not in earlier.times_ns[: TIMES_MAX - 1]
                    if time_ns <= self.others.bound_ns(series, time_ns, arrival_ns) or is_forgotten:
                        offset_ns = self._raise_offset(series, gap.offset_ns)
                    if gap.may_be_stored(batch, offset_ns):
                        repeats.add(row)
                self.others.note_time(series[:2], time_ns, arrival_ns)
            times.append(time_ns + offset_ns if offset_ns else source_ns)
            if offset_ns:
                is_changed = True
                if source_ns is None:
                    moved.append(row)
        self._newest_ns[key] = newest_ns
        if not is_changed:
            return batch
        if repeats:
            qualities = enumerate(batch.quality_column())
            marked = tuple(
                as_possible_repeat(quality) if row in repeats else quality for row, quality in qualities
            )
            batch = msgspec.structs.replace(batch, quality=marked)
        given = batch.time_quality
        time_qualities = list(given) if isinstance(given, tuple) else [given] * len(times)
        for row in moved:
            time_qualities[row] |= SPAN_START  # otherwise an explicit time would count as the device's
        return msgspec.structs.replace(batch, source_time_ns=tuple(times), time_quality=tuple(time_qualities))
