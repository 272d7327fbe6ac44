"""Parses and validates the MSH segment, which determines how the other segments are read."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from drivers.hl7.value_rules import quote_text, validate_text, validate_values
from drivers.hl7.wire.definitions import (
    ACK_CONDITIONS,
    FIELD_TYPES,
    OTHER_CHARACTER_SETS,
    PROCESSING_IDS,
    VERSIONS,
)
from drivers.hl7.wire.message import CHARACTER_SETS, Delimiters, codec_by_name, parse_delimiters
from drivers.hl7.wire.value_types import VALUE_TYPES
from gateway.core.validation import Finding

CONTROL_ID_CHARACTERS_MAX: Final = 199
ENCODING_CHARACTERS_MAX: Final = 5  # the fifth is the truncation character, since version 2.7
_CODE: Final = re.compile(r"[A-Z][A-Z0-9]{2}")
_DATED_SINCE: Final = VERSIONS.index("2.4")  # MSH-7 is required from this version on


class Header(NamedTuple):
    """The MSH settings with which the rest of a message is read."""

    delimiters: Delimiters | None  # None if the rest of the message cannot be read
    title: str = ""  # such as ADT^A01
    version: str = ""
    character_set: str = ""
    codec: str = "ascii"

    def decode_segment(self, data: bytes) -> tuple[str, int | None]:
        """Decode a segment.

        Return its text and the offset of the first byte that is invalid in the character set, or None.
        """
        try:
            return data.decode(self.codec), None
        except UnicodeDecodeError as error:
            return data.decode("latin-1"), error.start


def validate_header(line: int, data: bytes) -> tuple[Header, list[Finding]]:
    """Parse an MSH segment and return its header settings and findings."""
    start = data.decode("latin-1")
    try:
        delimiters = parse_delimiters(f"{start}    "[:16])
    except ValueError:
        expected = "distinct characters that are not letters or digits, such as |^~\\&"
        return Header(None), [
            Finding(line=line, place="MSH-2", found=quote_text(start[3:11]), expected=expected)
        ]
    # MSH-1 is the separator itself.
    fields = [delimiters.field, *start.split(delimiters.field)]
    character_set = _first_part_of_field(fields, 18, delimiters.repetition).strip()
    codec = codec_by_name(character_set) or "latin-1"
    type_, trigger = _components(fields, 9, delimiters)[:2]
    header = Header(
        delimiters=delimiters,
        title="^".join(filter(None, (type_, trigger))),
        version=_components(fields, 12, delimiters)[0],
        character_set=character_set,
        codec=codec,
    )
    return header, list(_header_findings(line, fields, header, delimiters))


def _header_findings(
    line: int, fields: Sequence[str], header: Header, delimiters: Delimiters
) -> Iterator[Finding]:
    def finding(path: str, found: str, expected: str) -> Finding:
        return Finding(
            line=line, place=path, found=quote_text(found) if found else "nothing", expected=expected
        )

    encoding = fields[2]
    if len(encoding) > ENCODING_CHARACTERS_MAX or delimiters.escape * 2 in encoding:
        yield finding("MSH-2", encoding, "four characters such as ^~\\&")
    for number, type_ in FIELD_TYPES["MSH"]:
        if number < len(fields):
            yield from validate_values(line, f"MSH-{number}", fields[number], VALUE_TYPES[type_], delimiters)
    is_dated = header.version in VERSIONS and VERSIONS.index(header.version) >= _DATED_SINCE
    if is_dated and not _at(fields, 7):
        yield finding("MSH-7", "", f"the message time, required since version {VERSIONS[_DATED_SINCE]}")
    type_, trigger = _components(fields, 9, delimiters)[:2]
    if not _CODE.fullmatch(type_):
        yield finding("MSH-9.1", type_, "a message type such as ADT")
    elif trigger and not _CODE.fullmatch(trigger):
        yield finding("MSH-9.2", trigger, "a trigger event such as A01")
    control_id = _at(fields, 10)
    if not control_id or len(control_id) > CONTROL_ID_CHARACTERS_MAX:
        yield finding(
            "MSH-10",
            control_id,
            f"a control ID of at most {CONTROL_ID_CHARACTERS_MAX} characters, for the acknowledgement",
        )
    processing = _components(fields, 11, delimiters)[0]
    if processing not in PROCESSING_IDS:
        yield finding("MSH-11", processing, "P for production, T for training or D for debugging")
    if header.version not in VERSIONS:
        yield finding("MSH-12", header.version, f"a version of the standard, {VERSIONS[0]} to {VERSIONS[-1]}")
    for number in (15, 16):
        if (condition := _at(fields, number)) and condition not in ACK_CONDITIONS:
            yield finding(f"MSH-{number}", condition, f"one of {', '.join(ACK_CONDITIONS)}")
    yield from _character_set(line, header.character_set)
    for number, field in enumerate(fields[3:], 3):
        yield from validate_text(line, f"MSH-{number}", field, delimiters.escape)


def _character_set(line: int, name: str) -> Iterator[Finding]:
    if name in CHARACTER_SETS:
        return
    supported = ", ".join(filter(None, CHARACTER_SETS))
    if name in OTHER_CHARACTER_SETS:
        expected = f"one that the gateway can read: {supported}"
        yield Finding(line=line, place="MSH-18", found=quote_text(name), expected=expected, is_warning=True)
    else:
        yield Finding(
            line=line,
            place="MSH-18",
            found=quote_text(name),
            expected=f"a name from table 0211: {supported} …",
        )


def _at(fields: Sequence[str], number: int) -> str:
    return fields[number].strip() if number < len(fields) else ""


def _first_part_of_field(fields: Sequence[str], number: int, delimiter: str) -> str:
    return _at(fields, number).split(delimiter)[0]


def _components(fields: Sequence[str], number: int, delimiters: Delimiters) -> list[str]:
    """Return the components of a field, padded to at least two."""
    return [*(component.strip() for component in _at(fields, number).split(delimiters.component)), ""]
