"""A member's in-memory view of its log: the newest entries, and the term of every entry."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from gateway.cluster.consensus.strategy import Record
from gateway.core.errors import InvariantError

OVERHEAD_BYTES: Final = 64  # approximate size of an entry without its data
_DATA: Final = attrgetter("data")


def size_of(entries: Sequence[Record]) -> int:
    """Return the approximate size of the entries in bytes."""
    return OVERHEAD_BYTES * len(entries) + sum(map(len, map(_DATA, entries)))


class LogView:
    """A view of the log.

    Entries `first` to `last` are in memory; older ones after `base` are only on disk.
    """

    def __init__(self, *, base: int = 0, base_term: int = 0) -> None:
        """`base` is the index of the last entry that may have been compacted."""
        self.base = base
        self.first = base + 1
        self.last = base
        self.bytes = 0  # size of the entries in memory
        self._entries: list[Record] = []  # the entries from `first` onwards
        # (index of a term's first entry, term), ascending
        self._terms: list[tuple[int, int]] = [(base, base_term)]

    def term_of(self, index: int) -> int | None:
        """Return an entry's term, or None if the index is beyond the end or compacted."""
        if not self.base <= index <= self.last:
            return None
        return self._terms[bisect_right(self._terms, index, key=lambda known: known[0]) - 1][1]

    @property
    def last_term(self) -> int:
        """The term of the last entry."""
        return self._terms[-1][1]

    def set_base_term(self, term: int) -> None:
        """Set the term of the entry `base`, which a compacted log does not contain."""
        self._terms[0] = self.base, term

    def last_possible_match(self, index: int, term: int) -> tuple[int, int]:
        """Return the index and term of the last entry up to `index` whose term is at most `term`.

        This is the last point at which two logs may match. The index is below `base` if there is no such
        entry.
        """
        index = min(index, self.last)
        for start, local_term in reversed(self._terms):
            if start > index:
                continue
            if local_term <= term:
                return index, local_term
            index = start - 1
        return index, 0

    def append(self, entries: Sequence[Record]) -> None:
        """Append entries, which must directly follow the last one."""
        last, term = self.last, self.last_term
        for entry in entries:
            if entry.index != last + 1 or entry.term < term:
                raise InvariantError(
                    f"log: entry {entry.index} of term {entry.term} cannot follow entry {last} of term {term}"
                )
            last += 1
            if entry.term != term:
                term = entry.term
                self._terms.append((last, term))
        self._entries += entries
        self.last = last
        self.bytes += size_of(entries)

    def truncate(self, index: int) -> None:
        """Remove the entries from `index` onwards."""
        keep_count = max(0, index - self.first)
        self.bytes -= size_of(self._entries[keep_count:])
        del self._entries[keep_count:]
        self.last = index - 1
        self.first = min(self.first, index)
        while len(self._terms) > 1 and self._terms[-1][0] >= index:
            self._terms.pop()

    def read(self, first: int, upto: int, bytes_max: int) -> Sequence[Record] | None:
        """Return entries from `first` to `upto`, at least one and within `bytes_max`, or None if they are not
        in memory.
        """
        if first < self.first:
            return None
        entries = self._entries[first - self.first : upto - self.first + 1]
        if size_of(entries) > bytes_max:  # rare
            for count, entry in enumerate(entries):
                bytes_max -= size_of((entry,))
                if bytes_max < 0 and count:
                    return entries[:count]
        return entries

    def trim(self, upto: int, bytes_max: int) -> None:
        """If the entries in memory exceed `bytes_max`, evict the oldest down to three quarters of it.

        Entries after `upto` are never evicted, whatever their size.
        """
        if self.bytes <= bytes_max:
            return
        drop = 0
        while self.bytes > bytes_max * 3 // 4 and drop < len(self._entries) and self.first + drop <= upto:
            self.bytes -= OVERHEAD_BYTES + len(self._entries[drop].data)
            drop += 1
        del self._entries[:drop]
        self.first += drop

    def compact(self, upto: int) -> None:
        """Discard the entries up to `upto`, which may now be deleted from disk too."""
        term = self.term_of(upto)
        if term is None or upto <= self.base:
            return
        position = bisect_right(self._terms, upto, key=lambda known: known[0])
        self._terms = [(upto, term), *self._terms[position:]]
        self.base = upto
        if self.first <= upto:
            drop = upto + 1 - self.first
            self.bytes -= size_of(self._entries[:drop])
            del self._entries[:drop]
            self.first = upto + 1
