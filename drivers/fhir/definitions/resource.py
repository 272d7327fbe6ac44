"""FHIR resources as Python sees them: what JSON has, with numbers that keep all their digits.

A resource is a `dict`. Whole numbers are `int`, all others `Decimal`: 4.10 stays 4.10.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from decimal import Decimal
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.large_json import WHOLE_BYTES_MAX, decode_in_slices

Resource: TypeAlias = dict[str, Any]

# Limit (FHIR): One resource or bundle, as JSON or XML.
# Beyond: It is refused as unreadable.
BYTES_MAX: Final = 64 * 1024 * 1024
# Limit (FHIR): Levels of nesting in a resource.
# Beyond: It is refused as invalid.
LEVELS_MAX: Final = 100
_NESTING_MAX: Final = 4 * LEVELS_MAX  # of objects and lists; up to here the validator names the place
ID: Final = re.compile(r"[A-Za-z0-9.-]{1,64}", re.ASCII)  # of a resource
_BYTE_ORDER_MARK: Final = b"\xef\xbb\xbf"
_decode: Final = msgspec.json.Decoder(float_hook=Decimal).decode
_encode: Final = msgspec.json.Encoder(decimal_format="number").encode
_encode_sorted: Final = msgspec.json.Encoder(decimal_format="number", order="deterministic").encode
_NAME: Final = re.compile(rb'"[ \t\r\n]*:')
_TOKEN: Final = re.compile(
    r'(?P<name>"[^"\\]*(?:\\.[^"\\]*)*")[ \t\r\n]*:|"[^"\\]*(?:\\.[^"\\]*)*"|[{}\[\],]', re.DOTALL
)
_ESCAPED_NAME: Final = re.compile(rb"\\u00(?:22|3[aA])")


class UnreadableResource(ValueError):
    """Bytes that are no resource: what was found and expected, and where."""

    def __init__(
        self, found: str, expected: str, *, line: int = 0, place: str = "", resource: Resource | None = None
    ) -> None:
        """`line`: counted from 1; 0 is the file as a whole. `resource`: what was read in spite of it."""
        super().__init__(f"found {found}, expected {expected}")
        self.found: Final = found
        self.expected: Final = expected
        self.line: Final = line
        self.place: Final = place
        self.resource: Final = resource


def read_json(data: bytes) -> Resource:
    """The object in `data`. Raises `UnreadableResource`."""
    if len(data) > BYTES_MAX:
        raise UnreadableResource(f"{len(data)} bytes", f"{BYTES_MAX} at most")
    data = data.removeprefix(_BYTE_ORDER_MARK)
    try:
        resource = decode_in_slices(data, _decode)
    except RecursionError:
        raise _too_deep() from None
    except ArithmeticError:
        raise UnreadableResource(
            "a number whose exponent has no end", "one that can be worked with"
        ) from None
    except (msgspec.DecodeError, ValueError):
        raise _explained(data) from None
    if not isinstance(resource, dict):
        raise UnreadableResource("other JSON", "an object with a resourceType")
    if data.count(b"{") + data.count(b"[") > _NESTING_MAX and _is_too_deep(resource):
        raise _too_deep()
    if _may_repeat(data, resource):
        _check_names(data, resource)
    return resource


def _too_deep() -> UnreadableResource:
    return UnreadableResource("no JSON that can be read: too many levels", f"{LEVELS_MAX} at most")


def _is_too_deep(resource: Resource) -> bool:
    """From Python 3.12 on, the decoder goes deeper than the code that gets its result."""
    level: list[Any] = [resource]
    for _ in range(_NESTING_MAX):
        level = [
            inner
            for outer in level
            for inner in (outer.values() if outer.__class__ is dict else outer)
            if inner.__class__ is dict or inner.__class__ is list
        ]
        if not level:
            return False
    return True


def write_json(resource: Mapping[str, Any]) -> bytes:
    """The resource without blanks, all digits as they were read."""
    return _encode(resource)


def write_sorted(resource: Mapping[str, Any]) -> bytes:
    """As `write_json`, and the same bytes in whichever order the elements came."""
    return _encode_sorted(resource)


def _explained(data: bytes) -> UnreadableResource:
    """Why `data` is no JSON."""
    if data[:2] in {b"\xff\xfe", b"\xfe\xff"}:
        return UnreadableResource("a text in UTF-16", "one in UTF-8", line=1)
    try:
        text = data.decode("utf-8")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        return UnreadableResource("a character that is not written in UTF-8", "a file in UTF-8", line=line)
    if not text.strip():
        return UnreadableResource("an empty file", "a resource as JSON", line=1, place="column 1")
    try:
        json.loads(text, object_pairs_hook=lambda _pairs: None)  # the callback lets other threads run
    except json.JSONDecodeError as error:
        found = f"no JSON ({error.msg})"
        return UnreadableResource(
            found, "a resource as JSON", line=error.lineno, place=f"column {error.colno}"
        )
    except (RecursionError, ValueError):
        pass
    return UnreadableResource("no JSON that can be read", "a resource as JSON")


def _may_repeat(data: bytes, resource: Resource) -> bool:
    """Whether a name may stand twice in an object: of two, the decoder keeps the last.

    Texts can look like names, never the other way round.
    """
    if _ESCAPED_NAME.search(data) is not None:
        return True
    names = len(_NAME.findall(data)) if len(data) <= WHOLE_BYTES_MAX else sum(1 for _ in _NAME.finditer(data))
    return names != _encode(resource).count(b'":')


def _check_names(data: bytes, resource: Resource) -> None:
    """Raises `UnreadableResource` with the place of the first name that an object has twice."""
    text = data.decode()
    names: list[set[str]] = []  # of each object that is open; of a list it stays empty
    steps: list[str | int] = []  # the element of each that is read now
    for found in _TOKEN.finditer(text):
        part = found[0]
        if part in "{[":
            names.append(set())
            steps.append(0 if part == "[" else "")
        elif part in "}]":
            names.pop()
            steps.pop()
        elif part == ",":
            step = steps[-1]
            steps[-1] = step + 1 if isinstance(step, int) else ""
        elif found["name"] is not None:
            name = json.loads(found["name"])
            steps[-1] = name
            if name in names[-1]:
                place = "".join(f"[{one}]" if isinstance(one, int) else f".{one}" for one in steps)
                type_name = resource.get("resourceType")
                raise UnreadableResource(
                    f"{name!r} twice",
                    "each name once",
                    line=text.count("\n", 0, found.start()) + 1,
                    place=f"{type_name if isinstance(type_name, str) else ''}{place}",
                    resource=resource,
                )
            names[-1].add(name)
