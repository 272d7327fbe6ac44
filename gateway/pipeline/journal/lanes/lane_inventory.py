"""Stores the segment inventory of a lane in three small files next to its directory.

`LANE.segments` lists all segments and is written when a segment starts. `LANE.newest` describes the active
segment and is updated in place. `LANE.first` holds the number of the oldest segment and is written before an
older one is deleted. The files describe only data that is already durable, so a power failure causes no false
reports of missing data.
"""

from __future__ import annotations

import contextlib
import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import DISK_FULL_ERRNOS, FileSystem
from gateway.disk.number import NumberFile
from gateway.disk.segment import Segment, parse_name
from gateway.disk.slots import BODY_BYTES_MAX, SlotFile
from gateway.pipeline.journal.inventory import (
    CursorBacklog,
    Inventory,
    MissingRange,
    NewestSegment,
    SegmentContent,
    find_gaps,
    find_missing,
)

SYNCED_EVERY_NS: Final = 10_000_000_000  # a power failure can hide a simultaneous loss of this much data

_log = logging.getLogger("gateway.journal")
_encode: Final = msgspec.msgpack.Encoder().encode


class LaneInventory:
    """The persistent list of a lane's segments, used to detect missing files.

    Only `read`, `missing`, `start_run` and `close` do blocking I/O. Returned callables are tasks for the
    writer thread.
    """

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        """`directory` is the lane's directory."""
        self._filesystem = filesystem
        self._all = AtomicFile(filesystem, directory.with_name(directory.name + ".segments"))
        self._newest_path = directory.with_name(directory.name + ".newest")
        self._newest = SlotFile(self._newest_path, filesystem=filesystem)
        self._first = NumberFile(directory.with_name(directory.name + ".first"), filesystem=filesystem)
        self._previous: Inventory | None = None
        self._first_index = 0
        self._unsaved_first = 0  # the number that a full disk kept out of `LANE.first`
        self._epoch = 0
        self._contents: dict[str, SegmentContent] = {}  # sealed segments, by name
        self._synced_ns: int | None = None  # monotonic
        self._lists_backlog = False  # the last update says that records are waiting
        self._has_failed = False
        self.values: Counter[str] = Counter()  # value counts of the active segment, by stream
        self.cursors: tuple[CursorBacklog, ...] = ()  # cursor state saved by the previous run

    # Startup.

    def read(self, epoch: int) -> str | None:
        """Load the previous run's inventory, unless `epoch` shows that another program has run since.

        Return a warning for the operator, or None. Raises `OSError`.
        """
        try:
            data = self._all.read()
            inventory = None if data is None else msgspec.msgpack.decode(data, type=Inventory)
        except (StorageError, msgspec.DecodeError) as error:
            return f"{error}: missing journal files cannot be detected"
        if inventory is None or inventory.epoch != epoch:
            return None
        slot = self._newest.read()
        with contextlib.suppress(msgspec.DecodeError):
            newest = None if slot is None else msgspec.msgpack.decode(slot, type=NewestSegment)
            if newest is not None and newest.epoch == epoch:
                inventory = _with_newest(inventory, newest.content)
                self.cursors = newest.cursors
        self._previous = inventory
        return None

    @property
    def index_max(self) -> int:
        """The highest segment number in the loaded inventory."""
        names = () if self._previous is None else self._previous.segments
        return max((parsed[0] for content in names if (parsed := parse_name(content.name))), default=0)

    def missing(
        self, segments: Sequence[Segment], counts: Callable[[Segment], Mapping[str, int]]
    ) -> list[MissingRange]:
        """Return the data that the inventory lists but the segments no longer contain. Raises `OSError`."""
        if self._previous is not None:
            self._first_index = max(self._first.read())
        return find_missing(segments, self._previous, first=self._first_index, counts=counts)

    def unreadable(self, segment: Segment, records: Mapping[str, int]) -> Counter[str]:
        """Return by stream how many more records the previous run listed than a scan of the segment found."""
        contents = () if self._previous is None else self._previous.segments
        listed = next((content.records for content in contents if content.name == segment.name), {})
        return Counter(listed) - Counter(records)

    def start_run(
        self, epoch: int, segments: Sequence[Segment], counts: Callable[[Segment], Mapping[str, int]]
    ) -> None:
        """Write the initial inventory of this run.

        The last segment is new or is being continued. Blocking.
        """
        self._epoch = epoch
        before = (
            {} if self._previous is None else {content.name: content for content in self._previous.segments}
        )
        for segment in segments:
            previous = before.get(segment.name)
            values = {} if previous is None or previous.last != segment.last else previous.values
            self._contents[segment.name] = inventory_entry(segment, counts(segment), values)
        if segments and not segments[-1].sealed:
            self.values = Counter(self._contents[segments[-1].name].values)
        self._write_all(self._inventory(segments))
        self._previous = None

    # Normal operation.

    def on_sealed(self, segment: Segment, records: Mapping[str, int]) -> None:
        """Record the final contents of a sealed segment."""
        self._contents[segment.name] = inventory_entry(segment, records, self.values)
        self.values = Counter()

    def on_rollover(self, segments: Sequence[Segment]) -> Callable[[], None]:
        """Return the task that writes the inventory once a new segment is durable."""
        return partial(self._write_all, self._inventory(segments))

    def on_replaced(self, old: Iterable[Segment], new: Segment, records: Mapping[str, int]) -> None:
        """Record that segment `new` replaces the segments in `old`."""
        for segment in old:
            self._contents.pop(segment.name, None)
        self._contents[new.name] = inventory_entry(new, records, {})

    def deleting(self, segment: Segment, first: Segment) -> Callable[[], None]:
        """Return the task to run before unlinking the oldest segment, so that it is not reported as missing.

        `first` is the oldest remaining segment.
        """
        self._contents.pop(segment.name, None)
        return partial(self._move_first, first.index)

    def is_update_due(self, now_ns: int) -> bool:
        """Return whether `newest` must be called for a changed segment even if it is fully delivered."""
        return self._lists_backlog or self._is_sync_due(now_ns)

    def _is_sync_due(self, now_ns: int) -> bool:
        return self._synced_ns is None or now_ns - self._synced_ns >= SYNCED_EVERY_NS

    def newest(
        self, active: Segment, records: Mapping[str, int], cursors: tuple[CursorBacklog, ...], now_ns: int
    ) -> Callable[[], None]:
        """Return the task that saves the active segment's state once all appended records are durable."""
        self._lists_backlog = any(cursor.records for cursor in cursors)
        is_synced = self._is_sync_due(now_ns)
        if is_synced:
            self._synced_ns = now_ns
        content = inventory_entry(active, records, self.values)
        return partial(self._write_newest, NewestSegment(self._epoch, content, cursors), is_synced=is_synced)

    def close(
        self, segments: Sequence[Segment], records: Mapping[str, int], cursors: tuple[CursorBacklog, ...]
    ) -> None:
        """Write the final inventory after all data is durable and writing has stopped. Blocking."""
        self._write_all(self._inventory(segments[:-1]))
        content = inventory_entry(segments[-1], records, self.values)
        self._write_newest(NewestSegment(self._epoch, content, cursors), is_synced=True)

    # Called on the writer thread.

    def _inventory(self, segments: Sequence[Segment]) -> Inventory:
        contents = tuple(
            self._contents[segment.name] for segment in segments if segment.name in self._contents
        )
        return Inventory(self._epoch, contents, find_gaps(segments))

    def _write_all(self, inventory: Inventory) -> None:
        try:
            if self._unsaved_first:  # the inventory may list a segment that has been deleted since
                self._first.write(self._unsaved_first)
            self._all.write(_encode(inventory))
        except (StorageError, OSError) as error:
            self._log_failure(str(error))

    def _write_newest(self, newest: NewestSegment, *, is_synced: bool) -> None:
        body = _encode(newest)
        if len(body) > BODY_BYTES_MAX:  # thousands of rules: omit the cursors, which are also in the log
            body = _encode(msgspec.structs.replace(newest, cursors=()))
        if len(body) > BODY_BYTES_MAX:
            self._log_failure(f"{self._newest_path}: too many rules to fit in the file")
            return
        try:
            self._newest.write(body, is_synced=is_synced)
        except OSError as error:
            self._log_failure(f"{self._newest_path}: {error.strerror or error}")

    def _move_first(self, index: int) -> None:
        """Save the number of the oldest segment.

        Raises `OSError`, in which case no segment may be deleted.
        """
        try:
            self._first.write(index)
            self._unsaved_first = 0
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS:
                raise
            self._unsaved_first = index
            # without an inventory, nothing is reported as missing
            with contextlib.suppress(FileNotFoundError):
                self._filesystem.unlink(self._all.path)
                self._filesystem.sync_directory(self._all.path.parent)

    def _log_failure(self, reason: str) -> None:
        if not self._has_failed:
            self._has_failed = True
            _log.warning(
                "cannot write the journal's file inventory: a missing file may go undetected",
                extra={"reason": reason},
            )


def inventory_entry(
    segment: Segment, records: Mapping[str, int], values: Mapping[str, int]
) -> SegmentContent:
    """Return the inventory entry for a segment, covering the records accepted so far."""
    return SegmentContent(
        segment.name,
        segment.after,
        segment.last,
        segment.first_time_ns,
        segment.last_time_ns,
        {stream: count for stream, count in records.items() if count},
        dict(values),
    )


def _with_newest(inventory: Inventory, newest: SegmentContent) -> Inventory:
    others = tuple(content for content in inventory.segments if content.name != newest.name)
    same = next((content for content in inventory.segments if content.name == newest.name), newest)
    return msgspec.structs.replace(
        inventory, segments=(*others, max(same, newest, key=lambda content: content.last))
    )
