"""Compares the messages that a test case expects with the actual messages."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any, Final

import msgspec

from gateway.config.mapfiles.cases import CaseMessage
from gateway.config.mapfiles.maps import is_equal
from gateway.config.parsing.tree import FilePosition
from gateway.core.errors import split_found_expected

_ABSENT: Final = "nothing"
_NUMBERS: Final = (int, float)


class Difference(msgspec.Struct, frozen=True):
    """One mismatch in a test case: its subject and the expected and actual values. None means absent."""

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
    """An actual message: its topic, text and parsed content (`content`)."""

    topic: str
    text: str
    content: Any


def compare_messages(
    expected: Iterable[CaseMessage], actual: Iterable[ReceivedMessage]
) -> Iterator[Difference]:
    """Yield the differences between each expected message and the closest actual message on its topic."""
    left = list(actual)
    for message in expected:
        rivals = [
            (list(_differences(message.payload, other)), other)
            for other in left
            if other.topic == message.topic
        ]
        if not rivals:
            yield Difference(message.topic, to_text(message.payload), None)
            continue
        differences, closest = min(rivals, key=lambda rival: len(rival[0]))
        left.remove(closest)
        yield from differences
    for extra in left:
        yield Difference(extra.topic, None, to_text(extra.content))


def _differences(expected: Any, actual: ReceivedMessage) -> Iterator[Difference]:
    content = actual.text if isinstance(expected, str) else actual.content
    for path, expected_item, other in compare(expected, content, ""):
        name = f"{path}: " if path else ""
        yield Difference(actual.topic, f"{name}{expected_item}", f"{name}{other}")


def compare(expected: Any, actual: Any, path: str) -> Iterator[tuple[str, str, str]]:
    """Yield (field path, expected, actual) for each mismatch. Extra fields in an object are ignored."""
    if isinstance(expected, dict) and isinstance(actual, dict):
        for key, expected_item in expected.items():
            inner = f"{path}.{key}" if path else str(key)
            if str(key) in actual:
                yield from compare(expected_item, actual[str(key)], inner)
            else:
                yield inner, to_text(expected_item), _ABSENT
    elif isinstance(expected, list) and isinstance(actual, list) and len(expected) == len(actual):
        for index, (expected_item, other) in enumerate(zip(expected, actual, strict=True)):
            yield from compare(expected_item, other, f"{path}[{index}]")
    elif type(expected) in _NUMBERS and type(actual) in _NUMBERS:
        if not is_equal(float(actual), expected):
            yield path, to_text(expected), to_text(actual)
    elif type(expected) is not type(actual) or expected != actual:
        yield path, to_text(expected), to_text(actual)


def expected_and_actual(error: ValueError) -> tuple[str, str]:
    """Return the expected and actual parts of a "found X, expected Y" error."""
    actual, expected = split_found_expected(error)
    return expected or "a valid test case", actual


def to_text(value: Any) -> str:
    """Return a string unchanged and any other value as JSON."""
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
