"""Documents are written atomically under unique names that stay the same on a resend."""

from __future__ import annotations

import asyncio
import os
import threading
from pathlib import Path

import pytest

from drivers.folder.config import FolderDestination as FolderDestinationModel
from drivers.folder.destination import FolderDestination
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document
from gateway.core.errors import LinkError, StorageError


def outgoing(data: bytes, *, name: str = "", chunks=None, id_: str = "17-4") -> OutgoingDocument:
    return OutgoingDocument(
        id=id_,
        document=Document.of("hl7v2", data),
        label="",
        file_name=name,
        may_be_repeated=False,
        chunks=chunks or (lambda: iter([data[:2], data[2:]])),
    )


def create_destination(folder: Path, **more: object) -> FolderDestination:
    config = {"driver": "folder", "path": str(folder), **more}
    return FolderDestination(FolderDestinationModel.model_validate(config))


@pytest.mark.parametrize(
    ("came_as", "suffix", "name"),
    [
        ("orders.hl7", None, "orders-17-4.hl7"),
        ("orders.hl7", ".txt", "orders-17-4.txt"),
        ("orders", None, "orders-17-4.hl7v2"),
        ("", None, "hl7v2-17-4.hl7v2"),
        ("ü" * 200 + ".hl7", None, "ü" * 123 + "-17-4.hl7"),  # file names are limited to 255 bytes
        ("../../x/y.hl7", None, "y-17-4.hl7"),
    ],
)
def test_each_document_gets_a_unique_name(tmp_path: Path, came_as: str, suffix: str, name: str) -> None:
    destination = create_destination(tmp_path, **({"suffix": suffix} if suffix else {}))
    for _ in range(2):  # a resend writes the same file
        assert asyncio.run(destination.send(outgoing(b"MSH|", name=came_as))) is None
    assert [path.name for path in tmp_path.iterdir()] == [name]
    assert (tmp_path / name).read_bytes() == b"MSH|"


@pytest.mark.parametrize(("folder", "file"), [(0o770, 0o660), (0o755, 0o644), (0o700, 0o600)])
def test_file_permissions_follow_the_folder(tmp_path: Path, folder: int, file: int) -> None:
    tmp_path.chmod(folder)
    before = os.umask(0o077)  # as a service
    try:
        asyncio.run(create_destination(tmp_path).send(outgoing(b"1")))
    finally:
        os.umask(before)
    (path,) = tmp_path.iterdir()
    assert path.stat().st_mode & 0o777 == file


def test_file_appears_atomically(tmp_path: Path) -> None:
    seen: list[list[str]] = []

    def chunks():
        yield b"half"
        seen.append([path.name for path in tmp_path.iterdir() if path.name[0] != "."])
        raise StorageError("its object is damaged")

    with pytest.raises(StorageError):
        asyncio.run(create_destination(tmp_path).send(outgoing(b"half and half", chunks=chunks)))
    assert seen == [[]]
    assert list(tmp_path.iterdir()) == []


def test_missing_folder_is_reported_and_not_created(tmp_path: Path) -> None:
    folder = tmp_path / "not-mounted"
    with pytest.raises(LinkError, match=rf"^{folder}: No such file or directory$"):
        asyncio.run(create_destination(folder).send(outgoing(b"1", name="JANE_DOE.hl7")))
    assert not folder.exists()


def test_hanging_folder_blocks_only_one_thread(tmp_path: Path) -> None:
    let_go = threading.Event()

    def chunks():
        let_go.wait()
        yield b"late"

    async def main() -> None:
        destination = create_destination(tmp_path)
        first = asyncio.create_task(destination.send(outgoing(b"late", chunks=chunks)))
        await asyncio.sleep(0)
        first.cancel()
        await asyncio.gather(first, return_exceptions=True)
        with pytest.raises(LinkError, match="not responding"):
            await destination.send(outgoing(b"1"))
        let_go.set()

    asyncio.run(main())
