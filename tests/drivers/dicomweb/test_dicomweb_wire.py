"""Multipart bodies, media types and store responses."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.dicomweb.wire import media
from drivers.dicomweb.wire.multipart import PART_HEADER_BYTES_MAX, Boundary, MultipartReader
from drivers.dicomweb.wire.store_response import Outcome, encode_json, encode_xml, summarise
from gateway.core.errors import RemoteProtocolError
from tests.support.declared_limits import reaches

CONTENT = st.lists(st.sampled_from([b"\r\n", b"-", b"--", b"\r\n--cu", b"\r\n--cutlery", b"\0"])).map(
    b"".join
)
JPEG = "1.2.840.10008.1.2.4.50"


@given(
    parts=st.lists(CONTENT, min_size=1, max_size=4),
    header=st.sampled_from([b"", b" \t", b"\r\nContent-Type: application/dicom\r\nContent-Length: 1"]),
    preamble=st.sampled_from([b"", b"\r\n", b"text\r\n"]),
    size=st.sampled_from([1, 2, 7, 1000]),
)
def test_parts_are_the_same_however_the_body_is_split(parts, header, preamble, size) -> None:
    body = (
        preamble + b"".join(b"--cut" + header + b"\r\n\r\n" + part + b"\r\n" for part in parts) + b"--cut--"
    )
    reader, found = MultipartReader("cut"), []
    for start in range(0, len(body), size):
        assert not reader.is_complete
        for event in reader.feed(body[start : start + size]):
            if event is Boundary.PART_START:
                content = b""
            elif event is Boundary.PART_END:
                found.append(content)
            else:
                content += event
    assert (found, reader.is_complete) == (parts, True)


@reaches("drivers.dicomweb.wire.multipart.PART_HEADER_BYTES_MAX")
def test_endless_part_header_is_rejected() -> None:
    with pytest.raises(RemoteProtocolError, match="does not end within"):
        list(MultipartReader("cut").feed(b"--cut\r\n" + b"a" * PART_HEADER_BYTES_MAX))


def test_parameters_may_be_quoted_or_not() -> None:
    (parsed,) = media.parse_media_types('Multipart/Related;Type=application/dicom; boundary="a;B,c="')
    assert parsed == ("multipart/related", {"type": "application/dicom", "boundary": "a;B,c="})


@pytest.mark.parametrize(
    ("accept", "expected"),
    [
        ("", (JPEG, True)),
        ("application/dicom", (JPEG, False)),
        (
            f"*/*;q=0.1, multipart/related; type=application/dicom; transfer-syntax={media.EXPLICIT}",
            (media.EXPLICIT, True),
        ),
        ("multipart/related; type=application/dicom; transfer-syntax=1.2.840.10008.1.2.5", None),
        ("multipart/related; type=application/octet-stream; transfer-syntax=*", None),
        ("*/*;q=0", None),
    ],
)
def test_representation(accept, expected) -> None:
    assert media.select(media.parse_accept(accept), media.DICOM, [JPEG, media.EXPLICIT], JPEG) == expected


@pytest.mark.parametrize("encode", [encode_json, encode_xml])
def test_store_response_round_trip(encode) -> None:
    outcomes = [Outcome("1.2", "1.3", url="http://a/b&c"), Outcome("1.2", "1.4", 0xC122), Outcome(failure=1)]
    assert summarise(encode(outcomes)) == (("1.3",), 2, 0xC122)
    assert summarise(encode(outcomes[:1])) == (("1.3",), 0, None)
