"""What changed of all tags since the last look. Nothing is worked out while no console wants it."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

import msgspec

from gateway.api.management.wire import ChangedGroup, Changes, Column, PlainValue
from gateway.config.site import ScanClass
from gateway.core.clock import Clock
from gateway.core.point import Layout, Value
from gateway.core.quality import BAD, STALE, UNCERTAIN, Quality, is_bad, worst
from gateway.core.snapshot import View
from gateway.pipeline.flow.image import Image, stale_after_ns
from gateway.pipeline.views.source import plain_value

_MS: Final = 1_000_000
_PLAIN: Final = (bool, int, float, str, type(None))


class _Shown(msgspec.Struct):
    """What was last told of a group."""

    view: View
    quality: Quality | tuple[Quality, ...]


class LiveChanges:
    """Compares the image with what was told last. One for all consoles and browsers."""

    def __init__(self, image: Callable[[], Image], *, clock: Clock) -> None:
        self._image: Final = image
        self._clock: Final = clock
        self._scans: Mapping[str, ScanClass] = {}
        self.groups: Sequence[Layout] = ()
        self._shown: dict[Layout, _Shown] = {}
        self.catalogue = 0

    def set_groups(self, groups: Sequence[Layout], scans: Mapping[str, ScanClass], *, version: str) -> None:
        """Another configuration: everything is told anew, under the number of its catalogue.

        The same configuration has the same number, also after a restart: pages that are open go on.
        """
        self.groups, self._scans, self._shown = groups, scans, {}
        names = "\n".join([point.name for layout in groups for point in layout.points])
        self.catalogue = zlib.crc32(f"{version}\n{names}".encode(errors="replace")) or 1

    def everything(self) -> None:
        """The next `changes` has every value."""
        self._shown = {}

    def changes(self) -> Changes:
        """Since the last call."""
        image, now_ns = self._image(), self._clock.monotonic_ns()
        found: list[ChangedGroup] = []
        for number, layout in enumerate(self.groups):
            if not image.has(layout):  # of a configuration that is just being replaced
                continue
            shown = self._shown.get(layout)
            view = image.snapshot(layout).view()
            quality = _quality_now(view, self._every_ns(layout), now_ns)
            if shown is not None and shown.view.change == view.change and shown.quality == quality:
                continue
            found.append(_changed(number, view, quality, shown))
            self._shown[layout] = _Shown(view, quality)
        return Changes(
            catalogue=self.catalogue,
            now_ms=self._clock.wall_ns() // _MS,
            is_synchronised=self._clock.is_synchronised(),
            groups=found,
        )

    def _every_ns(self, layout: Layout) -> int | None:
        scan = self._scans.get(layout.scan)
        return None if scan is None else scan.every_ns


def _changed(
    number: int, view: View, quality: Quality | tuple[Quality, ...], shown: _Shown | None
) -> ChangedGroup:
    read_ns = max(view.received_ns) if isinstance(view.received_ns, tuple) else view.received_ns
    columns = None if shown is None else _columns(view, quality, shown)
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
        values=_plain(values, qualities),
        quality=qualities,
        times_ms=_times(view, columns),
    )


def _columns(view: View, quality: Quality | tuple[Quality, ...], shown: _Shown) -> list[int]:
    """Whose value or quality is another."""
    before, now = shown.view.values, view.values
    changed = (
        []
        if before is now
        else [
            column
            for column, (old, new) in enumerate(zip(before, now, strict=True))
            if old is not new and old != new
        ]
    )
    if quality == shown.quality:
        return changed
    old_qualities = _as_column(shown.quality, len(now))
    new_qualities = _as_column(quality, len(now))
    others = [
        column
        for column, (old, new) in enumerate(zip(old_qualities, new_qualities, strict=True))
        if old != new
    ]
    return sorted({*changed, *others})


def _times(view: View, columns: list[int] | None) -> Column:
    """Each value's own, where there is one: the device's, or when it came by itself."""
    source, received = view.source_ns, view.received_ns
    if isinstance(source, int):
        return source // _MS
    if source is None and isinstance(received, int):
        return None
    sources = _as_column(source, len(view.layout))
    comings = _as_column(received, len(view.layout))
    wanted = range(len(view.layout)) if columns is None else columns
    return [
        (own // _MS if (own := sources[column]) is not None else comings[column] // _MS or None)
        for column in wanted
    ]


def _plain(values: Sequence[Value], quality: int | list[int]) -> list[PlainValue]:
    """A bad value is none, whatever was read before."""
    if not isinstance(quality, list):
        if is_bad(quality):
            return [None] * len(values)
        return [value if type(value) in _PLAIN else _told(value) for value in values]  # type: ignore[misc]  # narrowed by type()
    return [
        None if one & BAD else value if type(value) in _PLAIN else _told(value)  # type: ignore[misc]  # as above
        for value, one in zip(values, quality, strict=True)
    ]


def _told(value: Value) -> PlainValue:
    plain = plain_value(value)
    return msgspec.json.encode(plain).decode() if isinstance(plain, list | dict) else plain


def _quality_now(view: View, every_ns: int | None, now_ns: int) -> Quality | tuple[Quality, ...]:
    """As it was read; stale where that was long ago."""
    if every_ns is None:
        return view.quality
    limit_ns = now_ns - stale_after_ns(every_ns)
    read_ns = view.monotonic_ns
    if not isinstance(read_ns, tuple):
        if read_ns > limit_ns or not view.received_ns:
            return view.quality
        if not isinstance(view.quality, tuple):
            return _stale(view.quality)
        return tuple([_stale(one) for one in view.quality])
    if min(read_ns) > limit_ns:
        return view.quality
    count = len(view.layout)
    came = zip(_as_column(view.quality, count), read_ns, _as_column(view.received_ns, count), strict=True)
    return tuple([_stale(one) if read <= limit_ns and received else one for one, read, received in came])


def _stale(quality: Quality) -> Quality:
    return quality if is_bad(quality) else worst(quality, UNCERTAIN | STALE)


def _as_column(one: Any, count: int) -> Sequence[Any]:
    return one if isinstance(one, tuple) else (one,) * count
