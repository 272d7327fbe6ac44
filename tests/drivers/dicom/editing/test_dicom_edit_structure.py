"""Edits keep the encoding of a file. pydicom and dcmtk read the results."""

from __future__ import annotations

import struct
import subprocess
import tracemalloc
import zlib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydicom.dataset import Dataset

from drivers.dicom.editing import elements
from drivers.dicom.wire import parser, streams
from drivers.dicom.wire.parser import DEFLATED, IMPLICIT
from gateway.core.documents.document_editing import Content
from gateway.core.errors import StorageError
from tests.drivers.dicom.editing.edit_rig import (
    CHARSET_FILES,
    FILES,
    compiled,
    edit,
    element,
    file_of,
    parse,
    sample,
    sequence,
)
from tests.support.declared_limits import reaches
from tests.support.peers import require

pytestmark = pytest.mark.filterwarnings("ignore")
ID, IDS, COMMENTS = 0x00100020, 0x00101002, 0x00104000
SET_ID = {"set": {"PatientID": "NEW"}}
UNREADABLE = {"ExplVR_BigEndNoMeta", "ExplVR_LitEndNoMeta", "no_meta", "rtstruct"}  # no file header
UNREADABLE |= {"MR_truncated", "rtplan_truncated"}
CORPUS = sorted(
    {path.stem for folder in (FILES, CHARSET_FILES) for path in folder.glob("*.dcm")} - UNREADABLE
)
QUICK = ["CT_small", "MR_small_bigendian", "image_dfl", "JPEG2000", "rtplan", "UN_sequence", "nested_priv_SQ"]
SAMPLES = [pytest.param(name, marks=() if name in QUICK else pytest.mark.long) for name in CORPUS]
MIXED = (
    SET_ID,
    {"set": {"SOPInstanceUID": "1.2.3", "RequestAttributesSequence[1].RequestedProcedureID": "R1"}},
    {"remove": ["private", "**.ReferencedSOPClassUID"]},
)


def values(data_set):
    return {
        found.tag: [values(item) for item in found.value] if found.VR == "SQ" else found.value
        for found in data_set
        if found.tag.element
    }


@pytest.mark.parametrize("name", [case for case in SAMPLES if case.values != ("badVR",)])  # pydicom fails
def test_result_equals_the_same_edit_in_pydicom(name):
    expected = parse(sample(name))
    expected.PatientID, expected.SOPInstanceUID = "NEW", "1.2.3"
    if not expected.get("RequestAttributesSequence"):
        expected.RequestAttributesSequence = [Dataset()]
    expected.RequestAttributesSequence[0].RequestedProcedureID = "R1"
    expected.remove_private_tags()
    expected.walk(lambda item, found: found.keyword == "ReferencedSOPClassUID" and item.pop(found.tag))
    result = parse(edit(sample(name), *MIXED))
    assert values(result) == values(expected)
    assert result.file_meta.MediaStorageSOPInstanceUID == "1.2.3"


@pytest.mark.parametrize("name", SAMPLES)
def test_adding_and_removing_an_attribute_restores_the_bytes(name):
    original = sample(name)
    look_everywhere = {"remove": "**.(0072,0002)"}
    assert edit(original, look_everywhere) == original
    added = edit(original, look_everywhere, {"set": {"HangingProtocolName": "A"}})
    assert parse(added).HangingProtocolName == "A"
    restored = edit(added, look_everywhere)
    if name == "image_dfl":
        assert values(parse(restored)) == values(parse(original))
    else:
        assert restored == original


@pytest.mark.interop
@pytest.mark.parametrize("name", SAMPLES)
def test_dcmtk_has_no_new_complaints(tmp_path, name):
    require("dcmtk")

    def complaints(data):
        (tmp_path / "a.dcm").write_bytes(data)
        done = subprocess.run(["dcmdump", tmp_path / "a.dcm"], capture_output=True, check=False)
        return done.returncode, set(done.stderr.splitlines())

    (code_before, before), (code, after) = complaints(sample(name)), complaints(edit(sample(name), *MIXED))
    assert code_before or (code, after - before) == (0, set())


@pytest.mark.parametrize("is_defined", [True, False])
@pytest.mark.parametrize(("vr", "inner_vr"), [("SQ", "LO"), ("UN", ""), ("", "")])
def test_only_the_value_and_the_enclosing_lengths_change(is_defined, vr, inner_vr):
    def build(value):
        nested = sequence(IDS, inner_vr and "SQ", element(ID, inner_vr, value), is_defined=not is_defined)
        group = sequence(IDS, vr, element(ID, inner_vr, b" odd\0"), nested, is_defined=is_defined)
        return file_of(
            element(0x00080000, vr and "UL", b"\1\2\3\4"),  # wrong, but its group is not edited
            element(0x00100000, vr and "UL", struct.pack("<I", len(group))),
            group,
            **({} if vr else {"syntax": IMPLICIT}),
        )

    path = "OtherPatientIDsSequence[2].OtherPatientIDsSequence[1].PatientID"
    assert edit(build(b"AB"), {"set": {path: "LONGER1"}}, chunk_bytes=1) == build(b"LONGER1 ")


