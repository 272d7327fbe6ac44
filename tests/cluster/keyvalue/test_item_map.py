"""The packed map behaves like a sorted dict, in less memory, and keeps the snapshot format."""

from __future__ import annotations

import random
import tracemalloc

import msgspec
import pytest

from gateway.cluster.keyvalue import item_map
from gateway.cluster.keyvalue.item_map import InsertionOrderItems, ItemMap
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server.member_io import SnapshotPolicy
from gateway.cluster.wire import item_maps
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Delete, Put, Request, Transaction
from gateway.cluster.wire.files import FileReference
from gateway.core.encoding.decoding import DECODE_ERRORS

NUMBERS = (0, 127, 128, 256, 1 << 16, 1 << 32, (1 << 63) - 1)


def decode_chunks(chunks: object) -> dict[bytes, Item]:
    return msgspec.msgpack.decode(b"".join(chunks), type=dict[bytes, Item])


@pytest.mark.parametrize("kind", [ItemMap, InsertionOrderItems])
@pytest.mark.parametrize("seed", range(3))
def test_map_behaves_like_a_sorted_dict(
    kind: type[ItemMap], seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, limit in (("LEAF_KEYS", 4), ("LEAF_BYTES", 600), ("CACHE_BYTES", 4000), ("_CHUNK_BYTES", 500)):
        monkeypatch.setattr(item_map, name, limit)
    chance, items, model = random.Random(seed), kind(), dict[bytes, Item]()
    keys = [
        b"",
        *(bytes(chance.choices(b"\x00a\xc4\xff", k=chance.choice((1, 2, 3, 255, 256)))) for _ in range(80)),
    ]

    def new_item() -> Item:
        value = chance.choice((chance.choice(keys), bytes(700)))  # a value may contain another key
        return Item(value, *chance.choices(NUMBERS, k=3))

    for step in range(1200):
        key, action = chance.choice(keys), chance.random()
        if action < (0.5 if step % 400 < 250 else 0.05):  # it grows and shrinks in turns
            model[key] = new_item()
            items.put(key, model[key])
        elif action < 0.7:
            assert items.remove(key) == model.pop(key, None)
        elif action < 0.72:
            more = {other: new_item() for other in sorted(keys) if other >= key}
            items.extend(more)
            model |= more
        elif action < 0.8:
            end, pairs = chance.choice(keys), []
            for pair in items.range(key, end):
                pairs.append(pair)
                items.get(chance.choice(keys))  # this may flush the cache and split leaves
            assert pairs == sorted(
                pair for pair in model.items() if key <= pair[0] and (not end or pair[0] < end)
            )
        elif action < 0.82:
            expected = dict(sorted(model.items())) if kind is ItemMap else model
            assert b"".join(items.encode()) == msgspec.msgpack.encode(expected)
        assert (items.get(key), len(items)) == (model.get(key), len(model))


def test_copies_and_encodings_are_unaffected_by_later_changes() -> None:
    items = ItemMap()
    for revision in (1, 2):
        for number in range(200):
            items.put(b"%d" % number, Item(b"v", 1, revision))
    before, copy, chunks = dict(items.range(b"")), items.copy(), items.encode()
    for number in range(200):
        items.remove(b"%d" % number)
    items.put(b"new", Item(b"v", 3, 3))
    assert dict(copy) == decode_chunks(chunks) == before


@pytest.mark.slow
@pytest.mark.own_process
def test_an_entry_takes_little_more_memory_than_its_encoding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(item_map, "CACHE_BYTES", 2000)
    chance, items, count = random.Random(1), ItemMap(), 1000
    tracemalloc.start()
    try:
        for number in range(count):
            items.put(chance.randbytes(20), Item(chance.randbytes(100), 1000 + number, 1000 + number))
        used = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert used / count < 170  # a dict of items takes 350


def test_insertion_order_snapshots_are_read_and_preserved_for_pbft(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(item_maps, "BATCH_KEYS", 16)
    chance, sizes = random.Random(1), (0, 255, 256, 1 << 16)
    items = {
        chance.randbytes(chance.choice((8, 300))): Item(
            bytes(sizes[number % 4]), *chance.choices(NUMBERS, k=2)
        )
        for number in range(40)
    }
    released = msgspec.msgpack.encode((7, 9, items, {}, {}))
    store = Store.decode(released)
    assert store.range(b"", b"", limit=100) == sorted(items.items())
    assert store.encode() == msgspec.msgpack.encode((7, 9, dict(sorted(items.items())), {}, {}))
    assert Store.decode(store.encode()).encode() == store.encode()
    assert Store.decode(released, keeps_insertion_order=True).encode() == released


@pytest.mark.parametrize(
    "items", [[], {1: 2}, {b"k": 1}, {b"k": []}, {b"k": [b"v", "x", 1, 0]}, {b"k": [b"v"]}]
)
def test_malformed_snapshot_keys_are_rejected(items: object) -> None:
    with pytest.raises(DECODE_ERRORS):
        Store.decode(msgspec.msgpack.encode((1, 1, items, {}, {})))


def test_a_store_knows_its_files_and_its_size_without_a_scan() -> None:
    store, file = Store(), FileReference("0" * 64, 5)
    line = file.line().encode()
    puts = tuple(Put(key, line) for key in (b"a", b"b", b"c"))
    store.apply(1, Request(0, Transaction((), (*puts, Put(b"b", b"plain"), Delete(b"c")))))
    for same in (store, Store.decode(store.encode())):
        assert (same.files, same.size_bytes) == ({b"a": file}, 2 + len(line) + 5)


def test_snapshots_of_a_large_store_are_spaced_by_its_size() -> None:
    policy = SnapshotPolicy()
    assert policy.is_worthwhile(store_bytes=policy.large_bytes, applied_bytes=0)
    assert not policy.is_worthwhile(store_bytes=250 << 20, applied_bytes=32 << 20)
    assert policy.is_worthwhile(store_bytes=250 << 20, applied_bytes=64 << 20)
