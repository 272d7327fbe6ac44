"""After a restart, the index reads only what has changed, and a corrupt file is rebuilt."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gateway.cluster.storage.entries import DETAILS, Details, Manifest, Version, version_key
from gateway.cluster.storage.generated import storage_service_pb2 as schema
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.queries import Query
from gateway.cluster.wire.commands import Put, Transaction
from tests.cluster.storage.direct_store import DirectStore


def indexed_entries(index: EntryIndex) -> list[tuple[bytes, bytes]]:
    reader = index.reader()
    try:
        page = Query(schema.QueryRequest()).run(reader, may_read=lambda _: True)
        return [(entry.key, entry.item.value) for entry in page.entries]
    finally:
        reader.close()


def test_index_matches_the_store_whatever_its_file_contained(tmp_path: Path) -> None:
    store = DirectStore()
    for key in (b"a", b"b", b"c"):
        store.write(Put(key, b"1"))
    index = EntryIndex(tmp_path / "index")
    index.sync(store.revision, store.items())
    index.close()
    other = DirectStore()  # a different cluster that reached the same revisions
    for key, value in ((b"a", b"1"), (b"b", b"2"), (b"d", b"3")):
        other.write(Put(key, value))
    index = EntryIndex(tmp_path / "index")
    assert index.revision == 3
    index.sync(other.revision, other.items())
    assert indexed_entries(index) == [(b"a", b"1"), (b"b", b"2"), (b"d", b"3")]
    index.close()


@pytest.mark.parametrize("place", [0, 40, 4096 + 100])
def test_corrupt_file_is_rebuilt(tmp_path: Path, place: int) -> None:
    store = DirectStore()
    store.write(Put(b"a", b"1"))
    path = tmp_path / "index"
    index = EntryIndex(path)
    index.sync(store.revision, store.items())
    index.close()
    data = bytearray(path.read_bytes())
    data[place : place + 60] = b"\xa5" * 60
    path.write_bytes(data)
    index = EntryIndex(path)
    index.sync(store.revision, store.items())
    assert indexed_entries(index) == [(b"a", b"1")]
    index.remove()
    assert not path.exists()


def test_index_tracks_chunks_of_objects_and_their_older_versions(tmp_path: Path) -> None:
    def details(*chunks: bytes) -> Details:
        return Details(manifest=Manifest(5, b"", b"".join(chunks)), application="camera")

    one, two, three = (bytes([number]) * 32 for number in (1, 2, 3))
    store = DirectStore()
    index = EntryIndex(tmp_path / "index")
    encode = msgspec.msgpack.encode
    store.write(Transaction((), (Put(b"a", b"object"), Put(DETAILS + b"a", encode(details(one, two, one))))))
    old = Put(version_key(b"a", 1), encode(Version(1, details(one, two, one))))
    store.write(Transaction((), (Put(b"a", b"object"), Put(DETAILS + b"a", encode(details(three))), old)))
    index.apply(store.updates_after(0))
    assert index.used_chunks(range(4)) == {one, two, three}
    assert index.used_chunks(range(1, 2)) == {one}
    assert index.usages() == {"camera": (1, 12, 10)}
    assert index.keys_using_chunk(one) == ["a"]
    store.write(Put(b"a", b"by hand"))
    index.apply(store.updates_after(index.revision))
    assert index.used_chunks(range(4)) == {one, two}
    rebuilt = EntryIndex(tmp_path / "other")
    rebuilt.sync(store.revision, store.items())
    assert rebuilt.used_chunks(range(256)) == {one, two}
    rebuilt.close()
    index.close()
