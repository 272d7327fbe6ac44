"""What is wrong with the values of HL7 v2 fields, each with its place and what was expected there."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from drivers.hl7.wire.message import NULL, Delimiters
from drivers.hl7.wire.value_types import ValueType
from gateway.core.figures import shortened
from gateway.core.validation import Finding

_CONTROL: Final = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_HEX: Final = re.compile(r"(?:[0-9A-Fa-f]{2})+")
_CHARACTERS_SHOWN: Final = 40


def judged_text(line: int, place: str, field: str, escape: str) -> Iterator[Finding]:
    if (control := _CONTROL.search(field)) is not None:
        found = f"the control character {ord(control[0]):02X}"
        yield Finding(line=line, place=place, found=found, expected=f"{escape}X{ord(control[0]):02X}{escape}")
    if f"{escape}X" in field:
        for code in field.split(escape)[1::2]:
            if code.startswith("X") and not _HEX.fullmatch(code[1:]):
                found = shown(f"{escape}{code}{escape}")
                yield Finding(
                    line=line, place=place, found=found, expected="pairs of hexadecimal digits behind X"
                )
                return


def judged_values(
    line: int, place: str, field: str, type_: ValueType, delimiters: Delimiters, *, why: str = ""
) -> Iterator[Finding]:
    """Each repetition of a field whose values have a type."""
    repetitions = field.split(delimiters.repetition)
    for number, one in enumerate(repetitions, 1):
        text = one.split(delimiters.component)[0].strip()
        if text and text != NULL and not type_.is_valid(text):
            where = f"{place}[{number}]" if len(repetitions) > 1 else place
            yield Finding(line=line, place=where, found=shown(text), expected=f"{type_.expected}{why}")


def shown(text: str) -> str:
    """In quotes, without control characters, and not too long."""
    return repr(shortened(text, _CHARACTERS_SHOWN))
