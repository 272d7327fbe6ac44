"""A disk that has failed before the start, or fails later: numbers, backlog, totals and the last status."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from gateway.core.errors import StorageError
from gateway.core.quality import GOOD, UNCERTAIN, Quality, of_value
from gateway.disk.filesystem import File
from gateway.runtime.runtime import Gateway
from tests.disk.small import SmallDisk
from tests.runtime.virtual_site import BROKER_PORT, GATEWAY, VirtualSite
from tests.support.virtual_time import run

TOTALS = "  sums: {tags: {total: {expr: prev + d1/count, start: 0}, twice: {expr: 2 * total}}}\n"


class FailingDisk(SmallDisk):
    """Writes fail with `code`, unless it is 0. With EIO, reads fail too."""

    code = 0
    pattern = "*"  # the files that fail

    def _check(self, path: Path) -> None:
        if self.code and path.match(self.pattern):
            raise OSError(self.code, os.strerror(self.code), str(path))

    def has_space(self, path: Path) -> bool:
        self._check(path)
        return super().has_space(path)

    def create(self, path: Path) -> File:
        self._check(path)
        return super().create(path)

    def open(self, path: Path) -> File:
        self._check(path)
        return super().open(path)

    def open_read(self, path: Path) -> File:
        if self.code == errno.EIO:
            self._check(path)
        return super().open_read(path)


class Site(VirtualSite):
    disk: FailingDisk

    def __init__(self, folder: Path, on_failure: str = "live_only") -> None:
        super().__init__(folder, units=1)
        self.disk = FailingDisk()
        self.subscriber.is_keeping = True
        file = self.config / "gateway.yaml"
        text = file.read_text().replace("commit: 20ms", f"commit: 20ms, on_failure: {on_failure}")
        file.write_text(text.replace("uplinks:", f"{TOTALS}uplinks:"))

    @asynccontextmanager
    async def after_start(self, code: int = 0) -> AsyncIterator[Gateway]:
        """Run with a disk error, and with a clock that shows the same time at every start."""
        self.disk.code = code
        self.clock.set_wall_ns(10**18)
        async with self.running(exit_code=int(bool(code))) as gateway:
            await asyncio.sleep(3.5)
            yield gateway

    def qualities(self) -> set[Quality]:
        readings = [self.gateway.hub.image.find("sums", tag) for tag in ("total", "twice")]
        return {of_value(reading.quality) for reading in readings if reading is not None}

    def journal_files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in (self.state / "journal").rglob("*") if path.is_file()}

    def missing_counts(self) -> set[int]:
        """Return the readings that did not pass the receiver's deduplication."""
        return set(range(1, self.plant.counts[1] + 1)) - {
            row["v"].get("count") for row in self.subscriber.rows
        }


@pytest.mark.parametrize(
    ("code", "has_state"), [(errno.EROFS, True), (errno.EIO, True), (errno.EROFS, False)]
)
def test_no_value_is_taken_for_a_duplicate_and_the_backlog_survives(
    tmp_path: Path, code: int, *, has_state: bool
) -> None:
    async def main() -> None:
        site = Site(tmp_path)
        if has_state:
            broker = site.networks.pop(BROKER_PORT)
            async with site.after_start():
                assert site.missing_counts()
            site.networks[BROKER_PORT] = broker
            segment = max((site.state / "journal/normal").iterdir())
            segment.write_bytes(segment.read_bytes() + b"torn")
        stored = site.journal_files()
        for _ in range(2):
            async with site.after_start(code) as gateway:
                assert site.qualities() == {UNCERTAIN}
                assert bool(gateway._core.overrides.rejection_reason("d1/count")) is (code == errno.EIO)
            assert bool(site.missing_counts()) is (code == errno.EIO)
        assert stored.items() <= site.journal_files().items()
        async with site.after_start():
            assert site.qualities() == {GOOD}
        assert not site.missing_counts()
        assert not site.subscriber.deduplicator.gaps(GATEWAY)

    run(main())


def test_missing_permissions_are_no_disk_failure(tmp_path: Path) -> None:
    async def main() -> None:
        with pytest.raises(StorageError, match="cannot open the journal"):
            async with Site(tmp_path).after_start(errno.EACCES):
                pass

    run(main())


def test_totals_are_uncertain_until_they_are_saved_again(tmp_path: Path) -> None:
    async def main() -> None:
        site = Site(tmp_path, "stop")
        async with site.after_start() as gateway:
            site.disk.code, site.disk.pattern = errno.ENOSPC, "counters*"
            await asyncio.sleep(60)
            assert site.qualities() == {UNCERTAIN}
            assert "counters" in gateway._parts()["calculated tags"].health().warnings[0]
            site.disk.code = 0
            await asyncio.sleep(7)
            assert site.qualities() == {GOOD}
            assert "calculated tags" not in gateway._parts()

    run(main())


def test_last_status_names_the_disk_at_run_time_and_at_the_start(tmp_path: Path) -> None:
    async def main() -> None:
        site = Site(tmp_path, "stop")
        async with site.running(exit_code=1):
            await asyncio.sleep(2)
            site.disk.code = errno.EROFS
            await asyncio.sleep(10)
        at_run_time = site.subscriber.statuses[-1]
        site.subscriber.statuses.clear()
        with pytest.raises(StorageError):
            async with site.after_start(errno.EROFS):
                pass
        (at_start,) = site.subscriber.statuses
        for status in (at_run_time, at_start):
            assert status["state"] == "offline"
            assert "read-only" in status["reason"].lower()
            assert str(site.state) in status["reason"]

    run(main())
