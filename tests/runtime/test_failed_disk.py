"""A disk that has failed before the start, or fails later: numbers, backlog, totals and the last status."""

from __future__ import annotations

import asyncio
import errno
from pathlib import Path

import pytest

from gateway.core.errors import StorageError
from gateway.core.quality import GOOD, UNCERTAIN, Quality
from gateway.disk.atomic_file import AtomicFile
from tests.runtime.failing_site import TOTALS, FailingDiskSite
from tests.runtime.virtual_site import BROKER_PORT, GATEWAY
from tests.support.virtual_time import run


@pytest.mark.parametrize(
    ("code", "has_state"), [(errno.EROFS, True), (errno.EIO, True), (errno.EROFS, False)]
)
def test_no_value_is_taken_for_a_duplicate_and_the_backlog_survives(
    tmp_path: Path, code: int, *, has_state: bool
) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path)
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
            async with FailingDiskSite(tmp_path).after_start(errno.EACCES):
                pass

    run(main())


def test_totals_are_uncertain_until_they_are_saved_again(tmp_path: Path) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path, "stop")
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
        site = FailingDiskSite(tmp_path, "stop")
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


@pytest.mark.parametrize("has_checksum", [False, True])
def test_lost_totals_are_uncertain_until_an_operator_accepts_them(
    tmp_path: Path, *, has_checksum: bool
) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path, "stop")
        site.state.mkdir()
        path = site.state / "counters"
        write = AtomicFile(site.disk, path).write if has_checksum else path.write_bytes
        write(b'{"version": 2}')
        for _ in range(2):
            async with site.after_start() as gateway:
                assert site.qualities() == {UNCERTAIN}
                assert f"delete {path}.damaged" in gateway._parts()["calculated tags"].health().warnings[0]
        path.with_suffix(".damaged").unlink()
        async with site.after_start() as gateway:
            assert site.qualities() == {GOOD}
            assert "calculated tags" not in gateway._parts()

    run(main())


@pytest.mark.parametrize(("pattern", "quality"), [("*", UNCERTAIN), ("journal/*/*", GOOD)])
def test_a_failure_of_the_journal_checks_the_totals_at_once(
    tmp_path: Path, pattern: str, quality: Quality
) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path)
        async with site.running(exit_code=1) as gateway:
            await asyncio.sleep(2.5)
            site.disk.code, site.disk.pattern = errno.EROFS, pattern
            await asyncio.sleep(3)
            assert gateway._store.is_live_only
            assert site.qualities() == {quality}

    run(main())


def test_a_memory_tag_names_the_full_disk_that_delays_its_start(tmp_path: Path) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path)
        file = site.config / "gateway.yaml"
        text = file.read_text().replace("\nlinks:\n", "\nlinks:\n  memory: {driver: memory}\n")
        device = "  o: {link: memory, tags: {a: {type: float, write: {min: 0, max: 9}}}}\n"
        file.write_text(text.replace(TOTALS, device))
        async with site.after_start():
            pass
        site.disk.is_full = True
        async with site.after_start() as gateway:
            reason = gateway._core.links.offline_reason("o")
            site.disk.is_full = False
            await asyncio.sleep(5)
            assert "disk" in reason
            assert not gateway._core.links.offline_reason("o")

    run(main())


@pytest.mark.integration
@pytest.mark.parametrize("is_broker_late", [False, True])
@pytest.mark.parametrize("is_full_at_start", [False, True])
def test_no_value_stays_good_on_a_full_disk(
    tmp_path: Path, *, is_full_at_start: bool, is_broker_late: bool
) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path)
        async with site.after_start():
            pass
        site.disk.is_full = is_full_at_start
        broker = site.networks.pop(BROKER_PORT) if is_broker_late else site.networks[BROKER_PORT]
        async with site.running():
            await asyncio.sleep(2)
            site.disk.is_full = True
            await asyncio.sleep(16)
            site.networks[BROKER_PORT] = broker
            await asyncio.sleep(30 if is_broker_late else 0)
            last = [row for row in site.subscriber.rows if "count" in row["v"]][-1]
            site.disk.is_full = False
            await asyncio.sleep(5)
        assert last["q"]["count"] in {"uncertain/stale", "bad/not-yet-read"}

    run(main())


@pytest.mark.parametrize("failed_starts", [0, 1])
def test_totals_that_were_set_back_are_uncertain_until_an_operator_accepts_them(
    tmp_path: Path, failed_starts: int
) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path)
        async with site.running(exit_code=1):
            await asyncio.sleep(2.5)
            site.disk.code = errno.EROFS
            await asyncio.sleep(5)
        for _ in range(failed_starts):
            async with site.after_start(errno.EROFS):
                site.disk.code = 0  # so its last save succeeds
        site.subscriber.rows.clear()
        path = site.state / "counters.behind"
        for _ in range(2):
            async with site.after_start() as gateway:
                assert site.qualities() == {UNCERTAIN}
                assert f"delete {path}" in gateway._parts()["calculated tags"].health().warnings[0]
        assert all("total" in row["q"] for row in site.subscriber.rows if "total" in row["v"])
        path.unlink()
        for _ in range(2):
            async with site.after_start() as gateway:
                assert site.qualities() == {GOOD}
                assert "calculated tags" not in gateway._parts()

    run(main())


@pytest.mark.parametrize(("pattern", "quality"), [("counters*", UNCERTAIN), ("*", GOOD)])
def test_a_failure_after_an_orderly_stop_is_known_if_any_file_can_record_it(
    tmp_path: Path, pattern: str, quality: Quality
) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path)

        def files() -> dict[Path, bytes]:
            return {path: path.read_bytes() for path in site.state.rglob("*") if path.is_file()}

        async with site.after_start():
            pass
        before = files()
        site.disk.code, site.disk.pattern = errno.EROFS, pattern
        async with site.running(exit_code=int(pattern == "*")):
            await asyncio.sleep(10)
            assert site.qualities() == {UNCERTAIN}
        assert (files() == before) is (quality == GOOD)  # then the next run cannot know of this one
        async with site.after_start():
            assert site.qualities() == {quality}
        (site.state / "counters.behind").unlink(missing_ok=True)
        async with site.after_start():
            assert site.qualities() == {GOOD}

    run(main())
