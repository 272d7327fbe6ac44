"""Tests of the document service, with real files and threads."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.core.documents.document import Document
from gateway.core.errors import ConfigError, InvariantError, LinkError
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination
from tests.features.documents.service_rig import service

LAB, ARCHIVE = Destination(name="lab"), Destination(name="archive")


def test_service_has_no_state_before_start(tmp_path: Path) -> None:
    documents = service(tmp_path)
    assert (documents.status(), documents.levels(), list(tmp_path.iterdir())) == ((), (), [])
    with pytest.raises(InvariantError, match="before `start`"):
        documents.reload([], [])


def test_small_and_large_messages_follow_their_routes(tmp_path: Path) -> None:
    async def main() -> None:
        documents = service(tmp_path)
        routes = [Route(to=("lab",), where={"message": ("ORM*",)}), Route(to=("archive",))]
        await documents.start([LAB, ARCHIVE], routes)
        received: asyncio.Queue[Document] = asyncio.Queue()

        async def send(delivery) -> None:
            received.put_nowait(delivery.stored.document)

        task = asyncio.create_task(documents.deliver("lab", send))
        for size in (10, 5000):
            document = Document.of("hl7v2", b"x" * size)
            assert await documents.accept(document, fields={"message": "ORM^O01"}) == ("archive", "lab")
            assert (await received.get()).digest == document.digest
        assert await documents.accept(Document.of("hl7v2", b"y"), fields={"message": "ADT^A01"}) == (
            "archive",
        )
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        archive = next(queue for queue in documents.status() if queue.name == "archive")
        assert (archive.waiting, archive.waiting_bytes) == (3, 5011)
        await documents.stop()

    asyncio.run(main())


def test_burst_waits_for_the_disk_and_is_not_rejected(tmp_path: Path) -> None:
    async def main() -> None:
        documents = DocumentService(tmp_path, clock=SystemClock())
        await documents.start([LAB], [Route(to=("lab",))])
        messages = [Document.of("hl7v2", b"%d" % number * 500_000) for number in range(10, 40)]
        await asyncio.gather(*(documents.accept(message, fields={}) for message in messages))
        assert documents.status()[0].waiting == len(messages)
        await documents.stop()

    asyncio.run(main())


def test_reload_changes_the_routes_and_invalid_reload_changes_nothing(tmp_path: Path) -> None:
    async def main() -> None:
        documents = service(tmp_path)
        await documents.start([LAB], [Route(to=("lab",))])
        with pytest.raises(ConfigError):
            documents.reload([ARCHIVE], [Route(to=("lab",))])
        document = Document.of("hl7v2", b"x")
        assert await documents.accept(document, fields={}) == ("lab",)
        documents.reload([ARCHIVE], [Route(to=("archive",))])
        assert await documents.accept(document, fields={}) == ("archive",)
        assert [queue.name for queue in documents.status()] == ["lab", "archive"]
        assert [queue.is_configured for queue in documents.status()] == [False, True]
        await documents.stop()

    asyncio.run(main())


def test_unreachable_destination_is_reported(tmp_path: Path) -> None:
    async def main() -> None:
        documents = service(tmp_path)
        await documents.start([LAB], [Route(to=("lab",))])
        tried = asyncio.Event()

        async def send(_delivery) -> None:
            tried.set()
            raise LinkError("10.0.0.9:2575: connection refused")

        task = asyncio.create_task(documents.deliver("lab", send))
        await documents.accept(Document.of("hl7v2", b"x"), fields={})
        await tried.wait()
        await asyncio.sleep(0)
        assert documents.status()[0].last_error == "10.0.0.9:2575: connection refused"
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await documents.stop()

    asyncio.run(main())


def test_failed_start_can_be_retried(tmp_path: Path) -> None:
    async def main() -> None:
        spool = tmp_path / "journal/documents/spool"
        spool.parent.mkdir(parents=True)
        spool.write_text("in the way")
        documents = service(tmp_path)
        with pytest.raises(Exception, match="spool"):
            await documents.start([LAB], [])
        spool.unlink()
        restarted = service(tmp_path)
        await restarted.start([LAB], [])
        await restarted.stop()

    asyncio.run(main())
