"""A model of a required and an optional destination, with power cuts, retention and moves of the queue."""

from __future__ import annotations

import random
from collections import Counter
from itertools import islice

import msgspec
import pytest

from gateway.core.errors import StorageFull
from gateway.features.documents.missed.relocation import is_relocation_due, move_to_end, remaining
from gateway.features.documents.records import LANE
from gateway.features.documents.storage.id_set import IdSet
from gateway.features.documents.storage.store import MISSED, Destination
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.disk.salts import salts as salts  # noqa: PLC0414 - a fixture
from tests.features.documents.support import BOTH, SMALL, Bench, deliver, message
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

LIMIT = 1000
ALWAYS = 1 << 62
SETTINGS = msgspec.structs.replace(SMALL, keep_ns=ALWAYS, max_bytes=12_000)


def start(disk, *, optional=("archive",), settings=SETTINGS) -> Bench:
    return Bench(disk, settings=settings, max_bytes=LIMIT, optional=optional)


def relocate(bench: Bench, count: int | None = None) -> None:
    """Start or resume moving the archive's queue. With `count`, stop after that many documents."""
    store, queue = bench.store, bench.store.queues["archive"]
    if queue.relocating_upto is None:
        queue.start_relocation()
    move_to_end(store, queue, list(islice(remaining(queue), count)))
    store.journal.commit()
    if count is None:
        queue.end_relocation()


