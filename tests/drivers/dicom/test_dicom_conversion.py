"""Conversion between uncompressed transfer syntaxes, checked by reading the result with pydicom."""

from __future__ import annotations

import struct
import tracemalloc
from array import array
from pathlib import Path

import pydicom.data
import pytest
from pydicom.filereader import dcmread

from drivers.dicom.child.conversion import ConversionError, write_converted
from drivers.dicom.child.negotiation import EXPLICIT
from drivers.dicom.wire.parser import BIG_ENDIAN, DEFLATED, IMPLICIT
from tests.drivers.dicom.peers import data_set_bytes, enlarge

pytestmark = pytest.mark.filterwarnings("ignore")
FILES = Path(pydicom.data.__file__).with_name("test_files")


def values(data_set, *, swap=False):
    by_tag = {}
    for element in data_set:
        if element.tag.is_private or not element.tag.element:
            continue
        if element.VR == "SQ":
            by_tag[element.tag] = [values(item, swap=swap) for item in element.value]
        elif element.VR == "OW" and swap:
            words = array("H", element.value)
            words.byteswap()
            by_tag[element.tag] = words.tobytes()
        else:
            by_tag[element.tag] = element.value
    return by_tag


def convert(folder, body, source, target):
    uid = source.encode() + bytes(len(source) % 2)
    (folder / "in").write_bytes(bytes(128) + b"DICM\2\0\x10\0UI" + struct.pack("<H", len(uid)) + uid + body)
    write_converted(folder / "in", folder / "out", target)
    return data_set_bytes((folder / "out").read_bytes())


@pytest.mark.diagonal
@pytest.mark.parametrize("syntax", [IMPLICIT, EXPLICIT, DEFLATED])
@pytest.mark.parametrize(
    "name",
    [
        "CT_small",
        "MR_small_implicit",
        "MR_small_bigendian",
        "ExplVR_BigEnd",
        "image_dfl",
        "rtplan",
        "test-SR",
    ],
)
def test_values_are_preserved(tmp_path, name, syntax):
    write_converted(FILES / f"{name}.dcm", tmp_path / "out", syntax)
    before, after = dcmread(FILES / f"{name}.dcm"), dcmread(tmp_path / "out")
    assert after.file_meta.TransferSyntaxUID == syntax
    assert after.original_encoding == (syntax == IMPLICIT, True)
    assert after.keys() == {tag for tag in before.keys() if tag.element}  # noqa: SIM118 - not a dict
    assert values(after) == values(before, swap=before.file_meta.TransferSyntaxUID == BIG_ENDIAN)


def test_big_endian_pixels_equal_those_of_the_little_endian_original(tmp_path):
    write_converted(FILES / "MR_small_bigendian.dcm", tmp_path / "out", IMPLICIT)
    assert dcmread(tmp_path / "out").PixelData == dcmread(FILES / "MR_small.dcm").PixelData


@pytest.mark.parametrize(
    ("source", "body", "expected"),
    [
        (BIG_ENDIAN, "00091001 4644 0008 0102030405060708", "09000110 4644 0800 0807060504030201"),
        (BIG_ENDIAN, "00091001 4154 0004 01020304", "09000110 4154 0400 02010403"),
        (BIG_ENDIAN, "00091001 4f46 0000 00000004 01020304", "09000110 4f46 0000 04000000 04030201"),
        (BIG_ENDIAN, "00091001 554e 0000 00000002 0102", "09000110 554e 0000 02000000 0102"),
        (
            BIG_ENDIAN,
            "00091001 554e 0000 ffffffff feff00e0 0a000000 28001000 02000000 0102 feffdde0 00000000",
            (
                "09000110 554e 0000 ffffffff feff00e0 ffffffff 28001000 02000000 0102 feff0de0 00000000"
                "feffdde0 00000000"
            ),
        ),
        (IMPLICIT, "09001000 02000000 4142", "09001000 4c4f 0200 4142"),
        (IMPLICIT, "09000110 02000000 4142", "09000110 554e 0000 02000000 4142"),
        (IMPLICIT, "06305000 00000100" + "31" * 65536, "06305000 554e 0000 00000100" + "31" * 65536),
    ],
    ids=["FD", "AT", "OF", "UN", "UN sequence", "private creator", "private", "too long for DS"],
)
def test_attribute_is_reencoded(tmp_path, source, body, expected):
    assert convert(tmp_path, bytes.fromhex(body), source, EXPLICIT) == bytes.fromhex(expected)


@pytest.mark.parametrize(
    ("source", "body", "reason"),
    [
        (EXPLICIT, "10001000 504e 0400 4142", "truncated in the middle"),
        (EXPLICIT, "10001000 02000000 4142", "not encoded as"),
        (EXPLICIT, "e07f1000 4f42 0000 ffffffff", "undefined length"),
        (EXPLICIT, "08004011 5351 0000 04000000 feff00e0 00000000", "beyond the end"),
        (IMPLICIT, "08004011 ffffffff feff00e0 ffffffff" * 100, "nested"),
        (BIG_ENDIAN, "00091001 554c 0002 0102", "not valid for UL"),
        (BIG_ENDIAN, "00280100 5553 0002 0020 7fe00010 4f57 0000 00000004 01020304", "ambiguous"),
        (DEFLATED, "ff" * 16, "corrupt"),
        (DEFLATED, "01 2000 dfff 10001000 504e 0000", "truncated in the middle"),
    ],
    ids=lambda value: value[:20],
)
def test_malformed_objects_are_rejected(tmp_path, source, body, reason):
    with pytest.raises(ConversionError, match=reason):
        convert(tmp_path, bytes.fromhex(body), source, IMPLICIT)


@pytest.mark.slow
@pytest.mark.own_process
def test_a_large_object_is_not_read_into_memory(tmp_path):
    enlarge(FILES / "CT_small.dcm", tmp_path / "large", 20_000_000)
    tracemalloc.start()
    try:
        write_converted(tmp_path / "large", tmp_path / "deflated", DEFLATED)
        write_converted(tmp_path / "deflated", tmp_path / "out", IMPLICIT)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 5_000_000
    assert dcmread(tmp_path / "out").PixelData == dcmread(tmp_path / "large").PixelData
