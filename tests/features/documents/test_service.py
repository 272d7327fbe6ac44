"""The documents of a running gateway, with real files and threads."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from gateway.aio.clock import SystemClock
from gateway.core.document import Document
from gateway.core.errors import ConfigError, InvariantError, LinkError
from gateway.features.documents.router import DocumentService
from gateway.features.documents.routes import Route
from gateway.features.documents.store import Destination
from tests.features.documents.service_rig import service

LAB, ARCHIVE = Destination(name="lab"), Destination(name="archive")


def test_nothing_is_there_before_a_start(tmp_path: Path) -> None:
    made = service(tmp_path)
    assert (made.status(), made.levels(), list(tmp_path.iterdir())) == ((), (), [])
    with pytest.raises(InvariantError, match="before `start`"):
        made.reload([], [])


def test_a_message_and_a_large_one_go_where_their_routes_lead(tmp_path: Path) -> None:
    async def main() -> None:
        documents = service(tmp_path)
        routes = [Route(to=("lab",), where={"message": ("ORM*",)}), Route(to=("archive",))]
        await documents.start([LAB, ARCHIVE], routes)
        got: asyncio.Queue[Document] = asyncio.Queue()

        async def send(delivery) -> None:
            got.put_nowait(delivery.stored.document)

        task = asyncio.create_task(documents.deliver("lab", send))
        for size in (10, 5000):
            document = Document.of("hl7v2", b"x" * size)
            assert await documents.accept(document, fields={"message": "ORM^O01"}) == ("archive", "lab")
            assert (await got.get()).digest == document.digest
        assert await documents.accept(Document.of("hl7v2", b"y"), fields={"message": "ADT^A01"}) == (
            "archive",
        )
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        archive = next(one for one in documents.status() if one.name == "archive")
        assert (archive.waiting, archive.waiting_bytes) == (3, 5011)
        await documents.stop()

    asyncio.run(main())


def test_a_burst_waits_for_the_disk_and_is_not_refused(tmp_path: Path) -> None:
    async def main() -> None:
        documents = DocumentService(tmp_path, clock=SystemClock())
        await documents.start([LAB], [Route(to=("lab",))])
        messages = [Document.of("hl7v2", b"%d" % number * 500_000) for number in range(10, 40)]
        await asyncio.gather(*(documents.accept(one, fields={}) for one in messages))
        assert documents.status()[0].waiting == len(messages)
        await documents.stop()

    asyncio.run(main())


def test_a_reload_changes_who_gets_what_and_a_wrong_one_nothing(tmp_path: Path) -> None:
    async def main() -> None:
        documents = service(tmp_path)
        await documents.start([LAB], [Route(to=("lab",))])
        with pytest.raises(ConfigError):
            documents.reload([ARCHIVE], [Route(to=("lab",))])
        document = Document.of("hl7v2", b"x")
        assert await documents.accept(document, fields={}) == ("lab",)
        documents.reload([ARCHIVE], [Route(to=("archive",))])
        assert await documents.accept(document, fields={}) == ("archive",)
        assert [one.name for one in documents.status()] == ["lab", "archive"]
        assert [one.is_configured for one in documents.status()] == [False, True]
        await documents.stop()

    asyncio.run(main())


def test_a_dead_destination_is_said(tmp_path: Path) -> None:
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
        assert documents.status()[0].trouble == "10.0.0.9:2575: connection refused"
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await documents.stop()

    asyncio.run(main())


def test_a_start_that_fails_can_be_tried_again(tmp_path: Path) -> None:
    async def main() -> None:
        spool = tmp_path / "journal/documents/spool"
        spool.parent.mkdir(parents=True)
        spool.write_text("in the way")
        documents = service(tmp_path)
        with pytest.raises(Exception, match="spool"):
            await documents.start([LAB], [])
        spool.unlink()
        again = service(tmp_path)
        await again.start([LAB], [])
        await again.stop()

    asyncio.run(main())
