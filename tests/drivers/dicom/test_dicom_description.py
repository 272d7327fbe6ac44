"""Tests for the readable description: all attributes are named, including nested ones, and pixels are
omitted.
"""

from __future__ import annotations

import io

import pytest
from pydicom.dataset import Dataset, FileMetaDataset
from pydicom.uid import ExplicitVRLittleEndian

from drivers.dicom.documents import KIND


def image() -> bytes:
    dataset, item = Dataset(), Dataset()
    dataset.SOPClassUID, dataset.SOPInstanceUID = "1.2.840.10008.5.1.4.1.1.7", "1.2.3"
    dataset.PatientName, dataset.SliceThickness, dataset.ImageType = (
        "Doe^Jane",
        "1.50",
        ["DERIVED", "PRIMARY"],
    )
    item.CodeMeaning = "Chest"
    dataset.ProcedureCodeSequence = [item]
    dataset.add_new(0x0009_0010, "LO", "OURS")
    dataset.BitsAllocated, dataset.PixelData = 8, bytes(2000)
    dataset["PixelData"].VR = "OB"
    dataset.file_meta = FileMetaDataset()
    dataset.file_meta.TransferSyntaxUID = ExplicitVRLittleEndian
    file = io.BytesIO()
    dataset.save_as(file, enforce_file_format=True)
    return file.getvalue()


def test_attributes_are_named_and_pixels_omitted() -> None:
    header, body = KIND.readable(image()[:-500])  # like a file too large to read completely
    fields = {field.place: (field.name, field.text) for field in body.fields}
    assert header.fields[-1].place in {"ImplementationClassUID", "ImplementationVersionName"}
    assert fields["PatientName"] == ("Patient's Name", "Doe^Jane")
    assert fields["SliceThickness"][1] == "1.50"
    assert fields["ImageType"][1] == "DERIVED\\PRIMARY"
    assert fields["ProcedureCodeSequence[1].CodeMeaning"] == ("Code Meaning", "Chest")
    assert fields["(0009,0010)"][1] == "OURS"
    assert "PixelData" not in fields


def test_error_for_non_dicom_data_does_not_quote_content() -> None:
    with pytest.raises(ValueError, match="found unreadable data, expected a DICOM file"):
        KIND.readable(b"Doe^Jane" * 100)
