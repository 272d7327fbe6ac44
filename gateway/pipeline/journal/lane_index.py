"""Where things stand in each segment of a lane: of the one being written from memory, of others by footer."""

from __future__ import annotations

import threading
from collections import OrderedDict
from typing import Final

import msgspec

from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Entry
from gateway.disk.recovery import scan
from gateway.disk.segment import Segment
from gateway.pipeline.journal import codec
from gateway.pipeline.journal.codec import RecordType
from gateway.pipeline.journal.segment_index import SegmentIndex, SegmentIndexBuilder

DECODED_MAX: Final = 512  # segments whose footer is kept decoded; others are decoded again when asked for


class LaneIndex:
    """`builder`, `visit` and `sealed` belong to the owner's thread, `of` to any."""

    def __init__(self) -> None:
        self._builders: dict[int, SegmentIndexBuilder] = {}  # by index, of segments not sealed yet
        self._decoded: OrderedDict[tuple[int, int], SegmentIndex] = OrderedDict()
        self._lock = threading.Lock()
        self._forgotten = 0  # of the decoded

    @property
    def kept(self) -> tuple[int, int, int]:
        """Footers kept decoded: now, at most, forgotten since start."""
        return len(self._decoded), DECODED_MAX, self._forgotten

    def builder(self, segment: Segment) -> SegmentIndexBuilder:
        """What to tell about records appended to it."""
        builder = self._builders.get(segment.index)
        if builder is None:
            builder = self._builders[segment.index] = SegmentIndexBuilder()
        return builder

    def visit(self, segment: Segment, entry: Entry) -> None:
        """A record read at start."""
        note_entry(self.builder(segment), entry)

    def sealed(self, segment: Segment) -> SegmentIndex | None:
        """It gets its footer: what stands in it, which is kept there from now on."""
        builder = self._builders.get(segment.index)
        return None if builder is None else builder.build()

    def drop(self, segment: Segment) -> None:
        """Its footer says it all, or it is gone: what was decoded of it goes too."""
        self._builders.pop(segment.index, None)
        with self._lock:
            self._decoded.pop((segment.index, segment.salt), None)

    def of(self, segment: Segment) -> SegmentIndex | None:
        """None for a segment of an older version: it must be read."""
        builder = self._builders.get(segment.index)
        if builder is not None:
            return builder.build().settled(segment)
        key = (segment.index, segment.salt)
        with self._lock:
            found = self._decoded.get(key)
        return found if found is not None else self.keep(key, _from_footer(segment))

    def keep(self, key: tuple[int, int], places: SegmentIndex | None) -> SegmentIndex | None:
        """Remember what was found out about a sealed segment."""
        if places is not None:
            with self._lock:
                self._decoded[key] = places
                if len(self._decoded) > DECODED_MAX:
                    self._decoded.popitem(last=False)
                    self._forgotten += 1
        return places

    def read(self, filesystem: FileSystem, segment: Segment) -> SegmentIndex:
        """By reading all of it: for a sealed segment that does not say. Blocking. Raises `OSError`."""
        builder = SegmentIndexBuilder()
        file = filesystem.open_read(segment.path)
        try:
            # A copy: `scan` corrects what it is given, and this one belongs to the owner's thread.
            scan(file, msgspec.structs.replace(segment), lambda _, entry: note_entry(builder, entry))
        finally:
            file.close()
        places = builder.build()
        self.keep((segment.index, segment.salt), places)
        return places


def note_entry(builder: SegmentIndexBuilder, entry: Entry) -> None:
    """One record as it stands in a segment."""
    if entry.stream:
        epoch, seq = entry.position
        try:
            span, doubt = codec.batch_times(entry)
        except (msgspec.DecodeError, ValueError):
            return  # its reader quarantines it
        builder.add_batch(entry.offset, (epoch, seq - 1), span, epoch, entry.time_ns, doubt)
    elif entry.type == RecordType.LAYOUT:
        builder.add_layout(entry.body[: codec.LAYOUT_ID_BYTES], entry.offset)
    elif entry.type == RecordType.STREAM:
        try:
            builder.add_stream(codec.decode_stream(entry.body)[0], entry.offset)
        except ValueError:
            return  # whoever needs it quarantines what it defines
    elif entry.time_ns:
        builder.add_life(entry.position[0], entry.time_ns)


def _from_footer(segment: Segment) -> SegmentIndex | None:
    try:
        return codec.decode_segment(segment.note).places if segment.note else None
    except msgspec.DecodeError:
        return None
