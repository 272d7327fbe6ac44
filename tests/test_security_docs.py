"""docs/operate/security.md states for each requirement how it is met, or that it is not met."""

from __future__ import annotations

import re
from pathlib import Path

TEXT = (Path(__file__).parents[1] / "docs/operate/security.md").read_text()
CHAPTERS = {1: 14, 2: 13, 3: 14, 4: 3, 5: 4, 6: 2, 7: 8}  # IEC 62443-4-2: chapter → last requirement number
VERDICTS = {"met", "with", "partly", "no"}


def rows(text: str) -> list[list[str]]:
    cells = [[cell.strip() for cell in line.strip("|").split(" | ")] for line in text.splitlines()]
    return [row for row in cells if len(row) == 3 and row[1] in VERDICTS and row[0] not in VERDICTS]


def numbers(text: str) -> set[str]:
    """Return the requirement numbers in the text, expanding ranges such as `3.10 to 3.14`."""
    result = set()
    for chapter, first, last in re.findall(r"(\d)\.(\d+)(?: to \1\.(\d+))?", text):
        result |= {f"{chapter}.{number}" for number in range(int(first), int(last or first) + 1)}
    return result


def test_no_requirement_of_the_standard_is_missing() -> None:
    section = TEXT.partition("\n## IEC 62443-4-2\n")[2].partition("\n## ")[0]
    assessed = set().union(*[numbers(row[0]) for row in rows(section)])
    left_out = numbers(section.partition("above level 2:")[2].partition("\n\n")[0])
    assert not assessed & left_out
    assert assessed | left_out == {
        f"{chapter}.{number}" for chapter, last in CHAPTERS.items() for number in range(1, last + 1)
    }
    assert all(row[2] for row in rows(section))


def test_no_item_of_the_regulation_is_missing() -> None:
    section = TEXT.partition("\n## Cyber Resilience Act\n")[2]
    items = [row[0].partition(":")[0] for row in rows(section)]
    letters = re.findall(r"\b[a-m]\b", " ".join(items))
    assert letters == list("abcdefghijklm")
    assert {
        int(number) for item in items if item.startswith("II ") for number in re.findall(r"\d", item)
    } == {*range(1, 9)}
    assert "I (1)" in items
