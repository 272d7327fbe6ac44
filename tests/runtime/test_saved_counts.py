"""The journal continues the file of totals, but only that of its own run."""

from msgspec.structs import replace

from gateway.pipeline.flow.calculated.counters import Count
from gateway.runtime.committed_counts import GROUP_MAX, CommittedCounts, continued

KEY = ("pump/on", "", "origin")
STARTS = Count("pump/starts", "edges", 4.0, "basis", readings=((KEY, False),), follows=("old/starts",))
ENERGY = Count("pump/energy", "integral", 7.5, units=("kWh",))


def test_the_journal_adds_what_has_changed_since_the_checkpoint():
    journal = CommittedCounts(1)
    file = [STARTS, ENERGY, journal.checkpoint([STARTS, ENERGY])]
    counted = replace(STARTS, value=5.0, readings=((KEY, True),))
    new = Count("hall/day", "spans", 2**70, span_ns=5, before="\ud800", is_partial=True)
    positions = journal.positions([replace(counted, follows=()), ENERGY, new])
    assert continued(file, positions) == (counted, ENERGY, new)


def test_a_later_checkpoint_replaces_older_positions_but_an_unwritten_one_does_not():
    journal = CommittedCounts(1)
    first = [STARTS, ENERGY, journal.checkpoint([STARTS, ENERGY])]
    positions = journal.positions([replace(ENERGY, value=8.0)])
    later = replace(ENERGY, value=9.0)
    second = [STARTS, later, journal.checkpoint([STARTS, later])]
    positions |= journal.positions([replace(STARTS, value=5.0)])
    assert [count.value for count in continued(second, positions)] == [5.0, 9.0]
    assert [count.value for count in continued(first, positions)] == [5.0, 8.0]


def test_a_file_of_a_backup_or_of_another_release_is_not_continued():
    positions = CommittedCounts(2).positions([replace(ENERGY, value=8.0)])
    assert continued([ENERGY, CommittedCounts(1).checkpoint([ENERGY])], positions) == (ENERGY,)
    assert continued([ENERGY], positions) == (ENERGY,)


def test_unchanged_totals_cause_no_write():
    journal = CommittedCounts(1)
    checkpoint = journal.checkpoint([ENERGY])
    assert journal.positions([ENERGY]) == {}
    assert journal.checkpoint([ENERGY]) == checkpoint


def test_a_change_writes_a_few_bytes_however_many_totals_there_are():
    journal, counts = CommittedCounts(1), [replace(ENERGY, tag=f"pump/t{n}") for n in range(1000)]
    journal.positions(counts)
    [state] = journal.positions([replace(counts[0], value=8.0)]).values()
    assert len(state) < 16 * GROUP_MAX


def test_each_file_is_continued_only_by_the_positions_with_its_prefix():
    totals, spans = CommittedCounts(1), CommittedCounts(1, "~")
    checkpoint, later = totals.checkpoint([]), replace(ENERGY, value=8.0)
    positions = totals.positions([ENERGY]) | spans.positions([later])
    assert continued([checkpoint], positions) == (ENERGY,)
    assert continued([checkpoint], positions, "~") == (later,)
