"""Tests of the document store: receipts, ordered delivery, holding, replay and retention."""

from __future__ import annotations

import hashlib

import msgspec
import pytest

from gateway.core.errors import ConfigError, InvariantError, StorageError, StorageFull
from gateway.features.documents.storage.levels import levels
from gateway.features.documents.storage.store import Destination
from gateway.pipeline.journal import codec
from gateway.pipeline.journal.reader import Reader
from tests.disk.faulty import FaultyFileSystem
from tests.features.documents.support import SMALL, Bench, deliver, message
from tests.pipeline.journal.support import JOURNAL_DIR, SECOND_NS
from tests.support.declared_limits import reaches

SCAN = b"\0" * 128 + b"DICM" + b"pixels" * 100


def spooled_files(disk: FaultyFileSystem) -> list[str]:
    return sorted(path.name for path in disk.entries if path.parent.name == "spool")


def test_receipt_is_issued_only_after_the_commit() -> None:
    bench = Bench(FaultyFileSystem())
    acks = []
    receipt = bench.store.put(message("ADT"), destinations=["lab"])
    receipt.on_commit(lambda: acks.append("AA"))
    assert not acks
    assert bench.store.queues["lab"].read() is None  # uncommitted documents are not delivered
    bench.store.journal.commit()
    assert acks == ["AA"]


def test_each_destination_gets_its_own_documents_once_and_in_order() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1")
    bench.put("2", "lab")
    assert deliver(bench, "lab", 1) == ["1"]
    bench.put("3", "archive")
    bench.put("4")
    assert deliver(bench, "archive") == ["1", "3", "4"]
    assert deliver(bench, "lab", 1) == ["2"]
    bench.close()
    bench = Bench(disk)
    assert bench.messages == ()
    assert (bench.store.queues["lab"].waiting, bench.store.queues["archive"].waiting) == (1, 0)
    assert deliver(bench, "lab") == ["4"]
    assert deliver(bench, "archive") == []


def test_reader_misses_nothing_when_new_destination_combinations_appear() -> None:
    bench = Bench(FaultyFileSystem(), destinations=("a", "b", "c"))
    bench.put("1", "a")
    assert deliver(bench, "a") == ["1"]  # so far its reader only follows the stream of `a`
    bench.put("2", "a", "b")
    bench.put("3", "a")
    bench.put("4", "a", "c")
    assert deliver(bench, "a") == ["2", "3", "4"]


def test_fetching_one_document_decodes_few_others(monkeypatch: pytest.MonkeyPatch) -> None:
    journal = msgspec.structs.replace(SMALL.journal, segment_bytes=1 << 20)
    bench = Bench(FaultyFileSystem(), settings=msgspec.structs.replace(SMALL, journal=journal))
    for number in range(400):
        bench.store.put(message(f"{number:0150}"), destinations=["lab"])
    bench.store.journal.commit()
    positions = [stored.position for stored in bench.store.documents()]
    decoded, decode = [], codec.decode_batch
    monkeypatch.setattr(codec, "decode_batch", lambda *given: decoded.append(1) or decode(*given))
    assert next(bench.store.documents(after=positions[99])).position == positions[100]
    assert len(decoded) < 50
    assert [stored.position for stored in bench.store.documents(after=positions[99])] == positions[100:]


def test_document_and_its_metadata_are_read_back_unchanged() -> None:
    bench = Bench(FaultyFileSystem())
    document = msgspec.structs.replace(message("MSH|^~\\&|é"), received_ns=1_700_000_000 * SECOND_NS)
    fields = {"message": "ADT^A01", "sender": "WARD"}
    bench.store.put(document, destinations=["lab"], label="ADT^A01 from WARD", fields=fields)
    bench.store.journal.commit()
    delivery = bench.store.queues["lab"].read()
    assert delivery.stored.document == document
    assert (delivery.stored.label, delivery.stored.fields) == ("ADT^A01 from WARD", fields)
    assert delivery.stored.destinations == ("lab",)
    assert "MSH" not in repr(delivery)
    assert "sender" not in repr(delivery)


def test_only_the_first_document_after_a_restart_may_be_a_duplicate() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1")
    bench.put("2")
    queue = bench.store.queues["lab"]
    assert [queue.read().may_be_repeated, queue.read().may_be_repeated] == [False, True]  # a resend
    bench = Bench(disk.after_crash(1))
    queue = bench.store.queues["lab"]
    first = queue.read()
    assert first.may_be_repeated
    queue.acknowledge(first)
    assert not queue.read().may_be_repeated


