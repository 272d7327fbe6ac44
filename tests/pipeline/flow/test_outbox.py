"""The outbox window in front of the journal: at-least-once, ordered and bounded under any
sequence of events.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any
from unittest import mock

from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Position, Replay
from tests.pipeline.flow.outbox_rig import Setup, SpillSetup, positions

WINDOW = 8  # in records of two values each; small, so that the tests reach the limit
HOLES = 3


class Delivery(RuleBasedStateMachine):
    """A state machine of offers, outages, acknowledgements in any order, requeued records, slow disks and
    restarts.
    """

    replay = Replay()

    def __init__(self) -> None:
        super().__init__()
        self.limits = [
            mock.patch("gateway.pipeline.flow.outboxes.outbox.WINDOW_VALUES_MAX", 2 * WINDOW),
            mock.patch("gateway.pipeline.flow.outboxes.outbox.HOLES_MAX", HOLES),
            mock.patch("gateway.pipeline.flow.outboxes.outbox.READ_BYTES_MAX", 300),
        ]
        for limit in self.limits:
            limit.start()

    def teardown(self) -> None:
        try:
            self.everything_arrives()
        finally:
            for limit in self.limits:
                limit.stop()

    @initialize()
    def begin(self) -> None:
        self.setup = Setup(self.replay)
        self.offered: list[Position] = []
        self.flying: list[DeliveryEntry] = []
        self.acknowledged: set[Position] = set()
        # positions in the order in which they were handed out since the last restart
        self.first: list[Position] = []
        self.last_again: Position | None = None

    @rule(count=st.integers(1, 12), other=st.booleans())
    def offer(self, count: int, other: bool) -> None:
        for _ in range(count):
            if other:
                self.setup.offer(stream="b")
            self.offered.append(self.setup.offer())

    @rule()
    def commit(self) -> None:
        self.setup.bench.journal.commit()

    @rule()
    def read(self) -> None:
        self.setup.thread.step()

    @rule()
    def online(self) -> None:
        self.setup.outbox.online()

    @rule()
    def offline(self) -> None:
        self.setup.outbox.offline()

    @precondition(lambda self: self.setup.outbox.is_online)
    @rule(count=st.integers(1, 20))
    def take(self, count: int) -> None:
        for _ in range(count):
            entry = self.setup.outbox.take()
            if entry is None:
                break
            self.handed_out(entry)

    @precondition(lambda self: self.flying)
    @rule(which=st.integers(0, 1000), count=st.integers(1, 10))
    def acknowledge(self, which: int, count: int) -> None:
        for _ in range(min(count, len(self.flying))):
            entry = self.flying.pop(which % len(self.flying))
            entry.acknowledge()
            self.acknowledged.add(entry.position)

    @precondition(lambda self: self.flying)
    @rule(count=st.integers(1, 10), which=st.integers(0, 1000))
    def give_back(self, count: int, which: int) -> None:
        """Requeue some entries that were not delivered, in the order in which they were sent, as the uplink
        does.
        """
        start = which % len(self.flying)
        requeued = self.flying[start : start + count]
        del self.flying[start : start + count]
        for entry in requeued:
            self.setup.outbox.requeue(entry)

    @rule()
    def restart(self) -> None:
        self.setup.restart()
        self.flying.clear()
        self.first.clear()

    def handed_out(self, entry: DeliveryEntry) -> None:
        position = entry.position
        assert position in self.offered
        assert entry.batch.values == (position[1], position[0])
        assert entry.after < position
        if not self.replay.live_first and position not in self.first:
            assert not self.first or position > self.first[-1], "a record overtook another"
        self.first.append(position)
        self.flying.append(entry)

    @invariant()
    def low_mark_is_true(self) -> None:
        low = self.setup.cursor.low
        assert all(position in self.acknowledged for position in self.offered if position <= low)

    @invariant()
    def account_is_exact(self) -> None:
        outbox, counts = self.setup.outbox, self.setup.outbox.counts
        assert outbox.waiting == len(set(self.offered) - self.acknowledged)
        assert (counts.accepted, counts.dropped.total()) == (counts.delivered + outbox.waiting, 0)

    @invariant()
    def memory_is_bounded(self) -> None:
        outbox = self.setup.outbox
        assert outbox.window <= WINDOW
        assert len(outbox._holes) <= HOLES
        assert outbox.in_flight == len(self.flying)
        assert not self.setup.failures
        if not outbox.is_online:
            assert outbox.window == 0

    @invariant()
    def files_are_given_back(self) -> None:
        assert sum(reader._file is not None for reader in self.setup.readers) <= HOLES + 1

    def everything_arrives(self) -> None:
        if not hasattr(self, "setup"):
            return
        for entry in self.flying:
            entry.acknowledge()
            self.acknowledged.add(entry.position)
        for entry in self.setup.drain():
            assert entry.position in self.offered
            self.acknowledged.add(entry.position)
        assert set(self.offered) == self.acknowledged
        if self.offered:
            assert self.setup.cursor.low >= self.offered[-1]
            assert self.setup.cursor.ranges == ()
        outbox = self.setup.outbox
        assert (outbox.window, outbox.in_flight, outbox.has_backlog, outbox.backlog) == (0, 0, False, 0)


class LiveFirst(Delivery):
    """The same guarantees when live values are sent before the backlog."""

    replay = Replay(live_first=True, share=0.3)


class Spilling(Delivery):
    """The same guarantees when values are written to disk only if necessary."""

    setup: SpillSetup

    @initialize()
    def begin(self) -> None:
        super().begin()
        self.setup = SpillSetup(self.replay)

    @rule(seconds=st.integers(0, 2))
    def time_passes(self, seconds: int) -> None:
        self.setup.bench.clock.now_ns += seconds * 1_000_000_000
        self.setup.spool.spill_late()

    @invariant()
    def the_spool_is_bounded(self) -> None:
        assert self.setup.spool.bytes <= self.setup.spool.max_bytes


class SpillingLiveFirst(Spilling):
    """The same guarantees with both spilling and `live_first`."""

    replay = Replay(live_first=True, share=0.3)


TestInOrder = Delivery.TestCase
TestSpilling = Spilling.TestCase
TestSpillingLiveFirst = SpillingLiveFirst.TestCase
TestSpilling.settings = TestSpillingLiveFirst.settings = settings(
    max_examples=40, stateful_step_count=40, deadline=None
)
TestLiveFirst = LiveFirst.TestCase
TestInOrder.settings = TestLiveFirst.settings = settings(
    max_examples=60, stateful_step_count=40, deadline=None
)


# --- individual cases ---------------------------------------------------------------------------------------


def test_requeued_entries_are_resent_in_order_before_newer_ones() -> None:
    setup = Setup(Replay())
    setup.outbox.online()
    for _ in range(10):
        setup.offer()
    setup.bench.journal.commit()
    flying = [setup.outbox.take() for _ in range(6)]
    for entry in flying[2:5]:
        assert entry is not None
        setup.outbox.requeue(entry)
    assert positions(setup.drain()) == [3, 4, 5, 7, 8, 9, 10]


def test_requeue_during_a_backlog_read_keeps_order_and_leaks_no_file() -> None:
    setup = Setup(Replay())
    for _ in range(6):
        setup.offer()
    setup.bench.journal.commit()
    setup.outbox.online()
    assert setup.outbox.take() is None
    setup.thread.step()
    first = setup.outbox.take()
    second = setup.outbox.take()
    assert first is not None
    assert second is not None
    setup.outbox.requeue(first)
    setup.outbox.requeue(second)
    assert setup.outbox.take() is None
    assert positions(setup.drain()) == [1, 2, 3, 4, 5, 6]
    assert [reader for reader in setup.readers if reader._file is not None] == []


def test_live_values_wait_behind_the_backlog_which_needs_no_commit() -> None:
    setup = Setup(Replay())
    for _ in range(3):
        setup.offer()
    setup.outbox.online()
    setup.offer()
    assert setup.outbox.take() is None
    wakes = setup.wakes
    setup.thread.step()  # nothing is committed yet
    assert setup.wakes > wakes
    assert positions(list(iter(setup.outbox.take, None))) == [1, 2, 3, 4]
    setup.bench.journal.commit()
    assert not setup.drain()


def test_live_first_gives_the_backlog_its_share() -> None:
    setup = Setup(Replay(live_first=True, share=0.3))
    for _ in range(400):
        setup.offer()
    setup.bench.journal.commit()
    setup.outbox.online()
    kinds = []
    for _ in range(300):
        setup.offer()
        setup.bench.journal.commit()
        setup.thread.step()
        while (entry := setup.outbox.take()) is not None:
            kinds.append(entry.is_historical)
            entry.acknowledge()
            if not setup.outbox.window:
                break
    share = sum(kinds) / len(kinds)
    assert 0.25 <= share <= 0.35
    assert kinds[0] is False


def test_an_outage_costs_no_memory_and_no_file_handle() -> None:
    setup = Setup(Replay())
    setup.outbox.online()
    for _ in range(50):
        setup.offer()
    setup.outbox.offline()
    for _ in range(5000):
        setup.offer()
    setup.bench.journal.commit()
    assert (setup.outbox.window, len(setup.outbox._holes), setup.readers) == (0, 1, [])
    assert setup.outbox.backlog == 5050


def test_backlog_from_earlier_runs_is_never_reported_as_zero() -> None:
    setup = Setup(Replay())
    for _ in range(10):
        setup.offer()
    setup.restart()
    assert setup.outbox.backlog >= 1
    for _ in range(5):
        setup.offer()
    assert setup.outbox.backlog >= 5
    assert positions(setup.drain()) == [*range(1, 11), *range(1, 6)]


def test_a_window_that_overflows_is_read_from_the_journal_in_order() -> None:
    with mock.patch("gateway.pipeline.flow.outboxes.outbox.WINDOW_VALUES_MAX", 20):
        setup = Setup(Replay())
        setup.outbox.online()
        for _ in range(100):
            setup.offer()
        assert setup.outbox.window == 10
        entries = setup.drain()
    assert positions(entries) == list(range(1, 101))
    assert [entry.is_historical for entry in entries] == [True] * 90 + [False] * 10


def test_a_disk_that_cannot_be_read_is_reported() -> None:
    setup = Setup(Replay())
    for _ in range(3):
        setup.offer()
    setup.bench.journal.commit()
    failed: list[BaseException] = []

    def submit(work: Any, *, done: Any, failed: Callable[[BaseException], None]) -> None:
        failed(OSError("broken"))

    setup.outbox._fail = failed.append
    setup.outbox._background = mock.Mock(submit=submit)
    setup.outbox.online()
    assert setup.outbox.take() is None
    assert [str(error) for error in failed] == ["broken"]


def test_an_outbox_waits_until_the_one_ahead_has_no_record_in_flight() -> None:
    older, newer = Setup(Replay()), Setup(Replay())
    newer.outbox.follow([older.outbox])
    for setup in (older, newer):
        setup.outbox.online()
        setup.offer()
    in_flight = older.outbox.take()
    assert in_flight is not None
    assert newer.outbox.take() is None
    in_flight.delivered()
    assert newer.outbox.take() is not None
