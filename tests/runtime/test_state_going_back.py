"""A receiver that drops duplicates keeps every new value after the gateway's state has gone back in time."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest

from gateway.core.point import Priority
from gateway.core.samples import EPOCHS_SPARE, UNSTORED_SEQ_MIN, GapReason
from gateway.disk.state_directory import SKIPPED_EPOCHS
from gateway.features.backup.restore import restore
from gateway.features.backup.save import save
from gateway.pipeline.journal.parts import downtime_gaps
from gateway.pipeline.journal.segment_index import Run
from tests.aio.memory import Network
from tests.runtime.failing_site import FailingDiskSite
from tests.runtime.virtual_site import BROKER_PORT, GATEWAY, SiteEnvironment
from tests.support.virtual_time import run


class OverlayEnvironment(SiteEnvironment):
    def is_in_memory(self, directory: Path) -> bool:
        return True


async def site_with_image(folder: Path) -> FailingDiskSite:
    site = FailingDiskSite(folder)
    async with site.after_start():
        pass
    shutil.copytree(site.state, folder / "image")
    return site


def restore_image(site: FailingDiskSite) -> None:
    shutil.rmtree(site.state)
    shutil.copytree(site.state.with_name("image"), site.state)


def test_boots_with_an_overlay_and_the_same_time_repeat_no_number(tmp_path: Path) -> None:
    async def main() -> None:
        site = await site_with_image(tmp_path)
        site.environment_class = OverlayEnvironment
        for _ in range(3):
            broker = site.networks.pop(BROKER_PORT)
            async with site.after_start():  # leaves a backlog for a restart within the same boot
                pass
            site.networks[BROKER_PORT] = broker
            async with site.after_start():
                pass
            status = site.subscriber.statuses[-1]
            assert status["delivered"] > status["committed"] == [status["epoch"], 0]
            assert status["delivered"][1] < UNSTORED_SEQ_MIN  # collectors would take a backlog for live
            restore_image(site)
        site.environment_class = SiteEnvironment
        async with site.after_start():
            pass
        assert not site.missing_counts()
        assert not site.subscriber.deduplicator.gaps(GATEWAY)

    run(main())


def test_status_of_a_busy_sender_in_memory_confirms_values_unless_it_has_a_backlog(tmp_path: Path) -> None:
    async def main() -> None:
        site = FailingDiskSite(tmp_path)
        site.environment_class = OverlayEnvironment
        file = site.config / "gateway.yaml"
        text = file.read_text().replace("slow: 1s", "slow: 100ms")
        file.write_text(text.replace('"3.1.1"', '"3.1.1", status_every: 10s'))
        statuses = site.subscriber.statuses
        site.networks[BROKER_PORT] = slow = Network(
            lambda wire, data: asyncio.get_running_loop().call_later(
                0.3, site.subscriber._on_data, wire, data
            )
        )

        def confirms() -> bool:
            return bool(statuses[-1]["delivered"] >= statuses[-1]["committed"])

        async with site.running():
            await asyncio.sleep(25)
            assert confirms()
            del site.networks[BROKER_PORT]
            slow.wire.reset()
            await asyncio.sleep(2)
            site.networks[BROKER_PORT] = slow
            statuses.clear()
            for _ in range(300):
                await asyncio.sleep(0.1)
                if statuses:
                    break
            assert not confirms()
            await asyncio.sleep(11)
            assert confirms()

    run(main())


def test_restored_image_repeats_no_epoch_if_the_clock_is_right(tmp_path: Path) -> None:
    async def main() -> None:
        site = await site_with_image(tmp_path)
        for _ in range(2):
            async with site.running():
                await asyncio.sleep(5.5)
            restore_image(site)
        assert not site.missing_counts()

    run(main())


@pytest.mark.parametrize("clock", ["unset", "saved at the last stop", "behind the image's epoch"])
def test_boots_from_one_image_repeat_no_epoch_although_the_clock_repeats(tmp_path: Path, clock: str) -> None:
    async def main() -> None:
        site = await site_with_image(tmp_path)
        image_ns = site.clock.wall_ns()
        site.clock.synchronised = clock == "behind the image's epoch"
        for boot in ("first", "second", "third"):
            site.environment_class = type("Boot", (SiteEnvironment,), {"boot_id": lambda _, id_=boot: id_})
            site.clock.set_wall_ns(image_ns + (20 if clock == "saved at the last stop" else -1000) * 10**9)
            async with site.running() as gateway:
                await asyncio.sleep(3.5)
                epoch = gateway._store.epoch
            async with site.running() as gateway:  # a restart uses up no more epochs than seconds
                await asyncio.sleep(3.5)
                assert 0 < gateway._store.epoch - epoch < 10
            restore_image(site)
        assert not site.missing_counts()

    run(main())


def test_restart_after_a_month_is_not_taken_for_a_restore() -> None:
    first_s, month_s = 1_800_000_000, 30 * 86_400
    starts = {first_s: 0, first_s + month_s: month_s, first_s + 2 * month_s + EPOCHS_SPARE: 2 * month_s}
    runs = {
        epoch: Run(epoch, (first_s + s) * 10**9, (first_s + s + 9) * 10**9) for epoch, s in starts.items()
    }
    assert [gap.why for gap in downtime_gaps(runs)] == [GapReason.OFF, GapReason.RESTORED]


@pytest.mark.parametrize("state", ["continued", "damaged", "old image"])
def test_restore_keeps_only_a_state_that_had_the_run_of_the_backup(tmp_path: Path, state: str) -> None:
    file = tmp_path / "gw.backup"

    async def main() -> None:
        site = await site_with_image(tmp_path)

        async def run_later() -> None:
            await asyncio.sleep(60)
            async with site.running():
                await asyncio.sleep(2.5)

        await run_later()
        save(file, config=site.config, state=site.state, with_secrets=False, version="0.6.0")
        if state == "old image":
            restore_image(site)
        await run_later()
        await run_later()

    run(main())
    if state == "damaged":
        (tmp_path / "state/journal" / SKIPPED_EPOCHS).write_text("damaged")
    plan = restore(file, config=tmp_path / "config", state=tmp_path / "state", force=True).plan
    assert ("journal" in plan.untouched) == (state != "old image")
    assert any("is corrupt" in warning for warning in plan.warnings) == (state == "damaged")


def test_a_later_backup_replaces_the_data_of_an_earlier_one(tmp_path: Path) -> None:
    files = [tmp_path / "earlier.backup", tmp_path / "later.backup"]

    async def main() -> None:
        site = FailingDiskSite(tmp_path)
        for file in files:
            async with site.running():
                await asyncio.sleep(2.5)
            save(file, config=site.config, state=site.state, with_secrets=False, version="0.6.0")
            await asyncio.sleep(60)

    run(main())
    shutil.rmtree(tmp_path / "state")
    plans = [
        restore(file, config=tmp_path / "config", state=tmp_path / "state", force=True).plan
        for file in (*files, *files)
    ]
    assert [plan.is_continued for plan in plans] == [False, False, True, True]
    assert not [warning for plan in plans for warning in plan.warnings]


@pytest.mark.parametrize("has_new_segment", [True, False])
def test_restore_warns_on_a_snapshot_of_the_same_run(tmp_path: Path, *, has_new_segment: bool) -> None:
    file = tmp_path / "gw.backup"

    async def main() -> None:
        site = FailingDiskSite(tmp_path)
        async with site.running() as gateway:
            await asyncio.sleep(2.5)
            shutil.copytree(site.state, tmp_path / "image")
            if has_new_segment:
                gateway._store.journal.seal(Priority.NORMAL)
            await asyncio.sleep(2.5)
            save(file, config=site.config, state=site.state, with_secrets=False, version="0.6.0")
        restore_image(site)
        await asyncio.sleep(60)
        async with site.running():
            await asyncio.sleep(2.5)

    run(main())
    plan = restore(file, config=tmp_path / "config", state=tmp_path / "state", force=True).plan
    assert any("never had the backup's journal/normal/" in warning for warning in plan.warnings)
