"""With an unusable certificate, sources and destinations name the file and start no child process."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from drivers.dicom.config import DicomDestination as DestinationModel
from drivers.dicom.config import DicomSource as SourceModel
from drivers.dicom.destination import DicomDestination
from drivers.dicom.receiver import DicomReceiver
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError
from tests.support.certificates import Authority


@pytest.fixture
def keys(tmp_path: Path) -> dict[str, Any]:
    """Return TLS settings whose certificate and key do not match."""
    authority = Authority(tmp_path, "clinic")
    certificate, _ = authority.issue("gateway")
    _, key = authority.issue("other")
    files = {"ca": str(authority.file), "cert": str(certificate), "key_file": str(key)}
    return {"driver": "dicom", "transport": "tls", **files}


def test_a_destination_names_the_file(keys: dict[str, Any], tmp_path: Path) -> None:
    model = DestinationModel.model_validate({**keys, "host": "127.0.0.1", "title": "ARCHIVE"})
    image = OutgoingDocument(
        id="1-1", document=Document.of("dicom", b""), label="", file_name="", may_be_repeated=False,
        chunks=lambda: iter([b""]),
    )  # fmt: skip

    async def send() -> None:
        destination = DicomDestination(model)
        destination.set_state_dir(tmp_path)
        try:
            await destination.send(image)
        finally:
            destination.close()

    with pytest.raises(
        LinkError, match=r"TLS: found .*gateway\.pem with .*other\.key, which are not a valid pair"
    ):
        asyncio.run(send())


def test_a_source_names_the_file(keys: dict[str, Any], tmp_path: Path) -> None:
    async def listen() -> str:
        receiver = DicomReceiver(SourceModel.model_validate({**keys, "listen": "127.0.0.1:0"}))
        receiver.set_state_dir(tmp_path)
        task = asyncio.create_task(receiver.run(None))
        await asyncio.sleep(0)  # the first attempt is immediate
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        receiver.close()
        return receiver.last_error

    assert "other.key, which are not a valid pair" in asyncio.run(listen())
