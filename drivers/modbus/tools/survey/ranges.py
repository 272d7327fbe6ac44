"""Find the readable addresses of a table with few requests.

A device rejects a read if any of its addresses is missing, so a successful block exists entirely. Within a
rejected block, single addresses are probed from coarse to fine, and the ends of any range hit are found by
bisection. Every range of at least `step` addresses is found. Shorter ones are found if a probe hits them, or
if they are near the start or another range, where every address is probed.
"""

from __future__ import annotations

import enum
from collections.abc import Generator
from typing import Final, NamedTuple, TypeAlias

NEAR: Final = 40  # addresses after the start or a range that are probed individually


class ReadOutcome(enum.Enum):
    """The outcome of a read."""

    THERE = "there"
    NOT_THERE = "not there"  # rejected, or no response although other reads succeed
    TOO_MANY = "too many"  # the request exceeds the device's read size limit
    STOP = "stop"  # stop searching this table


class Read(NamedTuple):
    """A read request to send."""

    start: int
    size: int  # items


class Range(NamedTuple):
    """An inclusive range of readable addresses."""

    first: int
    last: int

    @property
    def size(self) -> int:
        """The number of addresses."""
        return self.last - self.first + 1


Search: TypeAlias = Generator[Read, ReadOutcome, list[Range]]
"""A generator that yields reads, is sent their outcomes, and returns the sorted ranges."""


class _Stop(Exception):
    """Raised to stop the search of a table."""


class _Searcher:
    def __init__(self, first: int, last: int, read_max: int, step: int) -> None:
        self._first: Final = first
        self._last: Final = last
        self._step: Final = step
        self.read_max = read_max  # reduced if the device has a lower limit
        self.found: list[Range] = []
        self._near = first + NEAR

    def run(self) -> Generator[Read, ReadOutcome, None]:
        at = self._first
        while at <= self._last:
            count = min(self.read_max, self._last - at + 1)
            if (yield from self._is_readable(at, count)):
                low = yield from self._grow_down(at, self._floor(at))
                self._add(low, at + count - 1)
                at += count
            elif count <= self.read_max:  # rejected, and not because of its size
                at = yield from self._search_block(at, at + count)

    def _search_block(self, start: int, end: int) -> Generator[Read, ReadOutcome, int]:
        """Search a rejected block and return the address at which to continue."""
        step = self._step
        if start < self._near:  # probe every address near the start or a known range
            end, step = min(end, self._near), 1
        for at in _coarse_to_fine(start, end, step):
            if (yield from self._is_readable(at, 1)):
                break
        else:
            return end
        low = yield from self._grow_down(at, self._floor(start))
        high = yield from self._grow_up(at, end)
        if low - start >= step:  # the probes were too coarse to rule out earlier ranges
            yield from self._rest(start, low - 1)
        self._add(low, high)
        return high + 1

    def _floor(self, start: int) -> int:
        """Return how far a range can extend below `start`. A longer range would already have been found."""
        previous_end = max(
            (address_range.last + 1 for address_range in self.found if address_range.last < start),
            default=self._first,
        )
        return max(previous_end, start - self._step + 1, self._first)

    def _rest(self, start: int, end: int) -> Generator[Read, ReadOutcome, None]:
        at = start
        while at < end:
            at = yield from self._search_block(at, end)

    def _grow_up(self, at: int, end: int) -> Generator[Read, ReadOutcome, int]:
        """Return the last address of the range that contains `at`.

        The block up to `end` is known to be rejected.
        """
        good, bad = at, end
        while bad - good > 1:
            middle = (good + bad) // 2
            if (yield from self._is_readable(good + 1, middle - good)):
                good = middle
            else:
                bad = middle
        return good

    def _grow_down(self, at: int, start: int) -> Generator[Read, ReadOutcome, int]:
        """Return the first address of the range that contains `at`, no lower than `start`."""
        good, bad = at, start - 1
        while good - bad > 1:
            middle = (good + bad) // 2
            if (yield from self._is_readable(middle, good - middle)):
                good = middle
            else:
                bad = middle
        return good

    def _is_readable(self, start: int, count: int) -> Generator[Read, ReadOutcome, bool]:
        """Return whether a range is readable, splitting the read if the device has a lower size limit."""
        while count:
            size = min(count, self.read_max)
            verdict = yield Read(start, size)
            if verdict is ReadOutcome.STOP:
                raise _Stop
            if verdict is ReadOutcome.TOO_MANY and size > 1:
                self.read_max = max(1, size // 2)
                continue
            if verdict is not ReadOutcome.THERE:
                return False
            start, count = start + size, count - size
        return True

    def _add(self, first: int, last: int) -> None:
        self._near = max(self._near, last + 1 + NEAR)
        if self.found and self.found[-1].last + 1 == first:
            first = self.found.pop().first
        self.found.append(Range(first, last))


def search(first: int, last: int, *, read_max: int, step: int) -> Search:
    """Search for readable ranges within first..last.

    `read_max` is the maximum read size; a `step` of 1 finds every address.
    """
    searcher = _Searcher(first, last, read_max, step)
    try:
        yield from searcher.run()
    except _Stop:
        pass
    return _merge_ranges(searcher.found)


def _merge_ranges(ranges: list[Range]) -> list[Range]:
    joined: list[Range] = []
    for address_range in sorted(ranges):
        if joined and address_range.first <= joined[-1].last + 1:
            joined[-1] = Range(joined[-1].first, max(joined[-1].last, address_range.last))
        else:
            joined.append(address_range)
    return joined


def _coarse_to_fine(start: int, end: int, step: int) -> list[int]:
    """Return probe addresses in the order start, middle, quarters and so on, down to `step`."""
    size = end - start
    stride = 1
    while stride < size:
        stride *= 2
    order = [start]
    while stride > step:
        stride //= 2
        order += range(start + stride, end, 2 * stride)
    return order
