"""An object that the query index has skipped is retried at each start, while it is stored."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

from drivers.dicom.index import ObjectIndex
from drivers.dicom.index_updater import IndexUpdater
from gateway.aio.tasks.threads import Worker
from gateway.core.contracts.document_transport import ArchivedDocument
from gateway.core.errors import StorageError
from gateway.core.health.components import ComponentState
from tests.simulation.gateway.threads import LoopEnvironment
from tests.support.virtual_time import run

UNENCODABLE = "\ud800"


def start(path: Path, uids: dict[str, str]) -> tuple[ComponentState, list[tuple[str, str]]]:
    """Run an `IndexUpdater` over these documents. Return its state and the content of the index."""

    def archived(*, after: str) -> Iterator[ArchivedDocument]:
        return (
            ArchivedDocument(id=id_, fields={"SOPInstanceUID": uids[id_], "SeriesInstanceUID": "1"})
            for id_ in uids
            if id_ > after
        )

    def content(_document: str, *, by: str) -> Iterator[bytes]:
        raise StorageError("only the attributes are stored")

    async def main() -> ComponentState:
        indexer = IndexUpdater(Worker("index", LoopEnvironment()))
        task = asyncio.create_task(indexer.run(path, SimpleNamespace(read_archive=archived, content=content)))
        await asyncio.sleep(1)
        task.cancel()
        return indexer.component("ct").state

    state = run(main())
    with closing(ObjectIndex(path)) as index:
        return state, [(item.document, item.instance) for item in index.queries.select("IMAGE", {}).objects]


def test_skipped_object_degrades_index_across_restarts_until_indexed(tmp_path: Path) -> None:
    uids = {"1/1": "1.1", "1/2": UNENCODABLE, "1/3": "1.3"}
    for _ in range(2):
        assert start(tmp_path / "index", uids) == (ComponentState.DEGRADED, [("1/1", "1.1"), ("1/3", "1.3")])
    uids["1/2"] = "1.2"
    assert start(tmp_path / "index", uids) == (ComponentState.OK, list(uids.items()))


def test_skipped_object_is_removed_when_it_expires(tmp_path: Path) -> None:
    with closing(ObjectIndex(tmp_path / "index")) as index:
        index.skip("1/2", {})
        index.remove_before("1/2")
        assert index.has_skipped()
        index.remove_before("1/3")
        assert not index.has_skipped()
