"""Computes a line diff between two texts, for display."""

from __future__ import annotations

from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Final, Literal

import msgspec

CONTEXT: Final = 3
# maximum lines between the first and last difference; a larger range is shown as replaced
COMPARED_MAX: Final = 3_000
DIFF_LINES_MAX: Final = 2_000

Kind = Literal[" ", "-", "+", "@"]
Operation = tuple[str, int, int, int, int]  # a difflib opcode


class DiffLine(msgspec.Struct, frozen=True, array_like=True):
    """One line of a diff. The kind `@` marks omitted lines before the next line."""

    kind: Kind
    number: int  # line number in the new text, or in the old text for a removed line
    text: str


class FileDiff(msgspec.Struct, frozen=True, kw_only=True):
    """The diff of one file. It has no lines if nothing changed."""

    name: str
    state: Literal["new", "gone", "changed"]
    added: int
    removed: int
    lines: tuple[DiffLine, ...]
    is_cut: bool = False  # more lines changed than are shown


def diff_of(name: str, before: str | None, after: str | None) -> FileDiff:
    """Return the diff of a file.

    None means that the file does not exist. Line ending differences are ignored.
    """
    old, new = (before or "").splitlines(), (after or "").splitlines()
    lines: list[DiffLine] = []
    for group in _groups(old, new):
        lines.append(DiffLine("@", group[0][3] + 1, ""))
        for tag, old_first, old_end, new_first, new_end in group:
            if tag == "equal":
                lines += [DiffLine(" ", number + 1, new[number]) for number in range(new_first, new_end)]
            else:
                lines += [DiffLine("-", number + 1, old[number]) for number in range(old_first, old_end)]
                lines += [DiffLine("+", number + 1, new[number]) for number in range(new_first, new_end)]
    return FileDiff(
        name=name,
        state="new" if before is None else "gone" if after is None else "changed",
        added=sum(line.kind == "+" for line in lines),
        removed=sum(line.kind == "-" for line in lines),
        lines=tuple(lines[:DIFF_LINES_MAX]),
        is_cut=len(lines) > DIFF_LINES_MAX,
    )


def _groups(old: list[str], new: list[str]) -> Iterator[list[Operation]]:
    """Yield groups of difflib opcodes with context lines.

    The common prefix and suffix are skipped, because files are long.
    """
    start = end = 0
    shorter = min(len(old), len(new))
    while start < shorter and old[start] == new[start]:
        start += 1
    if start == len(old) == len(new):
        return
    while end < shorter - start and old[-1 - end] == new[-1 - end]:
        end += 1
    first, after = max(0, start - CONTEXT), max(0, end - CONTEXT)
    old_last, new_last = len(old) - after, len(new) - after
    if max(old_last, new_last) - first > COMPARED_MAX:
        yield [
            ("equal", first, start, first, start),
            ("replace", start, len(old) - end, start, len(new) - end),
            ("equal", len(old) - end, old_last, len(new) - end, new_last),
        ]
        return
    matcher = SequenceMatcher(None, old[first:old_last], new[first:new_last], autojunk=False)
    for group in matcher.get_grouped_opcodes(CONTEXT):
        yield [(tag, a + first, b + first, c + first, d + first) for tag, a, b, c, d in group]
