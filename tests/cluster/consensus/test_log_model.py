"""Model test: the log shared by Raft and Zab behaves like a plain list, across operations and restarts.

The list keeps everything. The log may evict entries from memory, drop what a snapshot covers and delete
segments.
"""

from __future__ import annotations

import random

import pytest

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.log_view import LogView, size_of
from gateway.cluster.consensus.membership import Membership, encode_members
from gateway.cluster.consensus.replicated_log import Mark, RecoveredLog, ReplicatedLog
from gateway.cluster.consensus.strategy import (
    ENTRY_KIND_MAX,
    NOBODY,
    Kind,
    Load,
    Members,
    Ready,
    Record,
    Snapshot,
)
from gateway.core.errors import InvariantError
from tests.support.seeds import seeds

FIRST = Members((1, 2, 3))
MEMORY = 700
APPLY_BYTES = 250
SEEDS = range(12)


def next_entries(entries: list[Record], chance: random.Random, *, term: int = 0) -> tuple[Record, ...]:
    """Return a few entries that continue `entries`, sometimes with a later term or a membership change."""
    last = entries[-1] if entries else Record(Kind.NOTHING, 0, 0)
    new_entries = []
    index, term = last.index, max(last.term, term, 1)
    for _ in range(chance.randrange(1, 5)):
        index, term = index + 1, term + (chance.random() < 0.2)
        if chance.random() < 0.15:
            members = Members(tuple(range(1, chance.randrange(2, 7))))
            new_entries.append(Record(Kind.MEMBERS, index, term, encode_members(members)))
        else:
            new_entries.append(Record(Kind.COMMAND, index, term, b"%d." % index * chance.randrange(12)))
    return tuple(new_entries)


# The in-memory view of the log


def check_view(view: LogView, entries: list[Record], base: int) -> None:
    """Check `view` against `entries`, the complete log from index 1."""
    terms = {0: 0} | {entry.index: entry.term for entry in entries}
    assert view.base == base < view.first
    assert view.last == len(entries)
    assert view.last_term == terms[len(entries)]
    assert len(view._terms) <= 1 + len({entry.term for entry in entries[base:]})  # not one per entry
    known_terms = {index: term for index, term in terms.items() if index >= base}
    for index in range(-1, len(entries) + 3):
        assert view.term_of(index) == known_terms.get(index)
    for index in range(base - 1, len(entries) + 2):
        for term in range(view.last_term + 2):
            below = [at for at in known_terms if at <= index and known_terms[at] <= term]
            agreed = max(below, default=min(index, base - 1))
            assert view.last_possible_match(index, term) == (agreed, known_terms.get(agreed, 0))
    memory = entries[view.first - 1 :]
    assert view.bytes == size_of(memory)
    assert view.read(view.first - 1, view.last, 1000) is None
    for first in range(view.first, view.last + 1):
        for bytes_max in (1, 200):
            batch = list(view.read(first, view.last - 1, bytes_max) or ())
            assert batch == entries[first - 1 : first - 1 + len(batch)]
            assert len(batch) <= max(0, view.last - first)
            rest = entries[first - 1 + len(batch) : view.last - 1]
            assert len(batch) == 1 or size_of(batch) <= bytes_max or not batch
            assert not rest or size_of([*batch, rest[0]]) > bytes_max


@pytest.mark.parametrize("seed", SEEDS)
def test_view_reports_terms_and_returns_entries_in_memory(seed: int) -> None:
    chance = random.Random(seed)
    view, entries, base = LogView(), [], 0
    for _ in range(60):
        draw = chance.random()
        if draw < 0.5:
            more = next_entries(entries, chance)
            view.append(more)
            entries += more
        elif draw < 0.65 and len(entries) > base:
            index = chance.randrange(base + 1, len(entries) + 1)
            view.truncate(index)
            del entries[index - 1 :]
        elif draw < 0.8:
            upto, first = chance.randrange(len(entries) + 1), view.first
            before = view.bytes
            view.trim(upto, MEMORY)
            if before <= MEMORY:
                assert view.first == first
            else:
                assert view.bytes <= MEMORY * 3 // 4 or view.first == max(first, upto + 1)
                assert size_of(entries[view.first - 2 :]) > MEMORY * 3 // 4 or view.first == first
        else:
            upto = chance.randrange(len(entries) + 2)
            view.compact(upto)
            base = upto if base < upto <= len(entries) else base
        check_view(view, entries, base)


