"""When the rename of a destination is rolled back, its documents move back to the old name."""

from __future__ import annotations

import asyncio
from pathlib import Path

from gateway.core.documents.document import Document
from gateway.features.documents.delivery.sender import wait_committed
from gateway.features.documents.records import LANE
from gateway.features.documents.rerouted.renamed import Rename, find_renames, move_back
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination
from tests.features.documents.service_rig import service


def test_only_an_unambiguous_rename_counts() -> None:
    every, json_only = [Route(to=())], [Route(to=(), types=("json",))]
    assert find_renames({"a": every}, {"b": every}, since=(1, 1)) == [Rename(old="a", new="b", since=(1, 1))]
    assert not find_renames({"a": every}, {"b": json_only}, since=(1, 1))
    assert not find_renames({"a": every, "b": every}, {"c": every}, since=(1, 1))
    assert not find_renames({"a": every, "b": every}, {"b": every}, since=(1, 1))


def test_only_documents_accepted_since_the_rename_move_back_in_order(tmp_path: Path) -> None:
    async def main() -> None:
        documents = service(tmp_path)
        await documents.start([], [])
        store, _ = documents.require_open()

        async def accept(name: str, *contents: bytes) -> None:
            documents.reload([Destination(name=name)], [Route(to=(name,))])
            for content in contents:
                await documents.accept(Document.of("text", content), fields={})

        await accept("lab2", b"earlier")
        await accept("lab", b"0")
        rename = Rename(old="lab", new="lab2", since=store.journal.end(LANE))
        await accept("lab2", b"1", b"2")
        await asyncio.gather(move_back(documents, rename), accept("lab2", b"3"))
        await wait_committed(store.journal.save_cursors(LANE), store)
        assert {
            name: [delivery.stored.document.data for delivery in queue.each_waiting()]
            for name, queue in store.queues.items()
        } == {"lab": [b"0", b"1", b"2", b"3"], "lab2": [b"earlier"]}
        await documents.stop()

    asyncio.run(main())
