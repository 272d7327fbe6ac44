"""Documents in the journal: on disk with their receipt, delivered in order, held, replayed, kept."""

from __future__ import annotations

import hashlib

import msgspec
import pytest

from gateway.core.errors import ConfigError, InvariantError, StorageError, StorageFull
from gateway.features.documents.levels import levels
from gateway.features.documents.store import Destination
from gateway.pipeline.journal.reader import Reader
from tests.declared_limits import reaches
from tests.disk.faulty import FaultyFileSystem
from tests.features.documents.support import SMALL, Bench, deliver, message
from tests.pipeline.journal.support import HERE, SECOND_NS

SCAN = b"\0" * 128 + b"DICM" + b"pixels" * 100


def spooled(disk: FaultyFileSystem) -> list[str]:
    return sorted(path.name for path in disk.entries if path.parent.name == "spool")


def test_the_receipt_comes_with_the_disk_and_not_before() -> None:
    bench = Bench(FaultyFileSystem())
    told = []
    receipt = bench.store.put(message("ADT"), destinations=["lab"])
    receipt.on_commit(lambda: told.append("AA"))
    assert not told
    assert bench.store.queues["lab"].read() is None  # nobody gets what the disk does not have
    bench.store.journal.commit()
    assert told == ["AA"]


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


def test_a_reader_misses_nothing_when_new_combinations_of_destinations_come_up() -> None:
    bench = Bench(FaultyFileSystem(), destinations=("a", "b", "c"))
    bench.put("1", "a")
    assert deliver(bench, "a") == ["1"]  # its reader looks for `a` alone
    bench.put("2", "a", "b")
    bench.put("3", "a")
    bench.put("4", "a", "c")
    assert deliver(bench, "a") == ["2", "3", "4"]


def test_what_a_document_is_comes_back_whole() -> None:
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


def test_only_the_first_document_after_a_restart_may_be_a_repetition() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1")
    bench.put("2")
    queue = bench.store.queues["lab"]
    assert [queue.read().may_be_repeated, queue.read().may_be_repeated] == [False, True]  # sent again
    bench = Bench(disk.after_crash(1))
    queue = bench.store.queues["lab"]
    first = queue.read()
    assert first.may_be_repeated
    queue.acknowledge(first)
    assert not queue.read().may_be_repeated


def test_a_held_queue_fills_and_goes_on_where_it_was() -> None:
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


def test_what_is_refused_is_put_aside_with_its_reason_and_can_be_sent_again() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("bad", "lab", label="ORU^R01")
    bench.put("good", "lab")
    store, queue = bench.store, bench.store.queues["lab"]
    store.refuse(queue, queue.read(), "AR: unknown test code")
    assert deliver(bench, "lab") == ["good"]
    bench.close()
    bench = Bench(disk)
    store, aside = bench.store, bench.store.refused("lab")
    delivery = aside.read()
    assert (delivery.stored.note, delivery.stored.label) == ("AR: unknown test code", "ORU^R01")
    store.move(aside, delivery, "lab")
    store.journal.commit()
    assert aside.read() is None
    assert deliver(bench, "lab") == ["bad"]


def test_a_delivered_document_is_kept_for_its_time_and_can_be_replayed() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=60 * SECOND_NS)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(20):
        bench.put(f"{number}", fields={"sender": "WARD" if number % 2 else "ICU"})
    assert len(deliver(bench, "lab")) == len(deliver(bench, "archive")) == 20
    bench.maintain()
    found = [one for one in bench.store.documents() if one.fields["sender"] == "ICU"]
    assert len(found) == 10
    for one in found[:2]:
        bench.store.replay(one, "lab")
    bench.store.journal.commit()
    assert deliver(bench, "lab") == ["0", "2"]
    assert deliver(bench, "archive") == []
    bench.clock.now_ns += 61 * SECOND_NS
    bench.maintain()
    assert len(list(bench.store.documents())) < 10  # those of the segment being written


def test_kept_documents_give_way_at_their_bound_and_waiting_ones_do_not() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS, max_bytes=6000)
    bench = Bench(FaultyFileSystem(), settings=settings)
    for number in range(60):
        bench.put(f"{number}", "lab")
        if number < 30:
            deliver(bench, "lab")
        bench.maintain()
    assert deliver(bench, "lab") == [str(number) for number in range(30, 60)]
    bench.maintain()
    kept = next(level for level in levels(bench.store) if not level.labels)
    assert 3000 < kept.depth < kept.limit + 1600 == 7600


