"""Groups consecutive addresses into ranges, for requests and for messages."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final

RANGES_MAX: Final = 20  # ranges listed in one message


def ranges_of(addresses: Iterable[int]) -> Iterator[tuple[int, int]]:
    """Yield the first and last address of each consecutive run, in ascending order."""
    for _, run in groupby(enumerate(sorted(addresses)), key=lambda pair: pair[1] - pair[0]):
        members = [address for _, address in run]
        yield members[0], members[-1]


def format_ranges(addresses: Iterable[int]) -> str:
    """Format addresses as ranges, such as `7, 1001-1050 and 12 more`."""
    ranges = [*ranges_of(addresses)]
    formatted = [str(first) if first == last else f"{first}-{last}" for first, last in ranges[:RANGES_MAX]]
    more = sum(last - first + 1 for first, last in ranges[RANGES_MAX:])
    return ", ".join(formatted) + (f" and {more} more" if more else "")
