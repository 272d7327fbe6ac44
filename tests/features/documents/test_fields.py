"""What routes and people see of a document: text at places, and what it is in a few words."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from gateway.core.document import DOCUMENT_BYTES_MAX, Document
from gateway.features.documents.fields import FieldReader
from gateway.pipeline.plan.document_kinds import DocumentKinds

ADT = b"MSH|^~\\&|HIS|WARD|LAB|CLINIC|20260101||ADT^A01^ADT_A01|C7|P|2.5\rPID|||4711||DOE^JANE\r"


def look(type_: str, data: bytes, *places: str) -> tuple[str, Mapping[str, str]]:
    reader = FieldReader(DocumentKinds().get(type_), places)
    return reader.read(Document.of(type_, data), lambda _most: data)


@pytest.mark.parametrize(
    "data",
    [
        ADT,
        ADT.replace(b"\r", b"\n"),
        b"\x0b" + ADT + b"\x1c\r",  # saved with its frame
        b"\xef\xbb\xbf" + ADT.replace(b"\r", b"\r\n"),  # saved by an editor of Windows
        ADT.replace(b"JANE", b"J\xc4NE"),  # not in the character set that it says
        ADT.replace(b"2.5", b"2.5||||||JAS2020"),  # in one that is not known
    ],
)
def test_a_message_is_routed_however_it_was_saved(data: bytes) -> None:
    said = look("hl7v2", data, "MSH-9.1", "PID-3", "PV1-2")
    assert said == ("ADT^A01 C7 from WARD", {"MSH-9.1": "ADT", "PID-3": "4711"})


def test_a_resource_shows_its_type_and_no_id() -> None:
    data = b'{"resourceType": "Patient", "id": "4711", "active": true, "x": 4.10, "gone": null}'
    assert look("fhir", data, "active", "x") == ("Patient", {"active": "true", "x": "4.10"})
    assert look("json", data, "id", "gone") == ("", {"id": "4711"})


def test_what_nobody_asks_for_need_not_be_readable() -> None:
    assert look("hl7v2", b"rubbish") == ("", {})
    assert look("file", b"rubbish") == ("", {})
    with pytest.raises(ValueError, match="found no MSH segment"):
        look("hl7v2", b"rubbish", "MSH-9")
    with pytest.raises(ValueError, match="found 2 messages, expected one"):
        look("hl7v2", ADT + ADT, "MSH-9")


def test_what_is_too_large_is_not_looked_into() -> None:
    huge = Document(type="json", digest="", size_bytes=DOCUMENT_BYTES_MAX + 1, spool="x")
    kind = DocumentKinds()["json"]
    assert FieldReader(kind, []).read(huge, lambda _most: pytest.fail("was read")) == ("", {})
    with pytest.raises(ValueError, match=r"expected \d+ at most to look into it"):
        FieldReader(kind, ["id"]).read(huge, lambda _most: pytest.fail("was read"))


@pytest.mark.parametrize("end", [b"\r", b"\n"])
def test_a_message_with_a_long_attachment_is_looked_into(end: bytes) -> None:
    pages = b"J" * DOCUMENT_BYTES_MAX
    long = (
        ADT
        + b"OBX|1|ED|PDF||^IM^PDF^Base64^"
        + pages
        + b"||||||F\rOBX|2|ED|PDF||"
        + pages
        + b"\rOBX|3|ST|x||y\r"
    )
    places = {"MSH-9.1": "ADT", "OBX[1]-11": "F", "OBX[2]-3": "PDF", "OBX[3]-5": "y"}
    assert look("hl7v2", long.replace(b"\r", end), *places) == ("ADT^A01 C7 from WARD", places)


def test_a_title_cannot_steer_a_terminal() -> None:
    title, _ = look("hl7v2", ADT.replace(b"C7", b"\x1b[31mC" + b"7" * 300))
    assert title.startswith("ADT^A01 [31mC777")
    assert len(title) == 120