def test_a_large_object_is_a_file_until_nobody_wants_it() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    document = bench.keep(SCAN)
    digest = hashlib.sha256(SCAN).hexdigest()
    assert (document.digest, document.size_bytes, spooled(disk)) == (digest, len(SCAN), [digest])
    bench.store.put(document, destinations=["lab", "archive"])
    bench.store.journal.commit()
    bench.maintain()
    bench.close()
    bench = Bench(disk)  # the next run knows what names it
    assert deliver(bench, "lab") == [SCAN.decode()]
    bench.store.journal.seal(0)
    bench.maintain()
    assert spooled(disk) == [digest]
    archive = bench.store.queues["archive"]
    delivery = archive.read()
    archive.pass_over(delivery)  # it has been sent, and its confirmation follows
    bench.clock.now_ns += 86_400 * SECOND_NS
    bench.maintain()
    assert spooled(disk) == [digest]
    archive.acknowledge(delivery)
    bench.put("more")
    bench.store.journal.seal(0)
    bench.maintain()
    assert spooled(disk) == []
    assert list(bench.store.documents()) != []


def test_objects_in_the_spool_count_for_the_bound_of_what_is_kept() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS, max_bytes=200_000)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(20):
        bench.store.put(bench.keep(SCAN * 40 + b"%d" % number), destinations=["lab"])
        bench.store.journal.commit()
        deliver(bench, "lab")
        bench.maintain()
    size = sum(len(disk.entries[HERE / "documents" / "spool" / name].content) for name in spooled(disk))
    assert 140_000 < size < 200_000


def test_delivered_objects_give_way_to_one_that_finds_no_room() -> None:
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(10):
        bench.store.put(bench.keep(b"%d" % number * 5000), destinations=["lab"])
        bench.store.journal.seal(0)
        bench.store.journal.commit()
    deliver(bench, "lab")
    disk.room = 20_000
    incoming = bench.store.spool.begin("dicom")
    with pytest.raises(StorageFull, match="No space left"):
        incoming.write(b"x" * 30_000)
    incoming.abandon()
    bench.maintain()
    assert disk.room > 30_000
    bench.store.put(bench.keep(b"x" * 30_000), destinations=["lab"])
    bench.store.journal.commit()
    assert deliver(bench, "lab") == ["x" * 30_000]


def test_on_a_small_disk_delivered_objects_give_way_as_far_as_needed() -> None:
    """They stay for a minute after their records: nothing else is deleted instead of them."""
    settings = msgspec.structs.replace(SMALL, keep_ns=10**6 * SECOND_NS, release_after_ns=60 * SECOND_NS)
    disk = FaultyFileSystem()
    bench = Bench(disk, settings=settings)
    for number in range(20):
        bench.store.put(bench.keep(b"%02d" % number * 5000), destinations=["lab"])
        bench.store.journal.commit()
        deliver(bench, "lab")
    disk.room = 18_000
    for _ in range(50):
        bench.maintain()
    assert len(spooled(disk)) == 20
    assert len(list(bench.store.documents())) > 10
    for _ in range(30):
        bench.maintain()
    assert 10 < len(spooled(disk)) < 20
    assert disk.room >= 20_000  # twice as much as one object


def test_an_object_without_a_record_is_removed_at_the_next_start() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.keep(SCAN)
    bench.store.spool.begin("dicom").write(b"half")
    assert len(spooled(disk)) == 2
    Bench(disk)
    assert spooled(disk) == []


def test_a_document_whose_object_is_gone_is_not_accepted() -> None:
    bench = Bench(FaultyFileSystem())
    document = bench.keep(SCAN)
    bench.store.spool.settle(document.digest)
    with pytest.raises(StorageError, match="send it again"):
        bench.store.put(document, destinations=["lab"])


def test_what_a_sender_repeats_is_answered_and_not_delivered_twice() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1", repeated_within_ns=60 * SECOND_NS)
    assert deliver(bench, "lab") == ["1"]
    bench = Bench(disk.after_crash(1))  # before its sender heard of it
    bench.put("1", repeated_within_ns=60 * SECOND_NS)
    bench.put("1", "lab", repeated_within_ns=60 * SECOND_NS)  # for others than before: no repetition
    assert deliver(bench, "lab") == ["1"]
    assert deliver(bench, "archive") == ["1"]
    bench.clock.now_wall_ns += 60 * SECOND_NS
    bench.put("1", repeated_within_ns=60 * SECOND_NS)
    bench.put("1")
    assert deliver(bench, "lab") == ["1", "1"]
    assert bench.store.repetitions.count == 1


