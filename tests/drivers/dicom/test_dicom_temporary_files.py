"""The temporary names under which a destination sends stored objects never damage those objects."""

from __future__ import annotations

import asyncio
import itertools

import msgspec
import pytest

from drivers.dicom import destination as module
from drivers.dicom.config import DicomDestination as Model
from drivers.dicom.destination import DicomDestination
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from tests.drivers.dicom.sample_image import IMAGE

MODEL = Model.model_validate({"driver": "dicom", "host": "127.0.0.1:1", "title": "ARCHIVE"})


@pytest.fixture
def stored(tmp_path):
    path = tmp_path / "stored"
    path.write_bytes(IMAGE.read_bytes())
    (tmp_path / "dicom").mkdir()
    return path


def test_a_start_removes_every_link_that_a_killed_gateway_left(stored, tmp_path):
    for name in ("7-1.out", "7-2.out", "7-0123456789abcdef-3.out"):  # one for each archive
        (tmp_path / "dicom" / name).hardlink_to(stored)
    in_use = tmp_path / "dicom" / f"7-{module._RUN}-1.out"
    in_use.hardlink_to(stored)
    destination = DicomDestination(MODEL)
    destination.set_state_dir(tmp_path)
    destination.close()
    assert list((tmp_path / "dicom").iterdir()) == [in_use]


def test_a_name_that_is_taken_by_a_link_is_not_written_to(stored, tmp_path, monkeypatch):
    data = stored.read_bytes()
    document = OutgoingDocument(
        id="7", document=Document.of("dicom", data), label="", file_name="", may_be_repeated=False,
        chunks=lambda: iter([stored.read_bytes()]),
    )  # fmt: skip
    monkeypatch.setattr(module, "_NUMBERS", itertools.count(1))
    (tmp_path / "dicom" / f"7-{module._RUN}-1.out").hardlink_to(stored)

    async def work():
        destination = DicomDestination(MODEL)
        destination.set_state_dir(tmp_path)
        with pytest.raises(LinkError, match="File exists"):
            await destination.send(msgspec.structs.replace(document, file=stored))
        destination.close()
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})

    asyncio.run(work())
    assert stored.read_bytes() == data
