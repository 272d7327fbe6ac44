"""Resolves plain YAML 1.2 scalars (core schema, §10.3.2), and formats values for error messages."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from gateway.config.parsing.tree import Atom

NUMBER_CHARACTERS_MAX: Final = 64  # enough for any register or timestamp; keeps int() and float() cheap

_NULLS: Final = frozenset({"", "~", "null", "Null", "NULL"})
_BOOLS: Final = {"true": True, "True": True, "TRUE": True, "false": False, "False": False, "FALSE": False}
KEYWORDS: Final = _NULLS.union(_BOOLS)
"""Plain scalars that are neither strings nor numbers."""
_INT: Final = re.compile(r"[-+]?[0-9]+")
_OCTAL: Final = re.compile(r"0o[0-7]+")
_HEX: Final = re.compile(r"0x[0-9a-fA-F]+")
_FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_SPECIAL: Final = re.compile(r"([-+]?\.(inf|Inf|INF))|\.(nan|NaN|NAN)")
_LEADING_ZERO: Final = re.compile(r"[-+]?0[0-9]")
_USER_INFO: Final = re.compile(r"(://)[^/@\s]*@")
_NUMBER_START: Final = frozenset("-+.0123456789")


class ScalarError(ValueError):
    """A plain scalar is ambiguous or invalid. `found` and `expected` describe the error."""

    def __init__(self, found: str, expected: str) -> None:
        super().__init__(f"found {found}, expected {expected}")
        self.found = found
        self.expected = expected


def resolve(text: str) -> Atom:
    """Return the value of a plain (unquoted) scalar.

    `no`, `on` and `1:20` remain strings. Raises `ScalarError`.
    """
    if text in _NULLS:
        return None
    if text[0] not in _NUMBER_START:
        return _BOOLS.get(text, text)
    if _FLOAT.fullmatch(text) is None:
        if _HEX.fullmatch(text) or _OCTAL.fullmatch(text):
            return int(_check_length(text), 0)
        if _SPECIAL.fullmatch(text):
            return float(text.lower().replace(".", ""))
        return text
    if _LEADING_ZERO.match(text):
        raise ScalarError(
            f"a number with a leading zero, {clip(text)}",
            f"{text.lstrip('+-0') or '0'} for the number or '{clip(text)}' in quotes for the text",
        )
    return int(_check_length(text)) if _INT.fullmatch(text) else float(_check_length(text))


def _check_length(text: str) -> str:
    if len(text) > NUMBER_CHARACTERS_MAX:
        raise ScalarError(f"a number of {len(text)} characters", f"at most {NUMBER_CHARACTERS_MAX}")
    return text


def clip(text: str, limit: int = 60) -> str:
    """Truncate text for a message, masking control characters and the credentials in URLs."""
    text = _USER_INFO.sub(r"\1***@", text)
    text = "".join(letter if letter.isprintable() else "\N{REPLACEMENT CHARACTER}" for letter in text)
    return text if len(text) <= limit else text[: limit - 1] + "…"


def format_value(value: object) -> str:
    """Format a value for the "found …" part of an error message."""
    match value:
        case None:
            return "nothing"
        case bool():
            return f"the value {str(value).lower()}"
        case str():
            return f"'{clip(value)}'"
        case int() | float():
            return f"the number {value!r}"
        case dict():
            return "a mapping"
        case list() | tuple():
            return "a list"
    return f"a {type(value).__name__}"


# type names of C and IEC 61131-3, for which similarity alone would suggest the wrong width
_USUAL_TYPES: Final = {
    "float": "float32",
    "real": "float32",
    "double": "float64",
    "int": "int16",
    "uint": "uint16",
    "lreal": "float64",
    "sint": "int8",
    "usint": "uint8",
    "byte": "uint8",
    "short": "int16",
    "word": "uint16",
    "dint": "int32",
    "udint": "uint32",
    "dword": "uint32",
    "lint": "int64",
    "ulint": "uint64",
    "lword": "uint64",
}
# keys of other products, which are not similar to ours
_USUAL_KEYS: Final = {
    **dict.fromkeys(("ip", "ip_address", "ipaddress", "hostname"), ("host", "server", "url")),
    **dict.fromkeys(("slave", "slave_id", "unit_id"), ("unit",)),
    "address": ("at", "host"),
    "register": ("at",),
    "broker": ("url",),
    "max": ("high",),
    "min": ("low",),
}


def closest_match(name: str, candidates: Iterable[str]) -> str | None:
    """Return the candidate closest to a possibly misspelled name, or None if none is similar."""
    import difflib

    names = list(candidates)
    if name.lower() not in names and (usual := _USUAL_TYPES.get(name.lower())) in names:
        return usual
    if name.lower() not in names and (
        keys := [key for key in _USUAL_KEYS.get(name.lower(), ()) if key in names]
    ):
        return keys[0]
    close = difflib.get_close_matches(name.lower(), names, n=1, cutoff=0.6)
    return close[0] if close else None


def format_choices(names: Iterable[str], limit: int = 32) -> str:
    """Format names as `a, b or c`, truncating long lists. An empty list gives `none, as none is defined`."""
    listed = list(names)
    if not listed:
        return "none, as none is defined"
    if len(listed) == 1:
        return listed[0]
    if len(listed) > limit:
        return ", ".join(listed[:limit]) + f" … ({len(listed)} in total)"
    return ", ".join(listed[:-1]) + " or " + listed[-1]


def did_you_mean(name: str, candidates: Iterable[str]) -> str:
    """Return a hint such as ` — did you mean 'host'?`, or an empty string."""
    suggestion = closest_match(name, candidates)
    return f" — did you mean '{suggestion}'?" if suggestion else ""


def choice(value: object, candidates: Iterable[str]) -> str:
    """Return the "expected" text for an unknown name: `a, b or c — did you mean 'a'?`"""
    names = list(candidates)
    hint = did_you_mean(value, names) if isinstance(value, str) and len(names) > 1 else ""
    return format_choices(names) + hint