def test_attributes_after_the_pixel_data_and_padding():
    pixels = sequence(0x7FE00010, "OB", b"", b"\xfe\xff\xdd\xe0" * 100)[12:] + element(0xFFFEE0DD, "", b"")
    start = element(0x7FE00010, "OB", pixels, 0xFFFFFFFF)
    private = element(0x7FE10010, "LO", b"ACME") + element(0x7FE11001, "OB", bytes(999))
    assert edit(file_of(start, private, bytes(21)), {"remove": "private"}) == file_of(start, bytes(21))


def test_repeated_tags_are_all_edited():
    data = file_of(element(ID, "LO", b"A "), element(ID, "LO", b"B "))
    assert edit(data, SET_ID) == file_of(element(ID, "LO", b"NEW ") * 2)


def test_header_length_follows_a_new_instance_uid():
    data = edit(sample("CT_small"), {"set": {"SOPInstanceUID": "1.2.3"}})
    end = 144 + parse(data).file_meta.FileMetaInformationGroupLength
    assert data[end : end + 4] == b"\x08\0\5\0"


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"text", "expected a DICOM file"),
        (sample("MR_truncated"), "ends in the middle of an attribute"),
        (sample("image_dfl")[:-200], "ends in the middle of an attribute"),
        (file_of(b"\xff" * 40, syntax=DEFLATED), "expected a deflated data set"),
        (file_of(bytes(8), element(ID, "LO", b"AB")), "data after the end"),
        (file_of(element(0x00020102, "OB", b"", 1 << 30)), "MiB of values"),
        ((FILES / "dicomdirtests/DICOMDIR").read_bytes(), "DICOMDIR"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_malformed_files_are_rejected_before_any_output(data, reason):
    with pytest.raises(ValueError, match=reason):
        compiled(SET_ID).apply(Content.of(data))


@settings(max_examples=60, deadline=None)
@given(st.integers(132, 2600), st.binary(max_size=6), st.integers(0, 6))
def test_damaged_files_are_edited_or_rejected(position, inserted, removed):
    data = sample("rtplan")
    data = data[:position] + inserted + data[position + removed :]
    try:
        edited = edit(data, *MIXED)
    except ValueError as error:
        assert "found" in str(error)  # noqa: PT017 - either outcome is allowed
    else:
        assert b"NEW " in edited


def test_a_store_that_fails_at_the_end_fails_the_output():
    is_corrupt = False

    def chunks():
        yield file_of(element(ID, "LO", b"AB"))
        if is_corrupt:
            raise StorageError("checksum")

    result = compiled(SET_ID).apply(Content(0, chunks))
    is_corrupt = True
    with pytest.raises(StorageError):
        list(result.chunks())


@pytest.mark.slow
@pytest.mark.own_process
def test_a_gigabyte_is_streamed():
    block, size = bytes(1 << 20), 1 << 30
    for tag in (0x7FE00010, 0x54000100):  # pixel data, and a sequence of waveforms
        head = file_of(
            element(ID, "LO", b"AB"), element(tag, "SQ" if tag >> 16 == 0x5400 else "OB", b"", size)
        )
        change = compiled(SET_ID)
        tracemalloc.start()
        result = change.apply(Content(len(head) + size, lambda head=head: iter([head, *[block] * 1024])))
        assert sum(map(len, result.chunks())) == result.size_bytes == len(head) + size + 2
        peak = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        assert peak < 4 << 20


@reaches("drivers.dicom.wire.parser.DEPTH_MAX")
@pytest.mark.parametrize("is_defined", [True, False])
def test_nesting_is_limited(is_defined):
    body = element(ID, "LO", b"AB")
    for _ in range(parser.DEPTH_MAX):
        body = sequence(IDS, "SQ", body, is_defined=is_defined)
    assert b"AB" not in edit(file_of(body), {"remove": "**.PatientID"})
    with pytest.raises(ValueError, match="nested more than 64 deep"):
        edit(file_of(sequence(IDS, "SQ", body, is_defined=is_defined)), {"remove": "**.PatientID"})


@reaches("drivers.dicom.editing.elements.ELEMENTS_MAX", "drivers.dicom.editing.elements.LOADED_BYTES_MAX")
@pytest.mark.parametrize(("limit", "reason"), [("ELEMENTS_MAX", "attributes"), ("LOADED_BYTES_MAX", "MiB")])
def test_only_sequences_that_an_edit_enters_count_towards_the_limits(monkeypatch, limit, reason):
    monkeypatch.setattr(elements, limit, 100)
    data = file_of(sequence(IDS, "SQ", *[element(ID, "LO", b"AB")] * 100))
    assert parse(edit(data, SET_ID)).PatientID == "NEW"
    with pytest.raises(ValueError, match=f"more than .* {reason}"):
        edit(data, {"remove": "**.PatientID"})


@reaches("drivers.dicom.wire.streams.INFLATED_BYTES_MAX")
def test_inflating_is_limited(monkeypatch):
    monkeypatch.setattr(streams, "INFLATED_BYTES_MAX", 1000)
    data = file_of(zlib.compress(element(COMMENTS, "LT", b"a" * 1000), wbits=-15), syntax=DEFLATED)
    with pytest.raises(ValueError, match="after inflating"):
        edit(data, SET_ID)
