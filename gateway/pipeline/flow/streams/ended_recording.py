"""Finds the values that a reload stops recording. The history would otherwise hold them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from typing import TypeAlias

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import Clock
from gateway.core.identity import Identities
from gateway.core.point import Layout, Priority
from gateway.core.quality import BAD, STALE
from gateway.pipeline.flow.streams.stream import ReportStream
from gateway.pipeline.flow.values.image import Image

Feeds: TypeAlias = Mapping[Layout, Sequence[ReportStream]]


def end_marks(old: Feeds, new: Feeds, image: Image, clock: Clock) -> Iterator[tuple[ReportStream, Batch]]:
    """Yield a bad value for each tag of `image` that leaves the journal, with its old stream."""
    recorded: dict[Layout, set[int]] = {}
    identities = cache(partial(_identities, image))
    for layout, feeds in old.items():
        kept = [feed.reporter for feed in new.get(layout, ())]
        for feed in filter(is_recorded, feeds):
            if layout.is_of_spans or feed.reporter in kept:
                continue
            ended: dict[Layout, list[int]] = {}
            for old_column in _columns(layout, feed):
                tag = layout.declared_points[old_column].tag
                device, _, name = (identities().name_of(layout.identity(tag)) or "").partition("/")
                if (position := image.place(device, name) or image.place(layout.device, tag)) is None:
                    continue  # the history remembers when a tag was removed
                current, column = position
                if current not in recorded:
                    others = filter(is_recorded, new.get(current, ()))
                    recorded[current] = {at for other in others for at in _columns(current, other)}
                if column not in recorded[current]:
                    recorded[current].add(column)
                    ended.setdefault(current, []).append(column)
            for current, columns in ended.items():
                yield feed, _mark(current, tuple(sorted(columns)), clock)


def _identities(image: Image) -> Identities:
    layouts = (snapshot.layout for snapshot in image.snapshots())
    return Identities({layout.device: layout.uids for layout in layouts if layout.uids})


def is_recorded(feed: ReportStream) -> bool:
    """Return whether a stream's values are written to the journal, for the history, as they are reported."""
    return feed.lane is not None and feed.lane is not Priority.SPILLED and not feed.is_held


def _columns(layout: Layout, feed: ReportStream) -> Iterable[int]:
    return feed.reporter.columns or range(len(layout))


def _mark(layout: Layout, columns: tuple[int, ...], clock: Clock) -> Batch:
    return Batch(
        layout=layout,
        columns=columns,
        values=(None,) * len(columns),
        quality=BAD | STALE,
        kind=BatchKind.EVENT,
        cause=BatchCause.INTEGRITY,
        received_ns=clock.wall_ns(),
        monotonic_ns=clock.monotonic_ns(),
    )
