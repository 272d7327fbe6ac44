"""Finds slabs whose samples of the same tag are interleaved, and so must be merged sample by sample."""

from __future__ import annotations

from collections.abc import Sequence
from collections.abc import Set as AbstractSet

from gateway.disk.record import Position


def interleaved_names(slabs: Sequence[tuple[Position, Position, AbstractSet[str]]]) -> set[str]:
    """Return the tags that two slabs record during the same range of positions.

    Each slab is given as its first position, last position and tag names.
    """
    shared: set[str] = set()
    unfinished: list[tuple[Position, AbstractSet[str]]] = []
    if sum(len(names) for _, _, names in slabs) == len({name for _, _, names in slabs for name in names}):
        return shared
    for first, last, names in sorted(slabs, key=lambda slab: slab[0]):
        unfinished = [other for other in unfinished if other[0] >= first]
        for _, other_names in unfinished:
            shared |= names & other_names
        unfinished.append((last, names))
    return shared
