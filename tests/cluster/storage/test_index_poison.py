"""No malformed entry can stop the label index."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from pathlib import Path

import msgspec
import pytest

from gateway.cluster.storage.entries import DETAILS, Details, Time, version_key
from gateway.cluster.storage.entry_messages import parse_labels
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import entry_pb2
from gateway.cluster.storage.generated import storage_service_pb2 as schema
from gateway.cluster.storage.search import indexer as indexer_module
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.queries import Query
from gateway.cluster.wire.commands import Delete, Put, Transaction
from tests.cluster.storage.direct_store import DirectStore
from tests.cluster.storage.index_rig import count, following
from tests.support.declared_limits import reaches


def time_label(year: int, nanos: int = 0) -> entry_pb2.LabelValue:
    seconds = int(datetime(year, 1, 1, tzinfo=UTC).timestamp())
    return entry_pb2.LabelValue(time={"seconds": seconds, "nanos": nanos})


def entry(key: bytes, details: bytes) -> Transaction:
    return Transaction((), (Put(key, b""), Put(DETAILS + key, details)))


@reaches("gateway.cluster.storage.entry_messages.LABEL_TIME_NS_MAX")
@pytest.mark.parametrize(("year", "nanos"), [(9999, 0), (2555, 0), (1677, 0), (1, 0), (2026, -1)])
def test_a_time_that_cannot_be_stored_is_invalid(year: int, nanos: int) -> None:
    with pytest.raises(Failure, match=r"labels\[until\]"):
        parse_labels({"until": time_label(year, nanos)}, "labels")


def test_distant_times_are_compared_and_sorted_exactly(tmp_path: Path) -> None:
    store = DirectStore()
    for key, label in ((b"c", time_label(2026)), (b"b", time_label(2300)), (b"a", time_label(2300, 1))):
        store.write(entry(key, msgspec.msgpack.encode(Details(labels=parse_labels({"until": label}, "")))))
    index = EntryIndex(tmp_path / "index")
    index.sync(store.revision, store.items())
    reader = index.reader()

    def keys(comparison: int, value: entry_pb2.LabelValue) -> bytes:
        condition = {"label": "until", "comparison": comparison, "value": value}
        request = schema.QueryRequest(filter={"label": condition}, sort=[{"label": "until"}])
        return b"".join(result.key for result in Query(request).run(reader, may_read=lambda _: True).entries)

    assert keys(schema.COMPARISON_LESS, time_label(9999)) == b"cba"
    assert keys(schema.COMPARISON_GREATER, time_label(1)) == b"cba"
    assert keys(schema.COMPARISON_GREATER, time_label(2026)) == b"ba"
    assert keys(schema.COMPARISON_EQUAL, time_label(2300)) == b"b"
    reader.close()
    index.close()


def test_entry_that_raises_is_skipped_even_after_a_restart(tmp_path: Path) -> None:
    overflow = msgspec.msgpack.encode(Details(labels={"a": Time(1), "b": 2**64 - 1}))
    chunk = bytes(32)

    async def main() -> None:
        async with following(tmp_path / "index") as (engine, indexer):
            await indexer.call(lambda index: index.unused_since(range(1), {chunk}, 1))
            for change in (entry(b"a", overflow), entry(b"b", b"\xc1"), Put(version_key(b"c", 1), b"?")):
                await engine.change(change)
            await engine.change(Put(b"good", b""))
            await indexer.wait_for_revision(4)
            assert (await count(indexer), indexer.error) == (1, "")
            assert "3 of the entries" in indexer.warning
            assert await indexer.call(lambda index: index.unused_since(range(1), {chunk}, 9)) == {chunk: 9}
            await indexer._build()
            assert "3 of the entries" in indexer.warning
            for key in (b"a", b"b", version_key(b"c", 1)):
                await engine.change(Delete(key))
            await indexer.wait_for_revision(7)
            assert indexer.warning == ""

    asyncio.run(main())


def test_the_index_is_rebuilt_after_an_unexpected_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_arguments: object, **_options: object) -> None:
        raise MemoryError

    monkeypatch.setattr(indexer_module, "RETRY_S", 0.01)
    monkeypatch.setattr(EntryIndex, "apply", fail)

    async def main() -> None:
        async with following(tmp_path / "index") as (engine, indexer):
            await indexer.wait_for_revision(0)
            await engine.change(Put(b"a", b""))
            await indexer.wait_for_revision(1)
            assert await count(indexer) == 1

    asyncio.run(main())
