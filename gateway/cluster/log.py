"""The log of one member: the records of all its groups, in the order they were written.

What was written together is one record of the file, whose body begins with a checksum chained from the one
before. So what is missing in the middle shows, whatever the disk says. What was written last and never synced
may have holes: what stands behind one chains to nothing and is passed over.
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, TypeAlias
from zlib import crc32

import msgspec

from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Kind, Record
from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.log import Log, random_salt
from gateway.disk.record import Damage, Entry, Position
from gateway.disk.segment import Scanner, Segment, parse_name
from gateway.disk.whole import WholeFile
from gateway.disk.writer import Group, LogSettings, Notify, State

GroupId: TypeAlias = int
"""A group of members that decide together, 1 to 2^32 - 1; a member can be in several."""

SEGMENT_BYTES: Final = 16 << 20
_HEAD: Final = struct.Struct("<IQ")  # chain, number of the group's newest promise; records follow
_RECORD: Final = struct.Struct("<BQQI")  # kind, index, term, bytes of data; data follows
_TOGETHER_BYTES: Final = 1 << 20  # of data in one record of the file, about: the last one may go above
_TYPE: Final = 1  # of all records of the file
_EPOCH: Final = 1
_LANE: Final = 0
_STEP_BYTES: Final = 64 << 10  # how exactly it is known where entries stand
_READ_BYTES: Final = 256 << 10


class _Place(msgspec.Struct):
    """Entries from `index` on stand in this segment from `offset` on, up to the next place."""

    index: int
    segment: Segment
    offset: int


class Found(msgspec.Struct, frozen=True, gc=False):
    """One record as it is read at a start.

    What was written together has the same number; they rise by one from write to write, of whatever group.
    """

    group: GroupId
    record: Record
    number: int
    promised: int  # that of the newest `Kind.STATE` of its group when it was written, itself included


class Loss(msgspec.Struct, frozen=True):
    """Durable records are gone or spoiled: those behind number `after` may miss something."""

    after: int
    reasons: tuple[str, ...]


class MemberLog:
    """`open`, `start`, then `append`, `flush` and `compact`; `close` at the end. `read`: from any thread."""

    def __init__(
        self,
        directory: Path,
        *,
        filesystem: FileSystem,
        notify: Notify,
        wall_ns: Callable[[], int],
        carry: Callable[[], Iterable[tuple[GroupId, Sequence[Record]]]],
        salt: Callable[[], int] = random_salt,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        """`carry()`: what each group wants repeated at the start of a segment (`Strategy.carry`)."""
        settings = LogSettings(
            commit_interval_ms=0,
            segment_bytes=segment_bytes,
            reserve_bytes=segment_bytes // 16,
            waits_for_flush=True,
        )
        self._log: Final = Log(
            directory,
            lane=_LANE,
            filesystem=filesystem,
            settings=settings,
            notify=notify,
            wall_ns=wall_ns,
            salt=salt,
        )
        self.writer: Final = self._log.writer
        self._filesystem: Final = filesystem
        # The first segment that counts, while those before it are deleted.
        self._begins: Final = WholeFile(filesystem, directory.with_name(f"{directory.name}-begins"))
        self._carry: Final = carry
        self._chain = 0
        self._places: dict[GroupId, list[_Place]] = {}
        self._tops: dict[int, dict[GroupId, int]] = {}  # the highest entry of each group, by segment
        self._compacted: dict[GroupId, int] = {}
        self._promised: dict[GroupId, int] = {}
        self._carried: Group | None = None  # what the active segment began with

    # Starting

    def open(self, visit: Callable[[Found], None]) -> Loss | None:
        """Every record that counts, oldest first, to `visit`. Blocking.

        Raises `StorageError` where the disk cannot be read. Says so where something durable was lost; then
        all that can be read has been visited once more, also what stands behind the loss.
        """
        self._drop_void()
        found = self._log.open(_pass)
        reader = _Reader(self, visit)
        losses = [*found.damage]
        reasons = []
        last: Position | None = None
        for segment in self._log.segments():
            if last is not None and segment.after != last:
                reasons.append(f"records between {last} and {segment.after} are missing")
                losses.append(Damage(segment.name, 0, 0, last, segment.after))
            losses += self._log.scan(segment, reader.take)
            last = segment.last
        self._chain = reader.chain or 0
        self._make_durable()
        if not losses:
            return None
        # What stands behind a loss chains to what is gone. It tells which promises were the newest.
        reader = _Reader(self, visit, is_behind_loss=True)
        for segment in self._log.segments():
            self._log.scan(segment, reader.take)
        reasons += [str(damage) for damage in losses if damage.length]
        return Loss(min(damage.after[1] for damage in losses), tuple(dict.fromkeys(reasons)))

    def _make_durable(self) -> None:
        """A program that was killed may have written what it never synced: it reads as if it were durable."""
        segments = self._log.segments()
        if not segments:
            return
        path = segments[-1].path
        try:
            file = self._filesystem.open(path)
            try:
                file.fdatasync()
            finally:
                file.close()
            self._filesystem.sync_directory(path.parent)
        except OSError as error:
            raise StorageError(f"{path}: cannot be synced: {error}: check the disk") from error

    def begin_again(self, records: Iterable[tuple[GroupId, Sequence[Record]]]) -> None:
        """Forget everything that was there, and make these durable instead. Blocking; before `start`."""
        self._places.clear()
        self._tops.clear()
        first = self._log.roll(b"")
        for group, own in records:
            self._append(group, own)
        self._sync()
        self._begins.write(b"%d" % first.index)
        while len(self._log.segments()) > 1:
            self._log.delete_first()
        self._sync()
        self._drop_void()

    def _drop_void(self) -> None:
        """Delete what `begin_again` has replaced, durably: the power may have gone in the middle of it.

        What is left then may look whole, and is not.
        """
        first = self._begins.read()
        if first is None:
            return
        directory, filesystem = self._log.directory, self._filesystem
        try:
            for name in filesystem.listdir(directory):
                parsed = parse_name(name)
                if parsed is not None and parsed[0] < int(first):
                    filesystem.unlink(directory / name)
            filesystem.sync_directory(directory)
            filesystem.unlink(self._begins.path)
        except OSError as error:
            raise StorageError(f"{directory}: cannot be cleared: {error}: check the disk") from error

    def _sync(self) -> None:
        if not self.writer.step():
            raise StorageError(
                f"{self._log.directory}: cannot be written: {self.writer.failure or 'it is full'}"
            )
        self.writer.collect()

    def start(self) -> None:
        """Write on a thread of its own; without it, call `writer.step` and `writer.collect`."""
        self._log.start()

    # Writing

    def append(self, group: GroupId, records: Sequence[Record]) -> Group:
        """Queue records; what comes back says when they are durable.

        Raises `StorageError` once the log failed.
        """
        if self._log.is_roll_due():
            self._log.roll(b"")
            for other, carried in self._carry():
                self._carried = self._append(other, carried)
            if self._carried is None:
                self._delete_old()
            else:
                self._carried.on_commit(self._delete_old)
        return self._append(group, records)

    def flush(self) -> None:
        """Have the thread write what waits."""
        if not self.writer.is_group_empty():
            self.writer.flush()

    @property
    def is_full(self) -> bool:
        """Whether the disk has no room: what waits is written once there is some."""
        return self.writer.state is State.FULL

    def _append(self, group: GroupId, records: Sequence[Record]) -> Group:
        receipt: Group | None = None
        begin = size = 0
        for end, record in enumerate(records, 1):
            size += len(record.data)
            if end == len(records) or size > _TOGETHER_BYTES:
                receipt = self._write(group, records[begin:end])
                begin, size = end, 0
        assert receipt is not None  # nobody appends nothing
        return receipt

    def _write(self, group: GroupId, records: Sequence[Record]) -> Group:
        """One record of the file for all of them: whole, or not there."""
        number = self._log.end[1] + 1
        segment = self._log.active
        assert segment is not None  # rolled before
        offset = segment.planned
        parts = [b""]
        for record in records:
            if record.kind == Kind.STATE:
                self._promised[group] = number
            parts += (_RECORD.pack(record.kind, record.index, record.term, len(record.data)), record.data)
        parts[0] = _HEAD.pack(0, self._promised.get(group, 0))[4:]
        body = b"".join(parts)
        self._chain = crc32(body, self._chain)
        receipt = self._log.append(_TYPE, (_EPOCH, number), group, 0, struct.pack("<I", self._chain) + body)
        self._note(group, records, segment, offset)
        return receipt

    def _recall(self, entry: Entry, records: Sequence[Record], promised: int, segment: Segment) -> None:
        self._promised[entry.stream] = promised
        self._note(entry.stream, records, segment, entry.offset)

    def _note(self, group: GroupId, records: Sequence[Record], segment: Segment, offset: int) -> None:
        """Remember where entries stand. One that is written again begins a place of its own."""
        places = self._places.setdefault(group, [])
        tops = self._tops.setdefault(segment.index, {})
        top, following = tops.get(group, 0), 0
        for record in records:
            index = record.index
            if record.kind > ENTRY_KIND_MAX:
                following = 0
                if record.kind == Kind.BASE:
                    places.clear()
                continue
            if index != following:  # else it is found where the one before it is
                self._place(places, index, segment, offset, is_again=top >= index)
            following = index + 1
            if index > top:
                tops[group] = top = index

    def _place(
        self, places: list[_Place], index: int, segment: Segment, offset: int, *, is_again: bool
    ) -> None:
        while places and places[-1].index >= index:
            places.pop()
        before = places[-1] if places else None
        if (
            before is None
            or is_again
            or before.segment is not segment
            or offset - before.offset > _STEP_BYTES
        ):
            places.append(_Place(index, segment, offset))

    # Reading

    def read(self, group: GroupId, first: int, upto: int, bytes_max: int) -> list[Record]:
        """Durable entries from `first` on; fewer than asked where they are many, none where they are gone.

        Blocking. Raises `StorageError`.
        """
        places = tuple(self._places.get(group, ()))
        number = bisect_right(places, first, key=lambda place: place.index) - 1
        found: list[Record] = []
        while number >= 0 and first <= upto and bytes_max > 0:
            end = places[number + 1].index if number + 1 < len(places) else upto + 1
            part = self._read_place(group, places[number], first, min(upto + 1, end), bytes_max)
            found += part
            first += len(part)
            bytes_max -= sum(len(record.data) for record in part)
            if first < end:
                break
            number += 1
        return found

    def _read_place(
        self, group: GroupId, place: _Place, first: int, end: int, bytes_max: int
    ) -> list[Record]:
        segment = place.segment
        try:
            file = self._filesystem.open_read(segment.path)
        except FileNotFoundError:  # deleted meanwhile
            return []
        except OSError as error:
            raise StorageError(f"{segment.path}: cannot be read: {error}") from error
        found: list[Record] = []
        try:
            scanner = Scanner(
                file, name=segment.name, salt=segment.salt, after=segment.after, offset=place.offset
            )
            while first < end and bytes_max > 0 and scanner.offset < segment.committed:
                for entry in scanner.read(segment.committed, _READ_BYTES):
                    for record in _records(entry) if entry.stream == group else ():
                        if record.index == first < end and record.kind <= ENTRY_KIND_MAX and bytes_max > 0:
                            found.append(record)
                            first += 1
                            bytes_max -= len(record.data)
        except OSError as error:
            raise StorageError(f"{segment.path}: cannot be read: {error}") from error
        finally:
            file.close()
        return found

    # Forgetting

    def compact(self, group: GroupId, upto: int) -> None:
        """Entries up to here are not needed any more."""
        self._compacted[group] = max(upto, self._compacted.get(group, 0))
        self._delete_old()

    def _delete_old(self) -> None:
        if self._carried is not None and not self._carried.is_committed():
            return  # what was promised stands in older ones only
        segments = self._log.segments()
        for segment in segments[:-1]:
            tops = self._tops.get(segment.index, {})
            if any(self._compacted.get(group, 0) < top for group, top in tops.items()):
                return
            self._tops.pop(segment.index, None)
            for places in self._places.values():
                while places and places[0].segment is segment:
                    del places[0]
            self._log.delete_first()

    @property
    def size_bytes(self) -> int:
        """What it takes on disk."""
        return sum(segment.size for segment in self._log.segments())

    def close(self) -> None:
        """Make durable what waits. Raises `StorageError` where that failed."""
        self._log.close()


class _Reader:
    """Follows the chain while the log is read at a start."""

    def __init__(
        self, log: MemberLog, visit: Callable[[Found], None], *, is_behind_loss: bool = False
    ) -> None:
        self.chain: int | None = None
        self._is_behind_loss: Final = is_behind_loss
        self._log: Final = log
        self._visit: Final = visit

    def take(self, segment: Segment, entry: Entry) -> None:
        (chain,) = struct.unpack_from("<I", entry.body)
        is_next = self.chain is None or crc32(entry.body[4:], self.chain) == chain
        if not is_next and not self._is_behind_loss:
            return  # behind a hole of the last write before some crash: never acknowledged
        self.chain = chain
        records = _records(entry)
        _, promised = _HEAD.unpack_from(entry.body)
        for record in records:
            self._visit(Found(entry.stream, record, entry.position[1], promised))
        self._log._recall(entry, records, promised, segment)  # noqa: SLF001 - a part of it


def _pass(segment: Segment, entry: Entry) -> None:
    """Everything is read in order afterwards."""


def _records(entry: Entry) -> list[Record]:
    """What was written together."""
    body, at = entry.body, _HEAD.size
    found: list[Record] = []
    while at < len(body):
        kind, index, term, size = _RECORD.unpack_from(body, at)
        at += _RECORD.size + size
        found.append(Record(kind, index, term, body[at - size : at]))
    return found
