"""Tests of reading a document's fields and title, which routes and operators use."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from gateway.core.documents.document import DOCUMENT_BYTES_MAX, Document
from gateway.features.documents.fields import FieldReader
from gateway.pipeline.plan.document_kinds import DocumentKinds

ADT = b"MSH|^~\\&|HIS|WARD|LAB|CLINIC|20260101||ADT^A01^ADT_A01|C7|P|2.5\rPID|||4711||DOE^JANE\r"


def read_fields(type_: str, data: bytes, *field_paths: str) -> tuple[str, Mapping[str, str]]:
    reader = FieldReader(DocumentKinds().get(type_), field_paths)
    return reader.read(Document.of(type_, data), lambda _most: data)


@pytest.mark.parametrize(
    "data",
    [
        ADT,
        ADT.replace(b"\r", b"\n"),
        b"\x0b" + ADT + b"\x1c\r",  # saved with its MLLP frame
        b"\xef\xbb\xbf" + ADT.replace(b"\r", b"\r\n"),  # saved by a Windows editor
        ADT.replace(b"JANE", b"J\xc4NE"),  # not in the declared character set
        ADT.replace(b"2.5", b"2.5||||||JAS2020"),  # in an unknown character set
    ],
)
def test_a_message_is_routed_however_it_was_saved(data: bytes) -> None:
    result = read_fields("hl7v2", data, "MSH-9.1", "PID-3", "PV1-2")
    assert result == ("ADT^A01 C7 from WARD", {"MSH-9.1": "ADT", "PID-3": "4711"})


def test_a_resource_shows_its_type_and_no_id() -> None:
    data = b'{"resourceType": "Patient", "id": "4711", "active": true, "x": 4.10, "gone": null}'
    assert read_fields("fhir", data, "active", "x") == ("Patient", {"active": "true", "x": "4.10"})
    assert read_fields("json", data, "id", "gone") == ("", {"id": "4711"})


def test_unreadable_document_is_an_error_only_if_fields_are_needed() -> None:
    assert read_fields("hl7v2", b"rubbish") == ("", {})
    assert read_fields("file", b"rubbish") == ("", {})
    with pytest.raises(ValueError, match="found no MSH segment"):
        read_fields("hl7v2", b"rubbish", "MSH-9")
    with pytest.raises(ValueError, match="found 2 messages, expected one"):
        read_fields("hl7v2", ADT + ADT, "MSH-9")


def test_oversized_document_is_not_parsed() -> None:
    huge = Document(type="json", digest="", size_bytes=DOCUMENT_BYTES_MAX + 1, spool="x")
    kind = DocumentKinds()["json"]
    assert FieldReader(kind, []).read(huge, lambda _most: pytest.fail("was read")) == ("", {})
    with pytest.raises(ValueError, match=r"expected at most \d+ for its fields to be read"):
        FieldReader(kind, ["id"]).read(huge, lambda _most: pytest.fail("was read"))


@pytest.mark.parametrize("end", [b"\r", b"\n"])
def test_fields_are_read_from_a_message_with_a_long_attachment(end: bytes) -> None:
    pages = b"J" * DOCUMENT_BYTES_MAX
    long = (
        ADT
        + b"OBX|1|ED|PDF||^IM^PDF^Base64^"
        + pages
        + b"||||||F\rOBX|2|ED|PDF||"
        + pages
        + b"\rOBX|3|ST|x||y\r"
    )
    expected = {"MSH-9.1": "ADT", "OBX[1]-11": "F", "OBX[2]-3": "PDF", "OBX[3]-5": "y"}
    assert read_fields("hl7v2", long.replace(b"\r", end), *expected) == ("ADT^A01 C7 from WARD", expected)


def test_title_has_no_control_characters_and_is_truncated() -> None:
    title, _ = read_fields("hl7v2", ADT.replace(b"C7", b"\x1b[31mC" + b"7" * 300))
    assert title.startswith("ADT^A01 [31mC777")
    assert len(title) == 120
