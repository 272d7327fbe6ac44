"""Who may look at the content of documents, and that each look is in the audit before it is shown."""

from __future__ import annotations

import asyncio
import gc
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.core.document import DOCUMENT_BYTES_MAX, Document, DocumentKind
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.features.documents.api import ContentForbidden, ContentRequest, DocumentRefusal, DocumentsView
from gateway.features.documents.cli.log import log_lines
from gateway.features.documents.cli.queues import as_text
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.operations import PART_BYTES
from gateway.features.documents.operator_audit import DocumentAudit
from gateway.features.documents.requests import READERS_MAX, DocumentRequests
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.router import DocumentService
from gateway.features.documents.search import DocumentQuery
from gateway.pipeline.translate.json_document import JsonDocuments

SECRET = b"MSH|^~\\&|\rPID|||4711||DOE^JANE\r"


@asynccontextmanager
async def documents(
    folder: Path, **types: DocumentKind
) -> AsyncIterator[tuple[DocumentService, DocumentRequests]]:
    clock = SystemClock()

    async def run_in_thread(work) -> None:
        await asyncio.to_thread(work)

    audit = DocumentAudit(RealFileSystem(), folder, clock=clock, run_in_thread=run_in_thread)
    await audit.open()
    service = DocumentService(folder / "journal", clock=clock)
    await service.start([], [])
    requests = DocumentRequests(
        service, audit=audit, types=types, in_use=lambda: types,
        translations=DocumentTranslations({}), places=lambda _source, _type: frozenset(),
        view=DocumentsView, readers=lambda: ("anna",),
        refusals=lambda id_: [DocumentRefusal(destination="emr", text=f"{id_}: Jane Doe is not there")],
    )  # fmt: skip
    yield service, requests
    await service.stop()
    audit.close()


async def looks(folder: Path) -> list[bytes | GatewayError]:
    """What the gateway answers to several people."""
    answers: list[bytes | GatewayError] = []
    async with documents(folder) as (service, requests):
        for data in (SECRET, bytes(DOCUMENT_BYTES_MAX + 1)):
            await service.accept(await service.receive("hl7v2", data, thread=service._spooler), fields={})
        epoch = service.opened()[0].journal.epoch
        for number, reader in ((1, "anna"), (1, "joe"), (2, "anna"), (9, "anna")):
            by = f"{reader} (root)"
            wanted = ContentRequest(id=(epoch, number), reader=reader, by=by, why="it was refused")
            try:
                answers.append(await requests.content(wanted))
            except GatewayError as error:
                answers.append(error)
    return answers


def test_who_looks_at_a_document_sees_what_was_said_when_it_was_refused(tmp_path: Path) -> None:
    async def work() -> None:
        async with documents(tmp_path) as (service, requests):
            await service.accept(Document.of("text", b"x"), fields={})
            id_ = service.opened()[0].journal.epoch, 1
            wanted = ContentRequest(id=id_, reader="anna", by="anna", why="")
            shown = await requests.readable(wanted, may_look=True)
            assert shown.text == "x"
            assert [(one.destination, one.text) for one in shown.refusals] == [
                ("emr", f"{id_[0]}/1: Jane Doe is not there")
            ]
            with pytest.raises(ContentForbidden):
                await requests.readable(wanted, may_look=False)

    asyncio.run(work())


def test_searches_for_texts_at_ever_new_places_are_not_all_remembered(tmp_path: Path) -> None:
    async def work() -> None:
        async with documents(tmp_path, json=JsonDocuments()) as (service, requests):
            await service.accept(Document.of("json", b'{"place7":"x"}'), fields={})
            for number in range(READERS_MAX + 10):
                found = await requests.list(DocumentQuery(where={f"place{number}": "x"}), 9, by="anna")
                assert len(found.documents) == (number == 7)
            gc.collect()
            assert sum(isinstance(one, FieldReader) for one in gc.get_objects()) <= READERS_MAX

    asyncio.run(work())


def test_on_a_terminal_it_is_lines_of_text_or_nothing() -> None:
    assert as_text(SECRET) == "MSH|^~\\&|\nPID|||4711||DOE^JANE"
    with pytest.raises(GatewayError, match="found 132 bytes that are no text: save them with `> FILE`"):
        as_text(bytes(128) + b"DICM")


def test_a_document_is_shown_to_readers_alone_and_each_look_is_written_down(tmp_path: Path) -> None:
    found, refused, large, gone = asyncio.run(looks(tmp_path))
    assert found == SECRET
    assert isinstance(refused, ContentForbidden)
    assert "joe may not look at documents, expected a user of `documents: readers`" in str(refused)
    assert "expected 16777216 at most: send it to a folder with `replay`" in str(large)
    assert "is not there" in str(gone)
    log = log_lines(tmp_path, (), begin=None, end=None, limit=9, as_json=False)
    lines = [line.split(maxsplit=1)[1] for line in log]
    assert lines[1].startswith("anna (root)  show ")
    assert lines[1].endswith("it was refused")
    assert lines[2].startswith("joe (root)   show (failed)")
    assert Document.of("hl7v2", SECRET).digest not in "".join(lines)
    assert len(lines) == 3, "nobody looked at what could not be shown"


@pytest.mark.long
def test_a_large_original_comes_part_by_part_and_is_one_look(tmp_path: Path) -> None:
    data = random.Random(1).randbytes(DOCUMENT_BYTES_MAX + 1)

    async def load() -> bytes:
        async with documents(tmp_path) as (service, requests):
            await service.accept(await service.receive("dicom", data, thread=service._spooler), fields={})
            wanted = ContentRequest(id=(service.opened()[0].journal.epoch, 1), reader="anna", by="anna")
            found, size = b"", 1
            while len(found) < size:
                part, size = await requests.original(wanted, may_look=True, begin=len(found))
                assert 0 < len(part) <= PART_BYTES
                found += part
            assert size == len(data)
            await requests.original(wanted, may_look=True, begin=PART_BYTES)  # which follows nothing
            with pytest.raises(ContentForbidden):
                await requests.original(wanted, may_look=False, begin=PART_BYTES)
            return found

    assert asyncio.run(load()) == data
    log = log_lines(tmp_path, (), begin=None, end=None, limit=9, as_json=False)
    shown = [line.split("show", 1)[1].split()[0] for line in log if "show" in line]
    assert [word == "(failed)" for word in shown] == [False, False, True]


def test_a_damaged_original_is_refused_before_its_first_byte(tmp_path: Path) -> None:
    async def load() -> None:
        async with documents(tmp_path) as (service, requests):
            await service.accept(
                await service.receive("dicom", bytes(DOCUMENT_BYTES_MAX), thread=service._spooler), fields={}
            )
            store, _ = service.opened()
            [name] = store.spool.present()
            with (store.spool.directory / name).open("r+b") as file:
                file.seek(-1, 2)
                file.write(b"x")
            wanted = ContentRequest(id=(store.journal.epoch, 1), reader="anna", by="anna")
            with pytest.raises(StorageError, match="is damaged"):
                await requests.original(wanted, may_look=True)

    asyncio.run(load())
