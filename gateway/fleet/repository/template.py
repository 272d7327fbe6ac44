"""Replaces `${column}` in a configuration's files with one gateway's values.

A YAML file is parsed first, and a value always becomes a single scalar on one line. So a value cannot change
the structure, and errors keep their line numbers.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Final

import msgspec
import yaml

from gateway.config.editing.yaml_files import SUFFIXES
from gateway.fleet.errors import FleetError
from gateway.fleet.repository.value_table import GATEWAY, Row, column_name
from gateway.fleet.trust.configurations import CREDENTIALS

_PLACEHOLDER: Final = re.compile(r"\$\{([^{}\n]{1,100})\}")
_NUMBER_OR_BOOLEAN: Final = re.compile(
    r"[-+]?(0|[1-9][0-9]*)(\.[0-9]+)?|0x[0-9a-fA-F]+|true|True|TRUE|false|False|FALSE"
)
_GROUPED: Final = re.compile(r"-?[1-9][0-9]{0,2}\.[0-9]{3}")
_ROUNDED: Final = re.compile(r"[0-9]([.,][0-9]+)?E\+[0-9]{2}")  # how spreadsheets save long numbers


class _Slot(msgspec.Struct, frozen=True):
    """A YAML scalar that contains placeholders."""

    place: str
    parts: list[str]  # alternating literal text and column names
    is_plain: bool  # unquoted, so it may become a number


class FileTemplate:
    """The template of one file.

    Only YAML files, and secrets that consist of a single placeholder, are filled in.
    """

    def __init__(self, path: str, data: bytes, display_path: str) -> None:
        """Parse the file. `path` is relative to the configuration folder. Raises `FleetError`."""
        self._data = data
        self._parts: list[str | _Slot] = []
        self._is_secret = path.startswith(f"{CREDENTIALS}/")
        if b"${" not in data:
            return
        text = data.decode("utf-8-sig", errors="surrogateescape")
        if self._is_secret:
            if match := _PLACEHOLDER.fullmatch(text.strip()):
                self._parts = [_Slot(f"{display_path}:1", ["", column_name(match[1]), ""], is_plain=True)]
        elif PurePosixPath(path).suffix in SUFFIXES:
            self._parts = _split(text, display_path)

    @property
    def columns(self) -> dict[str, str]:
        """The columns that the file uses, each with the position of one use."""
        slots = (part for part in self._parts if isinstance(part, _Slot))
        return {column: slot.place for slot in slots for column in slot.parts[1::2]}

    def fill(self, row: Row) -> bytes:
        """Return the file filled with the values of `row`, which must have all `columns`.

        Raises `FleetError`.
        """
        if not self._parts:
            return self._data
        written = _text if self._is_secret else _scalar
        return "".join(part if isinstance(part, str) else written(part, row) for part in self._parts).encode()


def _split(text: str, file: str) -> list[str | _Slot]:
    # Braces end a plain scalar inside {…}, so each placeholder is replaced by a marker while the YAML is
    # parsed.
    mark = "placeholder"
    while mark in text:
        mark += "x"
    names = _PLACEHOLDER.findall(text)
    numbers = iter(range(len(names)))
    marked = _PLACEHOLDER.sub(lambda _: f"{mark}{next(numbers)}_", text)
    marker_pattern = re.compile(rf"{mark}([0-9]+)_")

    def as_written(part: str) -> str:
        return marker_pattern.sub(lambda found: f"${{{names[int(found[1])]}}}", part)

    parts: list[str | _Slot] = []
    done = 0
    for event, is_key in _scalars(marked, file):
        start, end = event.start_mark, event.end_mark
        if start is None or end is None or not marker_pattern.search(event.value):
            continue
        position = f"{file}:{start.line + 1}"
        if is_key or start.line != end.line or event.tag or event.anchor:
            context = "a key" if is_key else "a multi-line value, or one with a tag or an anchor"
            raise FleetError(
                f"{position}: found a placeholder in {context}, expected it in a single-line value"
            )
        segments = marker_pattern.split(event.value)
        segments[1::2] = [column_name(names[int(number)]) for number in segments[1::2]]
        parts += [as_written(marked[done : start.index]), _Slot(position, segments, is_plain=not event.style)]
        done = end.index
    return [*parts, as_written(marked[done:])]


def _scalars(text: str, file: str) -> Iterator[tuple[yaml.ScalarEvent, bool]]:
    """Yield each scalar of a YAML text, and whether it is a mapping key."""
    expects_key: list[bool | None] = []  # one item per open collection; None for a list
    try:
        for event in yaml.parse(text, yaml.SafeLoader):
            if isinstance(event, yaml.CollectionEndEvent):
                expects_key.pop()
            elif isinstance(event, yaml.NodeEvent):
                is_key = expects_key[-1] if expects_key else None
                if is_key is not None:
                    expects_key[-1] = not is_key
                if isinstance(event, yaml.ScalarEvent):
                    yield event, bool(is_key)
                elif isinstance(event, yaml.CollectionStartEvent):
                    expects_key.append(True if isinstance(event, yaml.MappingStartEvent) else None)
    except yaml.MarkedYAMLError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise FleetError(f"{file}:{line}: invalid YAML: {error.problem}") from None
    except yaml.YAMLError:
        raise FleetError(f"{file}: found bytes that are not text, expected YAML in UTF-8") from None


def _text(slot: _Slot, row: Row) -> str:
    for column in slot.parts[1::2]:
        cell = row.cells[column]
        if slot.is_plain and not cell:
            raise FleetError(
                f"{row.place}: found an empty cell in the column {column}, expected a value for {slot.place}"
            )
        if _ROUNDED.fullmatch(cell):
            raise FleetError(
                f"{row.place}: found a number that the spreadsheet has rounded (E+) in the column {column}, "
                "expected all its digits: format the column as text"
            )
    return "".join(row.cells[part] if at % 2 else part for at, part in enumerate(slot.parts))


def _scalar(slot: _Slot, row: Row) -> str:
    text = _text(slot, row)
    if slot.is_plain and GATEWAY not in slot.parts[1::2] and _NUMBER_OR_BOOLEAN.fullmatch(text):
        if row.has_decimal_comma and _GROUPED.fullmatch(text):
            raise FleetError(
                f"{row.place}: found {text} in the column {slot.parts[1]}, which is ambiguous: "
                f"write {text.replace('.', '')} or {text}0"
            )
        return text
    escaped = (
        character if character.isprintable() and character not in '"\\' else f"\\U{ord(character):08x}"
        for character in text
    )
    return f'"{"".join(escaped)}"'
