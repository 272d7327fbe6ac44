"""Access control for document content. Each access is audited before the content is returned."""

from __future__ import annotations

import asyncio
import gc
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.core.documents.document import DOCUMENT_BYTES_MAX, Document, DocumentKind
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.features.documents.api import (
    ContentForbiddenError,
    ContentRequest,
    DocumentRefusal,
    DocumentsView,
)
from gateway.features.documents.cli.log import log_lines
from gateway.features.documents.cli.queues import as_text
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.operations import PART_BYTES
from gateway.features.documents.operator_audit import DocumentAudit
from gateway.features.documents.requests import READERS_MAX, DocumentRequests
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.storage.search import DocumentQuery
from gateway.pipeline.translate.documents.json_document import JsonDocuments

SECRET = b"MSH|^~\\&|\rPID|||4711||DOE^JANE\r"


@asynccontextmanager
async def documents(
    folder: Path, **types: DocumentKind
) -> AsyncIterator[tuple[DocumentService, DocumentRequests]]:
    clock = SystemClock()

    async def run_in_thread(work) -> object:
        return await asyncio.to_thread(work)

    audit = DocumentAudit(RealFileSystem(), folder, clock=clock, run_in_thread=run_in_thread)
    await audit.open()
    service = DocumentService(folder / "journal", clock=clock)
    await service.start([], [])
    requests = DocumentRequests(
        service, audit=audit, types=types, in_use=lambda: types,
        translations=DocumentTranslations({}),
        view=DocumentsView, readers=lambda: ("anna",), section=lambda: None,
        refusals=lambda id_: [DocumentRefusal(destination="emr", text=f"{id_}: Jane Doe is not there")],
    )  # fmt: skip
    yield service, requests
    await service.stop()
    audit.close()


async def request_contents(folder: Path) -> list[bytes | GatewayError]:
    """Return the responses to content requests from several users."""
    responses: list[bytes | GatewayError] = []
    async with documents(folder) as (service, requests):
        for data in (SECRET, bytes(DOCUMENT_BYTES_MAX + 1)):
            await service.accept(await service.receive("hl7v2", data, thread=service._spooler), fields={})
        epoch = service.require_open()[0].journal.epoch
        for number, reader in ((1, "anna"), (1, "joe"), (2, "anna"), (9, "anna")):
            by = f"{reader} (root)"
            request = ContentRequest(id=(epoch, number), reader=reader, by=by, why="it was refused")
            try:
                responses.append(await requests.content(request))
            except GatewayError as error:
                responses.append(error)
    return responses


def test_reader_of_a_document_sees_its_rejection_reasons(tmp_path: Path) -> None:
    async def work() -> None:
        async with documents(tmp_path) as (service, requests):
            await service.accept(Document.of("text", b"x"), fields={})
            id_ = service.require_open()[0].journal.epoch, 1
            request = ContentRequest(id=id_, reader="anna", by="anna", why="")
            view = await requests.readable(request, may_look=True)
            assert view.text == "x"
            assert [(rejection.destination, rejection.text) for rejection in view.refusals] == [
                ("emr", f"{id_[0]}/1: Jane Doe is not there")
            ]
            with pytest.raises(ContentForbiddenError):
                await requests.readable(request, may_look=False)

    asyncio.run(work())


@pytest.mark.integration
def test_field_readers_cached_for_searches_are_bounded(tmp_path: Path) -> None:
    def live_readers() -> list[FieldReader]:
        gc.collect()
        return [obj for obj in gc.get_objects() if type(obj) is FieldReader]

    async def work() -> None:
        of_other_tests = live_readers()
        async with documents(tmp_path, json=JsonDocuments()) as (service, requests):
            await service.accept(Document.of("json", b'{"place7":"x"}'), fields={})
            for number in range(READERS_MAX + 10):
                result = await requests.list(DocumentQuery(where={f"place{number}": "x"}), 9, by="anna")
                assert len(result.documents) == (number == 7)
            assert len(live_readers()) - len(of_other_tests) <= READERS_MAX

    asyncio.run(work())


def test_terminal_output_is_text_lines_or_an_error() -> None:
    assert as_text(SECRET) == "MSH|^~\\&|\nPID|||4711||DOE^JANE"
    with pytest.raises(GatewayError, match="found 132 bytes of binary data: save them with `> FILE`"):
        as_text(bytes(128) + b"DICM")


def test_only_readers_get_content_and_each_access_is_audited(tmp_path: Path) -> None:
    content, forbidden, large, missing = asyncio.run(request_contents(tmp_path))
    assert content == SECRET
    assert isinstance(forbidden, ContentForbiddenError)
    assert "joe is not allowed to read documents, expected a user listed in `documents: readers`" in str(
        forbidden
    )
    assert "expected at most 16777216: send it to a directory with `replay`" in str(large)
    assert "not found" in str(missing)
    log = log_lines(tmp_path, (), begin=None, end=None, limit=9, as_json=False)
    lines = [line.split(maxsplit=1)[1] for line in log]
    assert lines[1].startswith("anna (root)  show ")
    assert lines[1].endswith("it was refused")
    assert lines[2].startswith("joe (root)   show (failed)")
    assert Document.of("hl7v2", SECRET).digest not in "".join(lines)
    assert len(lines) == 3, "content that could not be shown is not logged as viewed"


@pytest.mark.integration
def test_large_original_is_read_in_parts_and_audited_once(tmp_path: Path) -> None:
    data = random.Random(1).randbytes(DOCUMENT_BYTES_MAX + 1)

    async def load() -> bytes:
        async with documents(tmp_path) as (service, requests):
            await service.accept(await service.receive("dicom", data, thread=service._spooler), fields={})
            request = ContentRequest(
                id=(service.require_open()[0].journal.epoch, 1), reader="anna", by="anna"
            )
            content, size = b"", 1
            while len(content) < size:
                part, size = await requests.original(request, may_look=True, begin=len(content))
                assert 0 < len(part) <= PART_BYTES
                content += part
            assert size == len(data)
            # does not continue an earlier read
            await requests.original(request, may_look=True, begin=PART_BYTES)
            with pytest.raises(ContentForbiddenError):
                await requests.original(request, may_look=False, begin=PART_BYTES)
            return content

    assert asyncio.run(load()) == data
    log = log_lines(tmp_path, (), begin=None, end=None, limit=9, as_json=False)
    next_words = [line.split("show", 1)[1].split()[0] for line in log if "show" in line]
    assert [next_word == "(failed)" for next_word in next_words] == [False, False, True]


def test_damaged_original_is_rejected_before_its_first_byte(tmp_path: Path) -> None:
    async def load() -> None:
        async with documents(tmp_path) as (service, requests):
            await service.accept(
                await service.receive("dicom", bytes(DOCUMENT_BYTES_MAX), thread=service._spooler), fields={}
            )
            store, _ = service.require_open()
            [name] = store.spool.present()
            with (store.spool.directory / name).open("r+b") as file:
                file.seek(-1, 2)
                file.write(b"x")
            request = ContentRequest(id=(store.journal.epoch, 1), reader="anna", by="anna")
            with pytest.raises(StorageError, match="is damaged"):
                await requests.original(request, may_look=True)

    asyncio.run(load())
