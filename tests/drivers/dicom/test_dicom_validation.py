"""Tests for the findings of `gateway validate dicom` on files written with pydicom."""

from __future__ import annotations

from io import BytesIO
from pathlib import Path

import pydicom.data
import pytest
from pydicom.filereader import dcmread

from drivers.dicom.validation import validate
from tests.support.seeds import sample

FILES = Path(pydicom.data.__file__).parent / "test_files"


def findings_of(data: bytes) -> list[tuple[str, str]]:
    return [(finding.place, finding.found) for finding in validate(data).findings]


def test_valid_image_has_no_findings() -> None:
    verdict = validate((FILES / "CT_small.dcm").read_bytes())
    assert verdict.findings == ()
    assert verdict.summary.startswith("CT, ")


@pytest.mark.parametrize(
    ("keyword", "value", "expected_text"),
    [
        ("StudyDate", "2004.01.19", "'2004.01.19'"),
        ("StudyTime", "25", "'25'"),
        ("PatientAge", "45", "'45'"),
        ("StudyInstanceUID", "1.02.3", "'1.02.3'"),
        ("SeriesInstanceUID", "1." * 40 + "1", repr("1." * 40 + "1")[:40] + "…"),
        ("SpecificCharacterSet", "LATIN1", "'LATIN1'"),
        ("Modality", "ct", "'ct'"),
    ],
)
def test_invalid_value_is_reported_with_its_attribute(keyword: str, value: str, expected_text: str) -> None:
    image, data = dcmread(FILES / "CT_small.dcm"), BytesIO()
    image[keyword]._value = value
    image.save_as(data)
    assert (keyword, expected_text) in findings_of(data.getvalue())


def test_non_dicom_file_is_reported() -> None:
    assert findings_of(b"%PDF-1.4") == [("", "no DICM after the preamble")]


@pytest.mark.parametrize("size", sample(range(0, 4000, 37), every=4))
def test_truncated_file_gets_a_verdict(size: int) -> None:
    assert validate((FILES / "MR_small.dcm").read_bytes()[:size]).summary