def test_appended_entry_must_follow_the_previous_one() -> None:
    view = LogView(base=3, base_term=2)
    for index, term in ((3, 2), (5, 2), (4, 1)):
        with pytest.raises(InvariantError):
            view.append((Record(Kind.COMMAND, index, term),))
    view.append((Record(Kind.COMMAND, 4, 2),))


@pytest.mark.parametrize("seed", SEEDS)
def test_membership_takes_effect_at_its_log_index(seed: int) -> None:
    chance = random.Random(seed)
    membership, expected, last = Membership(FIRST), {0: FIRST}, 0
    for _ in range(40):
        draw = chance.random()
        if draw < 0.6:
            last += chance.randrange(1, 4)
            expected[last] = Members((last,))
            membership.add(last, expected[last])
        elif draw < 0.8 and last:
            index = chance.randrange(min(expected) + 1, last + 2)
            membership.truncate(index)
            expected = {at: members for at, members in expected.items() if at < index}
        else:
            index = chance.randrange(min(expected), last + 2)
            members = expected[max(at for at in expected if at <= index)]
            membership.restore_at(index, members)
            expected = {index: members} | {at: members for at, members in expected.items() if at > index}
        last = max(expected)
        assert membership.now == expected[last]
        assert membership.changed_at == last
        for index in range(min(expected), last + 2):
            assert membership.at(index) == expected[max(at for at in expected if at <= index)]
        changes = sorted(expected)
        assert membership.before(last) == expected[last]
        assert membership.before(last - 1) == expected[changes[-2] if len(changes) > 1 else last]


# A member's log across restarts


