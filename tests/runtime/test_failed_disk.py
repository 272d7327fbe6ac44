"""A disk that has failed before the start, or fails later: numbers, backlog, totals and the last status."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from gateway.core.errors import StorageError
from gateway.core.quality import GOOD, UNCERTAIN, Quality, of_value
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import File
from gateway.runtime.runtime import Gateway
from tests.disk.small import SmallDisk
from tests.runtime.virtual_site import BROKER_PORT, GATEWAY, PLANT_PORT, Subscriber, VirtualSite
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


class AlarmSubscriber(Subscriber):
    """Also keeps the messages about alarms."""

    alarms: tuple[dict[str, Any], ...] = ()

    def _message(self, topic: str, payload: dict[str, Any], *, is_retained: bool) -> None:
        if topic == "alarm":
            self.alarms += (payload,)
        else:
            super()._message(topic, payload, is_retained=is_retained)

    def active(self) -> set[str]:
        latest = {alarm["name"]: alarm for alarm in sorted(self.alarms, key=lambda alarm: alarm["sequence"])}
        return {name for name, alarm in latest.items() if alarm["active"]}


class AlarmSite(Site):
    subscriber: AlarmSubscriber

    def __init__(self, folder: Path, alarm: str = "high: 1000") -> None:
        super().__init__(folder)
        self.subscriber = AlarmSubscriber(self.plant)
        self.subscriber.is_keeping = True
        self.networks[BROKER_PORT] = self.subscriber.network
        file = self.config / "gateway.yaml"
        text = file.read_text().replace("type: uint32", f"type: uint32, alarm: {{{alarm}}}")
        file.write_text(text + "alarms: {publish: [{uplink: broker, topic: alarm}]}\n")

    async def run_for(self, seconds: float, code: int = 0) -> None:
        self.disk.code = code
        async with self.running(exit_code=int(bool(code))):
            await asyncio.sleep(seconds)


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


@pytest.mark.integration
def test_alarms_of_a_read_only_run_end_once_their_conditions_are_known_to_be_over(tmp_path: Path) -> None:
    async def main() -> None:
        site = AlarmSite(tmp_path)
        await site.run_for(3)
        site.plant.counts[1] = 2000
        await site.run_for(45, errno.EROFS)
        assert {"d1/count:high", "gw:disk", "gw:service calculated tags"} <= site.subscriber.active()
        plant = site.networks.pop(PLANT_PORT)
        await site.run_for(45, errno.EROFS)
        await site.run_for(180)
        lasting = {"d1/count:high", "link plc:down"}
        assert site.subscriber.active() == lasting
        states = [alarm["active"] for alarm in site.subscriber.alarms if alarm["name"] == "gw:disk"]
        assert states == [True, True, False]
        site.networks[PLANT_PORT], site.plant.counts[1] = plant, 0
        await site.run_for(45)
        assert not site.subscriber.active()

    run(main())


@pytest.mark.parametrize("condition", ["high: 1, on_delay: 4s", "rate: {limit: 4, over: 10s}"])
def test_an_alarm_that_still_holds_after_the_repair_never_clears(tmp_path: Path, condition: str) -> None:
    async def main() -> None:
        site = AlarmSite(tmp_path, condition)
        site.plant.counts[1] = 2
        await site.run_for(8, errno.EROFS)
        await site.run_for(8)
        states = [alarm["active"] for alarm in site.subscriber.alarms if alarm.get("tag") == "count"]
        assert states == [True, True]

    run(main())


def test_records_of_a_read_only_start_wait_for_the_first_connection(tmp_path: Path) -> None:
    async def main() -> None:
        site = AlarmSite(tmp_path, "high: 1")
        broker = site.networks.pop(BROKER_PORT)
        async with site.after_start(errno.EROFS):
            site.networks[BROKER_PORT] = broker
            await asyncio.sleep(15)
        assert {"d1/count:high", "gw:disk"} <= site.subscriber.active()
        assert not site.missing_counts()

    run(main())


@pytest.mark.parametrize("has_checksum", [False, True])
def test_lost_totals_are_uncertain_until_the_next_start(tmp_path: Path, *, has_checksum: bool) -> None:
    async def main() -> None:
        site = Site(tmp_path, "stop")
        site.state.mkdir()
        path = site.state / "counters"
        write = AtomicFile(site.disk, path).write if has_checksum else path.write_bytes
        write(b'{"version": 2}')
        async with site.after_start() as gateway:
            assert site.qualities() == {UNCERTAIN}
            assert str(path) in gateway._parts()["calculated tags"].health().warnings[0]
        async with site.after_start() as gateway:
            assert site.qualities() == {GOOD}
            assert "calculated tags" not in gateway._parts()

    run(main())


@pytest.mark.parametrize(("pattern", "quality"), [("*", UNCERTAIN), ("journal/*/*", GOOD)])
def test_a_failure_of_the_journal_checks_the_totals_at_once(
    tmp_path: Path, pattern: str, quality: Quality
) -> None:
    async def main() -> None:
        site = Site(tmp_path)
        async with site.running(exit_code=1) as gateway:
            await asyncio.sleep(2.5)
            site.disk.code, site.disk.pattern = errno.EROFS, pattern
            await asyncio.sleep(3)
            assert gateway._store.is_live_only
            assert site.qualities() == {quality}

    run(main())


def test_a_memory_tag_names_the_full_disk_that_delays_its_start(tmp_path: Path) -> None:
    async def main() -> None:
        site = Site(tmp_path)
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