def test_held_queue_keeps_filling_and_resumes_on_release() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1")
    bench.store.hold("lab", "the laboratory is moving")
    assert deliver(bench, "lab") == []
    assert deliver(bench, "archive") == ["1"]
    bench.close()
    bench = Bench(disk)
    bench.put("2")
    assert bench.store.queues["lab"].held == "the laboratory is moving"
    assert deliver(bench, "lab") == []
    woken = []
    bench.store.queues["lab"].on_ready = lambda: woken.append(1)
    bench.store.release("lab")
    assert woken
    assert deliver(bench, "lab") == ["1", "2"]
    bench.close()
    assert Bench(disk).store.queues["lab"].held is None


def test_rejected_document_is_dead_lettered_with_its_reason_and_can_be_retried() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("bad", "lab", label="ORU^R01")
    bench.put("good", "lab")
    store, queue = bench.store, bench.store.queues["lab"]
    store.settle(queue, queue.read(), "AR: unknown test code")
    assert deliver(bench, "lab") == ["good"]
    bench.close()
    bench = Bench(disk)
    store, dead_letters = bench.store, bench.store.dead_letters.get("lab")
    [stored] = dead_letters.records()
    assert (stored.note, stored.label) == ("AR: unknown test code", "ORU^R01")
    store.replay(stored, "lab")
    store.journal.commit()
    assert not dead_letters
    assert deliver(bench, "lab") == ["bad"]


def test_delivered_document_is_retained_and_can_be_replayed() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=60 * SECOND_NS)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(20):
        bench.put(f"{number}", fields={"sender": "WARD" if number % 2 else "ICU"})
    assert len(deliver(bench, "lab")) == len(deliver(bench, "archive")) == 20
    bench.maintain()
    matches = [stored for stored in bench.store.documents() if stored.fields["sender"] == "ICU"]
    assert len(matches) == 10
    for stored in matches[:2]:
        bench.store.replay(stored, "lab")
    bench.store.journal.commit()
    assert deliver(bench, "lab") == ["0", "2"]
    assert deliver(bench, "archive") == []
    bench.clock.now_ns += 61 * SECOND_NS
    bench.maintain()
    assert len(list(bench.store.documents())) < 10  # only the active segment remains


def test_size_limit_evicts_delivered_documents_but_not_queued_ones() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS, max_bytes=6000)
    bench = Bench(FaultyFileSystem(), settings=settings)
    for number in range(60):
        bench.put(f"{number}", "lab")
        if number < 30:
            deliver(bench, "lab")
        bench.maintain()
    assert deliver(bench, "lab") == [str(number) for number in range(30, 60)]
    bench.maintain()
    retained = next(level for level in levels(bench.store) if not level.labels)
    assert 3000 < retained.depth < retained.limit + 1600 == 7600


def test_large_object_stays_in_the_spool_while_it_is_referenced() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    document = bench.spool_object(SCAN)
    digest = hashlib.sha256(SCAN).hexdigest()
    assert (document.digest, document.size_bytes, spooled_files(disk)) == (digest, len(SCAN), [digest])
    bench.store.put(document, destinations=["lab", "archive"])
    bench.store.journal.commit()
    bench.maintain()
    bench.close()
    bench = Bench(disk)  # the references survive a restart
    assert deliver(bench, "lab") == [SCAN.decode()]
    bench.store.journal.seal(0)
    bench.maintain()
    assert spooled_files(disk) == [digest]
    archive = bench.store.queues["archive"]
    delivery = archive.read()
    archive.mark_in_flight(delivery)  # sent, with its confirmation still pending
    bench.clock.now_ns += 86_400 * SECOND_NS
    bench.maintain()
    assert spooled_files(disk) == [digest]
    archive.acknowledge(delivery)
    bench.put("more")
    bench.store.journal.seal(0)
    bench.maintain()
    assert spooled_files(disk) == []
    assert list(bench.store.documents()) != []


def test_spooled_objects_count_towards_the_retention_limit() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS, max_bytes=200_000)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(20):
        bench.store.put(bench.spool_object(SCAN * 40 + b"%d" % number), destinations=["lab"])
        bench.store.journal.commit()
        deliver(bench, "lab")
        bench.maintain()
    size = sum(
        len(disk.entries[JOURNAL_DIR / "documents" / "spool" / name].content) for name in spooled_files(disk)
    )
    assert 140_000 < size < 200_000


