"""Queries and retrievals fail with a reason, and omit no object, while the index or the disk fails."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace

from drivers.dicom.archive_requests import ArchiveRequests
from drivers.dicom.index_updater import IndexUpdater
from gateway.aio.tasks.threads import Worker
from gateway.core.contracts.document_transport import ArchivedContent
from gateway.core.errors import StorageError
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run


@reaches("drivers.dicom.archive_requests.INDEX_TIMEOUT_S")
def test_a_request_does_not_wait_forever_for_the_index(tmp_path: Path) -> None:
    async def main() -> None:
        thread = Worker("index", LoopEnvironment())
        response = await ArchiveRequests(IndexUpdater(thread), thread).handle(
            {"ask": "index"}, None, tmp_path
        )
        assert response == {"reason": "it is busy or still being built"}

    run(main())


def test_only_an_object_that_is_gone_leaves_the_index(tmp_path: Path) -> None:
    removed = []

    def fail():
        raise StorageError("its file is damaged")

    async def main() -> list[str]:
        index = SimpleNamespace(remove=lambda document: asyncio.sleep(0, removed.append(document)))
        archive = SimpleNamespace(
            locate=lambda document, by: {"1/1": ArchivedContent(fail, None)}.get(document)
        )
        requests = ArchiveRequests(index, Worker("index", LoopEnvironment()))
        messages = ({"ask": "fetch", "document": document, "by": "WS"} for document in ("1/1", "1/2"))
        return [(await requests.handle(message, archive, tmp_path))["reason"] for message in messages]

    assert run(main()) == ["it cannot be copied: its file is damaged", "it is no longer stored"]
    assert (removed, list(tmp_path.iterdir())) == (["1/2"], [])
