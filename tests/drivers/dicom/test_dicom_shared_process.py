"""Sources and destinations share one DICOM process without affecting each other."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import resource
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from types import SimpleNamespace

import pydicom
import pytest
from pynetdicom import AE, evt
from pynetdicom.association import Association

from drivers.dicom import host
from drivers.dicom.child.waiting import WaitingAE, WaitingSocket
from drivers.dicom.config import DicomDestination as DestinationModel
from drivers.dicom.config import DicomSource as SourceModel
from drivers.dicom.destination import DicomDestination
from drivers.dicom.process import DicomProcess, Placement
from drivers.dicom.receiver import DicomReceiver
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from gateway.core.poison import PoisonInputError
from tests.drivers.dicom.sample_image import IMAGE
from tests.support.timeouts import scaled_timeout

DATA, DATA_SET = IMAGE.read_bytes(), pydicom.dcmread(IMAGE)
DOCUMENT = OutgoingDocument(
    id="1-1", document=Document.of("dicom", DATA), label="", file_name="", may_be_repeated=False,
    chunks=lambda: iter([DATA]),
)  # fmt: skip


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(scaled_timeout(30)):
        while not condition():  # noqa: ASYNC110 - there is no event for it
            await asyncio.sleep(0.01)


def pid_of(endpoint: DicomDestination | DicomReceiver) -> int:
    return endpoint._process._host._process.pid


def descriptors(pid: int) -> list[str]:
    targets = []
    for path in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):  # closed meanwhile
            targets.append(str(path.readlink()))
    return targets


def sockets_and_files(pid: int) -> set[str]:
    return {target for target in descriptors(pid) if not target.startswith("anon_inode")}


def has_numpy(pid: int) -> bool:
    return "numpy" in Path(f"/proc/{pid}/maps").read_text()


class Archive:
    """An archive that can delay its responses, and a destination that sends to it."""

    def __init__(self, state: Path) -> None:
        self.received = 0
        self.may_respond = threading.Event()
        self.may_respond.set()
        self.ae = AE()
        self.ae.add_supported_context(DATA_SET.SOPClassUID)
        server = self.ae.start_server(
            ("127.0.0.1", 0), block=False, evt_handlers=[(evt.EVT_C_STORE, self._store)]
        )
        self.destination = make_destination(state, server.server_address[1])

    def _store(self, _event: evt.Event) -> int:
        self.received += 1
        self.may_respond.wait()
        return 0

    async def start_sending(self) -> asyncio.Task[str | None]:
        """Return once the object has arrived. The archive does not respond to it."""
        self.may_respond.clear()
        before, task = self.received, asyncio.create_task(self.destination.send(DOCUMENT))
        await until(lambda: self.received > before)
        return task


def make_destination(state: Path, port: int) -> DicomDestination:
    keys = {"driver": "dicom", "host": f"127.0.0.1:{port}", "title": "ARCHIVE", "timeout": "10m"}
    destination = DicomDestination(DestinationModel.model_validate(keys))
    destination.set_state_dir(state)
    return destination


class Source:
    """A running source that records the files in its folder for each object that it accepts."""

    def __init__(self, state: Path) -> None:
        self.files: list[int] = []
        self.receiver = DicomReceiver(
            SourceModel.model_validate({"driver": "dicom", "listen": "127.0.0.1:0"})
        )
        self.receiver.set_state_dir(state)
        self.task = asyncio.create_task(self.receiver.run(SimpleNamespace(accept=self._accept)))

    async def _accept(self, _chunks: object, **_options: object) -> None:
        self.files.append(len(list(self.receiver._folder.iterdir())))

    async def associate(self) -> Association:
        await until(lambda: self.receiver.bound)
        modality = WaitingAE()
        modality.acse_timeout = scaled_timeout(60)
        modality.add_requested_context(DATA_SET.SOPClassUID, DATA_SET.file_meta.TransferSyntaxUID)
        return await asyncio.to_thread(modality.associate, *self.receiver.bound)

    async def store(self) -> int:
        association = await self.associate()
        status = await asyncio.to_thread(association.send_c_store, DATA_SET)
        await asyncio.to_thread(association.release)
        return status.Status


@contextlib.asynccontextmanager
async def site(
    state: Path, *, sources: int, archives: int
) -> AsyncIterator[tuple[list[Source], list[Archive]]]:
    listening = [Source(state / str(number)) for number in range(sources)]
    storing = [Archive(state) for _ in range(archives)]
    try:
        async with asyncio.timeout(scaled_timeout(120)):
            yield listening, storing
    finally:
        for source in listening:
            source.task.cancel()
        for archive in storing:
            archive.may_respond.set()
            archive.destination.close()
        await asyncio.gather(*(asyncio.to_thread(archive.ae.shutdown) for archive in storing))
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:  # until the processes have exited
            await asyncio.gather(*tasks, return_exceptions=True)
        for source in listening:
            source.receiver.close()


def test_endpoints_share_a_process_and_stop_separately(tmp_path: Path) -> None:
    async def main(silent: socket.socket) -> None:
        loop = asyncio.get_running_loop()
        async with site(tmp_path, sources=2, archives=1) as ((first, second), (archive,)):
            kept = await first.associate()
            pid = pid_of(first.receiver)
            pending = await archive.start_sending()
            before = sockets_and_files(pid)

            dead = make_destination(tmp_path, silent.getsockname()[1])
            blocked = asyncio.create_task(dead.send(DOCUMENT))
            connection, _ = await loop.sock_accept(silent)
            assert await second.store() == 0
            assert (await asyncio.to_thread(kept.send_c_store, DATA_SET)).Status == 0
            assert first.files == second.files == [1]  # each source has its own folder
            assert {pid_of(second.receiver), pid_of(archive.destination), pid_of(dead)} == {pid}
            assert not has_numpy(pid)

            # A modality stops in the middle of an object, and then a reload removes two endpoints.
            dropped = await second.associate()
            dropped.dul.socket.send = first_pdus(dropped.dul.socket.send, 2)
            dropped.acceptor.primitive.maximum_length_received = 4096
            unfinished = asyncio.create_task(asyncio.to_thread(dropped.send_c_store, DATA_SET))
            await until(lambda: list(second.receiver._folder.iterdir()))
            second.task.cancel()
            dead.close()
            with connection:
                while await loop.sock_recv(connection, 4096):
                    """Read the association request, until the destination disconnects."""
            with pytest.raises(LinkError):
                await blocked
            assert "Status" not in await unfinished
            await until(lambda: sockets_and_files(pid) == before)
            assert list(second.receiver._folder.iterdir())  # a successor may be using the folder

            archive.may_respond.set()
            assert await pending is None
            assert (await asyncio.to_thread(kept.send_c_store, DATA_SET)).Status == 0
            await asyncio.to_thread(kept.release)
        assert not Path(f"/proc/{pid}").exists()  # noqa: ASYNC240 - not a disk

    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.setblocking(False)
        asyncio.run(main(silent))


def first_pdus(send: Callable[[bytes], None], count: int) -> Callable[[bytes], None]:
    """Return a function that sends `count` PDUs and discards the rest."""
    left = iter(range(count))
    return lambda pdu: None if next(left, None) is None else send(pdu)


@pytest.mark.integration
def test_a_crash_counts_only_against_the_object_that_repeats_it(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with site(tmp_path, sources=1, archives=3) as ((source,), (guilty, innocent, idle)):
            assert await source.store() == 0
            assert await idle.destination.send(DOCUMENT) is None
            sending = [await guilty.start_sending(), await innocent.start_sending()]
            os.kill(pid_of(guilty.destination), signal.SIGKILL)
            for task in sending:
                with pytest.raises(LinkError, match=r"unexpected exit \(shared"):
                    await task
            reports = [record.next_process for record in caplog.records if hasattr(record, "next_process")]
            assert sorted(reports) == ["separate", "separate", "separate", "shared"]
            assert "the DICOM process ended" in source.receiver.warnings()[0]

            poisoned, good, status = await asyncio.gather(
                guilty.start_sending(), innocent.start_sending(), source.store()
            )
            assert (status, source.receiver.warnings()) == (0, ())
            os.kill(pid_of(guilty.destination), signal.SIGKILL)
            with pytest.raises(PoisonInputError, match="crashed"):
                await poisoned
            innocent.may_respond.set()
            assert await good is None
            assert source.receiver.warnings() == ()

    asyncio.run(main())


@pytest.mark.integration
def test_a_hung_process_is_replaced_but_a_slow_archive_is_no_hang(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host, "PING_S", 0.01)
    monkeypatch.setattr(host, "HANG_PINGS", 100_000)

    async def main() -> None:
        async with site(tmp_path, sources=0, archives=2) as (_, (slow, other)):
            sending = await slow.start_sending()
            process = slow.destination._process._host
            await until(lambda: process._has_responded)
            assert not sending.done()
            os.kill(pid_of(slow.destination), signal.SIGSTOP)
            starting = asyncio.create_task(other.destination.send(DOCUMENT))
            await until(lambda: len(process._endpoints) == 2)
            monkeypatch.setattr(host, "HANG_PINGS", 2)
            for task in (sending, starting):
                with pytest.raises(LinkError, match="did not respond"):
                    await task
            monkeypatch.setattr(host, "HANG_PINGS", 100_000)
            assert await other.destination.send(DOCUMENT) is None

    asyncio.run(main())


def test_an_endpoint_that_cannot_start_leaves_the_others_running(tmp_path: Path) -> None:
    async def main() -> None:
        async with site(tmp_path, sources=0, archives=1) as (_, (archive,)):
            sending = await archive.start_sending()
            with pytest.raises(LinkError, match=r"cannot start the DICOM process: .*KeyError"):
                await DicomProcess({"role": "send"}, asyncio.sleep, Placement("broken")).start()
            archive.may_respond.set()
            assert await sending is None

    asyncio.run(main())


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_NOFILE)[0] <= 1100, reason="needs more open files")
def test_descriptors_above_1023_can_be_read() -> None:
    near, far = socket.socketpair()
    with near, far:
        caller = socket.socket(fileno=fcntl.fcntl(near, fcntl.F_DUPFD, 1024))
        connection = WaitingSocket(Association(WaitingAE(), "acceptor"), client_socket=caller)
        far.send(b"x")
        assert connection.ready
        connection.end()


FAILING_THREAD = """
import threading
from drivers.dicom.child import __main__ as child

def fail_in_thread():
    thread = threading.Thread(target=lambda: int("Doe^Jane"))
    thread.start()
    thread.join()
    raise SystemExit

child.configure_libraries = fail_in_thread
child.main()
"""


def test_an_exception_in_a_thread_is_reported_without_patient_data() -> None:
    near, far = socket.socketpair()
    with near, far:
        result = subprocess.run(
            [sys.executable, "-c", FAILING_THREAD],
            stdin=far.fileno(),
            capture_output=True,
            text=True,
            timeout=scaled_timeout(60),
            check=True,
        )
    assert result.stderr == "DICOM process: ValueError at <string>:6\n"
