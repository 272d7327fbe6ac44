"""Validates the values of HL7 v2 fields. Each finding has the field path and what was expected."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from drivers.hl7.wire.message import NULL, Delimiters
from drivers.hl7.wire.value_types import ValueType
from gateway.core.formatting import truncate
from gateway.core.validation import Finding

_CONTROL: Final = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_HEX: Final = re.compile(r"(?:[0-9A-Fa-f]{2})+")
_CHARACTERS_SHOWN: Final = 40


def validate_text(line: int, path: str, field: str, escape: str) -> Iterator[Finding]:
    if (control := _CONTROL.search(field)) is not None:
        actual = f"the control character {ord(control[0]):02X}"
        yield Finding(line=line, place=path, found=actual, expected=f"{escape}X{ord(control[0]):02X}{escape}")
    if f"{escape}X" in field:
        for code in field.split(escape)[1::2]:
            if code.startswith("X") and not _HEX.fullmatch(code[1:]):
                actual = quote_text(f"{escape}{code}{escape}")
                yield Finding(
                    line=line, place=path, found=actual, expected="pairs of hexadecimal digits after X"
                )
                return


def validate_values(
    line: int, path: str, field: str, type_: ValueType, delimiters: Delimiters, *, why: str = ""
) -> Iterator[Finding]:
    """Check each repetition of a field against a value type."""
    repetitions = field.split(delimiters.repetition)
    for number, repetition in enumerate(repetitions, 1):
        text = repetition.split(delimiters.component)[0].strip()
        if text and text != NULL and not type_.is_valid(text):
            location = f"{path}[{number}]" if len(repetitions) > 1 else path
            yield Finding(
                line=line, place=location, found=quote_text(text), expected=f"{type_.expected}{why}"
            )


def quote_text(text: str) -> str:
    """Quote and shorten text for a message, escaping control characters."""
    return repr(truncate(text, _CHARACTERS_SHOWN))
