"""A JSON text as a tree that is parsed only where a path leads. Writing it restores every byte."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.core.documents.document import ATTACHED_BYTES_MAX
from gateway.core.documents.document_editing import Content
from gateway.core.encoding.large_json import count_values
from gateway.pipeline.translate.json_editing import paths

NULL: Final = b"null"
NUMBER: Final = re.compile(r"-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?", re.ASCII)
_START: Final = re.compile(rb"(?:\xef\xbb\xbf)?\s*")
_SPACE: Final = re.compile(rb"\s*")
_KEY: Final = re.compile(rb'(\s*)("(?:[^"\\]|\\.)*")(\s*:\s*)')
_decode_object: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_decode_array: Final = msgspec.json.Decoder(list[msgspec.Raw]).decode
_decode_string: Final = msgspec.json.Decoder(str).decode


class Value:
    """A JSON value, with the key and the white space that surround it in its parent."""

    __slots__ = (
        "_data", "_first_lead", "_items", "_serial", "_start", "_stop", "_tail",
        "colon", "key", "lead", "parent", "quoted_key", "trail",
    )  # fmt: skip

    def __init__(self, data: bytes, start: int = 0, stop: int | None = None) -> None:
        """Wrap `data[start:stop]`, which must be valid JSON without surrounding white space."""
        self._data, self._start, self._stop = data, start, len(data) if stop is None else stop
        self._items: dict[str | int, Value] | None = None
        self._serial = 0  # the key of the next array item; removing an item does not change the others
        self.parent: Value | None = None
        self.key: str | int = 0
        self.lead = self.quoted_key = self.colon = self.trail = self._first_lead = self._tail = b""

    @property
    def is_object(self) -> bool:
        """Whether this is an object."""
        return self._data.startswith(b"{", self._start)

    @property
    def is_array(self) -> bool:
        """Whether this is an array."""
        return self._data.startswith(b"[", self._start)

    @property
    def is_string(self) -> bool:
        """Whether this is a string."""
        return self._data.startswith(b'"', self._start)

    @property
    def is_null(self) -> bool:
        """Whether this is null."""
        return self._data.startswith(NULL, self._start)

    def text(self) -> str:
        """Return a string, a number or a boolean as text, or "" for null. Raises ValueError for others."""
        if self.is_object or self.is_array:
            raise ValueError("found an object or a list, expected a single value: add a key or an index")
        raw = memoryview(self._data)[self._start : self._stop]
        if not self.is_string:
            return "" if self.is_null else str(raw, "ascii")
        try:
            return _decode_string(raw)
        except (msgspec.DecodeError, UnicodeError):
            raise ValueError("found a string with invalid characters, expected UTF-8") from None

    def items(self, budget: paths.Budget) -> dict[str | int, Value]:
        """Return the members of an object or the items of an array, in order. Other values have none."""
        if self._items is None:
            if not (self.is_object or self.is_array):
                return {}
            self._items = self._parse(budget)
        return self._items

    def replace(self, data: bytes) -> None:
        """Replace the value by a JSON text."""
        self._data, self._start, self._stop, self._items = data, 0, len(data), None

    def append(self, key: str | None, data: bytes, budget: paths.Budget) -> Value:
        """Add a member, or an array item if `key` is None, in the layout of its neighbours."""
        items, value = self.items(budget), Value(data)
        last = next(reversed(items.values()), None)
        colon = self._colon() if last is None or key is None else last.colon
        if last is not None:
            value.lead = last.lead or (b" " if len(items) == 1 and colon.endswith(b" ") else b"")
        if key is None:
            value.key = self._serial
            self._serial += 1
        else:
            value.key, value.quoted_key, value.colon = key, encode_string(key), colon
        value.parent, items[value.key] = self, value
        return value

    def remove(self) -> None:
        """Remove the value from its parent, if it is still there."""
        items = self.parent and self.parent._items  # noqa: SLF001 - the same class
        if items and items.get(self.key) is self:
            del items[self.key]

    def pieces(self) -> Iterator[bytes | memoryview]:
        """Yield the JSON text."""
        if self._items is None:
            yield memoryview(self._data)[self._start : self._stop]
            return
        yield self._data[self._start : self._start + 1]
        for number, item in enumerate(self._items.values()):
            yield (b"," + item.lead if number else self._first_lead) + item.quoted_key + item.colon
            yield from item.pieces()
            if item.trail:
                yield item.trail
        yield self._tail + self._data[self._stop - 1 : self._stop]

    def _colon(self) -> bytes:
        """Return the colon of the nearest enclosing member, with its white space."""
        value: Value | None = self
        while value is not None and not value.colon:
            value = value.parent
        return b":" if value is None else value.colon

    def _parse(self, budget: paths.Budget) -> dict[str | int, Value]:
        data, at = self._data, self._start + 1
        view = memoryview(data)[self._start : self._stop]
        try:
            raws = _decode_object(view).items() if self.is_object else enumerate(_decode_array(view))
        except (msgspec.DecodeError, UnicodeError):
            raise ValueError("found a key with invalid characters, expected UTF-8") from None
        items: dict[str | int, Value] = {}
        value = None
        for key, raw in raws:
            budget.visit(1)
            if value is not None:
                value.trail = _space(data, at)
                at += len(value.trail) + 1
            member = _KEY.match(data, at) if isinstance(key, str) else None
            lead, quoted_key, colon = member.groups() if member else (_space(data, at), b"", b"")
            at += len(lead) + len(quoted_key) + len(colon)
            if isinstance(key, str) and not (member and data.startswith(memoryview(raw), at)):
                raise _duplicate_key()
            items[key] = value = Value(data, at, at + len(raw))
            value.parent, value.key = self, key
            value.lead, value.quoted_key, value.colon = lead, quoted_key, colon
            at += len(raw)
        self._tail = _space(data, at)
        if at + len(self._tail) + 1 != self._stop:
            raise _duplicate_key()
        self._serial = len(items)
        self._first_lead = next((item.lead for item in items.values()), b"")
        return items


class JsonText:
    """A document that consists of one JSON object."""

    def __init__(self, data: bytes) -> None:
        """Check the syntax. Raises ValueError with a message for the user."""
        start = _START.match(data).end()  # type: ignore[union-attr]  # it always matches
        if len(data) > 2 * paths.VISITS_MAX and sum(count_values(data)) > paths.VISITS_MAX:
            raise ValueError(f"found more than {paths.VISITS_MAX} values, which is the limit")
        try:
            raw = msgspec.json.decode(memoryview(data)[start:], type=msgspec.Raw)
        except (msgspec.DecodeError, UnicodeError, RecursionError):
            raise ValueError(
                "found invalid JSON, expected one object in UTF-8: "
                "for a file with one object on each line, set `split: true` in the source"
            ) from None
        self.root: Final = Value(data, start, start + len(raw))
        if not self.root.is_object:
            raise ValueError("found another JSON type, expected an object")
        self._around: Final = data[:start], data[start + len(raw) :]

    def pieces(self) -> list[bytes | memoryview]:
        """Return the bytes of the document."""
        return [self._around[0], *self.root.pieces(), self._around[1]]


def read_content(content: Content) -> bytes:
    """Return the bytes of a document. Raises ValueError if it is too large."""
    if content.size_bytes > ATTACHED_BYTES_MAX:
        raise ValueError(f"found {content.size_bytes} bytes, expected at most {ATTACHED_BYTES_MAX} to edit")
    return b"".join(content.chunks()) if content.data is None else content.data


def encode_string(text: str) -> bytes:
    """Return a JSON string. Raises ValueError for a lone surrogate."""
    try:
        return msgspec.json.encode(text)
    except UnicodeError:
        raise ValueError("found a lone surrogate, expected Unicode characters") from None


def _space(data: bytes, at: int) -> bytes:
    return _SPACE.match(data, at)[0]  # type: ignore[index]  # it always matches


def _duplicate_key() -> ValueError:
    return ValueError("found an object with a duplicate key, expected unique keys: receivers may read either")
