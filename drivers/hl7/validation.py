"""Validates files of HL7 v2 messages against the rules of chapter 2, "Control", and the types of their
values.

Required segments are not checked, because sites agree on those individually.
"""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from drivers.hl7.header_rules import Header, validate_header
from drivers.hl7.value_rules import quote_text, validate_text, validate_values
from drivers.hl7.wire.blocks import BYTE_ORDER_MARK, normalise_terminators
from drivers.hl7.wire.boundaries import Boundaries
from drivers.hl7.wire.definitions import FIELD_TYPES, SEGMENTS
from drivers.hl7.wire.message import NULL, Delimiters
from drivers.hl7.wire.value_types import VALUE_TYPES
from gateway.core.formatting import format_count
from gateway.core.validation import Finding, Verdict

_UTF_16: Final = b"\xff\xfe", b"\xfe\xff"
_FRAME: Final = b"\x0b", b"\x1c"  # the MLLP start and end bytes
_NAME: Final = re.compile(r"[A-Z][A-Z0-9]{2}")
_BATCH_HEADERS: Final = ("FHS", "BHS")
_BATCH_TRAILERS: Final = {"BTS": "messages", "FTS": "batches"}


class _Line(NamedTuple):
    number: int
    data: bytes


def validate(data: bytes) -> Verdict:
    """Validate a file of messages. See `gateway.core.validation.Validate`."""
    validator = _FileValidator()
    findings = tuple(validator.findings(data))
    return Verdict(findings=findings, summary=validator.summary())


class _FileValidator:
    """Validator for one file."""

    def __init__(self) -> None:
        self._headers: list[Header] = []
        self._segments = 0
        self._counts = {"messages": 0, "batches": 0}  # counted since the last batch or file trailer

    def summary(self) -> str:
        """Return a one-line description of the file's content."""
        if not self._headers:
            return "no message"
        if len(self._headers) > 1:
            return f"{len(self._headers)} messages, {format_count(self._segments, 'segment')}"
        header = self._headers[0]
        segments = format_count(self._segments, "segment")
        return f"{header.title or 'a message'}, version {header.version or '?'}, {segments}"

    def findings(self, data: bytes) -> Iterator[Finding]:
        """Yield the findings in file order."""
        if data.startswith(_UTF_16):
            yield Finding(
                line=0, found="text in UTF-16", expected="UTF-8, or the character set that MSH-18 specifies"
            )
            return
        lines = list(_lines(data))
        if not lines:
            yield Finding(line=0, found="an empty file", expected="an HL7 v2 message")
            return
        header: Header | None = None
        boundaries = Boundaries()
        for line in lines:
            is_boundary = boundaries.accept(line.data) or (line.data == b"MSH" and header is None)
            name = line.data[:3].decode("latin-1") if is_boundary else ""
            if name == "MSH":
                header, header_findings = validate_header(line.number, line.data)
                yield from header_findings
                self._headers.append(header)
                self._segments += 1
                self._counts["messages"] += 1
            elif name in _BATCH_HEADERS:
                self._counts["batches"] += name == "BHS"
                header = None
            elif name in _BATCH_TRAILERS:
                yield from self._validate_trailer(line, name)
                header = None
            elif header is None:
                yield Finding(
                    line=line.number,
                    found=quote_text(_text(line.data)),
                    expected="MSH, the start of a message",
                )
                if not self._headers:  # the file is not HL7 at all
                    return
            elif header.delimiters is not None:
                self._segments += 1
                yield from _validate_segment(line, header)

    def _validate_trailer(self, line: _Line, name: str) -> Iterator[Finding]:
        unit = _BATCH_TRAILERS[name]
        count, self._counts[unit] = self._counts[unit], 0
        declared = re.split(rb"[^0-9A-Za-z ]", line.data[4:])[0].decode("latin-1").strip()
        if declared and declared != str(count):
            yield Finding(
                line=line.number,
                place=f"{name}-1",
                found=quote_text(declared),
                expected=f"{count}, the number of {unit}",
            )


def _validate_segment(line: _Line, header: Header) -> Iterator[Finding]:
    delimiters = header.delimiters
    assert delimiters is not None
    text, bad = header.decode_segment(line.data)
    fields = text.split(delimiters.field)
    name = fields[0].rstrip()
    if not _NAME.fullmatch(name):
        expected = (
            f"a segment, or {delimiters.escape}.br{delimiters.escape} for a line break in the preceding field"
        )
        yield Finding(line=line.number, found=quote_text(text), expected=expected)
        return
    if bad is not None:
        path = f"{name}-{line.data[:bad].count(delimiters.field.encode('latin-1'))}"
        actual = f"the byte {line.data[bad]:02X}, which is not {header.character_set or 'ASCII'}"
        expected = (
            "the character set specified in MSH-18"
            if header.character_set
            else "ASCII, or a character set in MSH-18"
        )
        yield Finding(line=line.number, place=path, found=actual, expected=expected)
    if name not in SEGMENTS and not name.startswith("Z"):
        near = sorted(difflib.get_close_matches(name, sorted(SEGMENTS), n=2))
        hint = f" (did you mean {' or '.join(near)}?)" if near else ""
        expected = f"a standard segment, or a custom one that starts with Z{hint}"
        yield Finding(line=line.number, found=f"the segment {name}", expected=expected, is_warning=True)
    for number, field in enumerate(fields[1:], 1):
        if field:
            yield from validate_text(line.number, f"{name}-{number}", field, delimiters.escape)
    for number, type_ in FIELD_TYPES.get(name, ()):
        if number < len(fields):
            yield from validate_values(
                line.number, f"{name}-{number}", fields[number], VALUE_TYPES[type_], delimiters
            )
    if name == "OBX":
        yield from _validate_observation(line.number, fields, delimiters)


def _validate_observation(line: int, fields: list[str], delimiters: Delimiters) -> Iterator[Finding]:
    """Check the value in OBX-5 against the type that OBX-2 specifies."""
    type_, value = (fields[number].strip() if number < len(fields) else "" for number in (2, 5))
    if not type_:
        if value and value != NULL:
            yield Finding(
                line=line,
                place="OBX-2",
                found="nothing",
                expected="the type of the value in OBX-5, such as NM",
            )
        return
    if not re.fullmatch(r"[A-Z][A-Z0-9]{1,2}", type_):
        yield Finding(
            line=line, place="OBX-2", found=quote_text(type_), expected="a value type such as NM, ST or CWE"
        )
    elif type_ in VALUE_TYPES:
        yield from validate_values(
            line, "OBX-5", value, VALUE_TYPES[type_], delimiters, why=f" ({type_}, according to OBX-2)"
        )


def _lines(data: bytes) -> Iterator[_Line]:
    """Yield the non-blank lines of a file, without MLLP framing or byte order marks.

    As when the gateway reads messages, CR ends segments if it occurs anywhere; otherwise LF does.
    """
    without_frames = data.replace(_FRAME[1] + b"\r", _FRAME[1])
    end = b"\r" if b"\r" in without_frames else b"\n"
    data = normalise_terminators(data) if end == b"\r" else without_frames
    for number, line in enumerate(data.removeprefix(BYTE_ORDER_MARK).split(end), 1):
        text = (
            line.strip(b"\n")
            .removeprefix(_FRAME[1])
            .strip(b"\n")
            .removeprefix(_FRAME[0])
            .removesuffix(_FRAME[1])
        )
        text = text.removeprefix(BYTE_ORDER_MARK)
        if text.strip():
            yield _Line(number, text)


def _text(data: bytes) -> str:
    return data.decode("utf-8", errors="replace")
