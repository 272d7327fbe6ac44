"""One compaction job: writes the columnar replacement of some segments to a temporary file.

The sources are not changed. The scheduler renames the file, which makes it supersede them (see
`gateway.disk.rewrite`), so the job can be killed at any point.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec
import zstandard

from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Damage
from gateway.disk.recovery import UNFINISHED
from gateway.disk.segment import HEADER_BYTES, Segment, parse_name, read_footer
from gateway.pipeline.journal import codec, layout_codec
from gateway.pipeline.journal.boots import Boot, Boots
from gateway.pipeline.journal.codec import SegmentMetadata
from gateway.pipeline.journal.columnar.file_format import VERSION, LayoutEntry, SlabEntry
from gateway.pipeline.journal.columnar.file_reader import ColumnarReader, slabs_of
from gateway.pipeline.journal.columnar.file_writer import ColumnarWriter
from gateway.pipeline.journal.columnar.overlaps import interleaved_names
from gateway.pipeline.journal.columnar.slab import Slab
from gateway.pipeline.journal.columnar.transposition import SLAB_BYTES_MAX, Transposition
from gateway.pipeline.journal.lane_index import LaneIndex
from gateway.pipeline.journal.segment_index import Chunk, Columnar, SegmentIndex, Stage
from gateway.pipeline.journal.trimming import Claim, ClaimedRecords

SLAB_SAMPLES_MAX: Final = 200_000  # slabs are joined up to this size, which bounds the memory of any reader


class CompactionTask(msgspec.Struct, frozen=True, kw_only=True):
    """The description of a job, which can be sent to another process."""

    directory: str
    sources: tuple[str, ...]  # file names: one row segment, or adjacent columnar ones
    target: str  # final file name
    stage: Stage  # of the result
    lane: int
    created_ns: int
    boots: tuple[Boot, ...]
    claims: tuple[Claim, ...] = ()  # undelivered records, which are also copied as rows

    @property
    def temporary(self) -> Path:
        """The file that the job writes."""
        return Path(self.directory, self.target + UNFINISHED)


class CompactionCancelledError(Exception):
    """The job was stopped because the gateway is stopping or its sources were deleted."""


def compact(filesystem: FileSystem, task: CompactionTask, is_cancelled: Callable[[], bool]) -> list[Damage]:
    """Write `task.temporary` durably, and return the damage that it records as gaps. Blocks.

    Raises `OSError`, `StorageError`, `CompactionCancelledError`, or `DamagedRecordError` if a columnar source
    is corrupt. The caller removes the file in that case.
    """

    def check_cancelled() -> None:
        if is_cancelled():
            raise CompactionCancelledError

    boots, damage = Boots(), list[Damage]()
    boots.merge(task.boots)
    sources = [load_segment(filesystem, Path(task.directory, name)) for name in task.sources]
    indexes = [_index(filesystem, source).with_corrected_times(boots.started_ns) for source in sources]
    with contextlib.closing(filesystem.create(task.temporary)) as file:
        writer = ColumnarWriter(
            file,
            _new_segment(task, sources),
            lane=task.lane,
            created_ns=task.created_ns,
            stage=task.stage,
        )
        if task.stage is Stage.TRANSPOSED:
            transposition = Transposition(
                writer, boots, report=damage.append, check_cancelled=check_cancelled
            )
            transposition.run(filesystem, sources[0])
        else:
            for _ in _merge(filesystem, list(zip(sources, indexes, strict=True)), writer, boots):
                check_cancelled()
        index = _joined_index(indexes, boots)
        if task.stage is Stage.AGGREGATES and index.chunks:  # outlines are always read whole
            whole = Chunk(HEADER_BYTES, index.chunks[0].after, *writer.times)
            index = msgspec.structs.replace(index, chunks=(whole,))
        metadata, claimed = _metadata(task.stage, sources, index, writer), ClaimedRecords(task.claims)
        ratio = writer.add_rows(claimed.read(filesystem, sources))
        sizes = {name: round(size * ratio) for name, size in claimed.sizes.items()}
        writer.finish(msgspec.structs.replace(metadata, sizes=sizes, carried=dict(claimed.counts)))
    return damage + [found for found in claimed.damage if found not in damage]


def load_segment(filesystem: FileSystem, path: Path, *, stored_as: Path | None = None) -> Segment:
    """Read the footer of a sealed segment. Raises `OSError`, or `StorageError` if the footer is damaged."""
    with contextlib.closing(filesystem.open_read(stored_as or path)) as file:
        segment = read_footer(file, path, file.size())
    if segment is None:
        raise StorageError(f"{stored_as or path}: the footer is damaged")
    return segment


def _index(filesystem: FileSystem, segment: Segment) -> SegmentIndex:
    indexes = LaneIndex()
    return indexes.for_segment(segment) or indexes.read(filesystem, segment)


def _new_segment(task: CompactionTask, sources: Sequence[Segment]) -> Segment:
    index, salt = parse_name(task.target) or (0, 0)
    return Segment(
        path=Path(task.directory, task.target),
        index=index,
        salt=salt,
        after=sources[0].after,
        last=sources[-1].last,
        records=sum(source.records for source in sources),
        first_time_ns=min((source.first_time_ns for source in sources if source.first_time_ns), default=0),
        last_time_ns=max(source.last_time_ns for source in sources),
    )


def _merge(
    filesystem: FileSystem,
    sources: Sequence[tuple[Segment, SegmentIndex]],
    writer: ColumnarWriter,
    boots: Boots,
) -> Iterator[None]:
    """Copy columnar segments layout by layout, joining their slabs. Yield after each slab."""
    decompressor = zstandard.ZstdDecompressor()
    with contextlib.ExitStack() as files:
        layouts: dict[bytes, list[tuple[ColumnarReader, LayoutEntry]]] = {}
        for segment, index in sources:
            assert index.columnar is not None
            file = files.enter_context(contextlib.closing(filesystem.open_read(segment.path)))
            reader = ColumnarReader(file, segment, index.columnar, decompressor)
            directory = reader.directory()
            writer.gaps += directory.gaps
            writer.origins |= reader.origins(directory)
            for layout in directory.layouts:
                layouts.setdefault(layout.digest, []).append((reader, layout))
        shared = _interleaved_layouts(layouts)
        for digest, entries in layouts.items():
            writer.add_layout(entries[0][0].read(entries[0][1].definition))
            slabs = [(reader, slab) for reader, layout in entries for slab in slabs_of(layout)]
            is_alone = not writer.gaps and digest not in shared
            for slab in _joined_slabs(slabs, may_join=is_alone):
                slab.correct_times(boots)
                writer.add_slab(digest, slab, may_elide=is_alone)
                yield


def _interleaved_layouts(layouts: dict[bytes, list[tuple[ColumnarReader, LayoutEntry]]]) -> set[bytes]:
    """Return the layouts that record a tag alternately with another one, for example after an undone reload.

    Their values can only be aggregated together.
    """
    by_device: dict[str, list[bytes]] = {}
    for digest, entries in layouts.items():
        for device in entries[0][1].devices:
            by_device.setdefault(device, []).append(digest)
    shared: set[bytes] = set()
    for digests in by_device.values():
        if len(digests) < 2:
            continue
        ranges = {}
        for digest in digests:
            reader, layout = layouts[digest][0]
            if slabs := [slab for _, entry in layouts[digest] for slab in slabs_of(entry)]:
                names = layout_codec.layout_identities(reader.read(layout.definition))
                ranges[digest] = slabs[0].first, slabs[-1].last, names
        interleaved = interleaved_names(list(ranges.values()))
        shared |= {digest for digest, (_, _, names) in ranges.items() if not names.isdisjoint(interleaved)}
    return shared


def _joined_slabs(slabs: Sequence[tuple[ColumnarReader, SlabEntry]], *, may_join: bool) -> Iterator[Slab]:
    joined, count, size = Slab(), 0, 0
    for reader, entry in slabs:
        if count and (
            not may_join or count + entry.count > SLAB_SAMPLES_MAX or size + entry.size > SLAB_BYTES_MAX
        ):
            yield joined
            joined, count, size = Slab(), 0, 0
        assert entry.values is not None
        joined.extend(reader.slab(entry.values))
        count, size = count + entry.count, size + entry.size
    if count:
        yield joined


def _joined_index(indexes: Sequence[SegmentIndex], boots: Boots) -> SegmentIndex:
    """Return the chunks and runs of all sources. Queries select the same positions by them as before."""
    chunks = []
    for chunk in (chunk for index in indexes for chunk in index.chunks):
        is_final = chunk.doubt is None or boots.started_ns(chunk.doubt.epoch) is not None
        doubt = None if is_final else chunk.doubt
        chunks.append(Chunk(HEADER_BYTES, chunk.after, chunk.low_ns, chunk.high_ns, doubt))
    return SegmentIndex(tuple(chunks), (), (), tuple(run for index in indexes for run in index.runs))


def _metadata(
    stage: Stage, sources: Sequence[Segment], index: SegmentIndex, writer: ColumnarWriter
) -> SegmentMetadata:
    notes = [codec.decode_segment(source.note) for source in sources]
    counts: Counter[str] = Counter()
    for note in notes:
        counts.update(note.counts)
    columnar = Columnar(
        version=VERSION,
        stage=Stage.MERGED if stage is Stage.TRANSPOSED and writer.gaps else stage,
        count=writer.count,
        directories=writer.add_directories(),
        low_ns=min((chunk.low_ns for chunk in index.chunks), default=0),
        high_ns=max((chunk.high_ns for chunk in index.chunks), default=0),
        is_undated=any(chunk.doubt is not None for chunk in index.chunks),
        chunks=codec.encode_chunks(index.chunks),
    )
    # An older version sees a segment in which the gateway ran but recorded nothing.
    return SegmentMetadata(
        notes[-1].elapsed_ns, dict(counts), SegmentIndex((), (), (), index.runs), {}, columnar
    )
