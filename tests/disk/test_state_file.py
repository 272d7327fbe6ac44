"""No failed write of a state file counts as saved, and a retry writes only the latest content."""

import asyncio
import errno

import pytest

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_file import StateFile, as_json
from gateway.disk.unsaved_files import UnsavedFiles
from tests.disk.small import SmallDisk
from tests.runtime.history_plant import A, device, play


class Rig:
    def __init__(self, folder):
        self.disk, self.unsaved = SmallDisk(), UnsavedFiles()
        self.stored = AtomicFile(self.disk, folder / "new" / "number")
        self.file = self.new_owner()

    def new_owner(self):
        with self.unsaved.collecting():
            return StateFile(self.stored, as_json(int), consequence="it is lost", empty=0)

    def fail_to_save(self, value):
        self.disk.is_full = True
        assert not self.file.save(value)
        self.disk.is_full = False

    def after_retry(self):
        self.unsaved.maintain(lambda _name, work: asyncio.run(work), asyncio.to_thread)
        assert not self.unsaved.has_findings
        return self.stored.read()


@pytest.fixture
def rig(tmp_path):
    return Rig(tmp_path)


def test_only_content_that_is_on_disk_is_skipped(rig):
    assert rig.file.save(0)
    assert rig.file.load() is None
    assert rig.file.save(1)
    rig.disk.is_full = True
    assert rig.file.save(1)
    rig.file.path.unlink()
    assert not rig.file.save(1)
    assert not rig.file.save(1)


def test_content_whose_name_is_not_durable_is_unsaved(rig):
    def fail(_directory):
        raise OSError(errno.EIO, "Input/output error")

    rig.file.save(1)
    rig.disk.sync_directory = fail
    assert not rig.file.save(2)
    assert rig.stored.read() == b"2"
    assert not rig.file.save(2)


def test_the_next_owner_continues_from_unsaved_content(rig):
    rig.fail_to_save(1)
    successor = rig.new_owner()
    assert successor.save(successor.load() + 1)
    assert rig.after_retry() == b"2"


def test_content_that_is_staged_during_a_retry_is_kept(rig):
    rig.fail_to_save(1)
    rig.disk.on_sync = lambda: rig.file.stage(2)
    assert rig.after_retry() == b"1"
    rig.unsaved.close()
    assert rig.stored.read() == b"2"


def test_a_write_that_raised_is_never_retried(rig):
    rig.fail_to_save(1)
    rig.disk.is_full = True
    with pytest.raises(StorageError):
        rig.file.save_or_raise(2)
    rig.disk.is_full = False
    assert rig.after_retry() == b"1"
    rig.fail_to_save(3)
    rig.file.save_or_raise(4)
    assert rig.after_retry() == b"4"


def test_a_retry_that_was_due_does_not_recreate_a_deleted_file(rig):
    rig.fail_to_save(1)
    retries = []
    rig.unsaved.maintain(lambda _name, work: retries.append(work), asyncio.to_thread)
    rig.unsaved.discard(rig.file.path)
    asyncio.run(retries.pop())
    assert rig.after_retry() is None


def test_a_file_that_a_reload_adds_is_saved_at_the_stop(tmp_path):
    async def story(plant):
        await plant.use(plc=device(a=A))
        obstacle = plant.state / "mqtt-sessions"
        obstacle.touch()
        plant.configure(
            "{version: 1, gateway: {name: gw}, links: {sensors: {driver: mqtt, url: 'mqtt://127.0.0.1'}},"
            " devices: {room: {link: sensors, topic: room, tags: {t: {at: t, type: float}}}}}"
        )
        plant.hung_threads.add("state-files")
        assert not await plant.reload()
        await asyncio.sleep(2)
        obstacle.unlink()
        assert await plant.stop() == 0
        assert (obstacle / "sensors.json").exists()

    play(tmp_path, story)
