"""Every owner of a state file gets a full disk, a read-only disk, a damaged file and a newer version."""

import asyncio
import os
import re
from pathlib import Path

import pytest

from gateway.core.errors import GatewayError, StorageError
from gateway.core.formats import STATE_FORMATS
from gateway.disk.atomic_file import UNFINISHED, AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.format_marks import NewerFormatError, check_part, mark_of
from gateway.disk.unsaved_files import UnsavedFiles
from tests.disk.failing_writes import ERRNOS, fail_writes
from tests.disk.other_writers import OTHER_WRITERS
from tests.disk.small import SmallDisk
from tests.disk.state_owners import OWNERS, SITE
from tests.runtime.history_plant import Plc
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.source_files import sources
from tests.support.virtual_time import run

ENTRIES = {entry for item in STATE_FORMATS.values() for entry in item.entries}
WRITES = re.compile(
    r"(AtomicFile|PlainFile|NumberFile|SlotFile|MarkerFiles)\b(?!`)"
    r"|\b(replace_files?|replacing|write_(durably|atomic|private|bytes|text)|open_database|os\.replace)\("
    r'|filesystem\.create\(|open\(.*"[wxa]b?"'
)


class Broker(asyncio.Protocol):
    """Accepts an MQTT 3.1.1 connection."""

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        if data[0] == 0x10:
            self.transport.write(b"\x20\x02\0\0")


class InGateway:
    """Runs an owner in a simulated gateway."""

    def __init__(self, folder):
        self.machine = Machine(1, folder)

    async def start(self):
        await asyncio.get_running_loop().create_server(Plc, HOST, 5020)
        await asyncio.get_running_loop().create_server(Broker, HOST, 1883)
        self.machine.configure(SITE)
        await self.machine.start()

    async def health_later(self):
        await asyncio.sleep(3)
        return str((await self.machine.request("GET", "/v1/status")).json()["health"])

    async def stop(self):
        if self.machine.is_running:
            assert await self.machine.stop() == 0


class Alone:
    """Runs an owner by itself, and serves as its ports."""

    def __init__(self, folder, owner):
        self.filesystem, self.state, self.path = SmallDisk(), folder / "state", folder / "state" / owner.path
        self._use, self._unsaved, self._tasks = owner.use, UnsavedFiles(), []
        self._guard, self.job_error = owner.guard, ""

    def submit(self, work, *, done, failed):
        try:
            result = work()
        except StorageError as error:
            self.job_error = str(error)
            failed(error)
        else:
            self.job_error = ""
            done(result)

    async def run_in_thread(self, work):
        return work()

    def launch(self, _name, work):
        self._tasks.append(asyncio.create_task(work))

    async def start(self):
        if self._guard:
            check_part(self.state, self._guard)
        with LoopEnvironment(filesystem=self.filesystem).as_current(), self._unsaved.collecting():
            await self._use(self)

    async def health_later(self):
        for _ in range(3):
            self._unsaved.maintain(self.launch, self.run_in_thread)
            await asyncio.gather(*self._tasks)
        return "\n".join(self._unsaved.health().warnings)

    async def stop(self):
        self._unsaved.close()


def is_retried(owner):
    return owner.also_retries or not owner.raises


async def check_failed_write(rig, owner, path, number, caplog):
    cause = f"{path}: cannot be written: {os.strerror(number)}"
    with pytest.MonkeyPatch.context() as patch:
        fail_writes(patch, path, number)
        if owner.raises:
            named = re.escape(owner.named.format(path=path))
            with pytest.raises(GatewayError, match=f"{named}: .*{os.strerror(number)}"):
                await rig.start()
        else:
            await rig.start()
        if is_retried(owner):
            assert f"{cause}; until it is saved, " in await rig.health_later()
            assert [record.name for record in caplog.records].count("gateway.state") == 1
            assert not path.with_name(path.name + UNFINISHED).exists()
    assert cause not in await rig.health_later()
    if not is_retried(owner):
        assert not path.exists()
        await rig.start()
    is_checksummed = re.match(rb"[0-9a-f]{8}\n", path.read_bytes())
    assert AtomicFile(RealFileSystem(), path).read() is not None if is_checksummed else path.read_bytes()


async def reports_of(rig, caplog):
    """Start an owner, and return what it raises, logs or shows in health."""
    try:
        await rig.start()
    except GatewayError as error:
        if isinstance(rig, InGateway) and not isinstance(error, NewerFormatError):
            raise  # damage must not stop a gateway
        report = str(error)
    else:
        report = await rig.health_later()
    return report + "".join(str(vars(record)) for record in caplog.records)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("owner", "fault"),
    [  # in CI, the owners take turns with the two failures of a write
        pytest.param(
            owner, fault, id=f"{owner.path}-{fault}", marks=[pytest.mark.long] * (fault == [*ERRNOS][n % 2])
        )
        for n, owner in enumerate(OWNERS)
        for fault in (*ERRNOS, "damaged", "newer")
    ],
)
def test_an_owner_survives_its_disk(tmp_path, caplog, owner, fault):
    state = tmp_path / "state"
    path = state / owner.path
    path.parent.mkdir(parents=True)

    async def main():
        rig = Alone(tmp_path, owner) if owner.use else InGateway(tmp_path)
        try:
            if fault in ERRNOS:
                await check_failed_write(rig, owner, path, ERRNOS[fault], caplog)
            elif fault == "damaged":
                path.write_bytes(b"damaged")
                reports = await reports_of(rig, caplog)
                assert owner.damage.format(path=path) in reports if owner.damage else str(path) not in reports
            else:
                path.write_bytes(b"newer")
                entry = owner.path if path.name in ENTRIES else f"{Path(owner.path).parts[0]}/"
                mark_of(state, entry).write_text("2")
                assert "found format version 2, expected at most 1" in await reports_of(rig, caplog)
        finally:
            await rig.stop()

    (asyncio.run if owner.use else run)(main())
    if fault == "newer":
        assert path.read_bytes() == b"newer"


@pytest.mark.slow
def test_every_owner_is_listed():
    created = [
        name for name, text in sources().items() for _ in re.findall(r"(?<!class )\bStateFile\(", text)
    ]
    assert sorted(created) == sorted(owner.module for owner in OWNERS if is_retried(owner))
    writers = {name for name, text in sources().items() if WRITES.search(text)}
    others = writers - {owner.module for owner in OWNERS}
    listed = tuple(name for names in OTHER_WRITERS.values() for name in names)
    unlisted = [name for name in others if not name.startswith(listed)]
    assert not unlisted, "use `StateFile`, and add the owner to tests/disk/state_owners.py"
    assert not [entry for entry in listed if not any(name.startswith(entry) for name in others)]
