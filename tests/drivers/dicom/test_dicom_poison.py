"""A single bad object does not stop a DICOM source, its query index, its worklist or a destination."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace

import pydicom.data
import pytest
from pydicom.dataset import Dataset
from pydicom.uid import ImplicitVRLittleEndian

from drivers.dicom.child import worklist as worklist_module
from drivers.dicom.child.endpoint import handle_request
from drivers.dicom.config import DicomDestination as DestinationModel
from drivers.dicom.config import DicomSource as SourceModel
from drivers.dicom.destination import DicomDestination
from drivers.dicom.index import ObjectIndex
from drivers.dicom.index_updater import IndexUpdater
from drivers.dicom.receiver import DicomReceiver
from drivers.dicom.worklist.attributes import STATE
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.contracts.document_transport import ArchivedDocument, OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.health.components import ComponentState
from gateway.core.poison import PoisonInputError
from gateway.features.documents.components import source_components
from tests.support.timeouts import scaled_timeout

IMAGE = Path(pydicom.data.__file__).parent / "test_files/CT_small.dcm"


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(scaled_timeout(30)):
        while not condition():  # noqa: ASYNC110 - there is no event for it
            await asyncio.sleep(0.01)


@asynccontextmanager
async def running(work) -> AsyncIterator[None]:
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)


def test_c_store_gets_a700_while_no_file_can_be_created(tmp_path: Path) -> None:
    from drivers.dicom.child.waiting import WaitingAE

    image, stored = pydicom.dcmread(IMAGE), []

    async def accept(chunks, **_options: object) -> None:
        stored.append(b"".join(chunks))

    def store(port: int) -> int:
        modality = WaitingAE()
        modality.add_requested_context(image.SOPClassUID, image.file_meta.TransferSyntaxUID)
        association = modality.associate("127.0.0.1", port)
        status = association.send_c_store(image).Status
        association.release()
        return status

    async def main() -> None:
        receiver = DicomReceiver(SourceModel.model_validate({"driver": "dicom", "listen": "127.0.0.1:0"}))
        receiver.set_state_dir(tmp_path)
        async with running(receiver.run(SimpleNamespace(accept=accept))):
            await until(lambda: receiver.bound)
            folder = tmp_path / "dicom" / "0"
            folder.rmdir()
            assert await asyncio.to_thread(store, receiver.bound[1]) == 0xA700
            await until(lambda: receiver.last_error)
            assert receiver.last_error == f"{folder}: No such file or directory"
            folder.mkdir()
            assert await asyncio.to_thread(store, receiver.bound[1]) == 0
            assert (receiver.last_error, len(stored)) == ("", 1)
        # wait for the child process to exit
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
        receiver.close()

    asyncio.run(main())


def test_a_crash_of_the_process_counts_against_the_object(tmp_path: Path) -> None:
    data = IMAGE.read_bytes()
    image = OutgoingDocument(
        id="1-1", document=Document.of("dicom", data), label="", file_name="", may_be_repeated=False,
        chunks=lambda: iter([data]),
    )  # fmt: skip

    async def main(archive: socket.socket) -> None:
        keys = {"driver": "dicom", "host": f"127.0.0.1:{archive.getsockname()[1]}", "title": "ARCHIVE"}
        destination = DicomDestination(DestinationModel.model_validate(keys))
        destination.set_state_dir(tmp_path)
        sending = asyncio.create_task(destination.send(image))
        async with asyncio.timeout(scaled_timeout(30)):
            connection, _ = await asyncio.get_running_loop().sock_accept(archive)
        with connection, pytest.raises(PoisonInputError, match="crashed"):  # noqa: PT012 - both steps cause it
            destination._process._host._process.kill()
            await sending
        destination.close()
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})

    with socket.create_server(("127.0.0.1", 0)) as archive:
        archive.setblocking(False)
        asyncio.run(main(archive))


@pytest.mark.parametrize(
    ("error", "is_poison"), [(MemoryError(), True), (OSError("no tag"), True), (OSError(28, "full"), False)]
)
def test_the_process_reports_whether_the_object_is_at_fault(error: Exception, is_poison: bool) -> None:
    def work(_message: object) -> dict[str, object]:
        raise error

    responses: list[dict[str, object]] = []
    handle_request(SimpleNamespace(notify=responses.append), work, {"number": 1})
    assert ("poison" in responses[0]) == is_poison


def test_an_object_that_cannot_be_indexed_is_skipped(tmp_path: Path) -> None:
    uids = {"1/1": "1.1", "1/2": "\ud800", "1/3": "1.3"}

    def archived(*, after: str) -> Iterator[ArchivedDocument]:
        return (
            ArchivedDocument(id=id_, fields={"SOPInstanceUID": uids[id_], "SeriesInstanceUID": "1"})
            for id_ in uids
            if id_ > after
        )

    async def main() -> None:
        thread = DetachedWorker("test")
        indexer = IndexUpdater(thread)
        async with running(indexer.run(tmp_path / "index", SimpleNamespace(read_archive=archived))):
            await until(lambda: indexer.component("ct").progress >= 3 and not thread.waiting)
        thread.close()
        component = indexer.component("ct")
        assert component.state is ComponentState.DEGRADED
        assert "document 1/2" in component.reason

    asyncio.run(main())
    index = ObjectIndex(tmp_path / "index")
    assert [item.document for item in index.queries.select("IMAGE", {}).objects] == ["1/1", "1/3"]
    index.close()


@pytest.mark.parametrize(("ids", "statuses"), [([7, "good"], [0xFF00]), ([7], [0xC000])])
@pytest.mark.filterwarnings("ignore")
def test_unencodable_worklist_entry_does_not_hide_others(
    ids: list[object], statuses: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worklist_module, "caller_of", lambda _event: "CT")
    messages: list[dict[str, object]] = []
    search = worklist_module.WorklistSearch(
        SimpleNamespace(
            entries=lambda: [{STATE: "SCHEDULED", "PatientID": patient_id} for patient_id in ids]
        ),
        SimpleNamespace(may_use_worklist=lambda _caller: True),
        SimpleNamespace(notify=messages.append),
    )
    query = Dataset()
    query.PatientID = ""
    context = SimpleNamespace(transfer_syntax=ImplicitVRLittleEndian)
    responses = search.find(SimpleNamespace(identifier=query, is_cancelled=False, context=context))
    assert [status for status, _ in responses] == statuses
    receiver = DicomReceiver(SourceModel.model_validate({"driver": "dicom", "listen": "127.0.0.1:0"}))

    def warnings_after(message: dict[str, object]) -> tuple[str, ...]:
        asyncio.run(receiver._handle(message, SimpleNamespace()))
        (source,) = source_components("modalities", receiver, handled=0, task="t")
        return source.warnings

    (warning,) = warnings_after(messages[-1])
    assert warning.startswith("the last worklist response to CT omitted 1 entry: processing it raised ")
    ids = ["good"]
    list(search.find(SimpleNamespace(identifier=query, is_cancelled=False, context=context)))
    assert warnings_after({**messages[-1], "by": "MR"}) == (warning,)
    assert warnings_after(messages[-1]) == ()
