"""A resent document goes only to the destinations that lack it. An oversized one needs an empty queue."""

from __future__ import annotations

import pytest

from gateway.core.errors import StorageFull
from gateway.features.documents.records import LANE
from gateway.features.documents.storage.store import Destination, DocumentSettings
from tests.disk.faulty import FaultyFileSystem
from tests.features.documents.support import BOTH, Bench, deliver, message

ALWAYS_NS = 1 << 62
KEPT = DocumentSettings(keep_ns=ALWAYS_NS)  # large files, as startup scans only the newest for duplicates


def send(bench: Bench, text: str) -> None:
    bench.put(text, repeated_within_ns=ALWAYS_NS)


def reject(bench: Bench, name: str) -> None:
    queue = bench.store.queues[name]
    bench.store.settle(queue, queue.read(), "no order")
    bench.store.journal.commit()


def restart(bench: Bench) -> Bench:
    bench.close()
    return Bench(bench.disk, settings=KEPT)


@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("is_restarted", [False, True])
def test_resent_document_goes_only_to_the_destination_that_rejected_it(
    is_deleted: bool, is_restarted: bool
) -> None:
    bench = Bench(FaultyFileSystem(), settings=KEPT)
    send(bench, "1")
    assert deliver(bench, "archive") == ["1"]
    for _ in range(2):
        reject(bench, "lab")
        if is_deleted:
            bench.store.dead_letters["lab"].remove(*bench.store.dead_letters["lab"])
        bench = restart(bench) if is_restarted else bench
        send(bench, "1")
        send(bench, "1")  # it is already queued now
        assert not bench.store.dead_letters["lab"]
    assert deliver(bench, "lab") == ["1"]
    bench = restart(bench) if is_restarted else bench
    send(bench, "1")
    assert (deliver(bench, "lab"), deliver(bench, "archive")) == ([], [])


def test_same_bytes_are_a_duplicate_after_a_retry() -> None:
    bench = Bench(FaultyFileSystem(), settings=KEPT)
    send(bench, "1")
    reject(bench, "lab")
    dead_letters = bench.store.dead_letters.get("lab")
    bench.store.replay(next(dead_letters.records()), "lab")
    send(bench, "1")
    assert deliver(bench, "lab") == ["1"]


@pytest.mark.parametrize("restarts", [0, 2])
def test_discarded_documents_can_be_resent(restarts: int) -> None:
    bench = Bench(FaultyFileSystem(), settings=KEPT)
    send(bench, "1")
    send(bench, "2")
    assert deliver(bench, "lab", 1) == ["1"]
    bench.store.configure([Destination(name="archive")])
    bench.store.discard_queue("lab")
    bench.store.journal.commit()
    bench.store.configure([Destination(name=name) for name in BOTH])
    for _ in range(restarts):
        bench = restart(bench)
    send(bench, "1")
    send(bench, "2")
    assert deliver(bench, "lab") == ["2"]
    bench = restart(bench)
    send(bench, "2")
    assert (deliver(bench, "lab"), deliver(bench, "archive")) == ([], ["1", "2"])


def test_a_document_above_the_limit_waits_for_an_empty_queue() -> None:
    bench = Bench(FaultyFileSystem(), max_bytes=10)
    bench.put("1", "lab")
    with pytest.raises(StorageFull, match="a document of 30 bytes must wait until the queue is empty"):
        bench.store.put(message("x" * 30), destinations=["lab"])
    assert deliver(bench, "lab") == ["1"]
    bench.put("x" * 30, "lab")
    with pytest.raises(StorageFull):
        bench.store.put(message("2"), destinations=["lab"])
    assert deliver(bench, "lab") == ["x" * 30]


def test_rejected_document_above_the_limit_does_not_block_the_queue() -> None:
    bench = Bench(FaultyFileSystem(), max_bytes=10)
    for text in ("1", "x" * 30, "2"):
        bench.put(text, "lab")
        reject(bench, "lab")
        bench = Bench(bench.disk.after_crash(1), max_bytes=10)
    bench.put("y" * 30, "lab")
    with pytest.raises(StorageFull, match="retry or delete the dead-lettered documents"):
        reject(bench, "lab")


def test_every_discard_survives_a_restart() -> None:
    bench = Bench(FaultyFileSystem(), settings=KEPT)
    for text in "12":
        send(bench, text)
        bench.store.configure([Destination(name="archive")])
        bench.store.discard_queue("lab")
        bench.store.journal.commit()
        bench.store.configure([Destination(name=name) for name in BOTH])
    bench = restart(bench)
    send(bench, "1")
    send(bench, "2")
    assert deliver(bench, "lab") == ["1", "2"]


@pytest.mark.parametrize("is_restarted", [False, True])
def test_object_that_returns_to_an_earlier_version_is_not_a_duplicate(is_restarted: bool) -> None:
    bench = Bench(FaultyFileSystem(), settings=KEPT)
    for text, uid in zip("ABXAAXB", "1121121", strict=True):
        bench = restart(bench) if is_restarted else bench
        bench.put(text, fields={"SOPInstanceUID": uid}, repeated_within_ns=ALWAYS_NS)
    assert deliver(bench, "archive") == list("ABXAB")


@pytest.mark.parametrize("is_object", [False, True])
def test_a_duplicate_of_a_deleted_object_is_stored_once_more_but_not_forwarded(is_object: bool) -> None:
    bench = Bench(FaultyFileSystem())
    fields = {"SOPInstanceUID": "1"} if is_object else {}
    for expected in (["A"], [], []):
        for _ in range(2):
            bench.put("A", fields=fields, repeated_within_ns=ALWAYS_NS)
        assert [deliver(bench, name) for name in BOTH] == [expected, expected]
        stored = [item.document.data for item in bench.store.documents()]
        assert stored == ([b"A"] if is_object or expected else [])
        bench.store.journal.seal(LANE)
        for _ in range(3):
            bench.maintain()
        assert not list(bench.store.documents())
