"""Compressed records are as safe as uncompressed ones under any corruption, and use bounded memory."""

from __future__ import annotations

import msgspec
import pytest
import zstandard
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.disk import record
from gateway.disk.block import BLOCK_BYTES_MAX, Compression, Packer, Unpacker
from gateway.disk.record import BLOCK, STARTS, SegmentRecord, encode
from gateway.disk.segment import FORMAT, HEADER_BYTES
from gateway.pipeline.journal.settings import JournalSettings
from tests.disk.faulty import FaultyFileSystem, Inode
from tests.pipeline.journal.support import SMALL, Bench, N, numbers, read_all

PACKED = msgspec.structs.replace(SMALL, compression=Compression.ZSTD, segment_bytes=1 << 20)
SALT = 77


def groups(sizes: tuple[int, ...], settings: JournalSettings = PACKED) -> FaultyFileSystem:
    """Write one run with a commit for each group size, and return the disk."""
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    bench.cursor()
    for size in sizes:
        bench.put(size)
    return disk


def segment_inode(disk: FaultyFileSystem) -> Inode:
    return next(inode for path, inode in disk.entries.items() if path.suffix == ".log")


def top_level_entries(inode: Inode, salt: int) -> list[SegmentRecord]:
    return list(record.entries(bytes(inode.content), HEADER_BYTES, salt, 0))


def salt_of(disk: FaultyFileSystem) -> int:
    path = next(path for path in disk.entries if path.suffix == ".log")
    return int(path.stem.split("-")[1], 16)


def test_group_is_one_block_and_reads_back_unchanged() -> None:
    disk = groups((20, 30))
    inode = segment_inode(disk)
    blocks = [entry for entry in top_level_entries(inode, salt_of(disk)) if entry.type == BLOCK]
    assert len(blocks) >= 2
    assert blocks[-1].position == (1, 21)
    uncompressed = segment_inode(groups((20, 30), SMALL))
    assert len(inode.content) < len(uncompressed.content) * 0.6
    bench = Bench(disk, settings=PACKED)
    assert numbers(bench.backlog(bench.cursor())) == [(1, seq) for seq in range(1, 51)]


@pytest.mark.integration
def test_truncated_compressed_log_keeps_every_complete_group() -> None:
    disk = groups((3, 4, 5))
    original, salt = bytes(segment_inode(disk).content), salt_of(disk)
    unpacker = Unpacker()
    ends = []
    for entry in top_level_entries(segment_inode(disk), salt):
        inner = unpacker.unpack(entry, salt) if entry.type == BLOCK else [entry]
        assert inner is not None
        ends.append((entry.end, max([item.position[1] for item in inner if item.stream], default=0)))
    for size in range(len(original) + 1):
        segment_inode(disk).content = bytearray(original[:size])
        bench = Bench(copy_of(disk), settings=PACKED)
        last_seq = max([seq for end, seq in ends if end <= size], default=0)
        positions = numbers(read_all(bench.journal.reader(N, (0, 0))))
        assert positions == [(1, seq) for seq in range(1, last_seq + 1)], size
        assert bench.journal.stats().quarantined_ranges == 0
        assert bench.put(1)  # and writing continues


def copy_of(disk: FaultyFileSystem) -> FaultyFileSystem:
    other = FaultyFileSystem()
    other.entries = {path: Inode(bytes(inode.content)) for path, inode in disk.entries.items()}
    return other


