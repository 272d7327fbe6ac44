"""Takes encoded lines apart, so that single fields can be converted or set aside."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

_LINE: Final = re.compile(rb"((?!#)(?:[^\\ ]|\\.)++) (.+) (-?\d{1,19})", re.DOTALL)
_FIELD: Final = re.compile(
    rb'((?:[^\\=, ]|\\.)++)=("(?:[^\\"]++|\\.)*+"|-?\d+i|-?\d+(?:\.\d+)?(?:e[+-]?\d+)?|true|false)'
    rb"(?:,(?!\Z)|\Z)",
    re.DOTALL,
)
_MEASUREMENT: Final = re.compile(rb"(?:[^\\, ]|\\.)*+", re.DOTALL)
_ESCAPED_IN_NAME: Final = re.compile(rb"\\([,= ])")
_ESCAPED_IN_TEXT: Final = re.compile(rb'\\([\\"])')
_QUALITIES: Final = (b'"uncertain', b'"good/')  # the starts of those that are written next to a value
_TYPE_SUFFIX: Final = re.compile(rb"(?:_(?:string|boolean|integer|float))+\Z")

Field = tuple[bytes, bytes]  # key and value, as written in a line


class Line(NamedTuple):
    """One line of line protocol. Its parts are still escaped."""

    series: bytes  # the measurement and the tags
    fields: list[Field]
    time_ns: int

    def encode(self, fields: Iterable[Field] | None = None) -> bytes:
        """Return the line, or a line with the same series and time and other fields."""
        pairs = map(b"=".join, self.fields if fields is None else fields)
        return b"%b %b %d" % (self.series, b",".join(pairs), self.time_ns)

    def groups(self) -> list[list[Field]]:
        """Return the indivisible parts. A value stays with its quality, without which it would look good."""
        groups: dict[bytes, list[Field]] = {}
        keys: dict[bytes, bytes] = {}  # by the tag, which a key may have followed by its type
        for key, value in self.fields:
            if not keys and is_quality(value):
                keys = {_TYPE_SUFFIX.sub(b"", key): key for key, _ in self.fields}
                keys |= {key: key for key, _ in self.fields}
            tag = key.rpartition(b"_")[0] if is_quality(value) else b""
            while tag and tag not in keys:  # a rule's `fields` can replace the `q` in `TAG_q`
                tag = tag.rpartition(b"_")[0]
            groups.setdefault(keys[tag] if tag else key, []).append((key, value))
        return list(groups.values())


def parse_line(text: bytes) -> Line:
    """Parse a line in the form that the gateway writes. Raises `ValueError` for anything else."""
    if (line := _LINE.fullmatch(text)) is None:
        raise ValueError("it is not line protocol with a timestamp")
    fields: list[Field] = []
    content, position = line[2], 0
    while position < len(content):
        if (field := _FIELD.match(content, position)) is None:
            raise ValueError("it has a field that is not valid in line protocol")
        fields.append((field[1], field[2]))
        position = field.end()
    return Line(line[1], fields, int(line[3]))


def measurement_of(line: bytes) -> bytes:
    """Return the unescaped measurement of a line."""
    match = _MEASUREMENT.match(line)
    assert match is not None  # the pattern matches an empty text
    return unescape_name(match[0])


def time_of(line: bytes) -> int:
    """Return the timestamp of a line, in nanoseconds. Raises `ValueError` if it has none."""
    return int(line.rpartition(b" ")[2])


def unescape_name(name: bytes) -> bytes:
    """Return a measurement or key as the server stores it."""
    return _ESCAPED_IN_NAME.sub(rb"\1", name) if b"\\" in name else name


def unquote_text(value: bytes) -> bytes:
    """Return the content of a string field's value."""
    return _ESCAPED_IN_TEXT.sub(rb"\1", value[1:-1])


def is_quality(value: bytes) -> bool:
    """Return whether a field's value is a quality that belongs to another field of its line."""
    return value.startswith(_QUALITIES)


def has_type_suffix(key: bytes) -> bool:
    """Return whether a key ends like that of a field which is named for its type."""
    return _TYPE_SUFFIX.search(key) is not None


def field_type(value: bytes) -> str:
    """Return InfluxDB's name for the type of a field's value."""
    if value.startswith(b'"'):
        return "string"
    if value in {b"true", b"false"}:
        return "boolean"
    return "integer" if value.endswith(b"i") else "float"
