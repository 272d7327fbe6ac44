"""An index that lags behind the store reports a warning."""

from __future__ import annotations

import asyncio
import threading
from pathlib import Path

import pytest

from gateway.cluster.storage.search import indexer as module
from gateway.cluster.wire.commands import Put
from tests.cluster.storage.index_rig import following
from tests.cluster.storage.objects.site import until
from tests.support.timeouts import scaled_timeout


def test_a_lagging_index_warns_until_it_has_caught_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "LAG_S", 0.02)

    async def main() -> None:
        async with following(tmp_path / "labels") as (engine, indexer):
            await indexer.wait_for_revision(0)
            started, disk = threading.Event(), threading.Event()

            def hang(_index: object) -> None:
                started.set()
                disk.wait(scaled_timeout(20))

            hanging = asyncio.create_task(indexer.call(hang))
            try:
                await until(started.is_set)
                revision = (await engine.change(Put(b"k", b"1"))).revision
                await until(lambda: "has lagged behind the store" in indexer.warning)
            finally:
                disk.set()
            await hanging
            await indexer.wait_for_revision(revision)
            assert not indexer.warning

    asyncio.run(main())
