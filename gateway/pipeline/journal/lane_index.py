"""Indexes of a lane's segments: kept in memory for the active segment, read from the
footer for the others.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from typing import Final

import msgspec

from gateway.disk.filesystem import FileSystem
from gateway.disk.record import SegmentRecord
from gateway.disk.recovery import scan
from gateway.disk.segment import Segment
from gateway.pipeline.journal import codec
from gateway.pipeline.journal.codec import RecordType
from gateway.pipeline.journal.segment_index import SegmentIndex, SegmentIndexBuilder

DECODED_MAX: Final = 512  # cached footers; others are decoded on demand


class LaneIndex:
    """The segment indexes of one lane.

    Call `builder`, `visit` and `seal` on the owner's thread only. `for_segment` is thread-safe.
    """

    def __init__(self) -> None:
        self._builders: dict[int, SegmentIndexBuilder] = {}  # unsealed segments, by segment number
        self._newest = SegmentIndexBuilder()
        self._decoded: OrderedDict[tuple[int, int], SegmentIndex] = OrderedDict()
        self._lock = threading.Lock()
        self._evictions = 0  # cache evictions

    @property
    def cache_stats(self) -> tuple[int, int, int]:
        """Footer cache statistics: current size, limit, and evictions since startup."""
        return len(self._decoded), DECODED_MAX, self._evictions

    def builder(self, segment: Segment) -> SegmentIndexBuilder:
        """Return the index builder that tracks the records appended to a segment."""
        builder = self._builders.get(segment.index)
        if builder is None:
            builder = self._builders[segment.index] = self._newest = self._newest.successor()
        return builder

    def visit(self, segment: Segment, entry: SegmentRecord) -> None:
        """Index a record that was read at startup."""
        if entry.type == RecordType.METADATA:  # a columnar segment whose footer is damaged
            self._builders.pop(segment.index, None)
        else:
            index_entry(self.builder(segment), entry)

    def seal(self, segment: Segment) -> SegmentIndex | None:
        """Return the index to store in the footer of a segment that is being sealed."""
        builder = self._builders.get(segment.index)
        return None if builder is None else builder.build()

    def drop(self, segment: Segment) -> None:
        """Discard the builder and cached index of a segment that was sealed or deleted."""
        self._builders.pop(segment.index, None)
        with self._lock:
            self._decoded.pop((segment.index, segment.salt), None)

    def for_segment(self, segment: Segment) -> SegmentIndex | None:
        """Return a segment's index, or None if an older version wrote the segment and it must be scanned."""
        builder = self._builders.get(segment.index)
        if builder is not None:
            return builder.build().with_file_offsets(segment)
        key = (segment.index, segment.salt)
        with self._lock:
            cached = self._decoded.get(key)
        return cached if cached is not None else self.cache(key, _from_footer(segment))

    def cache(self, key: tuple[int, int], segment_index: SegmentIndex | None) -> SegmentIndex | None:
        """Cache and return the index of a sealed segment."""
        if segment_index is not None:
            with self._lock:
                self._decoded[key] = segment_index
                if len(self._decoded) > DECODED_MAX:
                    self._decoded.popitem(last=False)
                    self._evictions += 1
        return segment_index

    def read(self, filesystem: FileSystem, segment: Segment) -> SegmentIndex:
        """Build the index by scanning a sealed segment whose footer has none. Blocking. Raises `OSError`."""
        builder = SegmentIndexBuilder()
        file = filesystem.open_read(segment.path)
        try:
            # Pass a copy: `scan` modifies the segment, which belongs to the owner's thread.
            scan(file, msgspec.structs.replace(segment), lambda _, entry: index_entry(builder, entry))
        finally:
            file.close()
        segment_index = builder.build()
        self.cache((segment.index, segment.salt), segment_index)
        return segment_index


def index_entry(builder: SegmentIndexBuilder, entry: SegmentRecord) -> None:
    """Add a record from a segment to the index builder."""
    if entry.stream:
        epoch, seq = entry.position
        try:
            span, undated, monotonic_ns = codec.batch_times(entry)
        except (msgspec.DecodeError, ValueError):
            return  # the reader quarantines this record
        builder.add_batch(
            entry.offset, (epoch, seq - 1), span, epoch, entry.time_ns, undated, monotonic_ns=monotonic_ns
        )
    elif entry.type == RecordType.LAYOUT:
        builder.add_layout(entry.body[: codec.LAYOUT_ID_BYTES], entry.offset)
    elif entry.type == RecordType.STREAM:
        try:
            builder.add_stream(codec.decode_stream(entry.body)[0], entry.offset)
        except ValueError:
            return  # the reader quarantines the records of this stream
    elif entry.time_ns:
        builder.record_activity(entry.position[0], entry.time_ns, _monotonic_ns(entry))


def _monotonic_ns(entry: SegmentRecord) -> int:
    """Return the monotonic time of a control record, or 0 if it is unknown."""
    try:
        return codec.decode_cursors(entry.body).monotonic_ns if entry.type == RecordType.CURSORS else 0
    except msgspec.DecodeError:
        return 0


def _from_footer(segment: Segment) -> SegmentIndex | None:
    try:
        metadata = codec.decode_segment(segment.note) if segment.note else None
        if metadata is None or metadata.places is None or metadata.columnar is None:
            return None if metadata is None else metadata.places
        chunks = codec.decode_chunks(metadata.columnar.chunks)
    except msgspec.DecodeError:
        return None
    return SegmentIndex(chunks, (), (), metadata.places.runs, metadata.columnar)
