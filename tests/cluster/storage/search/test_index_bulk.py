"""Under bulk writes, the index neither rereads the store nor needs one SQL statement per key."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.storage import copy as copy_module
from gateway.cluster.storage.entries import DETAILS, Details
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.wire.changes import Change, Item
from gateway.cluster.wire.commands import Put, Transaction
from gateway.cluster.wire.watch import Update
from tests.cluster.storage.index_rig import count, following
from tests.cluster.storage.objects.site import until
from tests.support.timeouts import scaled_timeout


@pytest.mark.parametrize(("behind", "comparisons"), [(10, 0), (40, 1)])
def test_a_lagging_index_compares_all_keys_only_after_an_eighth_has_changed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, behind: int, comparisons: int
) -> None:
    monkeypatch.setattr(copy_module, "CHANGES_MAX", 2)
    original_begin, rebuilds = EntryIndex.sync, []

    async def main() -> None:
        async with following(tmp_path / "labels") as (engine, indexer):
            many = Transaction((), tuple(Put(b"old/%d" % number, b"1") for number in range(100)))
            await indexer.wait_for_revision((await engine.change(many)).revision)
            monkeypatch.setattr(EntryIndex, "sync", lambda *args: (rebuilds.append(1), original_begin(*args)))
            started, disk = threading.Event(), threading.Event()
            hanging = asyncio.create_task(
                indexer.call(lambda _: (started.set(), disk.wait(scaled_timeout(20))))
            )
            try:
                await until(started.is_set)
                revision = (await engine.change(Put(b"old/0", b"2"))).revision
                await until(lambda: indexer._copy.holds[indexer] == revision)  # it now waits for the disk
                for number in range(behind):
                    revision = (await engine.change(Put(b"new/%d" % number, b"1"))).revision
                await indexer._copy.wait_for_revision(revision)
            finally:
                disk.set()
            await hanging
            await indexer.wait_for_revision(revision)
            assert (await count(indexer), len(rebuilds)) == (100 + behind, comparisons)

    asyncio.run(main())


def test_usage_and_labels_follow_bulk_writes_and_deletions(tmp_path: Path) -> None:
    def update(revision: int, numbers: range, application: str | None) -> Update:
        details = msgspec.msgpack.encode(Details(labels={"a": 1, "b": 2}, application=application or ""))
        changes = [
            Change(revision, prefix + b"%03d" % number, Item(value, 1, revision) if application else None)
            for number in numbers
            for prefix, value in ((b"", b"v"), (DETAILS, details))
        ]
        return Update(revision, tuple(changes))

    index, size = EntryIndex(tmp_path / "labels"), 3 + 1 + 2 * 9
    index.apply([update(1, range(700), "mes")])
    index.apply([update(2, range(300), "press"), update(3, range(650, 700), None)])
    assert index.usages() == {"mes": (350, 350 * size, 350), "press": (300, 300 * size, 300)}
    index.apply([update(4, range(300), None)])
    assert index.usages() == {"mes": (350, 350 * size, 350)}
    assert index._database.execute("SELECT count(*) FROM labels").fetchone() == (700,)
    index.close()
