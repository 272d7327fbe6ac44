"""Cut the power at every disk operation: each acknowledged document must reach each destination once."""

from __future__ import annotations

import random
from collections import Counter, defaultdict
from collections.abc import Callable

import pytest

from tests.disk.faulty import Crash, FaultyFileSystem
from tests.disk.salts import salts as salts  # noqa: PLC0414 - a fixture
from tests.features.documents.support import BOTH, Bench, message
from tests.pipeline.journal.support import SECOND_NS, ManualClock


class Scenario:
    """The view of the senders and destinations across all runs on one disk."""

    def __init__(self) -> None:
        self.offered: dict[str, tuple[str, ...]] = {}  # text → destinations
        self.acknowledged: set[str] = set()
        self.arrived: dict[str, list[str]] = defaultdict(list)  # destination → texts
        self.repeated: Counter[str] = Counter()

    def run(self, disk: FaultyFileSystem, seed: int, rounds: int) -> None:
        """Run the store once, in an order determined by the seed. May raise `Crash`."""
        chance = random.Random(seed)
        bench = Bench(disk, clock=ManualClock(seed * SECOND_NS))
        assert not [note for note in bench.messages if "missing" in note or "quarantined" in note]
        for text in [candidate for candidate in self.offered if candidate not in self.acknowledged]:
            self.send(bench, text)  # its sender got no acknowledgement
        for number in range(rounds):
            text = f"{seed}/{number}"
            to = chance.choice([("lab",), ("archive",), BOTH, BOTH])
            text = text.ljust(300, "x") if chance.random() < 0.3 else text
            self.offered[text] = to
            self.send(bench, text)
            for name in BOTH:
                self.deliver(bench, name, chance.randrange(3))
            if chance.random() < 0.5:
                bench.maintain()
        bench.close()

    def send(self, bench: Bench, text: str) -> None:
        document = bench.spool_object(text.encode()) if len(text) > 200 else message(text)
        receipt = bench.store.put(
            document, destinations=self.offered[text], repeated_within_ns=60 * SECOND_NS
        )
        receipt.on_commit(lambda: self.acknowledged.add(text))
        bench.store.journal.commit()

    def deliver(self, bench: Bench, name: str, count: int) -> None:
        queue = bench.store.queues[name]
        for _ in range(count):
            delivery = queue.read()
            if delivery is None:
                return
            text = b"".join(bench.store.spool.chunks(delivery.stored.document)).decode()
            if text in self.arrived[name]:
                assert delivery.may_be_repeated
                assert text == self.arrived[name][-1]  # the document that was in flight
                self.repeated[name] += 1
            else:
                self.arrived[name].append(text)
            queue.acknowledge(delivery)
            bench.store.journal.commit()

    def finish(self, disk: FaultyFileSystem) -> None:
        """Run the store a last time and deliver the remaining documents."""
        bench = Bench(disk)
        assert self.acknowledged == set(self.offered)
        for name in BOTH:
            self.deliver(bench, name, 1 << 30)
            assert bench.store.queues[name].waiting == bench.store.queues[name].waiting_bytes == 0
            assert set(self.arrived[name]) == {text for text, to in self.offered.items() if name in to}
            assert self.repeated[name] <= 1  # there was one crash
        bench.close()


@pytest.mark.integration
@pytest.mark.parametrize("seed", [1, pytest.param(2, marks=pytest.mark.long)])
def test_a_crash_at_every_operation_loses_no_document(seed: int, salts: Callable[[int], None]) -> None:
    disk = FaultyFileSystem(seed)
    salts(seed)
    Scenario().run(disk, seed, rounds=8)
    crash_points: Counter[str] = Counter()
    for crash_at in range(1, len(disk.operations) + 1):
        story, disk = Scenario(), FaultyFileSystem(seed)
        disk.crash_at = crash_at
        salts(seed)
        with pytest.raises(Crash):
            story.run(disk, seed, rounds=8)
        crash_points[disk.operations[-1]] += 1
        disk = disk.after_crash(seed * 1000 + crash_at)
        story.run(disk, seed + 100, rounds=3)
        story.finish(disk)
    assert (
        min(crash_points[kind] for kind in ("write", "sync", "create", "rename", "unlink", "sync directory"))
        > 0
    )