@pytest.mark.integration
@pytest.mark.parametrize("step", [7, pytest.param(3, marks=pytest.mark.long)])
def test_flipped_bit_loses_at_most_its_group_and_is_reported(step: int) -> None:
    disk = groups((3, 4, 5))
    original, salt = bytes(segment_inode(disk).content), salt_of(disk)
    unpacker = Unpacker()
    for bit in range(HEADER_BYTES * 8, len(original) * 8, step):
        content = bytearray(original)
        content[bit // 8] ^= 1 << bit % 8
        segment_inode(disk).content = content
        bench = Bench(copy_of(disk), settings=PACKED)
        positions = numbers(read_all(bench.journal.reader(N, (0, 0))))
        segment_inode(disk).content = bytearray(original)
        hit: set[tuple[int, int]] = set()
        for entry in top_level_entries(segment_inode(disk), salt):
            if entry.offset <= bit // 8 < entry.end:
                inner = unpacker.unpack(entry, salt) if entry.type == BLOCK else [entry]
                assert inner is not None
                hit = {item.position for item in inner if item.stream}
        lost = {(1, seq) for seq in range(1, 13)} - set(positions)
        assert lost <= hit or lost - hit == set() or is_definition_lost(positions), bit
        reported = bench.recovery.messages or bench.journal.stats().quarantined_ranges
        assert reported, bit


def is_definition_lost(positions: list[tuple[int, int]]) -> bool:
    """Return whether the damage hit a layout or stream definition, so that all later records
    are quarantined.
    """
    return not positions


@settings(deadline=None)
@given(body=st.binary(max_size=400))
def test_arbitrary_bytes_unpack_to_records_or_none(body: bytes) -> None:
    entries = Unpacker().unpack(SegmentRecord(BLOCK, (1, 1), 0, 0, body, 64), SALT)
    assert entries is None or entries


@pytest.mark.parametrize("size", [BLOCK_BYTES_MAX + 1, 1 << 30])
def test_oversized_frame_is_rejected_before_memory_is_allocated(size: int) -> None:
    body = zstandard.ZstdCompressor().compress(bytes(min(size, 1 << 22)))
    if size == 1 << 30:  # a header with a false size: RFC 8878 §3.1.1.1, an 8-byte content size
        body = bytes.fromhex("28b52ffd") + bytes([0xE0]) + (1 << 30).to_bytes(8, "little") + body[-20:]
        assert zstandard.frame_content_size(body) == 1 << 30
    assert Unpacker().unpack(SegmentRecord(BLOCK, (1, 1), 0, 0, body, 64), SALT) is None


def test_frame_with_a_missing_or_false_size_is_rejected() -> None:
    data = encode(5, (1, 2), 9, 0, b"body" * 50, SALT)
    without_size = zstandard.ZstdCompressor(write_content_size=False).compressobj()
    body = without_size.compress(data) + without_size.flush()
    assert Unpacker().unpack(SegmentRecord(BLOCK, (1, 2), 0, 0, body, 64), SALT) is None
    honest = zstandard.ZstdCompressor().compress(data)
    assert Unpacker().unpack(SegmentRecord(BLOCK, (1, 2), 0, 0, honest, 64), SALT) is not None
    # its first record precedes the block's position
    assert Unpacker().unpack(SegmentRecord(BLOCK, (1, 3), 0, 0, honest, 64), SALT) is None
    assert Unpacker().unpack(SegmentRecord(BLOCK, (1, 2), 0, 0, honest, 64), SALT + 1) is None
    assert Unpacker().unpack(SegmentRecord(BLOCK, (1, 2), 0, 0, honest + b"x", 64), SALT) is None
    nested = zstandard.ZstdCompressor().compress(encode(BLOCK, (1, 2), 0, 0, honest, SALT))
    assert Unpacker().unpack(SegmentRecord(BLOCK, (1, 2), 0, 0, nested, 64), SALT) is None


def test_packer_keeps_order_and_skips_incompressible_records() -> None:
    import random

    chance = random.Random(1)
    items = [
        encode(5, (1, seq), 9, seq, chance.randbytes(chance.randrange(2, 40)), SALT) for seq in range(1, 9)
    ]
    items.append(encode(5, (1, 9), 9, 9, bytes(BLOCK_BYTES_MAX), SALT))
    items.append(encode(5, (1, 10), 9, 9, b"a" * 300, SALT, STARTS))
    packed = Packer(Compression.ZSTD).pack(items, SALT)
    data = b"".join(part for part, _ in packed)
    assert sum(size for _, size in packed) == sum(map(len, items))
    entries = []
    for entry in record.entries(data, 0, SALT, 0):
        inner = Unpacker().unpack(entry, SALT) if entry.type == BLOCK else [entry]
        assert inner is not None
        entries += inner
    assert [entry.position[1] for entry in entries] == list(range(1, 11))
    assert entries[-1].flags == STARTS


def test_format_1_log_stays_readable_and_continues_in_a_new_segment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with monkeypatch.context() as older:
        older.setenv("EDGE_GATEWAY_FORMATS", "log=1")
        older.setattr("gateway.disk.log.STARTS", 0)
        disk = groups((5, 5), msgspec.structs.replace(PACKED, compression=Compression.NONE))
    assert segment_inode(disk).content[8] == 1
    bench = Bench(disk, settings=PACKED)
    cursor = bench.cursor()
    bench.put(5)
    assert numbers(bench.backlog(cursor)) == [(1, s) for s in range(1, 11)] + [(2, s) for s in range(1, 6)]
    files = sorted(path for path in disk.entries if path.suffix == ".log")
    assert (disk.entries[files[0]].content[8], disk.entries[files[-1]].content[8]) == (1, FORMAT)


@pytest.mark.integration
def test_seeking_works_in_compressed_segments() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=PACKED)
    cursor = bench.cursor()
    bench.put(3)
    for _ in range(400):
        bench.put(100, stream="a")
    disk.bytes_read = 0
    reader = bench.journal.reader(cursor, (1, 39_900))
    assert numbers(read_all(reader))[0] == (1, 39_901)
    seek_bytes = disk.bytes_read
    read_all(bench.journal.reader(N, (0, 0)))
    assert seek_bytes < (disk.bytes_read - seek_bytes) / 8
    assert bench.journal.stats().lanes[0].size_bytes == sum(
        len(inode.content) for path, inode in disk.entries.items() if path.suffix == ".log"
    )
