"""Messages as a case expects them beside those that came: only what differs, in lines."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any, Final

import msgspec

from gateway.config.cases import MessageOf
from gateway.config.maps import is_equal
from gateway.config.tree import FilePosition
from gateway.core.errors import found_and_expected

_ABSENT: Final = "nothing"
_NUMBERS: Final = (int, float)


class Difference(msgspec.Struct, frozen=True):
    """One thing that is not as a case says: under which heading, and both sides; None is not there."""

    about: str
    expected: str | None
    found: str | None


class FailedCase(msgspec.Struct, frozen=True):
    """A test case with its differences."""

    name: str
    position: FilePosition
    differences: tuple[Difference, ...]


class CaseResults(msgspec.Struct, frozen=True):
    """The results of the cases in one file."""

    title: str
    total: int
    failed: tuple[FailedCase, ...]


class ReceivedMessage(msgspec.Struct, frozen=True):
    """A message that came: its text, and what that says where it is an object."""

    topic: str
    text: str
    said: Any


def compared(expected: Iterable[MessageOf], found: Iterable[ReceivedMessage]) -> Iterator[Difference]:
    """Each expected message against the found one of its topic that is most like it."""
    left = list(found)
    for one in expected:
        rivals = [
            (list(_differences(one.payload, other)), other) for other in left if other.topic == one.topic
        ]
        if not rivals:
            yield Difference(one.topic, text_of(one.payload), None)
            continue
        differences, taken = min(rivals, key=lambda rival: len(rival[0]))
        left.remove(taken)
        yield from differences
    for extra in left:
        yield Difference(extra.topic, None, text_of(extra.said))


def _differences(expected: Any, found: ReceivedMessage) -> Iterator[Difference]:
    said = found.text if isinstance(expected, str) else found.said
    for path, one, other in compare(expected, said, ""):
        name = f"{path}: " if path else ""
        yield Difference(found.topic, f"{name}{one}", f"{name}{other}")


def compare(expected: Any, found: Any, path: str) -> Iterator[tuple[str, str, str]]:
    """(place, expected, found). Only what is expected is looked for: an object may have more fields."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for key, one in expected.items():
            inner = f"{path}.{key}" if path else str(key)
            if str(key) in found:
                yield from compare(one, found[str(key)], inner)
            else:
                yield inner, text_of(one), _ABSENT
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for index, (one, other) in enumerate(zip(expected, found, strict=True)):
            yield from compare(one, other, f"{path}[{index}]")
    elif type(expected) in _NUMBERS and type(found) in _NUMBERS:
        if not is_equal(float(found), expected):
            yield path, text_of(expected), text_of(found)
    elif type(expected) is not type(found) or expected != found:
        yield path, text_of(expected), text_of(found)


def sides(error: ValueError) -> tuple[str, str]:
    """Expected and found, out of an error for people."""
    found, expected = found_and_expected(error)
    return expected or "a case that fits", found


def text_of(value: Any) -> str:
    """A text as it is, anything else as JSON."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
