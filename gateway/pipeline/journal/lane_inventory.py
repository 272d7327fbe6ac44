"""Keeps the inventory of one lane in three small files beside its directory.

`LANE.segments` has all segments, written when one begins; `LANE.newest` the one being written, renewed in
place; `LANE.first` the number of the oldest one, written before an older one is deleted. All of them say only
what was durable before, so after a power cut nothing seems to be missing that never was there.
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
from gateway.disk.filesystem import NO_ROOM, FileSystem
from gateway.disk.number import NumberFile
from gateway.disk.segment import Segment, parse_name
from gateway.disk.slots import BODY_BYTES_MAX, SlotFile
from gateway.disk.whole import WholeFile
from gateway.pipeline.journal.inventory import Content, Inventory, Missing, Newest, Waiting, gaps_of, missing

SYNCED_EVERY_NS: Final = 10_000_000_000  # what a power cut can hide of a loss at the same time

_log = logging.getLogger("gateway.journal")
_encode: Final = msgspec.msgpack.Encoder().encode


class LaneInventory:
    """`read`, `missing`, `begin` and `close` block. The rest does no I/O.

    What returns a callable gives an errand for the writer's thread.
    """

    def __init__(self, directory: Path, filesystem: FileSystem) -> None:
        """`directory`: the lane's."""
        self._filesystem = filesystem
        self._all = WholeFile(filesystem, directory.with_name(directory.name + ".segments"))
        self._newest_path = directory.with_name(directory.name + ".newest")
        self._newest = SlotFile(self._newest_path, filesystem=filesystem)
        self._first = NumberFile(directory.with_name(directory.name + ".first"), filesystem=filesystem)
        self._known: Inventory | None = None
        self._first_index = 0
        self._epoch = 0
        self._contents: dict[str, Content] = {}  # of sealed segments, by name
        self._synced_ns: int | None = None  # monotonic
        self._has_failed = False
        self.values: Counter[str] = Counter()  # by stream, in the segment being written
        self.cursors: tuple[Waiting, ...] = ()  # as they were before this run

    # Start.

    def read(self, epoch: int) -> str | None:
        """What the last run left; it says nothing where `epoch` shows that another program ran since.

        What a person should know of it. Raises `OSError`.
        """
        try:
            data = self._all.read()
            known = None if data is None else msgspec.msgpack.decode(data, type=Inventory)
        except (StorageError, msgspec.DecodeError) as error:
            return f"{error}: whether a file of the journal is missing is not known"
        if known is None or known.epoch != epoch:
            return None
        slot = self._newest.read()
        with contextlib.suppress(msgspec.DecodeError):
            newest = None if slot is None else msgspec.msgpack.decode(slot, type=Newest)
            if newest is not None and newest.epoch == epoch:
                known = _with_newest(known, newest.content)
                self.cursors = newest.cursors
        self._known = known
        return None

    @property
    def index_max(self) -> int:
        """The highest number that a segment had."""
        names = () if self._known is None else self._known.segments
        return max((parsed[0] for one in names if (parsed := parse_name(one.name))), default=0)

    def missing(
        self, segments: Sequence[Segment], counts: Callable[[Segment], Mapping[str, int]]
    ) -> list[Missing]:
        """What is not there any more of what was. Raises `OSError`."""
        if self._known is not None:
            self._first_index = max(self._first.read())
        return missing(segments, self._known, first=self._first_index, counts=counts)

    def begin(
        self, epoch: int, segments: Sequence[Segment], counts: Callable[[Segment], Mapping[str, int]]
    ) -> None:
        """This run writes; the last segment is the new one, or goes on. Blocking."""
        self._epoch = epoch
        before = {} if self._known is None else {one.name: one for one in self._known.segments}
        for segment in segments:
            known = before.get(segment.name)
            values = {} if known is None or known.last != segment.last else known.values
            self._contents[segment.name] = content_of(segment, counts(segment), values)
        if segments and not segments[-1].sealed:
            self.values = Counter(self._contents[segments[-1].name].values)
        self._write_all(self._inventory(segments))
        self._known = None

    # While it runs.

    def sealed(self, segment: Segment, records: Mapping[str, int]) -> None:
        """It gets no more records."""
        self._contents[segment.name] = content_of(segment, records, self.values)
        self.values = Counter()

    def rolled(self, segments: Sequence[Segment]) -> Callable[[], None]:
        """The errand once a new segment has begun durably."""
        return partial(self._write_all, self._inventory(segments))

    def replaced(self, old: Iterable[Segment], new: Segment, records: Mapping[str, int]) -> None:
        """`new` stands for others."""
        for segment in old:
            self._contents.pop(segment.name, None)
        self._contents[new.name] = content_of(new, records, {})

    def deleting(self, segment: Segment, first: Segment) -> Callable[[], None]:
        """What to do before the oldest segment is unlinked, so that nobody misses it; `first` stays."""
        self._contents.pop(segment.name, None)
        return partial(self._move_first, first.index)

    def newest(
        self, active: Segment, records: Mapping[str, int], cursors: tuple[Waiting, ...], now_ns: int
    ) -> Callable[[], None]:
        """The errand once all that was appended up to now is durable."""
        is_synced = self._synced_ns is None or now_ns - self._synced_ns >= SYNCED_EVERY_NS
        if is_synced:
            self._synced_ns = now_ns
        content = content_of(active, records, self.values)
        return partial(self._write_newest, Newest(self._epoch, content, cursors), is_synced=is_synced)

    def close(
        self, segments: Sequence[Segment], records: Mapping[str, int], cursors: tuple[Waiting, ...]
    ) -> None:
        """Everything is durable and nothing is written any more. Blocking."""
        self._write_all(self._inventory(segments[:-1]))
        content = content_of(segments[-1], records, self.values)
        self._write_newest(Newest(self._epoch, content, cursors), is_synced=True)

    # On the writer's thread.

    def _inventory(self, segments: Sequence[Segment]) -> Inventory:
        contents = tuple(self._contents[one.name] for one in segments if one.name in self._contents)
        return Inventory(self._epoch, contents, gaps_of(segments))

    def _write_all(self, inventory: Inventory) -> None:
        try:
            self._all.write(_encode(inventory))
        except StorageError as error:
            self._failed(str(error))

    def _write_newest(self, newest: Newest, *, is_synced: bool) -> None:
        body = _encode(newest)
        if len(body) > BODY_BYTES_MAX:  # thousands of rules: the cursors stand in the log, too
            body = _encode(msgspec.structs.replace(newest, cursors=()))
        if len(body) > BODY_BYTES_MAX:
            self._failed(f"{self._newest_path}: more rules than it has room for")
            return
        try:
            self._newest.write(body, is_synced=is_synced)
        except OSError as error:
            self._failed(f"{self._newest_path}: {error.strerror or error}")

    def _move_first(self, index: int) -> None:
        """Raises `OSError`: nothing must be deleted that would be missed."""
        try:
            self._first.write(index)
        except OSError as error:
            if error.errno not in NO_ROOM:
                raise
            with contextlib.suppress(FileNotFoundError):  # without it nothing is missed
                self._filesystem.unlink(self._all.path)
                self._filesystem.sync_directory(self._all.path.parent)

    def _failed(self, reason: str) -> None:
        if not self._has_failed:
            self._has_failed = True
            _log.warning(
                "the list of the journal's files cannot be written: a file that gets lost may not be missed",
                extra={"reason": reason},
            )


def content_of(segment: Segment, records: Mapping[str, int], values: Mapping[str, int]) -> Content:
    """As accepted up to now."""
    return Content(
        segment.name,
        segment.after,
        segment.last,
        segment.first_time_ns,
        segment.last_time_ns,
        {stream: count for stream, count in records.items() if count},
        dict(values),
    )


def _with_newest(known: Inventory, newest: Content) -> Inventory:
    others = tuple(one for one in known.segments if one.name != newest.name)
    same = next((one for one in known.segments if one.name == newest.name), newest)
    return msgspec.structs.replace(known, segments=(*others, max(same, newest, key=lambda one: one.last)))
