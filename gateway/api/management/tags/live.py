"""Computes the changes of all tags since the last poll.

Nothing is computed while no console is subscribed.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Mapping, Sequence
from itertools import compress
from operator import ne
from typing import Any, Final

import msgspec

from gateway.api.management.wire import ChangedGroup, Changes, Column, PlainValue
from gateway.config.site import ScanClass
from gateway.core.clock import Clock
from gateway.core.health.attention import TagState
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, STALE, UNCERTAIN, Quality, is_bad, worst
from gateway.core.snapshot import View
from gateway.pipeline.flow.values.image import Image, stale_after_ns
from gateway.pipeline.status.tag_states import TagStates
from gateway.pipeline.views.source import to_json_value

_MS: Final = 1_000_000
_PLAIN: Final = (bool, int, float, str, type(None))


class _SentState(msgspec.Struct):
    """The state of a group as it was last sent."""

    view: View
    quality: Quality | tuple[Quality, ...]
    states: Sequence[TagState]


class LiveChanges:
    """Compares the process image with the state last sent. One instance serves all consoles and browsers."""

    def __init__(
        self, image: Callable[[], Image], *, clock: Clock, states: Callable[[], TagStates] | None = None
    ) -> None:
        self._states: Final = states
        self._image: Final = image
        self._clock: Final = clock
        self._scans: Mapping[str, ScanClass] = {}
        self.groups: Sequence[Layout] = ()
        self._sent: dict[Layout, _SentState] = {}
        self.catalogue = 0

    def set_groups(self, groups: Sequence[Layout], scans: Mapping[str, ScanClass], *, version: str) -> None:
        """Switch to a new configuration, so that all values are resent under its catalogue number.

        The same configuration has the same number even after a restart, so that open pages keep working.
        """
        self.groups, self._scans, self._sent = groups, scans, {}
        names = "\n".join([point.name for layout in groups for point in layout.points])
        self.catalogue = zlib.crc32(f"{version}\n{names}".encode(errors="replace")) or 1

    def resend_all(self) -> None:
        """Make the next call of `changes` return every value."""
        self._sent = {}

    def changes(self) -> Changes:
        """Return the changes since the last call."""
        image, now_ns = self._image(), self._clock.monotonic_ns()
        states = {} if self._states is None else self._states()
        changed_groups: list[ChangedGroup] = []
        for number, layout in enumerate(self.groups):
            if not image.has(layout):  # the layout belongs to a configuration that is being replaced
                continue
            last_sent = self._sent.get(layout)
            view = image.snapshot(layout).view()
            every_ns = self._every_ns(layout)
            quality = _quality_now(view, every_ns, now_ns)
            row = states.get(layout, ())
            if (
                last_sent is not None
                and last_sent.view.change == view.change
                and last_sent.quality == quality
                and last_sent.states == row
            ):
                continue
            group = _collect_changes(number, view, quality, last_sent)
            if every_ns is None:
                group = msgspec.structs.replace(group, arrivals_ms=_arrivals(view, last_sent))
            if last_sent is None or last_sent.states != row:
                neutral = {column: state.value for column, state in enumerate(row) if state.is_neutral}
                group = msgspec.structs.replace(group, neutral=neutral)
            changed_groups.append(group)
            self._sent[layout] = _SentState(view, quality, row)
        return Changes(
            catalogue=self.catalogue,
            now_ms=self._clock.wall_ns() // _MS,
            is_synchronised=self._clock.is_synchronised(),
            groups=changed_groups,
        )

    def _every_ns(self, layout: Layout) -> int | None:
        scan = self._scans.get(layout.scan)
        return None if scan is None else scan.every_ns


def _collect_changes(
    number: int, view: View, quality: Quality | tuple[Quality, ...], last_sent: _SentState | None
) -> ChangedGroup:
    read_ns = max(view.received_ns) if isinstance(view.received_ns, tuple) else view.received_ns
    columns = None if last_sent is None else _changed_columns(view, quality, last_sent)
    if columns is not None and len(columns) == len(view.layout):
        columns = None
    if columns is None:
        values: Sequence[Value] = tuple(view.values)
        qualities = list(quality) if isinstance(quality, tuple) else quality
    else:
        values = [view.values[column] for column in columns]
        qualities = [quality[column] for column in columns] if isinstance(quality, tuple) else quality
    return ChangedGroup(
        number=number,
        read_ms=read_ns // _MS,
        columns=columns,
        values=_serializable_values(values, qualities),
        quality=qualities,
        times_ms=_times(view, columns),
    )


def _changed_columns(view: View, quality: Quality | tuple[Quality, ...], last_sent: _SentState) -> list[int]:
    """Return the columns whose value or quality has changed."""
    before, now = last_sent.view.values, view.values
    changed = (
        []
        if before is now
        else [
            column
            for column, (old, new) in enumerate(zip(before, now, strict=True))
            if old is not new and old != new
        ]
    )
    if quality == last_sent.quality:
        return changed
    old_qualities = _as_column(last_sent.quality, len(now))
    new_qualities = _as_column(quality, len(now))
    others = [
        column
        for column, (old, new) in enumerate(zip(old_qualities, new_qualities, strict=True))
        if old != new
    ]
    return sorted({*changed, *others})


def _arrivals(view: View, last_sent: _SentState | None) -> list[tuple[int, int]]:
    """Return each column that has received a value since `last_sent`, with the gateway's time in ms."""
    count = len(view.layout)
    now = _as_column(view.received_ns, count)
    before = _as_column(0 if last_sent is None else last_sent.view.received_ns, count)
    return [(column, now[column] // _MS) for column in compress(range(count), map(ne, before, now))]


def _times(view: View, columns: list[int] | None) -> Column:
    """Return the individual timestamps in ms, if there are any: the device's, or the arrival time of
    unsolicited values.
    """
    source, received = view.source_ns, view.received_ns
    if isinstance(source, int):
        return source // _MS
    if source is None and isinstance(received, int):
        return None
    sources = _as_column(source, len(view.layout))
    arrivals = _as_column(received, len(view.layout))
    selected = range(len(view.layout)) if columns is None else columns
    return [
        (source_ns // _MS if (source_ns := sources[column]) is not None else arrivals[column] // _MS or None)
        for column in selected
    ]


def _serializable_values(values: Sequence[Value], quality: int | list[int]) -> list[PlainValue]:
    """Convert values for sending. A value with bad quality becomes None."""
    if not isinstance(quality, list):
        if is_bad(quality):
            return [None] * len(values)
        return [value if type(value) in _PLAIN else _encode_value(value) for value in values]  # type: ignore[misc]  # narrowed by type()
    return [
        None if value_quality & BAD else value if type(value) in _PLAIN else _encode_value(value)  # type: ignore[misc]  # as above
        for value, value_quality in zip(values, quality, strict=True)
    ]


def _encode_value(value: Value) -> PlainValue:
    converted = to_json_value(value)
    return msgspec.json.encode(converted).decode() if isinstance(converted, list | dict) else converted


def _quality_now(view: View, every_ns: int | None, now_ns: int) -> Quality | tuple[Quality, ...]:
    """Return the quality as read, downgraded to stale if the read is too old."""
    if every_ns is None:
        return view.quality
    limit_ns = now_ns - stale_after_ns(every_ns)
    read_ns = view.monotonic_ns
    if not isinstance(read_ns, tuple):
        if read_ns > limit_ns or not view.received_ns:
            return view.quality
        if not isinstance(view.quality, tuple):
            return _stale(view.quality)
        return tuple([_stale(value_quality) for value_quality in view.quality])
    if min(read_ns) > limit_ns:
        return view.quality
    count = len(view.layout)
    entries = zip(_as_column(view.quality, count), read_ns, _as_column(view.received_ns, count), strict=True)
    return tuple(
        [
            _stale(value_quality) if read <= limit_ns and received else value_quality
            for value_quality, read, received in entries
        ]
    )


def _stale(quality: Quality) -> Quality:
    return quality if is_bad(quality) else worst(quality, UNCERTAIN | STALE)


def _as_column(column: Any, count: int) -> Sequence[Any]:
    return column if isinstance(column, tuple) else (column,) * count
