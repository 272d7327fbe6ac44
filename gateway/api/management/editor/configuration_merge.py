"""Three-way merge of two concurrent edits of a text, identifying the conflicts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from difflib import SequenceMatcher
from typing import Final, Literal

import msgspec

# maximum lines between the first and last difference; a larger range counts as one difference
COMPARED_MAX: Final = 3_000

Kind = Literal["same", "mine", "theirs", "both", "conflict"]


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """A range of lines in both texts: from `mine_first` up to but excluding `mine_end`, and likewise for
    theirs.

    The kinds `mine` and `theirs` mean that only that side changed the lines. `both` means that both made the
    same change.
    """

    kind: Kind
    mine_first: int
    mine_end: int
    theirs_first: int
    theirs_end: int


def three_way_merge(base: str | None, my_text: str, their_text: str) -> list[Piece]:
    """Compare two edited texts with their common `base`.

    If `base` is None, every difference is a conflict.
    """
    my_lines, their_lines = my_text.split("\n"), their_text.split("\n")
    if base is None:
        return _without_base(my_lines, their_lines)
    old = base.split("\n")
    ranges: list[Piece] = []
    at = a = b = 0
    for first, end, a_first, b_first in _unchanged_ranges(old, my_lines, their_lines):
        if a < a_first or b < b_first or at < first:
            kind = _kind(old[at:first], my_lines[a:a_first], their_lines[b:b_first])
            ranges.append(Piece(kind, a, a_first, b, b_first))
        at, a, b = end, a_first + end - first, b_first + end - first
        if first < end:
            ranges.append(Piece("same", a_first, a, b_first, b))
    return ranges


def _kind(old: list[str], my_lines: list[str], their_lines: list[str]) -> Kind:
    if my_lines == their_lines:
        return "both"
    if my_lines == old:
        return "theirs"
    return "mine" if their_lines == old else "conflict"


def _without_base(my_lines: list[str], their_lines: list[str]) -> list[Piece]:
    ranges: list[Piece] = []
    a = b = 0
    for a_first, b_first, count in _matches(my_lines, their_lines):
        if a < a_first or b < b_first:
            ranges.append(Piece("conflict", a, a_first, b, b_first))
        a, b = a_first + count, b_first + count
        if count:
            ranges.append(Piece("same", a_first, a, b_first, b))
    return ranges


def _unchanged_ranges(
    old: list[str], my_lines: list[str], their_lines: list[str]
) -> Iterator[tuple[int, int, int, int]]:
    """Yield the ranges of old lines that neither side changed, as (first, end, start in my text, start in
    their text).
    """
    my_matches, their_matches = _matches(old, my_lines), _matches(old, their_lines)
    i = j = 0
    while i < len(my_matches) and j < len(their_matches):
        (a_old, a, a_count), (b_old, b, b_count) = my_matches[i], their_matches[j]
        first, end = max(a_old, b_old), min(a_old + a_count, b_old + b_count)
        if first < end:
            yield first, end, a + first - a_old, b + first - b_old
        if a_old + a_count < b_old + b_count:
            i += 1
        else:
            j += 1
    yield len(old), len(old), len(my_lines), len(their_lines)


def _matches(lines: Sequence[str], other: Sequence[str]) -> list[tuple[int, int, int]]:
    """Return matching blocks like `SequenceMatcher.get_matching_blocks`, but skip the common prefix and
    suffix for speed.
    """
    start = end = 0
    shorter = min(len(lines), len(other))
    while start < shorter and lines[start] == other[start]:
        start += 1
    while end < shorter - start and lines[-1 - end] == other[-1 - end]:
        end += 1
    matches = [(0, 0, start)] if start else []
    middle, between = lines[start : len(lines) - end], other[start : len(other) - end]
    if max(len(middle), len(between)) <= COMPARED_MAX:
        blocks = SequenceMatcher(None, middle, between, autojunk=False).get_matching_blocks()
        matches += [(start + a, start + b, count) for a, b, count in blocks if count]
    if end:
        matches.append((len(lines) - end, len(other) - end, end))
    return [*matches, (len(lines), len(other), 0)]