def test_delivered_objects_are_evicted_when_the_disk_is_full() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(10):
        bench.store.put(bench.spool_object(b"%d" % number * 5000), destinations=["lab"])
        bench.store.journal.seal(0)
        bench.store.journal.commit()
    deliver(bench, "lab")
    disk.room = 20_000
    incoming = bench.store.spool.start_object("dicom")
    with pytest.raises(StorageFull, match="No space left"):
        incoming.write(b"x" * 30_000)
    incoming.abandon()
    bench.maintain()
    assert disk.room > 30_000
    bench.store.put(bench.spool_object(b"x" * 30_000), destinations=["lab"])
    bench.store.journal.commit()
    assert deliver(bench, "lab") == ["x" * 30_000]


def test_small_disk_evicts_only_as_many_delivered_objects_as_needed() -> None:
    """Objects are deleted a minute after their records, and nothing more is evicted in the meantime."""
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS, release_after_ns=60 * SECOND_NS)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(20):
        bench.store.put(bench.spool_object(b"%02d" % number * 5000), destinations=["lab"])
        bench.store.journal.commit()
        deliver(bench, "lab")
    disk.room = 18_000
    for _ in range(50):
        bench.maintain()
    assert len(spooled_files(disk)) == 20
    assert len(list(bench.store.documents())) > 10
    for _ in range(30):
        bench.maintain()
    assert 10 < len(spooled_files(disk)) < 20
    assert disk.room >= 20_000  # twice the size of one object


def test_an_object_without_a_record_is_removed_at_the_next_start() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.spool_object(SCAN)
    bench.store.spool.start_object("dicom").write(b"half")
    assert len(spooled_files(disk)) == 2
    Bench(disk)
    assert spooled_files(disk) == []


def test_a_document_whose_object_is_gone_is_not_accepted() -> None:
    bench = Bench(FaultyFileSystem())
    document = bench.spool_object(SCAN)
    bench.store.spool.release(document.digest)
    with pytest.raises(StorageError, match="send it again"):
        bench.store.put(document, destinations=["lab"])


def test_duplicate_is_acknowledged_but_not_delivered_twice() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1", repeated_within_ns=60 * SECOND_NS)
    assert deliver(bench, "lab") == ["1"]
    bench = Bench(disk.after_crash(1))  # before the sender got the acknowledgement
    bench.put("1", repeated_within_ns=60 * SECOND_NS)
    bench.put("1", "lab", repeated_within_ns=60 * SECOND_NS)  # other destinations, so not a duplicate
    assert deliver(bench, "lab") == ["1"]
    assert deliver(bench, "archive") == ["1"]
    bench.clock.now_wall_ns += 60 * SECOND_NS
    bench.put("1", repeated_within_ns=60 * SECOND_NS)
    bench.put("1")
    assert deliver(bench, "lab") == ["1", "1"]
    assert bench.store.repetitions.count == 1


@reaches("gateway.config.document_models.DestinationModel.max_bytes")
def test_full_queue_rejects_before_anything_is_stored() -> None:
    bench = Bench(FaultyFileSystem(), max_bytes=10)
    bench.put("12345678", "lab")
    with pytest.raises(
        StorageFull, match=r"1 documents \(8 bytes\) are waiting for lab, and the limit is 10 bytes"
    ):
        bench.store.put(message("123"), destinations=["archive", "lab"])
    bench.put("123", "archive")  # other destinations are unaffected
    depths = {level.labels: (level.depth, level.limit, level.lost) for level in levels(bench.store)}
    assert depths == {("archive",): (3, 10, 0), ("lab",): (8, 10, 1)}
    assert deliver(bench, "lab") == ["12345678"]
    bench.put("123", "lab")


