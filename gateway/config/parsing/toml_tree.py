"""Parses TOML with `tomllib` into a tree with the positions of tables, keys and tables inside lists.

Positions are found by pattern matching. Items that it misses, such as dotted keys and nested tables, get the
position of the enclosing item.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Generator, Iterator
from typing import Any, Final

from gateway.config.parsing.reader import DEPTH_MAX, FILE_BYTES_MAX
from gateway.config.parsing.tree import FilePosition, Mapping, Node, Scalar, Sequence
from gateway.core.encoding.text_files import decode_unicode
from gateway.core.errors import ConfigError

_TABLE: Final = re.compile(r"\s*(\[\[?)\s*([\w.\-\"' ]+?)\s*\]\]?\s*(?:#.*)?$")
_KEY: Final = re.compile(r"\s*([\w-]+|\"[^\"]*\"|'[^']*')\s*=")
_TOKEN: Final = re.compile(r"\"\"\"|'''|\"(?:[^\"\\\n]|\\.)*\"|'[^'\n]*'|#[^\n]*|[\[\]{}]|\n")
_LINE: Final = re.compile(r"line (\d+), column (\d+)")

Path = tuple[str | int, ...]


def read_toml(data: bytes, file: str) -> Mapping:
    """Parse a file into a tree. Raise `ConfigError` with file:line:column if it is not valid TOML."""
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError(f"{file}:1:1: found {len(data)} bytes, expected at most {FILE_BYTES_MAX}")
    text = decode_unicode(data, file)
    try:
        value = tomllib.loads(text)
    except RecursionError:
        raise ConfigError(f"{file}:1:1: found too many nesting levels, expected less nesting") from None
    except tomllib.TOMLDecodeError as error:
        match = _LINE.search(str(error))
        line_column = f"{match[1]}:{match[2]}" if match else "1:1"
        reason = _LINE.sub("", str(error)).replace("(at )", "").strip()
        raise ConfigError(f"{file}:{line_column}: found invalid TOML ({reason}), expected TOML 1.0") from None
    positions = dict(_positions(text, file))
    root = _tree(value, (), positions, FilePosition(file, 1, 1))
    assert isinstance(root, Mapping)
    return root


def _tree(value: Any, path: Path, positions: dict[Path, FilePosition], around: FilePosition) -> Node:
    position = positions.get(path, around)
    if len(path) > DEPTH_MAX:
        raise ConfigError(f"{position}: found more than {DEPTH_MAX} nesting levels, expected less nesting")
    if isinstance(value, dict):
        node = Mapping(position)
        for key, child in value.items():
            key_position = positions.get((*path, key)) or positions.get((*path, key, 0), position)
            node.put(key, key_position, _tree(child, (*path, key), positions, key_position))
        return node
    if isinstance(value, list):
        return Sequence(
            position, [_tree(item, (*path, n), positions, position) for n, item in enumerate(value)]
        )
    return Scalar(value if isinstance(value, str | int | float | bool) else str(value), position)


def _positions(text: str, file: str) -> Iterator[tuple[Path, FilePosition]]:
    table: Path = ()
    counts: dict[Path, int] = {}
    lines = text.split("\n")
    number = 0
    while number < len(lines):
        line = lines[number]
        if match := _TABLE.match(line):
            table = _table(match[2], counts, is_list=match[1] == "[[")
            yield table, FilePosition(file, number + 1, len(line) - len(line.lstrip()) + 1)
            number += 1
        elif match := _KEY.match(line):
            path = (*table, match[1].strip("\"'"))
            yield path, FilePosition(file, number + 1, match.start(1) + 1)
            number = yield from _items(lines, number, match.end(), path, file)
        else:
            number += 1


def _table(name: str, counts: dict[Path, int], *, is_list: bool) -> Path:
    path: Path = ()
    keys = [key.strip().strip("\"'") for key in name.split(".")]
    for index, key in enumerate(keys):
        path = (*path, key)
        if is_list and index == len(keys) - 1:
            counts[path] = counts.get(path, -1) + 1
        if path in counts:
            path = (*path, counts[path])
    return path


def _items(
    lines: list[str], number: int, column: int, path: Path, file: str
) -> Generator[tuple[Path, FilePosition], None, int]:
    """Yield the positions of the tables in a list. Return the index of the first line after the value."""
    depth = table_count = 0
    quote = ""
    while True:
        for match in _TOKEN.finditer(lines[number], column):
            lexeme = match[0]
            if lexeme in ('"""', "'''"):
                quote = "" if quote == lexeme else quote or lexeme
            elif quote:
                continue
            elif lexeme in "[{":
                if lexeme == "{" and depth == 1:
                    yield (*path, table_count), FilePosition(file, number + 1, match.start() + 1)
                    table_count += 1
                depth += 1
            elif lexeme in "]}":
                depth -= 1
        number, column = number + 1, 0
        if (depth <= 0 and not quote) or number >= len(lines):
            return number
