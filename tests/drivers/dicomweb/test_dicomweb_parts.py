"""Metadata, frames and bulk data agree with pydicom for the files that it ships."""

from __future__ import annotations

import json
import warnings
from pathlib import Path

import pytest
from pydicom import dcmread
from pydicom.encaps import encapsulate

from drivers.dicom.child.web_parts import WebJobs
from drivers.dicom.wire.json_model import json_attribute
from drivers.dicomweb.scratch import file_chunks
from tests.drivers.dicom.sample_image import IMAGE
from tests.support.seeds import sample

SAMPLES = ("CT_small", "rtplan", "MR_small_bigendian", "image_dfl", "test-SR", "JPEG2000", "waveform_ecg")
NAMES = sorted((IMAGE.parents[1] / "charset_files").glob("chr*.dcm"))


def run(folder: Path, path: Path, **job) -> tuple[dict, object]:
    out = folder / "out"
    result = WebJobs().run({"path": str(path), "out": str(out), "copy": str(folder / "copy"), **job})
    return result, json.loads(out.read_bytes() or b"null")


def parts(folder: Path, path: Path, **job) -> list[bytes]:
    result, ranges = run(folder, path, **job)
    return [b"".join(file_chunks(Path(result["path"]), spans)) for spans in ranges]


def assert_same(ours: dict, theirs: dict) -> None:
    assert list(ours) == [tag for tag in theirs if not tag.endswith("0000")]
    for tag, attribute in ours.items():
        expected = theirs[tag].get("Value", [])
        if attribute["vr"] == "SQ":
            for pair in zip(attribute["Value"], expected, strict=True):
                assert_same(*pair)
        elif tag != "00080005" and attribute["vr"] != "UN" and "BulkDataURI" not in attribute:
            if attribute["vr"] == "PN":  # pydicom keeps empty groups
                expected = [{key: text for key, text in name.items() if text} for name in expected]
            normal = [value.strip() or None if isinstance(value, str) else value for value in expected]
            found = [
                value.strip() if isinstance(value, str) else value for value in attribute.get("Value", [])
            ]
            assert (attribute["vr"], found) == (theirs[tag]["vr"], normal), tag
            assert attribute.get("InlineBinary") == theirs[tag].get("InlineBinary"), tag


@pytest.mark.integration
@pytest.mark.parametrize(
    "path",
    sample([*(IMAGE.with_name(f"{name}.dcm") for name in SAMPLES), *NAMES], every=2),
    ids=lambda path: path.stem,
)
def test_metadata_matches_pydicom(tmp_path, path) -> None:
    with warnings.catch_warnings(action="ignore"):
        expected = dcmread(path).to_json_dict()
    assert_same(run(tmp_path, path, job="metadata", url="")[1], expected)


def test_values_that_json_cannot_hold_as_numbers_stay_text() -> None:
    assert json_attribute("DS", ["4,1", "", "1e999", "+07"])["Value"] == ["4,1", None, "1e999", 7]
    assert json_attribute("FD", [float("nan")])["Value"] == ["NaN"]


def test_bulk_data_within_a_sequence(tmp_path) -> None:
    path = IMAGE.with_name("waveform_ecg.dcm")
    second = run(tmp_path, path, job="metadata", url="base")[1]["54000100"]["Value"][1]
    assert second["54001010"]["BulkDataURI"] == "base/bulk/54000100/2/54001010"
    expected = dcmread(path).WaveformSequence[1].WaveformData
    assert parts(tmp_path, path, job="bulk", element=[0x54000100, 2, 0x54001010]) == [expected]


def test_uncompressed_frames_are_little_endian(tmp_path) -> None:
    dose = IMAGE.with_name("rtdose.dcm")
    pixels = dcmread(dose).PixelData
    assert parts(tmp_path, dose, job="frames", frames=[15, 2]) == [pixels[-400:], pixels[400:800]]
    expected = dcmread(IMAGE.with_name("MR_small.dcm")).PixelData
    assert parts(tmp_path, IMAGE.with_name("MR_small_bigendian.dcm"), job="frames", frames=[1]) == [expected]


@pytest.mark.parametrize(
    ("has_table", "start"), [(True, b"abcd"), (False, b"\xff\x4f\xff\x51"), (False, b"abcd")]
)
def test_frames_of_several_fragments(tmp_path, has_table, start) -> None:
    frames = [start + bytes([number]) * 20 for number in range(3)]
    data_set = dcmread(IMAGE.with_name("JPEG2000.dcm"))
    data_set.NumberOfFrames, data_set.PixelData = 3, encapsulate(frames, 2, has_bot=has_table)
    data_set.save_as(path := tmp_path / "image.dcm")
    if has_table or start != b"abcd":
        assert parts(tmp_path, path, job="frames", frames=[3, 1]) == [frames[2], frames[0]]
    else:
        assert "cannot be split" in run(tmp_path, path, job="frames", frames=[1])[0]["unsupported"]