def test_rejected_object_uses_no_space() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk, max_bytes=1000)
    bench.store.put(bench.spool_object(SCAN), destinations=["lab"], repeated_within_ns=60 * SECOND_NS)
    with pytest.raises(StorageFull):
        bench.store.put(bench.spool_object(SCAN * 2), destinations=["lab"])
    bench.store.journal.commit()
    assert spooled_files(disk) == [hashlib.sha256(SCAN).hexdigest()]
    bench.store.put(bench.spool_object(SCAN), destinations=["lab"], repeated_within_ns=60 * SECOND_NS)
    bench.store.journal.commit()
    assert deliver(bench, "lab") == [SCAN.decode()]  # the duplicate did not delete the object
    bench.store.journal.seal(0)
    bench.maintain()
    assert spooled_files(disk) == []
    bench.store.put(bench.spool_object(SCAN), destinations=["lab"], repeated_within_ns=60 * SECOND_NS)
    bench.store.journal.commit()
    assert spooled_files(disk) == []
    assert deliver(bench, "lab") == []


def test_full_disk_rejects_documents_and_recovers() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    disk.room = 100
    receipt = bench.store.put(message("x" * 150), destinations=["lab"])
    bench.store.journal.commit()
    assert not receipt.is_committed()
    with pytest.raises(StorageFull, match="the disk is full"):
        bench.store.put(message("y"), destinations=["lab"])
    disk.room = 1 << 20
    bench.store.journal.commit()
    assert receipt.is_committed()
    assert deliver(bench, "lab") == ["x" * 150]


def test_queue_of_a_removed_destination_is_reported_and_kept() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1")
    bench.close()
    bench = Bench(disk, destinations=("archive",))
    assert bench.messages == ("documents: 1 waiting for lab, which is no longer configured",)
    bench.store.configure([Destination(name="lab")])
    assert deliver(bench, "lab") == ["1"]
    with pytest.raises(ConfigError, match="lab is still configured"):
        bench.store.discard_queue("lab")
    bench.store.discard_queue("archive")
    assert "archive" not in bench.store.queues


@pytest.mark.parametrize("name", ["", " ", "a, b", "lab (refused)", "a\nb"])
def test_ambiguous_destination_name_is_rejected(name: str) -> None:
    with pytest.raises(ConfigError, match="expected a name without"):
        Bench(FaultyFileSystem(), destinations=(name,))


def test_unrouted_document_is_kept_and_large_one_must_be_spooled() -> None:
    bench = Bench(FaultyFileSystem())
    bench.store.put(message("1"))
    bench.store.journal.commit()
    assert [stored.destinations for stored in bench.store.documents()] == [()]
    with pytest.raises(InvariantError, match="write it to the spool"):
        bench.store.put(message("x" * 201))


def test_document_stored_while_its_queue_is_read_is_not_skipped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    bench = Bench(FaultyFileSystem())
    bench.put("0", "lab")
    assert deliver(bench, "lab") == ["0"]
    read = Reader.read

    def interrupted(reader: Reader, *args, **more):
        monkeypatch.undo()
        bench.put("1")  # for both destinations: a stream that this reader does not follow yet
        bench.put("2", "lab")
        return read(reader, *args, **more)

    monkeypatch.setattr(Reader, "read", interrupted)
    assert deliver(bench, "lab") == ["1", "2"]


def test_lost_file_is_reported_and_the_rest_is_delivered() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    for number in range(20):
        bench.put(f"{number}", "lab")
    bench.close()
    files = sorted(path for path in disk.entries if path.parent.name == "normal")
    del disk.entries[files[1]]
    bench = Bench(disk)
    assert len(bench.messages) == 1
    assert "the file is missing" in bench.messages[0]
    waiting = bench.store.queues["lab"].waiting
    arrived = deliver(bench, "lab")
    assert 10 < waiting == len(arrived) < 20
    assert bench.store.queues["lab"].lost == 20 - waiting


def test_damaged_document_is_reported_and_does_not_block_the_queue() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    for text in ("first", "second", "third"):
        bench.put(text, "lab")
    content = next(inode for path, inode in disk.entries.items() if b"second" in inode.content).content
    content[content.index(b"second")] ^= 1
    assert deliver(bench, "lab") == ["first", "third"]
    assert bench.store.journal.stats().quarantined_ranges == 1
    bench.maintain()
    queue = bench.store.queues["lab"]
    assert (queue.waiting, queue.waiting_bytes, queue.lost) == (0, 0, 1)


def test_dead_lettered_documents_can_be_discarded() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("bad", "lab")
    queue = bench.store.queues["lab"]
    bench.store.settle(queue, queue.read(), "AR")
    bench.store.configure([])
    bench.store.discard_queue("lab")
    assert bench.store.dead_letters.get("lab") is None
    bench.close()
    assert Bench(disk).store.dead_letters.get("lab") is None
