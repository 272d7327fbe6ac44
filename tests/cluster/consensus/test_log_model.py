"""The log that Raft and Zab share does what a plain list does, whatever is asked, and after any restart.

The list keeps everything. The log forgets what it may: entries in memory, whatever a snapshot has, segments.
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
from tests.seeds import seeds

FIRST = Members((1, 2, 3))
MEMORY = 700
APPLY_BYTES = 250
SEEDS = range(12)


def entries_behind(entries: list[Record], chance: random.Random, *, term: int = 0) -> tuple[Record, ...]:
    """Some more, now and then of a later term, now and then with other members."""
    last = entries[-1] if entries else Record(Kind.NOTHING, 0, 0)
    found = []
    index, term = last.index, max(last.term, term, 1)
    for _ in range(chance.randrange(1, 5)):
        index, term = index + 1, term + (chance.random() < 0.2)
        if chance.random() < 0.15:
            members = Members(tuple(range(1, chance.randrange(2, 7))))
            found.append(Record(Kind.MEMBERS, index, term, encode_members(members)))
        else:
            found.append(Record(Kind.COMMAND, index, term, b"%d." % index * chance.randrange(12)))
    return tuple(found)


# What is known of every entry


def check_view(view: LogView, entries: list[Record], base: int) -> None:
    """`entries`: all that there ever were, from 1 on."""
    terms = {0: 0} | {entry.index: entry.term for entry in entries}
    assert view.base == base < view.first
    assert view.last == len(entries)
    assert view.last_term == terms[len(entries)]
    assert len(view._terms) <= 1 + len({entry.term for entry in entries[base:]})  # not one for each entry
    known = {index: term for index, term in terms.items() if index >= base}
    for index in range(-1, len(entries) + 3):
        assert view.term_of(index) == known.get(index)
    for index in range(base - 1, len(entries) + 2):
        for term in range(view.last_term + 2):
            below = [at for at in known if at <= index and known[at] <= term]
            agreed = max(below, default=min(index, base - 1))
            assert view.agrees_below(index, term) == (agreed, known.get(agreed, 0))
    memory = entries[view.first - 1 :]
    assert view.bytes == size_of(memory)
    assert view.read(view.first - 1, view.last, 1000) is None
    for first in range(view.first, view.last + 1):
        for bytes_max in (1, 200):
            found = list(view.read(first, view.last - 1, bytes_max) or ())
            assert found == entries[first - 1 : first - 1 + len(found)]
            assert len(found) <= max(0, view.last - first)
            rest = entries[first - 1 + len(found) : view.last - 1]
            assert len(found) == 1 or size_of(found) <= bytes_max or not found
            assert not rest or size_of([*found, rest[0]]) > bytes_max


@pytest.mark.parametrize("seed", SEEDS)
def test_a_view_knows_terms_and_gives_back_what_is_in_memory(seed: int) -> None:
    chance = random.Random(seed)
    view, entries, base = LogView(), [], 0
    for _ in range(60):
        what = chance.random()
        if what < 0.5:
            more = entries_behind(entries, chance)
            view.append(more)
            entries += more
        elif what < 0.65 and len(entries) > base:
            index = chance.randrange(base + 1, len(entries) + 1)
            view.truncate(index)
            del entries[index - 1 :]
        elif what < 0.8:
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


def test_an_entry_follows_the_one_before_it() -> None:
    view = LogView(base=3, base_term=2)
    for index, term in ((3, 2), (5, 2), (4, 1)):
        with pytest.raises(InvariantError):
            view.append((Record(Kind.COMMAND, index, term),))
    view.append((Record(Kind.COMMAND, 4, 2),))


@pytest.mark.parametrize("seed", SEEDS)
def test_members_hold_from_where_they_stand_in_the_log(seed: int) -> None:
    chance = random.Random(seed)
    membership, known, last = Membership(FIRST), {0: FIRST}, 0
    for _ in range(40):
        what = chance.random()
        if what < 0.6:
            last += chance.randrange(1, 4)
            known[last] = Members((last,))
            membership.add(last, known[last])
        elif what < 0.8 and last:
            index = chance.randrange(min(known) + 1, last + 2)
            membership.truncate(index)
            known = {at: members for at, members in known.items() if at < index}
        else:
            index = chance.randrange(min(known), last + 2)
            members = known[max(at for at in known if at <= index)]
            membership.begin_at(index, members)
            known = {index: members} | {at: members for at, members in known.items() if at > index}
        last = max(known)
        assert membership.now == known[last]
        assert membership.changed_at == last
        for index in range(min(known), last + 2):
            assert membership.at(index) == known[max(at for at in known if at <= index)]
        changes = sorted(known)
        assert membership.before(last) == known[last]
        assert membership.before(last - 1) == known[changes[-2] if len(changes) > 1 else last]


# A member's life


class Life:
    """A ledger, the disk that its records go to, and the list that it must be equal to."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.entries: list[Record] = []
        self.disk: list[Record] = []  # durable
        self.writes: list[Ready] = []  # on their way there
        self.snapshot = Snapshot(0, 0, FIRST)  # the newest, durable
        self.behind: dict[tuple[int, int], list[Record]] = {(0, 0): []}  # what each snapshot stands for
        self.written: dict[tuple[int, int], Record] = {}  # by index and term
        self.start()

    def start(self) -> None:
        """From the disk, as a member does. What was not durable is gone."""
        self.writes = []
        self.agenda = Agenda[Mark]()
        self.replicated_log = ReplicatedLog(self.found(), self.agenda, apply_bytes=APPLY_BYTES)
        view = self.replicated_log.view
        self.applied = list(self.behind[self.snapshot.index, self.snapshot.term])
        terms = [(index, view.term_of(index) or 0) for index in range(view.base + 1, view.last + 1)]
        self.entries = [*self.applied, *(self.written[place] for place in terms)]
        self.committed = view.base
        self.loads: list[Load] = []
        self.loaded = 1  # as many as came back from the disk at once

    def more(self, before: list[Record]) -> tuple[Record, ...]:
        """Entries that no term ever had otherwise."""
        term = 1 + max((term for _, term in self.written), default=0)
        more = entries_behind(before, self.chance, term=term)
        self.written |= {(one.index, one.term): one for one in more}
        return more

    def found(self) -> RecoveredLog:
        folded = RecoveredLog(FIRST, memory_bytes_max=MEMORY)
        for record in self.disk:
            folded.add(record)
        folded.settle(self.snapshot)
        return folded

    def take(self) -> None:
        """What is to be done now: written, applied, read."""
        committed = self.replicated_log.take_committed()
        assert size_of(committed) <= APPLY_BYTES or len(committed) <= self.loaded
        assert self.applied + list(committed) == self.entries[: len(self.applied) + len(committed)]
        assert not committed or committed[-1].index <= min(self.committed, self.durable())
        self.applied += committed
        if self.agenda.is_empty():
            return
        ready = self.agenda.take(committed, Mark(self.replicated_log.view.last))
        self.writes.append(ready)
        self.loads += ready.loads

    def sync(self) -> None:
        """The next write is durable."""
        ready = self.writes.pop(0)
        self.disk += ready.records
        for mark in self.agenda.persisted(ready.id):
            self.replicated_log.persisted(mark)

    def durable(self) -> int:
        """Entries that would be there after a crash now, and are those that hold."""
        found = self.found().view
        equal = found.base
        while equal < min(found.last, len(self.entries)) and (
            found.term_of(equal + 1) == self.entries[equal].term
        ):
            equal += 1
        return equal

    def step(self) -> None:
        what, chance, replicated_log = self.chance.random(), self.chance, self.replicated_log
        if what < 0.25:
            more = self.more(self.entries)
            replicated_log.append(more)
            self.entries += more
        elif what < 0.4:
            self.hear(chance.randrange(self.committed, len(self.entries) + 1))
        elif what < 0.55:
            self.committed = chance.randrange(self.committed, len(self.entries) + 1)
            replicated_log.committed = self.committed
        elif what < 0.85:
            self.take()
            if self.writes and chance.random() < 0.7:
                self.sync()
            if self.loads and chance.random() < 0.7:
                self.load()
        elif what < 0.9:
            replicated_log.view.trim(min(len(self.applied), replicated_log.durable), MEMORY)
        elif what < 0.95:
            self.save()
        elif what < 0.97:
            self.install()
        else:
            self.start()

    def hear(self, previous: int) -> None:
        """A leader's entries behind `previous`: some are known, others may take the place of ours."""
        known = self.entries[previous : previous + self.chance.randrange(4)]
        told = known
        if self.chance.random() < 0.6:
            before = self.entries[: previous + len(known)]
            told = [*known, *self.more(before)]
            self.entries = before + told[len(known) :]
        self.replicated_log.take(told)

    def load(self) -> None:
        """Entries come back from the disk, as many as it likes."""
        load = self.loads.pop(0)
        assert load.reader == NOBODY
        assert load.upto <= self.committed
        self.loaded = self.chance.randrange(1, 4)
        self.replicated_log.fetched(load, self.entries[load.first - 1 : load.upto][: self.loaded])

    def save(self) -> None:
        """A snapshot of what was applied; old segments go."""
        index = len(self.applied)
        if index <= self.snapshot.index:
            return
        term = self.entries[index - 1].term
        self.snapshot = Snapshot(index, term, self.replicated_log.membership.at(index))
        self.behind[index, term] = list(self.applied)
        self.replicated_log.view.compact(index)
        gone = self.chance.randrange(len(self.disk) + 1)
        top = max((one.index for one in self.disk[:gone] if one.kind <= ENTRY_KIND_MAX), default=0)
        if top <= index:
            del self.disk[:gone]

    def install(self) -> None:
        """A snapshot of somebody who is ahead, or has another history behind what is decided.

        It is durable before the log says so: a crash may come between them.
        """
        before = self.entries[: self.committed]
        self.entries = [*before, *self.more(before)]
        last = self.entries[-1]
        self.behind[last.index, last.term] = list(self.entries)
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
            found = self.found()
            assert (found.view.last, found.view.last_term) == (
                replicated_log.view.last,
                replicated_log.view.last_term,
            )
            assert found.membership.now == replicated_log.members
            assert found.membership.changed_at == max(
                replicated_log.membership.changed_at, self.snapshot.index
            )
            assert (
                found.view.read(found.view.first, found.view.last, 1 << 20)
                == (self.entries[found.view.first - 1 :])
            )
            assert found.view.bytes <= MEMORY or found.view.first == found.view.last