class Model:
    """Applies each step to the store and to plain lists."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.bench = start(FaultyFileSystem(seed))
        self.queues = {name: [] for name in BOTH}
        self.missed = {}  # ID → text, including expired ones
        self.seen = Counter()

    def fits(self, name: str, text: str) -> bool:
        return sum(map(len, self.queues[name])) + len(text) <= LIMIT

    def send(self) -> None:
        self.seen["sent"] += 1
        store, text = self.bench.store, str(self.seen["sent"]).ljust(self.chance.choice([50, 150, 400]), "x")
        names = self.chance.choice([BOTH, BOTH, BOTH, ("lab",), ("archive",)])
        fitting = [name for name in names if self.fits(name, text)]
        document = self.bench.spool_object(text.encode()) if len(text) > 200 else message(text)
        if not fitting or ("lab" in names and "lab" not in fitting):
            with pytest.raises(StorageFull):
                store.put(document, destinations=names)
            self.seen["refused"] += 1
            return
        store.put(document, destinations=names)
        for name in fitting:
            self.queues[name].append(text)
        if len(fitting) < len(names):
            self.missed[store.journal.end(LANE)] = text

    def deliver(self, name: str = "lab", count: int = 99) -> None:
        assert deliver(self.bench, name, count) == self.queues[name][:count]
        del self.queues[name][:count]

    def catch_up(self) -> None:
        self.deliver("archive", self.chance.randrange(4))
        for stored in list(self.bench.store.documents()):
            if (text := self.missed.get(stored.id)) and self.fits("archive", text):
                self.bench.store.replay(stored, "archive")
                self.queues["archive"].append(self.missed.pop(stored.id))
                self.seen["caught up"] += 1

    def restart(self) -> None:
        if self.chance.random() < 0.3:
            self.bench.close()
        self.bench = start(self.bench.disk.after_crash(self.chance.randrange(1000)))
        if self.bench.store.queues["archive"].relocating_upto:
            assert deliver(self.bench, "archive") == []
            relocate(self.bench)
            self.seen["resumed"] += 1

    def maintain(self) -> None:
        if is_relocation_due(self.bench.store, self.bench.store.queues["archive"]):
            count = self.chance.choice([None, 1, 2])
            relocate(self.bench, count)
            if count:
                self.restart()
        self.bench.maintain()

    def check(self) -> None:
        store = self.bench.store
        store.journal.commit()
        stored = {record.position for record in store.documents()}
        assert list(store.missed.ids("archive")) == sorted(self.missed.keys() & stored)
        assert store.missed.expired["archive"] == len(self.missed.keys() - stored)
        for name, texts in self.queues.items():
            queue = store.queues[name]
            assert (queue.waiting, queue.waiting_bytes, queue.lost) == (len(texts), sum(map(len, texts)), 0)


@seeds(1, of=4)
def test_every_accepted_document_is_delivered_in_order_or_accounted_for(seed: int, salts) -> None:
    salts(seed)
    model = Model(seed)
    steps = [model.send, model.deliver, model.maintain, model.restart, model.catch_up]
    for step in model.chance.choices(steps, [30, 10, 15, 2, 1], k=500):
        step()
        model.check()
    for name in BOTH:
        model.deliver(name)
    assert model.seen.keys() >= {"refused", "caught up", "resumed"}
    assert model.bench.store.missed.expired["archive"]


def text_of(number: int) -> str:
    return str(number).ljust(200, "x")


def overflowed(disk, count: int = 7, **options) -> Bench:
    """Return a store in which the archive has five documents queued, and has missed the rest."""
    bench = start(disk, **options)
    for number in range(count):
        bench.put(text_of(number))
        assert deliver(bench, "lab") == [text_of(number)]
    return bench


def test_a_power_cut_at_any_point_of_a_move_keeps_the_order(salts) -> None:
    for offset in range(1, 200):
        salts(1)
        disk = FaultyFileSystem(1)
        bench = overflowed(disk)
        disk.crash_at = len(disk.operations) + offset
        try:
            relocate(bench)
            bench.maintain()
        except Crash:
            bench = start(disk.after_crash(offset))
        else:
            break
        if bench.store.queues["archive"].relocating_upto:
            relocate(bench)
        assert bench.store.queues["archive"].waiting == 5
        assert deliver(bench, "archive") == list(map(text_of, range(5)))
    assert 10 < offset < 199


def test_a_hole_among_the_copies_loses_and_reorders_nothing(salts) -> None:
    one_segment = msgspec.structs.replace(
        SETTINGS, journal=msgspec.structs.replace(SMALL.journal, segment_bytes=1 << 16)
    )
    salts(1)
    disk, holes = FaultyFileSystem(1), 0
    bench = overflowed(disk, settings=one_segment)
    disk.crash_at = len(disk.operations) + 2  # between the write and its sync
    with pytest.raises(Crash):
        relocate(bench)
    for seed in range(100):
        bench = start(disk.after_crash(seed), settings=one_segment)
        holes += any("left a hole" in text for text in bench.messages)
        if bench.store.queues["archive"].relocating_upto:
            relocate(bench)
        bench = start(bench.disk.after_crash(seed), settings=one_segment)
        relocate(bench)
        assert bench.store.queues["archive"].waiting == 5
        assert deliver(bench, "archive") == list(map(text_of, range(5)))
    assert holes


def test_a_destination_is_required_by_default() -> None:
    with pytest.raises(StorageFull, match="waiting for archive"):
        overflowed(FaultyFileSystem(), optional=())


def test_the_patient_register_is_no_substitute_for_a_receiver() -> None:
    bench = overflowed(FaultyFileSystem())
    archive = Destination(name="archive", max_bytes=LIMIT, is_optional=True)
    bench.store.configure([archive, Destination(name="lab", is_internal=True)])
    with pytest.raises(StorageFull, match="waiting for archive"):
        bench.put("new")


def test_a_duplicate_goes_only_to_the_destination_that_missed_it() -> None:
    disk = FaultyFileSystem()
    bench = overflowed(disk, 6)
    bench.put(text_of(5), repeated_within_ns=ALWAYS)
    assert (bench.store.missed.count("archive"), len(list(bench.store.documents()))) == (1, 6)
    bench = start(disk := disk.after_crash(1))
    deliver(bench, "archive")
    for _ in range(2):
        bench.put(text_of(5), repeated_within_ns=ALWAYS)
    assert (deliver(bench, "archive"), deliver(bench, "lab")) == ([text_of(5)], [])
    assert start(disk.after_crash(2)).store.missed.count("archive") == 0


def test_a_damaged_checkpoint_is_rebuilt() -> None:
    disk = FaultyFileSystem()
    bench = overflowed(disk)
    deliver(bench, "archive")
    bench.close()
    disk.open(bench.store.directory / MISSED).pwrite(b"???", 12)
    bench = start(disk, optional=())
    assert "missed documents is rebuilt" in bench.messages[-1]
    assert bench.store.missed.count("archive") == 2


def test_a_checkpoint_that_is_newer_than_the_journal_hides_no_miss() -> None:
    disk = FaultyFileSystem()
    bench = overflowed(disk)
    ids, backup = list(bench.store.missed.ids("archive")), disk.after_crash(1)
    bench = start(disk := disk.after_crash(1))
    bench.put("later")
    deliver(bench, "archive")
    bench.store.replay(next(item for item in bench.store.documents() if item.id == ids[0]), "archive")
    bench.close()
    path = bench.store.directory / MISSED
    backup.create(path).append(disk.open_read(path).pread(10_000, 0))
    assert list(start(backup).store.missed.ids("archive")) == ids


def test_id_sets_agree_with_sets() -> None:
    chance, ids, expected = random.Random(1), IdSet(), set()
    for _ in range(300):
        id_ = chance.choice([1, 2]), chance.choice([1, 1022, 2046]) + chance.randrange(4)
        if chance.random() < 0.7:
            ids.add(id_)
            expected.add(id_)
        elif chance.random() < 0.7:
            assert ids.discard(id_) == (id_ in expected)
            expected.discard(id_)
        else:
            assert ids.discard_upto(id_) == sum(other <= id_ for other in expected)
            expected = {other for other in expected if other > id_}
        assert (len(ids), list(IdSet(ids.blocks()))) == (len(expected), sorted(expected))
