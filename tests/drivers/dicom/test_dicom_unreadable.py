"""An attribute is read correctly or reported as unreadable. It never passes for absent."""

from __future__ import annotations

import contextlib
import io
import struct

import pytest
from pydicom import dcmread
from pydicom.uid import ExplicitVRLittleEndian, ImplicitVRLittleEndian

from drivers.dicom.documents import KIND
from drivers.dicom.validation import validate
from gateway.core.documents.document import Document
from gateway.core.documents.document_editing import Content
from gateway.features.documents.fields import FieldReader
from tests.drivers.dicom.unusual_objects import (
    EXPLICIT_CODE,
    IMPLICIT_CODE,
    WRONG_LENGTH,
    blob,
    image_with,
    sequence,
)
from tests.support.declared_limits import reaches

EXPECTED = {"PatientID": "VIP7", "BodyPartExamined": "HEAD", "Rows": "128"}
PRIVATE = {
    "UN": lambda: sequence(b"UN", IMPLICIT_CODE),
    "UN with explicit items": lambda: sequence(b"UN", EXPLICIT_CODE),
    "SQ with implicit items": lambda: sequence(b"SQ", IMPLICIT_CODE),
    "UN in SQ": lambda: sequence(b"SQ", sequence(b"UN", IMPLICIT_CODE)),
    "large": lambda: blob(5 << 20),
    "large in SQ": lambda: sequence(b"SQ", blob(2 << 20)),
}


def fields(data, paths=EXPECTED, loads=None, **options):
    def load(count):
        (loads if loads is not None else []).append(count)
        return data[:count]

    return FieldReader(KIND, paths, **options).read(Document.of("dicom", data), load)[1]


def encoded(syntax, **attributes):
    data_set = dcmread(io.BytesIO(image_with(**attributes)))
    data_set.file_meta.TransferSyntaxUID = syntax
    data_set.save_as(out := io.BytesIO())
    return out.getvalue()


@pytest.mark.parametrize("name", PRIVATE)
def test_routes_and_edits_find_attributes_after_private_data(name):
    data = image_with(PRIVATE[name]())
    assert fields(data, [*EXPECTED, "IssuerOfPatientID"]) == EXPECTED
    assert fields(data, ["PatientID[*]"]) == {"PatientID[*]": '["VIP7"]'}
    draft = KIND.draft(Content.of(data))
    draft.set(KIND.edit_path("PatientID", "write"), "ANON", None)
    assert b"".join(draft.finish().chunks()) == data.replace(b"VIP7", b"ANON")


def test_the_result_does_not_depend_on_where_the_head_ends(monkeypatch):
    data = image_with(PRIVATE["UN"]())
    for size in range(400, data.index(b"\xe0\x7f\x10\0") + 16, 2):
        monkeypatch.setattr(type(KIND), "head_bytes", size)
        assert fields(data) == EXPECTED, size


@pytest.mark.parametrize("syntax", [ExplicitVRLittleEndian, ImplicitVRLittleEndian])
def test_a_wrong_length_never_gives_a_wrong_or_absent_value(syntax):
    data = encoded(syntax)
    elements = [raw for raw in dcmread(io.BytesIO(data)).elements() if getattr(raw, "length", 0) >= 4]
    assert len(elements) > 40
    for raw in (raw for raw in elements if raw.tag < 0x00280000 and raw.VR != "SQ"):
        for change in (-3, -2, -1, 1, 2, 4, 6):
            damaged = bytearray(data)
            struct.pack_into(
                "<H", damaged, raw.value_tell - (4 if raw.is_implicit_VR else 2), raw.length + change
            )
            part = KIND.look(bytes(damaged))
            for path, value in EXPECTED.items():
                with contextlib.suppress(ValueError):
                    assert str(KIND.select(path)(part)) == value, (raw.tag, change)


def test_only_a_needed_attribute_rejects_a_damaged_object():
    data = image_with(WRONG_LENGTH)
    assert fields(data, ["Modality", "AcquisitionDateTime"], optional=EXPECTED) == {"Modality": "CT"}
    with pytest.raises(ValueError, match=r"cannot read \(0010,0020\): found a file that ends"):
        fields(data, ["PatientID"], optional=EXPECTED)
    assert [finding.place for finding in validate(data).findings] == ["(0009,1001)"]


def test_more_than_the_head_is_loaded_only_for_an_attribute_beyond_it():
    data, loads = image_with(EncapsulatedDocument=bytes(2 << 20)), []
    assert fields(data, [*EXPECTED, "IssuerOfPatientID"], loads) == EXPECTED
    assert loads == [KIND.head_bytes]
    data += struct.pack("<HH2sH", 0x7FE1, 0x10, b"LO", 4) + b"LATE"
    assert fields(data, ["(0050,0004)", "(7FE1,0010)"]) == {"(7FE1,0010)": "LATE"}


@reaches("gateway.core.documents.document_head.HEAD_BYTES_MAX")
def test_attributes_too_far_into_the_object_are_unreadable(monkeypatch):
    monkeypatch.setattr("gateway.core.documents.document_head.HEAD_BYTES_MAX", 2 << 20)
    with pytest.raises(ValueError, match="more than 2 MiB before it"):
        fields(image_with(blob(3 << 20)))


@reaches("drivers.dicom.wire.dataset.VALUE_BYTES_MAX", "drivers.dicom.wire.dataset.ATTRIBUTES_BYTES_MAX")
def test_huge_values_are_unreadable():
    with pytest.raises(ValueError, match=r"more than 1 MiB in \(0009,1001\)"):
        fields(image_with(blob(2 << 20)), ["(0009,1001)"])
    with pytest.raises(ValueError, match="more than 16 MiB of attributes"):
        fields(image_with(b"".join(blob(1 << 20, 0x1001 + number) for number in range(16))))


@pytest.mark.parametrize("syntax", [ExplicitVRLittleEndian, ImplicitVRLittleEndian])
def test_routes_accept_any_standard_keyword(syntax):
    texts = {"SliceThickness": "2.5", "ViewPosition": "AP", "RequestingPhysician": "Grey^M"}
    data = encoded(syntax, **texts, FrameIncrementPointer=0x00181063, SpiralPitchFactor=1.5)
    texts |= {"FrameIncrementPointer": "(0018,1063)", "SpiralPitchFactor": "1.5"}
    texts |= {"PixelPaddingValue": "-2000", "(0028,0101)": "16"}
    assert fields(data, texts) == texts
    assert fields(KIND.example(texts), texts) == texts


@pytest.mark.parametrize("keyword", ["PixelData", "RequestAttributesSequence"])
def test_keywords_without_text_are_configuration_errors(keyword):
    with pytest.raises(ValueError, match="expected an attribute with text or numbers"):
        KIND.select(keyword)
