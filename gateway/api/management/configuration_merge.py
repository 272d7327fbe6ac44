"""Two people changed one text: what both made of it, and where one of them has to give way."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from typing import Final, Literal

import msgspec

COMPARED_MAX: Final = 3_000  # lines between the first and the last that differ: more are one difference

Kind = Literal["same", "mine", "theirs", "both", "conflict"]


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """Neighbouring lines: from `mine_first` up to, not with, `mine_end` of the one text, and of the other.

    `mine`, `theirs`: only this side changed them. `both`: both made the same of them.
    """

    kind: Kind
    mine_first: int
    mine_end: int
    theirs_first: int
    theirs_end: int


def merged(base: str | None, mine: str, theirs: str) -> list[Piece]:
    """`base`: from which both began; None where it is not known: each difference is a conflict then."""
    ours, others = mine.split("\n"), theirs.split("\n")
    if base is None:
        return _without_base(ours, others)
    old = base.split("\n")
    pieces: list[Piece] = []
    at = a = b = 0
    for first, end, a_first, b_first in _unchanged(old, ours, others):
        if a < a_first or b < b_first or at < first:
            kind = _kind(old[at:first], ours[a:a_first], others[b:b_first])
            pieces.append(Piece(kind, a, a_first, b, b_first))
        at, a, b = end, a_first + end - first, b_first + end - first
        if first < end:
            pieces.append(Piece("same", a_first, a, b_first, b))
    return pieces


def _kind(old: list[str], mine: list[str], theirs: list[str]) -> Kind:
    if mine == theirs:
        return "both"
    if mine == old:
        return "theirs"
    return "mine" if theirs == old else "conflict"


def _without_base(mine: list[str], theirs: list[str]) -> list[Piece]:
    pieces: list[Piece] = []
    a = b = 0
    for a_first, b_first, count in _matches(mine, theirs):
        if a < a_first or b < b_first:
            pieces.append(Piece("conflict", a, a_first, b, b_first))
        a, b = a_first + count, b_first + count
        if count:
            pieces.append(Piece("same", a_first, a, b_first, b))
    return pieces


def _unchanged(old: list[str], mine: list[str], theirs: list[str]) -> Iterator[tuple[int, int, int, int]]:
    """Lines of the old text that both left: first, end, where they are in `mine` and in `theirs`."""
    ours, others = _matches(old, mine), _matches(old, theirs)
    i = j = 0
    while i < len(ours) and j < len(others):
        (a_old, a, a_count), (b_old, b, b_count) = ours[i], others[j]
        first, end = max(a_old, b_old), min(a_old + a_count, b_old + b_count)
        if first < end:
            yield first, end, a + first - a_old, b + first - b_old
        if a_old + a_count < b_old + b_count:
            i += 1
        else:
            j += 1
    yield len(old), len(old), len(mine), len(theirs)


def _matches(one: Sequence[str], other: Sequence[str]) -> list[tuple[int, int, int]]:
    """As `SequenceMatcher.get_matching_blocks`, which takes too long where equal ends are compared too."""
    start = end = 0
    shorter = min(len(one), len(other))
    while start < shorter and one[start] == other[start]:
        start += 1
    while end < shorter - start and one[-1 - end] == other[-1 - end]:
        end += 1
    found = [(0, 0, start)] if start else []
    middle, between = one[start : len(one) - end], other[start : len(other) - end]
    if max(len(middle), len(between)) <= COMPARED_MAX:
        blocks = SequenceMatcher(None, middle, between, autojunk=False).get_matching_blocks()
        found += [(start + a, start + b, count) for a, b, count in blocks if count]
    if end:
        found.append((len(one) - end, len(other) - end, end))
    return [*found, (len(one), len(other), 0)]
