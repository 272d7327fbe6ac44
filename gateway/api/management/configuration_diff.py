"""What changed between two texts, for people."""

from __future__ import annotations

from collections.abc import Iterator
from difflib import SequenceMatcher
from typing import Final, Literal

import msgspec

CONTEXT: Final = 3
COMPARED_MAX: Final = 3_000  # lines between the first and the last that differ: more are shown as replaced
SHOWN_MAX: Final = 2_000

Kind = Literal[" ", "-", "+", "@"]
Operation = tuple[str, int, int, int, int]  # as difflib has them


class DiffLine(msgspec.Struct, frozen=True, array_like=True):
    """One line. `@`: lines are left out before the next one."""

    kind: Kind
    number: int  # in the new text; of a line that goes, in the old one
    text: str


class FileDiff(msgspec.Struct, frozen=True, kw_only=True):
    """One file. Nothing changed where there are no lines."""

    name: str
    state: Literal["new", "gone", "changed"]
    added: int
    removed: int
    lines: tuple[DiffLine, ...]
    is_cut: bool = False  # more lines changed than are shown


def diff_of(name: str, before: str | None, after: str | None) -> FileDiff:
    """None: there is no such file. Kinds of line ends are no difference."""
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
        added=sum(one.kind == "+" for one in lines),
        removed=sum(one.kind == "-" for one in lines),
        lines=tuple(lines[:SHOWN_MAX]),
        is_cut=len(lines) > SHOWN_MAX,
    )


def _groups(old: list[str], new: list[str]) -> Iterator[list[Operation]]:
    """What changed, with lines around it. Equal beginnings and ends are not compared: files are long."""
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
