"""What a member knows of its log: the newest entries in memory, and the term of every entry."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from operator import attrgetter
from typing import Final

from gateway.cluster.consensus.strategy import Record
from gateway.core.errors import InvariantError

OVERHEAD_BYTES: Final = 64  # that an entry takes besides its data, about
_DATA: Final = attrgetter("data")


def size_of(entries: Sequence[Record]) -> int:
    """Bytes that they take, about."""
    return OVERHEAD_BYTES * len(entries) + sum(map(len, map(_DATA, entries)))


class LogView:
    """Entries `first` to `last` in memory; older ones, down to `base`, are on disk only."""

    def __init__(self, *, base: int = 0, base_term: int = 0) -> None:
        """`base`: the last entry that may be gone."""
        self.base = base
        self.first = base + 1
        self.last = base
        self.bytes = 0  # of entries in memory
        self._entries: list[Record] = []  # those from `first` on
        self._terms: list[tuple[int, int]] = [(base, base_term)]  # (first entry of a term, term), rising

    def term_of(self, index: int) -> int | None:
        """None where it is not known: beyond the end, or compacted."""
        if not self.base <= index <= self.last:
            return None
        return self._terms[bisect_right(self._terms, index, key=lambda known: known[0]) - 1][1]

    @property
    def last_term(self) -> int:
        """Of the last entry."""
        return self._terms[-1][1]

    def know_base(self, term: int) -> None:
        """The term of the entry `base`, which a log that was cut off in front does not tell."""
        self._terms[0] = self.base, term

    def agrees_below(self, index: int, term: int) -> tuple[int, int]:
        """The last entry up to `index` whose term is not above `term`, with its term.

        Where two logs may agree. In front of `base` where they do not even there.
        """
        index = min(index, self.last)
        for start, own in reversed(self._terms):
            if start > index:
                continue
            if own <= term:
                return index, own
            index = start - 1
        return index, 0

    def append(self, entries: Sequence[Record]) -> None:
        """Put entries behind the last."""
        last, term = self.last, self.last_term
        for entry in entries:
            if entry.index != last + 1 or entry.term < term:
                raise InvariantError(f"log: {entry.index} of term {entry.term} behind {last} of {term}")
            last += 1
            if entry.term != term:
                term = entry.term
                self._terms.append((last, term))
        self._entries += entries
        self.last = last
        self.bytes += size_of(entries)

    def truncate(self, index: int) -> None:
        """Forget entries from `index` on."""
        keep = max(0, index - self.first)
        self.bytes -= size_of(self._entries[keep:])
        del self._entries[keep:]
        self.last = index - 1
        self.first = min(self.first, index)
        while len(self._terms) > 1 and self._terms[-1][0] >= index:
            self._terms.pop()

    def read(self, first: int, upto: int, bytes_max: int) -> Sequence[Record] | None:
        """Entries from `first` on, at least one, up to so many bytes; None where they are not in memory."""
        if first < self.first:
            return None
        found = self._entries[first - self.first : upto - self.first + 1]
        if size_of(found) > bytes_max:  # hardly ever
            for count, entry in enumerate(found):
                bytes_max -= size_of((entry,))
                if bytes_max < 0 and count:
                    return found[:count]
        return found

    def trim(self, upto: int, bytes_max: int) -> None:
        """Above so many bytes in memory, forget a quarter.

        Never what comes after `upto`, whatever it takes.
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
        """Entries up to here may be gone from disk too."""
        term = self.term_of(upto)
        if term is None or upto <= self.base:
            return
        place = bisect_right(self._terms, upto, key=lambda known: known[0])
        self._terms = [(upto, term), *self._terms[place:]]
        self.base = upto
        if self.first <= upto:
            drop = upto + 1 - self.first
            self.bytes -= size_of(self._entries[:drop])
            del self._entries[:drop]
            self.first = upto + 1
