"""A de-identified object contains no patient data, and its pixels are unchanged."""

from __future__ import annotations

import random
import tracemalloc
import warnings
from pathlib import Path
from typing import Any

import pytest
from pydicom.datadict import DicomDictionary, dictionary_VR
from pydicom.dataelem import DataElement
from pydicom.dataset import Dataset
from pydicom.filereader import dcmread
from pydicom.sequence import Sequence
from pydicom.uid import DeflatedExplicitVRLittleEndian, ExplicitVRLittleEndian

from drivers.dicom.child.anonymising.clean_copy import CannotDeidentifyError, write_clean_copy
from drivers.dicom.child.anonymising.pseudonyms import KEY_FILE, Pseudonyms
from drivers.dicom.child.sending import Sending
from drivers.dicom.confidentiality import TABLE
from tests.drivers.dicom.peers import enlarge, images
from tests.support.seeds import sample

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore")]
with warnings.catch_warnings(action="ignore"):  # some sample files are slightly malformed
    FILES = {entry.name: entry for entry in images()}
PLANTED: dict[str, Any] = {
    "AE": "PLANTED", "AS": "077Y", "CS": "PLANTED", "DA": "19770707", "DS": "7777.7", "DT": "19770707070707",
    "IS": "77777", "LO": "Planted", "LT": "Planted", "PN": "Planted^Paula", "SH": "Planted", "ST": "Planted",
    "TM": "070707.7", "UC": "Planted", "UI": "1.2.3.77777.1", "UR": "urn:planted", "UT": "Planted",
    "OB": b"PLANTED!", "UN": b"PLANTED!", "US": 0x7777,
}  # fmt: skip
TRACES = (b"planted", b"paula", b"197707", b"070707", b"77777", b"7777.7", b"077y", b"\x77\x77")


