"""Parses JSON with comments and trailing commas into a tree with file positions.

Accepts RFC 8259 plus `//` and `/* */` comments. If a key is duplicated, the last value wins.
"""

from __future__ import annotations

import json
import re
from typing import Final, NoReturn

from gateway.config.parsing.reader import DEPTH_MAX, FILE_BYTES_MAX
from gateway.config.parsing.scalars import NUMBER_CHARACTERS_MAX, clip
from gateway.config.parsing.tree import FilePosition, Mapping, Node, Scalar, Sequence
from gateway.core.encoding.text_files import decode_unicode
from gateway.core.errors import ConfigError

_BLANK: Final = re.compile(r"(?:\s|//[^\n]*|/\*.*?\*/)*", re.DOTALL)
_TOKEN: Final = re.compile(
    r'(?P<mark>[{}\[\]:,])|(?P<text>"(?:[^"\\\n]|\\.)*")|(?P<word>true|false|null)\b'
    r"|(?P<number>-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][-+]?[0-9]+)?)(?![\w.])"
)
_LITERALS: Final = {"true": True, "false": False, "null": None}


def read_json(data: bytes, file: str) -> Node:
    """Parse a file into a tree. Raise `ConfigError` with file:line:column if it is not valid JSON."""
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError(f"{file}:1:1: found {len(data)} bytes, expected at most {FILE_BYTES_MAX}")
    return _Reader(decode_unicode(data, file), file).document()


class _Reader:
    def __init__(self, text: str, file: str) -> None:
        self._text = text
        self._file = file
        self._offset = 0
        self._line = 1
        self._line_start = 0
        self._counted = 0

    def document(self) -> Node:
        node = self._value(0)
        self._skip()
        if self._offset < len(self._text):
            self._fail("text after the end of the value", "one value")
        return node

    def _value(self, depth: int) -> Node:
        self._skip()
        position = self._position()
        kind, lexeme = self._next("a value")
        if kind == "text":
            return Scalar(self._string(lexeme, position), position)
        if kind == "word":
            return Scalar(_LITERALS[lexeme], position)
        if kind == "number":
            return Scalar(self._number(lexeme), position)
        if lexeme not in "{[":
            self._offset -= 1
            self._fail(f"'{lexeme}'", "a value")
        if depth >= DEPTH_MAX:
            self._fail(f"more than {DEPTH_MAX} nesting levels", "less nesting")
        return self._mapping(position, depth) if lexeme == "{" else self._list(position, depth)

    def _list(self, position: FilePosition, depth: int) -> Sequence:
        node = Sequence(position)
        while not self._consume_end("]"):
            node.items.append(self._value(depth + 1))
            self._separator("]")
        return node

    def _mapping(self, position: FilePosition, depth: int) -> Mapping:
        node = Mapping(position)
        while not self._consume_end("}"):
            self._skip()
            key_position = self._position()
            kind, token = self._next("a key in double quotes")
            if kind != "text":
                self._fail(f"'{clip(token)}'", "a key in double quotes")
            self._skip()
            if not self._text.startswith(":", self._offset):
                self._fail(self._describe_next(), "a colon after the key")
            self._offset += 1
            node.put(self._string(token, key_position), key_position, self._value(depth + 1))
            self._separator("}")
        return node

    def _consume_end(self, mark: str) -> bool:
        self._skip()
        if self._text.startswith(mark, self._offset):
            self._offset += 1
            return True
        return False

    def _separator(self, end: str) -> None:
        self._skip()
        if self._text.startswith(",", self._offset):
            self._offset += 1
        elif not self._text.startswith(end, self._offset):
            self._fail(self._describe_next(), f"a comma or '{end}'")

    def _next(self, expected: str) -> tuple[str, str]:
        match = _TOKEN.match(self._text, self._offset)
        if match is None or match.lastgroup is None:
            self._fail(self._describe_next(), expected)
        self._offset = match.end()
        return match.lastgroup, match[0]

    def _string(self, token: str, position: FilePosition) -> str:
        try:
            text = str(json.loads(token, strict=False))
            text.encode()
        except ValueError:  # includes an unpaired surrogate
            raise ConfigError(
                f"{position}: found an invalid escape sequence in a string, expected a valid JSON escape"
            ) from None
        return text

    def _number(self, token: str) -> int | float:
        if len(token) > NUMBER_CHARACTERS_MAX:
            self._fail(f"a number of {len(token)} characters", f"at most {NUMBER_CHARACTERS_MAX}")
        return float(token) if set(token) & set(".eE") else int(token)

    def _skip(self) -> None:
        match = _BLANK.match(self._text, self._offset)
        assert match is not None  # the pattern also matches the empty string
        self._offset = match.end()

    def _position(self) -> FilePosition:
        count = self._text.count("\n", self._counted, self._offset)
        if count:
            self._line += count
            self._line_start = self._text.rindex("\n", self._counted, self._offset) + 1
        self._counted = self._offset
        return FilePosition(self._file, self._line, self._offset - self._line_start + 1)

    def _describe_next(self) -> str:
        rest = self._text[self._offset : self._offset + 1]
        return f"'{clip(rest)}'" if rest else "the end of the file"

    def _fail(self, found: str, expected: str) -> NoReturn:
        raise ConfigError(f"{self._position()}: found {found}, expected {expected}")