@reaches("gateway.config.document_models.DestinationModel.max_bytes")
def test_a_full_queue_refuses_before_anything_is_stored() -> None:
    bench = Bench(FaultyFileSystem(), max_bytes=10)
    bench.put("12345678", "lab")
    with pytest.raises(StorageFull, match=r"1 documents with 8 bytes wait for lab, at most 10 bytes may"):
        bench.store.put(message("123"), destinations=["archive", "lab"])
    bench.put("123", "archive")  # it is nobody else's trouble
    said = {level.labels: (level.depth, level.limit, level.lost) for level in levels(bench.store)}
    assert said == {("archive",): (3, 10, 0), ("lab",): (8, 10, 1)}
    assert deliver(bench, "lab") == ["12345678"]
    bench.put("123", "lab")


def test_an_object_that_is_not_accepted_takes_no_room() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk, max_bytes=1000)
    bench.store.put(bench.keep(SCAN), destinations=["lab"], repeated_within_ns=60 * SECOND_NS)
    with pytest.raises(StorageFull):
        bench.store.put(bench.keep(SCAN * 2), destinations=["lab"])
    bench.store.journal.commit()
    assert spooled(disk) == [hashlib.sha256(SCAN).hexdigest()]
    bench.store.put(bench.keep(SCAN), destinations=["lab"], repeated_within_ns=60 * SECOND_NS)
    bench.store.journal.commit()
    assert deliver(bench, "lab") == [SCAN.decode()]  # a repetition takes nothing away
    bench.store.journal.seal(0)
    bench.maintain()
    assert spooled(disk) == []
    bench.store.put(bench.keep(SCAN), destinations=["lab"], repeated_within_ns=60 * SECOND_NS)
    bench.store.journal.commit()
    assert spooled(disk) == []
    assert deliver(bench, "lab") == []


def test_a_full_disk_refuses_and_recovers() -> None:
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


def test_what_waits_for_a_removed_destination_is_said_and_stays() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("1")
    bench.close()
    bench = Bench(disk, destinations=("archive",))
    assert bench.messages == ("documents: 1 wait for lab, which is no longer configured",)
    bench.store.configure([Destination(name="lab")])
    assert deliver(bench, "lab") == ["1"]
    with pytest.raises(ConfigError, match="lab is configured"):
        bench.store.forget("lab")
    bench.store.forget("archive")
    assert "archive" not in bench.store.queues


@pytest.mark.parametrize("name", ["", " ", "a, b", "lab (refused)", "a\nb"])
def test_a_name_that_could_be_taken_for_another_is_refused(name: str) -> None:
    with pytest.raises(ConfigError, match="expected a name without"):
        Bench(FaultyFileSystem(), destinations=(name,))


def test_a_document_for_nobody_is_kept_and_a_large_one_belongs_in_the_spool() -> None:
    bench = Bench(FaultyFileSystem())
    bench.store.put(message("1"))
    bench.store.journal.commit()
    assert [one.destinations for one in bench.store.documents()] == [()]
    with pytest.raises(InvariantError, match="write it to the spool"):
        bench.store.put(message("x" * 201))


def test_a_document_stored_while_its_queue_is_read_is_not_passed_over(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    bench = Bench(FaultyFileSystem())
    bench.put("0", "lab")
    assert deliver(bench, "lab") == ["0"]
    read = Reader.read

    def interrupted(reader: Reader, *words, **more):
        monkeypatch.undo()
        bench.put("1")  # for both: a stream that this reader does not look for
        bench.put("2", "lab")
        return read(reader, *words, **more)

    monkeypatch.setattr(Reader, "read", interrupted)
    assert deliver(bench, "lab") == ["1", "2"]


def test_a_lost_file_is_said_and_the_rest_is_delivered() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    for number in range(20):
        bench.put(f"{number}", "lab")
    bench.close()
    files = sorted(path for path in disk.entries if path.parent.name == "normal")
    del disk.entries[files[1]]
    bench = Bench(disk)
    assert len(bench.messages) == 1
    assert "the file is gone" in bench.messages[0]
    waiting = bench.store.queues["lab"].waiting
    arrived = deliver(bench, "lab")
    assert 10 < waiting == len(arrived) < 20
    assert bench.store.queues["lab"].lost == 20 - waiting


def test_a_damaged_document_is_said_and_holds_up_nobody() -> None:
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


def test_what_was_refused_can_be_given_up() -> None:
    disk = FaultyFileSystem()
    bench = Bench(disk)
    bench.put("bad", "lab")
    queue = bench.store.queues["lab"]
    bench.store.refuse(queue, queue.read(), "AR")
    bench.store.forget("lab (refused)")
    assert bench.store.refused("lab") is None
    bench.close()
    assert Bench(disk).store.refused("lab") is None