@pytest.fixture(autouse=True)
def seeded_secrets(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fix the secret. With a random one, a new UID could contain the digits of a trace by chance."""
    seeded = random.Random(1)
    monkeypatch.setattr("secrets.token_hex", lambda size: seeded.randbytes(size).hex())


def clean(source: Path, folder: Path) -> Dataset:
    target = folder / "clean.dcm"
    write_clean_copy(source, target, Pseudonyms(folder))
    return dcmread(target)


def marker_element(tag: int) -> DataElement:
    vr = dictionary_VR(tag)
    if vr != "SQ":
        return DataElement(tag, vr, PLANTED[vr])
    item = Dataset()
    item.PatientName, item.CodeValue, item.CodeMeaning = "Planted^Paula", "Planted", "Planted"
    item.ReferencedSOPInstanceUID = PLANTED["UI"]
    return DataElement(tag, vr, Sequence([item]))


def table() -> dict[int, str]:
    rows = [line.split("\t") for line in TABLE.read_text().splitlines() if not line.startswith("#")]
    return {int(tag.replace(",", ""), 16): action for tag, action, _ in rows}


def write_object(source: str, path: Path, *elements: DataElement, **values: Any) -> Path:
    dataset = dcmread(FILES[source])
    for element in elements:
        dataset.add(element)
    for keyword, value in values.items():
        setattr(dataset, keyword, value)
    dataset.file_meta.MediaStorageSOPInstanceUID = dataset.SOPInstanceUID
    dataset.save_as(path)
    return path


def test_all_attributes_in_the_profile_table_are_cleaned(tmp_path: Path) -> None:
    rejected = {"ContentSequence", "EncapsulatedDocument"}
    tags = [tag for tag in table() if tag >> 16 >= 8 and DicomDictionary[tag][4] not in rejected]
    assert len(tags) > 600
    item = Dataset()
    for tag in tags:
        item.add(marker_element(tag))
    everywhere = DataElement(0x52009229, "SQ", Sequence([item]))  # shared functional groups
    source = write_object("CT_small.dcm", tmp_path / "in.dcm", everywhere, *map(marker_element, tags))
    cleaned = clean(source, tmp_path)
    left = (tmp_path / "clean.dcm").read_bytes()[: -len(cleaned.PixelData)].lower()
    assert [trace for trace in TRACES if trace in left] == []
    assert [trace for trace in TRACES if trace not in source.read_bytes().lower()] == []
    not_removed = [tag for tag, action in table().items() if action == "X" and tag in cleaned]
    assert not_removed == []
    assert cleaned[0x52009229].value[0].StudyInstanceUID == cleaned.StudyInstanceUID
    assert (cleaned.PatientIdentityRemoved, cleaned.LongitudinalTemporalInformationModified) == (
        "YES",
        "REMOVED",
    )
    assert cleaned.DeidentificationMethodCodeSequence[0].CodeValue == "113100"


def test_attributes_outside_the_profile_table_leak_no_patient_data(tmp_path: Path) -> None:
    """Covers private and unknown attributes, curves, overlays, data after the pixels, and misplaced names."""
    elements = [
        DataElement(0x00091010, "LO", "Planted"),
        DataElement(0x00081FFE, "LO", "Planted"),
        DataElement(0x50000022, "LO", "Planted"),
        DataElement(0x60000022, "LO", "Planted"),
        DataElement(0x60003000, "OW", b"PLANTED!"),
        DataElement(0x7F010010, "LO", "Planted"),
        DataElement(0x7F010010 + 0x1000, "OB", b"PLANTED!"),
        DataElement(0x7FE11010, "OB", b"PLANTED!"),
        DataElement(0xFFFCFFFC, "OB", b"PLANTED!"),
    ]
    values = {"PatientName": "Planted^Paula", "PatientID": "P77777", "Manufacturer": "for PAULA planted"}
    values |= {"FilterType": "p77777", "RTImageDescription": "a planted text", "PatientComments": "Planted"}
    source = write_object("CT_small.dcm", tmp_path / "in.dcm", *elements, **values)
    source.write_bytes(b"Planted".ljust(128) + source.read_bytes()[128:])
    cleaned = clean(source, tmp_path)
    left = (tmp_path / "clean.dcm").read_bytes().lower()
    assert [trace for trace in (b"planted", b"paula", b"77777") if trace in left] == []
    assert cleaned.ManufacturerModelName == dcmread(source).ManufacturerModelName
    assert cleaned.PixelData == dcmread(source).PixelData


@pytest.mark.parametrize("name", [name for name in FILES if "report" not in name and name != "test-SR.dcm"])
def test_pixels_and_attributes_are_preserved_in_every_transfer_syntax(name: str, tmp_path: Path) -> None:
    before = dcmread(FILES[name])
    if name == "SC_rgb_jpeg.dcm":  # declared as explicit VR but encoded as implicit
        with pytest.raises(CannotDeidentifyError, match="not encoded as its transfer syntax specifies"):
            clean(FILES[name], tmp_path)
        return
    before.BurnedInAnnotation = "NO"
    before.save_as(tmp_path / "in.dcm")
    cleaned = clean(tmp_path / "in.dcm", tmp_path)
    pixels = ("PixelData", "FloatPixelData", "DoubleFloatPixelData")
    assert [cleaned.get(keyword) for keyword in pixels] == [before.get(keyword) for keyword in pixels]
    assert (cleaned.get("Rows"), cleaned.get("Modality")) == (before.get("Rows"), before.get("Modality"))
    syntax = before.file_meta.TransferSyntaxUID
    expected = ExplicitVRLittleEndian if syntax == DeflatedExplicitVRLittleEndian else syntax
    assert cleaned.file_meta.TransferSyntaxUID == expected


def test_pseudonyms_are_consistent_across_objects(tmp_path: Path) -> None:
    """Pseudonyms survive a restart. They differ between patients and between secrets."""
    first = write_object("CT_small.dcm", tmp_path / "1.dcm", PatientID="1", FrameOfReferenceUID="1.2.3")
    reference = Dataset()
    reference.ReferencedSOPClassUID = "1.2.840.10008.5.1.4.1.1.2"
    reference.ReferencedSOPInstanceUID = dcmread(first).SOPInstanceUID
    second = write_object("MR_small.dcm", tmp_path / "2.dcm", PatientID="1", FrameOfReferenceUID="1.2.3")
    third = write_object("MR_small.dcm", tmp_path / "3.dcm", PatientID="2", SourceImageSequence=[reference])
    one, two, three = (clean(path, tmp_path) for path in (first, second, third))
    assert one.FrameOfReferenceUID == two.FrameOfReferenceUID != "1.2.3"
    assert one.PatientID == two.PatientID != three.PatientID
    assert three.SourceImageSequence[0].ReferencedSOPInstanceUID == one.SOPInstanceUID
    assert three.SourceImageSequence[0].ReferencedSOPClassUID == reference.ReferencedSOPClassUID
    assert one.SOPInstanceUID == one.file_meta.MediaStorageSOPInstanceUID
    assert one.SOPInstanceUID.is_valid
    assert (tmp_path / KEY_FILE).stat().st_mode & 0o777 == 0o600
    (tmp_path / KEY_FILE).unlink()
    assert clean(first, tmp_path).PatientID != one.PatientID
    (tmp_path / KEY_FILE).write_text("abc\n")
    with pytest.raises(ValueError, match="found 3 characters, expected 64 hexadecimal digits"):
        clean(first, tmp_path)


@pytest.mark.parametrize(
    ("name", "values", "reason"),
    [
        ("CT_small.dcm", {"BurnedInAnnotation": "YES"}, "BurnedInAnnotation is YES"),
        ("CT_small.dcm", {"ImageType": ["DERIVED", "SECONDARY", "SCREEN SAVE"]}, "a screen capture"),
        ("SC_rgb_jpeg_dcmtk.dcm", {}, "secondary capture"),
        ("examples_palette.dcm", {}, "ultrasound"),
        ("test-SR.dcm", {}, "a structured report"),
        ("CT_small.dcm", {"EncapsulatedDocument": b"%PDF"}, "an encapsulated document"),
    ],
)
def test_object_that_cannot_be_deidentified_is_rejected(
    name: str, values: dict[str, Any], reason: str, tmp_path: Path
) -> None:
    with pytest.raises(CannotDeidentifyError, match=reason):
        clean(write_object(name, tmp_path / "in.dcm", **values), tmp_path)


def test_uncleanable_object_is_rejected_and_invalid_secret_defers_sending(tmp_path: Path) -> None:
    """In both cases nothing is sent to the archive and no copy is left behind."""
    settings = {"calling": "GATEWAY", "timeout_s": 1, "idle_s": 0.01, "commit": False, "deidentify": True}
    path = tmp_path / "1.out"
    path.write_bytes(FILES["examples_palette.dcm"].read_bytes())
    reason = Sending(settings, print).send({"path": str(path)})["refused"]
    assert reason.startswith("it cannot be de-identified: images of this type usually show the patient")
    (tmp_path / KEY_FILE).write_text("")
    waits = Sending(settings, print).send({"path": str(path)})["unprepared"]
    assert waits.startswith(f"{tmp_path / KEY_FILE}: found 0 characters")
    assert {entry.name for entry in tmp_path.iterdir()} == {"1.out", KEY_FILE}


def test_overlays_embedded_in_pixel_data_are_rejected(tmp_path: Path) -> None:
    source = write_object("CT_small.dcm", tmp_path / "in.dcm", DataElement(0x60000102, "US", 12))
    with pytest.raises(CannotDeidentifyError, match="an overlay is embedded in its pixel data"):
        clean(source, tmp_path)


@pytest.mark.parametrize("name", sample(["CT_small.dcm", "693_J2KI.dcm", "MR_small.dcm"], every=2))
def test_truncated_object_is_rejected(name: str, tmp_path: Path) -> None:
    data = FILES[name].read_bytes()
    pixels = dcmread(FILES[name]).PixelData
    end = data.rindex(pixels[-100:]) + 90  # data after the pixels is not needed
    for size in range(0, end, max(1, end // 40)):
        (tmp_path / "in.dcm").write_bytes(data[: size | 1])  # attributes have even lengths
        with pytest.raises(CannotDeidentifyError):
            clean(tmp_path / "in.dcm", tmp_path)


@pytest.mark.own_process
def test_pixels_are_not_held_in_memory(tmp_path: Path) -> None:
    enlarge(FILES["CT_small.dcm"], tmp_path / "in.dcm", 100_000_000)
    pseudonyms = Pseudonyms(tmp_path)
    tracemalloc.start()
    try:
        write_clean_copy(tmp_path / "in.dcm", tmp_path / "clean.dcm", pseudonyms)
        assert tracemalloc.get_traced_memory()[1] < 5_000_000
    finally:
        tracemalloc.stop()
    assert (tmp_path / "clean.dcm").stat().st_size > 99_000_000