class LogSimulation:
    """A replicated log, its simulated disk, and the reference list that it must equal."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.entries: list[Record] = []
        self.disk: list[Record] = []  # durable
        self.writes: list[Ready] = []  # writes that are not durable yet
        self.snapshot = Snapshot(0, 0, FIRST)  # the newest durable snapshot
        self.snapshot_entries: dict[tuple[int, int], list[Record]] = {
            (0, 0): []
        }  # entries that each snapshot covers
        self.written: dict[tuple[int, int], Record] = {}  # by index and term
        self.start()

    def start(self) -> None:
        """Restart from disk, as a member does. Writes that were not durable are lost."""
        self.writes = []
        self.agenda = Agenda[Mark]()
        self.replicated_log = ReplicatedLog(self.recover(), self.agenda, apply_bytes=APPLY_BYTES)
        view = self.replicated_log.view
        self.applied = list(self.snapshot_entries[self.snapshot.index, self.snapshot.term])
        terms = [(index, view.term_of(index) or 0) for index in range(view.base + 1, view.last + 1)]
        self.entries = [*self.applied, *(self.written[position] for position in terms)]
        self.committed = view.base
        self.loads: list[Load] = []
        self.loaded = 1  # number of entries in the last load from disk

    def new_entries(self, before: list[Record]) -> tuple[Record, ...]:
        """Return new entries in terms that have not been used before."""
        term = 1 + max((term for _, term in self.written), default=0)
        more = next_entries(before, self.chance, term=term)
        self.written |= {(entry.index, entry.term): entry for entry in more}
        return more

    def recover(self) -> RecoveredLog:
        folded = RecoveredLog(FIRST, memory_bytes_max=MEMORY)
        for record in self.disk:
            folded.add(record)
        folded.apply_snapshot(self.snapshot)
        return folded

    def collect_ready(self) -> None:
        """Collect the pending writes, committed entries and load requests."""
        committed = self.replicated_log.pop_committed()
        assert size_of(committed) <= APPLY_BYTES or len(committed) <= self.loaded
        assert self.applied + list(committed) == self.entries[: len(self.applied) + len(committed)]
        assert not committed or committed[-1].index <= min(self.committed, self.durable())
        self.applied += committed
        if self.agenda.is_empty():
            return
        ready = self.agenda.pop_ready(committed, Mark(self.replicated_log.view.last))
        self.writes.append(ready)
        self.loads += ready.loads

    def sync(self) -> None:
        """Make the next pending write durable."""
        ready = self.writes.pop(0)
        self.disk += ready.records
        for mark in self.agenda.on_persisted(ready.id):
            self.replicated_log.on_persisted(mark)

    def durable(self) -> int:
        """Return the length of the current log's prefix that would survive a crash now."""
        recovered_view = self.recover().view
        equal = recovered_view.base
        while equal < min(recovered_view.last, len(self.entries)) and (
            recovered_view.term_of(equal + 1) == self.entries[equal].term
        ):
            equal += 1
        return equal

    def step(self) -> None:
        draw, chance, replicated_log = self.chance.random(), self.chance, self.replicated_log
        if draw < 0.25:
            more = self.new_entries(self.entries)
            replicated_log.append(more)
            self.entries += more
        elif draw < 0.4:
            self.receive_entries(chance.randrange(self.committed, len(self.entries) + 1))
        elif draw < 0.55:
            self.committed = chance.randrange(self.committed, len(self.entries) + 1)
            replicated_log.committed = self.committed
        elif draw < 0.85:
            self.collect_ready()
            if self.writes and chance.random() < 0.7:
                self.sync()
            if self.loads and chance.random() < 0.7:
                self.load()
        elif draw < 0.9:
            replicated_log.view.trim(min(len(self.applied), replicated_log.durable), MEMORY)
        elif draw < 0.95:
            self.save()
        elif draw < 0.97:
            self.install()
        else:
            self.start()

    def receive_entries(self, previous: int) -> None:
        """Receive a leader's entries after `previous`: some are duplicates, and others may replace local
        ones.
        """
        duplicates = self.entries[previous : previous + self.chance.randrange(4)]
        received = duplicates
        if self.chance.random() < 0.6:
            before = self.entries[: previous + len(duplicates)]
            received = [*duplicates, *self.new_entries(before)]
            self.entries = before + received[len(duplicates) :]
        self.replicated_log.merge(received)

    def load(self) -> None:
        """Complete a load request with a random number of entries."""
        load = self.loads.pop(0)
        assert load.reader == NOBODY
        assert load.upto <= self.committed
        self.loaded = self.chance.randrange(1, 4)
        self.replicated_log.on_fetched(load, self.entries[load.first - 1 : load.upto][: self.loaded])

    def save(self) -> None:
        """Snapshot the applied entries and delete old segments."""
        index = len(self.applied)
        if index <= self.snapshot.index:
            return
        term = self.entries[index - 1].term
        self.snapshot = Snapshot(index, term, self.replicated_log.membership.at(index))
        self.snapshot_entries[index, term] = list(self.applied)
        self.replicated_log.view.compact(index)
        deleted = self.chance.randrange(len(self.disk) + 1)
        top = max(
            (record.index for record in self.disk[:deleted] if record.kind <= ENTRY_KIND_MAX), default=0
        )
        if top <= index:
            del self.disk[:deleted]

    def install(self) -> None:
        """Install a snapshot from a member that is ahead or has diverged after the commit index.

        The snapshot is durable before the log records it, so a crash can occur in between.
        """
        before = self.entries[: self.committed]
        self.entries = [*before, *self.new_entries(before)]
        last = self.entries[-1]
        self.snapshot_entries[last.index, last.term] = list(self.entries)
        self.snapshot = Snapshot(last.index, last.term, Members((1, 2, 3, 4, 5)))
        self.replicated_log.replace(self.snapshot)
        self.committed, self.applied = last.index, list(self.entries)

    def check(self) -> None:
        replicated_log = self.replicated_log
        assert replicated_log.view.last == len(self.entries)
        for entry in self.entries[replicated_log.view.base :]:
            assert replicated_log.view.term_of(entry.index) == entry.term
        assert replicated_log.durable <= self.durable()
        if not self.writes and self.agenda.is_empty():
            assert replicated_log.durable == len(self.entries)
            recovered = self.recover()
            assert (recovered.view.last, recovered.view.last_term) == (
                replicated_log.view.last,
                replicated_log.view.last_term,
            )
            assert recovered.membership.now == replicated_log.members
            assert recovered.membership.changed_at == max(
                replicated_log.membership.changed_at, self.snapshot.index
            )
            assert (
                recovered.view.read(recovered.view.first, recovered.view.last, 1 << 20)
                == (self.entries[recovered.view.first - 1 :])
            )
            assert recovered.view.bytes <= MEMORY or recovered.view.first == recovered.view.last


