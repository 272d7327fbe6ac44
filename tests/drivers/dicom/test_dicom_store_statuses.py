"""Tests for the outcome of sending an object, depending on the archive's response status."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest
from pydicom.filereader import read_file_meta_info
from pynetdicom import AE, evt

from drivers.dicom.config import DicomDestination as Model
from drivers.dicom.destination import DicomDestination
from drivers.dicom.out_of_resources import POSTPONED_MAX, Action, OutOfResources
from gateway.core.contracts.document_transport import ConfirmationFollows, OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from tests.drivers.dicom.sample_image import IMAGE

pytestmark = pytest.mark.slow

OVERTAKEN = ["waits", "waits", "postponed", "stored", "postponed", "stored", "refused"]
OUTAGE = ["waits", "waits", *["postponed"] * 4]
EXPECTED = {
    0xA700: "again",
    0xA7FF: "again",
    0x0000: "taken",
    0x0213: "again",  # PS3.7, annex C: resource limitation
    0xB000: "taken",  # PS3.4, B.2.3: stored with a warning
    0xB006: "taken",
    0xB007: "taken",
    0xBFFF: "taken",
    0xA900: "refused",
    0xC000: "refused",
    0xCFFF: "refused",
    0x0122: "refused",
    0x0124: "refused",
}


def test_success_and_warnings_complete_a_transfer_and_a7xx_is_retried(tmp_path: Path) -> None:
    statuses = iter(EXPECTED)
    archive = AE(ae_title="ARCHIVE")
    archive.add_supported_context(read_file_meta_info(IMAGE).MediaStorageSOPClassUID)
    handlers = [(evt.EVT_C_STORE, lambda _event: next(statuses))]
    server = archive.start_server(("127.0.0.1", 0), block=False, evt_handlers=handlers)
    port = server.socket.getsockname()[1]
    data = IMAGE.read_bytes()
    image = OutgoingDocument(
        id="1-1", document=Document.of("dicom", data), label="", file_name="", may_be_repeated=False,
        chunks=lambda: iter([data]),
    )  # fmt: skip

    async def send_all() -> dict[int, str]:
        keys = {"driver": "dicom", "host": f"127.0.0.1:{port}", "title": "ARCHIVE"}
        destination, outcomes = DicomDestination(Model.model_validate(keys)), {}
        destination.set_state_dir(tmp_path)
        for status in EXPECTED:
            try:
                rejection = await destination.send(image)
                outcomes[status] = "taken" if rejection is None else f"refused: {rejection}"
            except LinkError as error:
                outcomes[status] = f"again: {error}"
        destination.close()
        # wait for the child process to exit
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
        return outcomes

    try:
        outcomes = asyncio.run(send_all())
    finally:
        server.shutdown()
    assert {status: text.partition(":")[0] for status, text in outcomes.items()} == EXPECTED
    for status, text in outcomes.items():
        assert text == "taken" or f"{status:04X}" in text


@pytest.mark.parametrize(
    ("failure", "reason", "ids", "expected"),
    [
        (0xA700, "A700", "aaabaca", OVERTAKEN),
        pytest.param(0x0213, "0213", "aaabaca", OVERTAKEN, marks=pytest.mark.integration),
        pytest.param(
            "abort",
            "was lost",
            "aaaaadddddd",
            [*["waits"] * 4, "refused", *OUTAGE],
            marks=pytest.mark.integration,
        ),
        pytest.param(
            "hang", "within 2 s", "aaaaaabaca", [*OUTAGE, *OVERTAKEN[3:]], marks=pytest.mark.integration
        ),
    ],
)
def test_object_is_rejected_only_if_others_succeed(
    tmp_path: Path, failure: int | str, reason: str, ids: str, expected: list[str]
) -> None:
    current, over = [""], threading.Event()

    def store(event: evt.Event) -> int:
        if current[0] in "bc":
            return 0
        if failure == "abort":
            event.assoc.abort()
        elif failure == "hang":
            over.wait()
        return failure if isinstance(failure, int) else 0

    archive = AE(ae_title="ARCHIVE")
    archive.add_supported_context(read_file_meta_info(IMAGE).MediaStorageSOPClassUID)
    sockets = []  # pynetdicom does not close one that its peer has reset
    handlers = [
        (evt.EVT_C_STORE, store),
        (evt.EVT_CONN_OPEN, lambda event: sockets.append(event.assoc.dul.socket.socket)),
    ]
    archive.maximum_associations = 20
    server = archive.start_server(("127.0.0.1", 0), block=False, evt_handlers=handlers)
    data = IMAGE.read_bytes()

    async def send_all(ids: str, policy: str) -> list[str]:
        host = f"127.0.0.1:{server.socket.getsockname()[1]}"
        model = Model.model_validate(
            {"driver": "dicom", "host": host, "title": "ARCHIVE", "refused": policy}
            | ({"timeout": "2s"} if failure == "hang" else {})
        )
        destination, outcomes = DicomDestination(model), []
        destination.set_state_dir(tmp_path)
        for id_ in ids:
            current[0] = id_
            image = OutgoingDocument(
                id=id_, document=Document.of("dicom", data), label="", file_name="", may_be_repeated=False,
                chunks=lambda: iter([data]),
            )  # fmt: skip
            try:
                outcomes.append("refused" if await destination.send(image) else "stored")
            except LinkError:
                outcomes.append("waits")
            except ConfirmationFollows as later:
                with pytest.raises(LinkError, match=reason):
                    await later.answer
                outcomes.append("postponed")
        destination.close()
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
        return outcomes

    try:
        assert asyncio.run(send_all(ids, "aside")) == expected
        if failure == 0xA700:
            assert asyncio.run(send_all("aaaa", "hold")) == ["waits"] * 4
    finally:
        over.set()
        archive.shutdown()
        for each in sockets:
            each.close()


def test_full_archive_rejects_nothing_and_postponed_objects_are_bounded() -> None:
    archive = OutOfResources()
    for number in range(POSTPONED_MAX):
        assert [archive.record_failure(number) for _ in range(9)][2:] == [Action.POSTPONE] * 7
    assert {archive.record_failure("next") for _ in range(9)} == {Action.RETRY}
    assert archive.record_failure(0) is Action.POSTPONE