def fold(records: list[Record], snapshot: Snapshot) -> RecoveredLog:
    found = RecoveredLog(FIRST, memory_bytes_max=MEMORY)
    for record in records:
        found.add(record)
    found.settle(snapshot)
    return found


@pytest.mark.parametrize("term", [2, 3])
def test_a_log_that_begins_right_behind_the_snapshot_is_kept(term: int) -> None:
    """The segment that told the snapshot's term is deleted: another group may have filled it."""
    found = fold([Record(Kind.COMMAND, 8, 3), Record(Kind.COMMAND, 9, 3)], Snapshot(7, term, FIRST))
    assert (found.view.base, found.view.last, found.view.term_of(7)) == (7, 9, term)
    assert not found.is_void


def test_older_entries_right_behind_a_snapshot_are_void() -> None:
    found = fold([Record(Kind.COMMAND, 8, 1)], Snapshot(7, 2, FIRST))
    assert (found.is_void, found.view.last, found.view.last_term) == (True, 7, 2)


def test_members_of_a_void_log_do_not_hold() -> None:
    """A snapshot with another history was saved, and the power went before the log said so."""
    change = Record(Kind.MEMBERS, 2, 1, encode_members(Members((1,))))
    found = fold([Record(Kind.COMMAND, 1, 1), change], Snapshot(1, 2, FIRST))
    assert found.is_void
    assert found.view.last == 1
    assert found.membership.now == FIRST


def test_what_comes_late_from_the_disk_is_not_applied_behind_a_snapshot() -> None:
    found = fold(
        [Record(Kind.COMMAND, index, 1, b"x" * MEMORY) for index in (1, 2, 3)], Snapshot(0, 0, FIRST)
    )
    agenda = Agenda[Mark]()
    replicated_log = ReplicatedLog(found, agenda, apply_bytes=APPLY_BYTES)
    replicated_log.committed = 3
    assert replicated_log.take_committed() == ()
    (load,) = agenda.loads
    assert (load.first, load.upto) == (1, 3)
    with pytest.raises(InvariantError, match="the log has it no more"):
        replicated_log.fetched(load, ())
    replicated_log.replace(Snapshot(9, 2, FIRST))
    replicated_log.fetched(load, [Record(Kind.COMMAND, 1, 1)])
    replicated_log.append([Record(Kind.COMMAND, 10, 2)])
    replicated_log.persisted(Mark(10))
    replicated_log.committed = 10
    assert replicated_log.take_committed() == (Record(Kind.COMMAND, 10, 2),)


@seeds(8, of=25)
def test_a_member_finds_the_log_that_it_had(seed: int) -> None:
    life = Life(seed)
    for _ in range(150):
        life.step()
        life.check()