def fold(records: list[Record], snapshot: Snapshot) -> RecoveredLog:
    recovered = RecoveredLog(FIRST, memory_bytes_max=MEMORY)
    for record in records:
        recovered.add(record)
    recovered.apply_snapshot(snapshot)
    return recovered


@pytest.mark.parametrize("term", [2, 3])
def test_log_that_starts_right_after_the_snapshot_is_kept(term: int) -> None:
    """The segment with the snapshot's term was deleted, for example because another group filled it."""
    recovered = fold([Record(Kind.COMMAND, 8, 3), Record(Kind.COMMAND, 9, 3)], Snapshot(7, term, FIRST))
    assert (recovered.view.base, recovered.view.last, recovered.view.term_of(7)) == (7, 9, term)
    assert not recovered.is_superseded


def test_entries_of_older_term_after_a_snapshot_are_void() -> None:
    recovered = fold([Record(Kind.COMMAND, 8, 1)], Snapshot(7, 2, FIRST))
    assert (recovered.is_superseded, recovered.view.last, recovered.view.last_term) == (True, 7, 2)


def test_membership_in_a_void_log_is_ignored() -> None:
    """A snapshot with a different history was saved, and power failed before the log recorded that."""
    change = Record(Kind.MEMBERS, 2, 1, encode_members(Members((1,))))
    recovered = fold([Record(Kind.COMMAND, 1, 1), change], Snapshot(1, 2, FIRST))
    assert recovered.is_superseded
    assert recovered.view.last == 1
    assert recovered.membership.now == FIRST


def test_late_load_is_not_applied_after_a_snapshot() -> None:
    recovered = fold(
        [Record(Kind.COMMAND, index, 1, b"x" * MEMORY) for index in (1, 2, 3)], Snapshot(0, 0, FIRST)
    )
    agenda = Agenda[Mark]()
    replicated_log = ReplicatedLog(recovered, agenda, apply_bytes=APPLY_BYTES)
    replicated_log.committed = 3
    assert replicated_log.pop_committed() == ()
    (load,) = agenda.loads
    assert (load.first, load.upto) == (1, 3)
    with pytest.raises(InvariantError, match="is neither in a snapshot nor in the log"):
        replicated_log.on_fetched(load, ())
    replicated_log.replace(Snapshot(9, 2, FIRST))
    replicated_log.on_fetched(load, [Record(Kind.COMMAND, 1, 1)])
    replicated_log.append([Record(Kind.COMMAND, 10, 2)])
    replicated_log.on_persisted(Mark(10))
    replicated_log.committed = 10
    assert replicated_log.pop_committed() == (Record(Kind.COMMAND, 10, 2),)


@seeds(8, of=25)
def test_log_matches_the_model_across_restarts(seed: int) -> None:
    life = LogSimulation(seed)
    for _ in range(150):
        life.step()
        life.check()
