"""After a restore of the store, a query waits until the index is rebuilt."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.wire.commands import Put
from tests.cluster.storage.index_rig import count, following
from tests.cluster.storage.objects.site import until
from tests.support.timeouts import scaled_timeout


def test_a_query_does_not_return_keys_of_the_replaced_store(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gateway.cluster.storage.copy.RETRY_S", 0.01)
    monkeypatch.setattr("gateway.cluster.storage.search.indexer.LAG_S", 0)
    original_begin, is_rebuilding, may_finish = EntryIndex.sync, threading.Event(), threading.Event()

    def begin_slowly(index: EntryIndex, *arguments: object) -> None:
        is_rebuilding.set()
        may_finish.wait(scaled_timeout(20))
        original_begin(index, *arguments)

    async def run() -> None:
        async with following(tmp_path / "labels") as (engine, indexer):
            engine.word_s = 0.01
            await engine.change(Put(b"kept", b"1"))
            backup = engine.store.encode()
            await indexer.wait_for_revision((await engine.change(Put(b"lost", b"1"))).revision)
            assert not indexer.warning
            monkeypatch.setattr(EntryIndex, "sync", begin_slowly)
            engine.store, engine.failure = Store.decode(backup), "restoring"
            await until(lambda: indexer._copy.error == "restoring")
            engine.failure = ""
            await until(is_rebuilding.is_set)
            query = asyncio.create_task(count(indexer))
            await asyncio.wait([query], timeout=0.1)
            warning = indexer.warning
            may_finish.set()
            assert await query == 1
            assert "has been building" in warning
            assert not indexer.warning

    asyncio.run(run())
