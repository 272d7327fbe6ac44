"""Space that a log reserves for its next commits: crashes, full disks, and readers in other processes."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import pytest

from gateway.disk.log import Log
from gateway.disk.padding import PADDING_BYTES, PAGE_BYTES, SPARE_BYTES, Padding, unpadded_size
from gateway.disk.record import FOOTER
from gateway.disk.segment import Scanner
from gateway.disk.writer import LogSettings
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.support.seeds import seeds


class Rig:
    """An open log whose records end with zeros, like its padding."""

    def __init__(self, disk: FaultyFileSystem | None = None, **settings: int) -> None:
        self.disk = disk or FaultyFileSystem()
        self.log = Log(
            Path("/log"), lane=0, filesystem=self.disk, notify=lambda call: call(), wall_ns=lambda: 1,
            settings=LogSettings(**{"padding_bytes": PADDING_BYTES, **settings}), salt=lambda: 7,
        )  # fmt: skip
        self.recovered = self.log.open(lambda *_: None)

    def commit(self, size: int = 84) -> bool:
        if self.log.is_roll_due():
            self.log.roll(b"")
        self.log.append(1, (1, self.log.end[1] + 1), 9, 1, b"value".ljust(size, b"\0"))
        return self.log.writer.step()

    @property
    def content(self) -> bytearray:
        return self.disk.entries[self.log.active.path].content


def padded_log() -> Rig:
    rig = Rig()
    rig.commit()
    rig.commit()
    assert len(rig.content) == PAGE_BYTES
    return rig


def test_small_commits_rarely_change_the_size_of_the_file() -> None:
    rig, sizes = Rig(), set()
    for _ in range(1000):
        rig.commit()
        sizes.add(len(rig.content))
    assert len(sizes) <= 31
    assert rig.disk.syncs == 1000
    rig.log.close()
    assert len(rig.content) == rig.log.active.committed


@pytest.mark.parametrize("sizes", [(20_000,), (100, 100_000)])
def test_large_commits_are_not_written_twice(sizes: tuple[int, ...]) -> None:
    rig, zeros = Rig(), 0
    for size in sizes * 10:
        rig.commit(size)
        zeros += len(rig.content) - rig.log.active.committed
    assert zeros < 0.05 * rig.log.active.committed


@pytest.mark.parametrize(
    ("seconds", "size"), [(1, 100 + PADDING_BYTES), (300, 3 * PAGE_BYTES), (3600, PAGE_BYTES)]
)
def test_padding_follows_the_rate(seconds: int, size: int) -> None:
    padding = Padding(bytes_max=PADDING_BYTES, segment_bytes=1 << 20)
    for _ in range(100):
        padding.count(1000)
    assert padding.next_size(100, seconds * 10**9) == size


@pytest.mark.parametrize("is_quota", [False, True])
@pytest.mark.parametrize("room", [400, 4000, 4200, 13_000])
def test_a_full_disk_takes_as_many_records_as_without_padding(room: int, is_quota: bool) -> None:
    counts = []
    for padding_bytes in (0, PADDING_BYTES):
        rig = Rig(padding_bytes=padding_bytes)
        rig.disk.room = room
        if is_quota:
            rig.disk.free_bytes = lambda _: 1 << 40
        while rig.commit():
            pass
        counts.append(rig.log.writer.committed)
        rig.disk.room = None
        assert rig.commit()
        after = Rig(rig.disk)
        assert (after.log.end, after.recovered.damage, after.recovered.cuts) == (rig.log.end, [], [])
    assert counts[0] == counts[1]


def test_the_last_free_space_is_left_to_other_files() -> None:
    rig = Rig()
    rig.disk.room = SPARE_BYTES
    rig.commit()
    rig.commit()
    assert len(rig.content) == rig.log.active.committed


def test_recovery_reports_a_torn_write_but_not_padding() -> None:
    assert not Rig(padded_log().disk).recovered.cuts
    rig = padded_log()
    rig.content[3000] = 1
    assert [cut.offset for cut in Rig(rig.disk).recovered.cuts] == [rig.log.active.committed]


@seeds(6, of=20)
def test_a_power_cut_at_any_operation_loses_no_committed_record(seed: int) -> None:
    for step in range(1, 60):
        rig = Rig(FaultyFileSystem(seed), segment_bytes=1000, padding_bytes=400)
        rig.disk.crash_at = step
        with suppress(Crash):
            while rig.commit():
                assert len(rig.content) <= max(1000, rig.log.active.committed)
                if rig.log.end == (1, 2):
                    rig.log.roll(b"")  # seal a segment that still has padding
        after, seqs = Rig(rig.disk.after_crash(seed * 100 + step)), []
        assert not after.recovered.damage
        for segment in after.log.segments():
            scanner = Scanner(after.disk.open(segment.path), name="", salt=7, after=segment.after)
            entries = scanner.read(segment.committed, 1 << 20)
            assert segment.sealed == any(entry.type == FOOTER for entry in entries)
            seqs += [entry.position[1] for entry in entries if entry.stream]
        assert set(seqs) >= set(range(1, rig.log.writer.committed[1] + 1))


def test_records_written_during_a_scan_are_not_damage() -> None:
    rig = padded_log()
    file = rig.disk.open(rig.log.active.path)
    scanner = Scanner(file, name="", salt=7, after=(0, 0))
    scanner.read(PAGE_BYTES, PAGE_BYTES)

    def read_then_write(size: int, offset: int) -> bytes:
        del file.pread
        data = file.pread(size, offset)
        rig.commit()
        rig.commit()
        return data

    file.pread = read_then_write
    entries = scanner.read(PAGE_BYTES, PAGE_BYTES) + scanner.read(PAGE_BYTES, PAGE_BYTES)
    assert ([entry.position[1] for entry in entries], scanner.damage) == ([3, 4], [])


def test_unpadded_size_covers_whole_records_and_damaged_bytes() -> None:
    rig = padded_log()
    segment = rig.log.active
    file = rig.disk.open(segment.path)
    assert unpadded_size(file, "other.log", PAGE_BYTES) == PAGE_BYTES
    assert unpadded_size(file, segment.name, PAGE_BYTES) == segment.committed
    rig.content[70] ^= 1
    assert unpadded_size(file, segment.name, PAGE_BYTES) == segment.committed
    rig.content[3000] = 1
    assert unpadded_size(file, segment.name, PAGE_BYTES) == 3001


def test_more_zeros_than_any_padding_are_reported():
    rig = padded_log()
    rig.log.close()
    rig.content.extend(bytes(PADDING_BYTES + 1))
    assert [cut.length for cut in Rig(rig.disk).recovered.cuts] == [PADDING_BYTES + 1]
