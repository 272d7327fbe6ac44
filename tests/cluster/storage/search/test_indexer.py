"""The index reports disk errors and recovers from them."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from gateway.cluster.storage.search import indexer as module
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.wire.commands import Put
from gateway.core.errors import StorageError, StorageFull
from tests.cluster.storage.index_rig import count, following
from tests.cluster.storage.objects.site import until
from tests.support.timeouts import scaled_timeout


def test_file_corrupted_while_in_use_is_rebuilt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "RETRY_S", 0.01)
    path = tmp_path / "labels"

    async def main() -> None:
        async with following(path) as (engine, indexer):
            for number in range(300):
                await engine.change(Put(b"%d" % number, bytes(1000)))
            await indexer.wait_for_revision(300)
            await indexer.call(lambda index: index._database.execute("PRAGMA wal_checkpoint(TRUNCATE)"))
            size = path.stat().st_size
            with path.open("r+b") as file:
                file.seek(4096)
                file.write(b"\xa5" * (size - 4096))
            with pytest.raises(StorageError):
                await count(indexer)
            entries = 0
            while entries != 300:
                await engine.change(Put(b"0", b""))
                try:
                    entries = await count(indexer)
                except StorageError:
                    await asyncio.sleep(0.01)
            assert indexer.error == ""

    asyncio.run(main())


def test_full_disk_only_pauses_indexing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "DISK_FULL_RETRY_S", 0.01)
    apply, full = EntryIndex.apply, [True]

    def fail(self: EntryIndex, updates: object) -> None:
        if full[0]:
            raise StorageFull("no room")
        apply(self, updates)

    async def main() -> None:
        async with following(tmp_path / "labels") as (engine, indexer):
            await indexer.wait_for_revision(0)
            monkeypatch.setattr(EntryIndex, "apply", fail)
            monkeypatch.setattr(EntryIndex, "sync", lambda self, *_: fail(self, ()))
            await engine.change(Put(b"a", b"1"))
            await until(lambda: indexer.error)
            assert await count(indexer) == 0  # queries still work on the existing index
            full[0] = False
            monkeypatch.undo()
            await indexer.wait_for_revision(1)
            assert (await count(indexer), indexer.error) == (1, "")

    asyncio.run(main())


@pytest.mark.parametrize("fault", [None, StorageFull("no room")])
def test_shutdown_during_initial_build_closes_the_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: StorageError | None
) -> None:
    started: list[EntryIndex] = []
    ends = threading.Event()

    def slow_begin(index: EntryIndex, *_: object) -> None:
        started.append(index)
        ends.wait(scaled_timeout(20))
        if fault:
            raise fault

    async def main() -> None:
        async with following(tmp_path / "labels"):
            await until(lambda: started)
            ends.set()

    monkeypatch.setattr(EntryIndex, "sync", slow_begin)
    asyncio.run(main())
    with pytest.raises(StorageError, match="closed database"):
        assert started[0].revision
