"""Tests of the human-readable view of a document: named fields or text, and any parse error."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from drivers.fhir.documents import KIND as FHIR
from drivers.hl7.documents import KIND as HL7
from gateway.core.documents.document import ShownPart
from gateway.features.documents.readable import FIELD_CHARACTERS_MAX, FIELDS_MAX, readable
from tests.support.declared_limits import reaches

MESSAGE = b"MSH|^~\\&|LAB||GW||20260131||ORU^R01|1|P|2.5||||||UNICODE UTF-8\r"


def texts(parts: Sequence[ShownPart]) -> dict[str, tuple[str, str]]:
    return {field.place: (field.name, field.text) for part in parts for field in part.fields}


def test_message_is_shown_as_segments_with_named_fields() -> None:
    view = readable(
        HL7, MESSAGE + "PID|||4711^^^HIS||Müller^Jörg\rOBX|1|ST|x||a\\F\\b\\T\\c\rZ01|own\r".encode()
    )
    assert [(part.title, part.name) for part in view.parts] == [
        ("MSH", "Message header"), ("PID", "Patient identification"),
        ("OBX", "Observation result"), ("Z01", ""),
    ]  # fmt: skip
    fields = texts(view.parts)
    assert fields["MSH-2"] == ("Encoding characters", "^~\\&")
    assert fields["PID-5"] == ("Patient name", "Müller^Jörg")
    assert fields["OBX-5"] == ("Observation value", "a|b&c")
    assert fields["Z01-1"] == ("", "own")
    assert "PID-1" not in fields


def test_unparsable_document_is_shown_as_text_with_the_reason() -> None:
    view = readable(HL7, b"PID|||4711\r")
    assert (view.text, view.trouble) == (
        "PID|||4711\r",
        "found no MSH segment at the start, expected an HL7 v2 message",
    )
    broken = readable(FHIR, b'{"resourceType": ')
    assert broken.text == '{"resourceType": '
    assert broken.trouble.startswith("invalid JSON")


def test_numbers_of_a_resource_keep_their_digits() -> None:
    assert readable(FHIR, b'{"a":[1.50]}').text == '{\n  "a": [\n    1.50\n  ]\n}'


@pytest.mark.parametrize(
    ("data", "text", "is_whole"),
    [
        ("Größe".encode("utf-8-sig"), "Größe", True),
        ("Größe".encode("utf-16"), "Größe", True),
        ("Größe".encode("cp1252"), "Größe", True),
        ("Größe €".encode()[:-1], "Größe \N{REPLACEMENT CHARACTER}", False),
        (b"%PDF\0", "", True),
        (b"", "", True),
    ],
)
def test_text_encoding_is_detected(data: bytes, text: str, is_whole: bool) -> None:
    assert readable(None, data, is_whole=is_whole).text == text


@reaches(
    "gateway.features.documents.readable.FIELDS_MAX",
    "gateway.features.documents.readable.FIELD_CHARACTERS_MAX",
)
def test_long_fields_and_messages_are_truncated_and_marked() -> None:
    pdf = readable(HL7, MESSAGE + b"OBX|1|ED|x||" + b"A" * 100_000 + b"\r")
    assert texts(pdf.parts)["OBX-5"][1].endswith("A… (100000 characters)")
    assert len(texts(pdf.parts)["OBX-5"][1]) < FIELD_CHARACTERS_MAX + 50
    many = readable(HL7, MESSAGE + b"OBX|1|2|3|4|5\r" * 5000)
    assert many.is_cut
    assert sum(len(part.fields) for part in many.parts) == FIELDS_MAX
