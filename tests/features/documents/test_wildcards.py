"""Routes and searches match any segment, repetition or item with `[*]`."""

from __future__ import annotations

import pytest

from drivers.dicom.documents import KIND as DICOM
from drivers.fhir.documents import KIND as FHIR
from drivers.hl7.documents import KIND as HL7
from gateway.core.documents.document import Document, DocumentKind
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.routes import Route, Routes
from gateway.features.documents.storage.search import matching

RESULTS = (
    b"MSH|^~\\&|LAB||||20260131||ORU^R01|M1|P|2.5\r"
    b"PID|||A100^^^CLINIC~N200^^^NATION||M\xfcller\r"  # not ASCII: routing is lenient
    b"OBX|1|NM|NA||140|||N\r"
    b"OBX|2|NM|K||7.1|||HH\r"
    b"OBX|3|ST|X||a\\R\\b|||A~LL\r"
    b"OBX|4"
)


def matches(kind: DocumentKind, data: bytes, field_path: str, *patterns: str) -> bool:
    document, conditions = Document.of("any", data), {field_path: patterns}
    _, fields = FieldReader(kind, [field_path]).read(document, lambda _most: data)
    routed = Routes([Route(to=("out",), where=conditions)], destinations=["out"]).destinations("any", fields)
    matched = matching(
        [StoredDocument(position=(1, 1), document=document)], {(1, 1)}, conditions, lambda *_: fields
    )
    assert bool(routed) == bool(matched)
    return bool(routed)


@pytest.mark.parametrize(
    ("place", "patterns", "expected"),
    [
        ("OBX-8", ["HH"], False),
        ("OBX[*]-8", ["HH"], True),
        ("OBX[*]-8", ["LL"], False),
        ("OBX[*]-8[*]", ["LL"], True),
        ("OBX[*]-8[2]", ["LL"], True),
        ("OBX[3]-8[*]", ["LL"], True),
        ("OBX-8[*]", ["LL"], False),
        ("OBX[*]-8", ["N*HH"], False),
        ("OBX[*]-8", ["*", "!N"], True),
        ("OBX[*]-8", ["*", "!N", "!HH", "!A"], False),
        ("OBX[*]-8", ["!N", "!HH", "!A"], True),  # matches the empty field OBX[4]-8
        ("OBX[*]-5[*]", ["a~b"], True),
        ("PID-3", ["N200"], False),
        ("PID-3[*]", ["N200"], True),
        ("PID-3[*].4", ["NATION"], True),
        ("MSH-2[*]", ["^~\\&"], True),
        ("NTE[*]-3", ["*"], False),
        ("NTE[*]-3", ["!x"], True),
    ],
)
def test_wildcards_in_hl7_field_paths(place: str, patterns: list[str], expected: bool) -> None:
    assert matches(HL7, RESULTS, place, *patterns) is expected


def test_wildcards_in_fhir_lists_and_dicom_values() -> None:
    resource = b'{"resourceType": "Observation", "code": {"coding": [{"code": "K"}, {"code": "2823-3"}]}}'
    assert matches(FHIR, resource, "code.coding[*].code", "2823-3")
    assert not matches(FHIR, resource, "code.coding[*].code", "NA")
    image = DICOM.example({"ImageType": "ORIGINAL\\PRIMARY\\LOCALIZER"})
    assert matches(DICOM, image, "ImageType[*]", "LOCALIZER")
    assert not matches(DICOM, image, "ImageType", "LOCALIZER")


@pytest.mark.parametrize("place", ["OBX[*]", "OBX-8.1[*]", "OBX[*][*]-8"])
def test_a_misplaced_wildcard_is_an_error(place: str) -> None:
    with pytest.raises(ValueError, match="expected a field path such as"):
        FieldReader(HL7, [place])
