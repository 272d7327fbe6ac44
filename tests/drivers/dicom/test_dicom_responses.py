"""A receiver's whole response is reported with the document, and stays out of the reason."""

from __future__ import annotations

import asyncio
import contextlib

import pytest
from pydicom.dataset import Dataset
from pydicom.uid import CTImageStorage
from pynetdicom import AE, evt

from drivers.dicom.child.responses import RESPONSE_BYTES_MAX, describe_response
from drivers.dicom.commitments import AwaitedCommitments
from drivers.dicom.config import DicomDestination as Model
from drivers.dicom.destination import DicomDestination
from drivers.dicom.wire.terms import PROCEDURE_STEP
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from tests.drivers.dicom.unusual_objects import image_with
from tests.support.declared_limits import reaches


def test_responses_to_images_and_to_steps_that_do_not_name_their_request(tmp_path):
    failure, peer, responses = Dataset(), AE(), []
    failure.Status, failure.ErrorComment = 0x0110, "MILLER is unknown"
    for sop_class in (CTImageStorage, PROCEDURE_STEP):
        peer.add_supported_context(sop_class)
    handlers = [(event, lambda _: (failure, None)) for event in (evt.EVT_N_CREATE, evt.EVT_N_SET)]
    server = peer.start_server(
        ("127.0.0.1", 0), block=False, evt_handlers=[*handlers, (evt.EVT_C_STORE, lambda _: failure)]
    )
    steps = [  # as earlier releases stored them
        image_with(
            SOPClassUID=PROCEDURE_STEP,
            ScheduledStepAttributesSequence=[],
            PerformedProcedureStepStatus=status,
        )
        for status in ("IN PROGRESS", "COMPLETED")
    ]

    def outgoing(data):
        return OutgoingDocument(
            id="1", document=Document.of("dicom", data), label="", file_name="", may_be_repeated=False,
            chunks=lambda: iter([data]), on_response=responses.append,
        )  # fmt: skip

    async def send_all():
        keys = {"driver": "dicom", "host": f"127.0.0.1:{server.server_address[1]}", "title": "PEER"}
        with contextlib.closing(DicomDestination(Model.model_validate(keys))) as destination:
            destination.set_state_dir(tmp_path)
            reasons = {await destination.send(outgoing(data)) for data in (image_with(), *steps)}
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})  # the child process exits
        return reasons

    try:
        assert asyncio.run(send_all()) == {"the archive responded with status 0110: processing failure"}
    finally:
        peer.shutdown()
    assert [text.split("\n")[0] for text in responses] == ["C-STORE-RSP", "N-CREATE-RSP", "N-SET-RSP"]
    assert all("Status: 0110\nErrorComment: MILLER is unknown" in text for text in responses)


def test_a_commitment_report_is_a_response():
    responses = []

    async def wait():
        with contextlib.closing(AwaitedCommitments(3600)) as commitments:
            transaction = commitments.register()
            commitments.report({"transaction": transaction, "failures": [0x0112], "response": "the report"})
            await commitments.wait_for_report(transaction, "1", pytest.fail, responses.append)

    with pytest.raises(LinkError, match="no such object instance"):
        asyncio.run(wait())
    assert responses == ["the report"]


@reaches("drivers.dicom.child.responses.RESPONSE_BYTES_MAX")
def test_a_long_response_is_truncated():
    attributes = Dataset()
    attributes.TextValue = "ü" * RESPONSE_BYTES_MAX
    text, _, note = describe_response("N-SET-RSP", attributes).rpartition("\n")
    assert (note, len(text.encode()) <= RESPONSE_BYTES_MAX) == ("(truncated)", True)
