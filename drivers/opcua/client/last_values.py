"""Where the last run of the gateway ended: from there on a server's history is read."""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, TypeAlias

from drivers.opcua.client.items import Item
from drivers.opcua.client.span import Mark, Span, mark_at
from drivers.opcua.client.unread_file import SavedMark, SavedTag, Unread
from drivers.opcua.history.past_values import page_of
from gateway.core.driver import PastValues
from gateway.core.history import Question
from gateway.core.samples import Gap, GapReason, Sample
from gateway.pipeline.journal.historian import LIMIT_MAX

JUST_STARTED_NS: Final = 600_000_000_000  # the end of the time off lies at most so far back
LOOK_BACK_NS: Final = 60_000_000_000  # before the end of the last run

Marks: TypeAlias = Mapping[str, Sequence[Mark]]
"""By device/tag, in the order in which they were recorded."""


async def last_stop(history: PastValues, started_ns: int) -> int | None:
    """When the last run of the gateway ended; None: it did not just start. Raises as `recall`."""
    rows = await _rows(history, from_ns=started_ns - JUST_STARTED_NS, to_ns=started_ns, devices=frozenset())
    offs = [row for row in rows if isinstance(row, Gap) and row.why is GapReason.OFF]
    return min(offs[-1].from_ns, offs[-1].to_ns) if offs else None


async def recall(
    items: Iterable[Item], history: PastValues, *, lost_ns: int, ahead_ns: int, silence_ns: int, is_new: bool
) -> None:
    """Set each tag's last time to that in the journal, if it is later.

    A tag without a value in the last minute before the end had none then that is missing: its history is
    read from the beginning of this minute. `lost_ns`: when values ended, by our clock. `ahead_ns`: the
    server's clock before ours, whose times the journal has. `silence_ns`: how long the end may have gone
    unnoticed. `is_new`: the link never had a server. Raises HistoryError, TimeoutError.
    """
    by_name = {item.point.name: item for item in items if not item.call}
    begin_ns = lost_ns + ahead_ns - LOOK_BACK_NS - silence_ns
    found = await _marks(history, by_name, from_ns=begin_ns, to_ns=lost_ns + ahead_ns + LOOK_BACK_NS)
    for name, marks in found.items():
        item = by_name[name]
        for mark in marks:
            if mark.time_ns >= item.source_ns:
                item.source_ns, item.source_value = int(mark.time_ns), mark.value
    if found or not is_new:
        for item in by_name.values():
            item.source_ns = item.source_ns or begin_ns


async def read_since(items: Iterable[Item], history: PastValues, unread: Unread) -> Marks:
    """What the journal has of the missing time that `unread` does not know of yet. Raises as `recall`."""
    begins = [span.begin[0] or 0 for tag in unread.tags.values() for span in tag.spans]
    if not begins:
        return {}
    by_name = {item.point.name: item for item in items if item.point.name in unread.tags}
    # What changes is written anew every few seconds.
    recorded_ns = max(unread.at_ns, (unread.lost_ns or 0) - LOOK_BACK_NS)
    return await _marks(history, by_name, from_ns=min(begins), to_ns=_LAST_NS, recorded_from_ns=recorded_ns)


def go_on(items: Iterable[Item], unread: Unread, read: Marks | None) -> None:
    """Have the tags miss what `unread` says, but for what was `read` since; None: nobody knows."""
    for item in items:
        saved = unread.tags.get(item.point.name)
        if saved is None or saved.address != address_of(item):
            continue
        marks = None if read is None else read.get(item.point.name, ())
        for span in _spans(saved, unread.ends.get(item.point.name), marks):
            if span.end is not None:
                item.gaps.append(span)
            else:
                item.source_ns, item.source_value = int(span.begin.time_ns), span.begin.value


def address_of(item: Item) -> str:
    """By which a tag is the same as before."""
    return f"{item.root} {item.address}" if item.root and item.address.path else str(item.address)


_LAST_NS: Final = (1 << 63) - 1


def _spans(saved: SavedTag, last_end: SavedMark | None, read: Sequence[Mark] | None) -> Iterable[Span]:
    for one in saved.spans:
        span = Span(_mark(one.begin))
        if one.end is not None:
            span.end = _mark(one.end)
        elif last_end is not None:
            end = _mark(last_end)
            # Else the gateway ended before the value was on disk, and with it all that followed.
            if read is None or end.time_ns == math.inf or any(mark.time_ns >= end.time_ns for mark in read):
                span.end = end
        for mark in read or ():
            if span.begin.time_ns <= mark.time_ns and (
                span.end is None or mark.time_ns < span.end.time_ns < math.inf
            ):
                span.begin = mark
        yield span


def _mark(saved: SavedMark) -> Mark:
    time_ns, value = saved
    return Mark(math.inf if time_ns is None else time_ns, value)


async def _marks(
    history: PastValues, by_name: Mapping[str, Item], *, from_ns: int, to_ns: int, recorded_from_ns: int = 0
) -> dict[str, list[Mark]]:
    devices = frozenset(item.point.device for item in by_name.values())
    rows = await _rows(
        history, from_ns=from_ns, to_ns=to_ns, devices=devices, recorded_from_ns=recorded_from_ns
    )
    found: dict[str, list[Mark]] = {}
    for row in rows:
        if isinstance(row, Sample) and row.is_device_time and row.point.name in by_name:
            found.setdefault(row.point.name, []).append(mark_at(row.time_ns, row.value))
    return found


async def _rows(
    history: PastValues, *, from_ns: int, to_ns: int, devices: frozenset[str], recorded_from_ns: int = 0
) -> Sequence[object]:
    """All of them, a page at a time."""

    def wanted(device: str, _tag: str) -> bool:  # by it the historian knows the next page
        return device in devices

    found: list[object] = []
    after = ""
    while True:
        question = Question(
            wanted=wanted,
            from_ns=from_ns,
            to_ns=to_ns,
            limit=LIMIT_MAX,
            after=after,
            recorded_from_ns=recorded_from_ns,
        )
        page = await page_of(history, question)
        found += page.rows
        after = page.after
        if not after:
            return found
