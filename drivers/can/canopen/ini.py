"""Parses the INI syntax of EDS and DCF files into sections and keys, with line numbers. CiA 306-1 §4.

Vendor tools write these files in any encoding and letter case, with stray lines and with comments after
values.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

_NODE: Final = re.compile(r"\$NODE_?ID", re.IGNORECASE)
_NUMBER: Final = re.compile(r"[-+]?(?:0x[0-9a-f]{1,16}|[0-9]{1,20})", re.IGNORECASE)


class Entry(NamedTuple):
    """The text after `KEY=`, and its line number."""

    text: str
    line: int


class Section(NamedTuple):
    """One section of the file. Its keys are in lower case."""

    name: str
    line: int
    entries: dict[str, Entry]

    def text(self, key: str) -> str:
        """Return the text of the lower-case `key`, or an empty string if it is missing."""
        entry = self.entries.get(key)
        return entry.text if entry is not None else ""

    def line_of(self, key: str) -> int:
        """Return the line number of a key, or that of the section if the key is missing."""
        entry = self.entries.get(key)
        return entry.line if entry is not None else self.line


def read_sections(text: str) -> dict[str, Section]:
    """Return the sections by lower-case name.

    Duplicate sections are merged, and the first value of a key wins.
    """
    sections: dict[str, Section] = {}
    section = Section("", 1, {})
    for number, line in enumerate(re.split(r"\r\n?|\n", text), 1):
        line = line.strip()
        if line.startswith("["):
            name = line[1:].partition("]")[0].strip()
            section = sections.setdefault(name.lower(), Section(name, number, {}))
        elif not line.startswith((";", "#")):
            key, equals, value = line.partition("=")
            if equals:
                section.entries.setdefault(key.strip().lower(), Entry(value.strip(), number))
    return sections


def parse_number(text: str, node: int | None = None) -> int | None:
    """Parse a number such as `0x1F`, `31`, `031` (31), `$NODEID+0x180` or `0x180 + $nodeid ; COB-ID`.

    Return None if the text is not a number, or if it uses `$NODEID` and `node` is not given.
    """
    text = text.partition(";")[0].strip()
    total = 0
    for part in re.split(r"\s*\+\s*", text) if _NODE.search(text) else [text]:
        if _NODE.fullmatch(part):
            if node is None:
                return None
            total += node
        elif _NUMBER.fullmatch(part):
            total += int(part, 16) if "x" in part.lower() else int(part)
        else:
            return None
    return total
