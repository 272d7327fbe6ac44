"""Fragments and their objects: round trips of captures, every variation, and inconsistent headers."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.dnp3.wire import attributes
from drivers.dnp3.wire import fragment as fragments
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.describe import describe_fragment, describe_frame, describe_objects
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.layouts import LAYOUTS
from drivers.dnp3.wire.link import Frame
from drivers.dnp3.wire.objects import Objects, ObjectsError
from drivers.dnp3.wire.terms import Function, Indications
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from tests.drivers.dnp3.octets import captured_fragments, captured_frames, objects

# Requests in `main` whose last qualifier is 0xED. That master is broken, as Wireshark confirms.
MALFORMED = {f"main packet {number}" for number in (154, 156, 163, 166, 174, 176)}


def test_every_captured_fragment_round_trips() -> None:
    seen = set()
    for origin, octets in captured_fragments():
        fragment = fragments.decode(octets)
        assert fragments.encode(fragment) == octets, origin
        if origin in MALFORMED:
            with pytest.raises(ObjectsError, match="qualifier 0xed"):
                codec.decode(fragment.objects, fragment.function)
            continue
        decoded = codec.decode(fragment.objects, fragment.function)
        assert codec.encode(decoded) == fragment.objects, origin
        seen |= {(header.group, header.variation) for header in decoded if header.columns}
    assert seen == {
        (1, 1), (1, 2), (2, 3), (10, 2), (12, 1), (20, 5), (21, 9), (30, 1), (30, 3), (30, 5), (32, 1),
        (40, 3),
        (50, 1), (51, 1), (52, 2), (70, 3), (70, 4), (70, 5), (70, 6), (80, 1),
    }  # fmt: skip


@given(st.lists(objects(), min_size=1, max_size=4))
def test_any_objects_round_trip(sent: list[Objects]) -> None:
    octets = codec.encode(sent)
    decoded = codec.decode(octets, Function.RESPONSE)
    assert codec.encode(decoded) == octets
    for header, other in zip(sent, decoded, strict=True):
        assert (header.group, header.variation, header.indexes, header.columns) == (
            other.group, other.variation, other.indexes, other.columns,
        )  # fmt: skip


@given(st.binary(max_size=300), st.sampled_from([*Function, 200]))
def test_any_octets_decode_or_raise_error_with_indication(octets: bytes, function: int) -> None:
    try:
        decoded = codec.decode(octets, function)
    except ObjectsError as error:
        decoded = {Indications.OBJECT_UNKNOWN: error.read, Indications.PARAMETER_ERROR: error.read}[
            error.indication
        ]
    assert sum(sum(map(len, header.columns)) for header in decoded) <= 8 * len(octets)
    assert describe_fragment(bytes((0xC0, function)) + octets)


def test_relative_times_use_the_preceding_common_time() -> None:
    fragment = [
        codec.single(51, 2, 1_000_000), codec.indexed_objects(2, 3, [7, 8], [0x81, 1], [5, 65_535]),
        codec.single(51, 1, 2_000_000), codec.indexed_objects(4, 3, [1], [0x41], [1]),
        codec.indexed_objects(2, 2, [1], [1], [3]), codec.indexed_objects(2, 1, [1], [1]),
    ]  # fmt: skip
    decoded = codec.decode(codec.encode(fragment), Function.RESPONSE)
    assert [header.times_ms() for header in decoded] == [
        (1_000_000,), (1_000_005, 1_065_535), (2_000_000,), (2_000_001,), (3,), None,
    ]  # fmt: skip
    assert decoded[1].common == (1_000_000, False)
    assert decoded[3].common == (2_000_000, True)
    alone = codec.decode(codec.encode(fragment[1:2]), Function.RESPONSE)
    assert alone[0].times_ms() is None  # no common time precedes them


def test_inconsistent_headers_are_parameter_errors_with_location() -> None:
    for octets, message in (
        ("1e 01", "object header"),
        ("1e 01 00 05", "g30v1"),
        ("1e 01 00 05 04", "range 5 to 4"),
        ("1e 01 00 00 ff 01 00", "g30v1: found 2 octets, expected 1280"),
        ("1e 01 02 00 00 00 00 ff ff ff ff 01", "expected 21474836480"),
        ("02 01 39 ff ff ff ff 01", "g2v1"),
        ("01 01 01 00 00 ff ff 01", "expected 8192"),
        ("46 05 5b 02 01 00 aa 04 00 bb", "g70v5: found 1 octets, expected 4"),
        ("1e 01 55 01", "qualifier 0x55"),
        ("00 fa 01 00 00 ff ff 01 02", "65536 attributes"),
    ):
        with pytest.raises(ObjectsError, match=message) as caught:
            codec.decode(bytes.fromhex(octets), Function.RESPONSE)
        assert caught.value.indication == Indications.PARAMETER_ERROR


def test_unknown_object_error_includes_the_preceding_objects() -> None:
    good = codec.range_objects(30, 2, 3, [1, 1], [100, -100])
    with pytest.raises(ObjectsError, match="g99v1") as caught:
        codec.decode(codec.encode([good]) + bytes.fromhex("63 01 00 00 00 01"), Function.RESPONSE)
    assert caught.value.indication == Indications.OBJECT_UNKNOWN
    assert caught.value.read == [good]


def test_requests_name_points_without_data() -> None:
    request = [
        codec.event_class(1), codec.all_points(30), codec.span(1, 3, 300), Objects(2, 0, 0x07, range(5)),
        Objects(30, 1, 0x17, (4, 9)), Objects(0, 254, 0, range(1)),
    ]  # fmt: skip
    octets = codec.encode(request)
    assert octets.hex(" ") == (
        "3c 02 06 1e 00 06 01 00 01 03 00 2c 01 02 00 07 05 1e 01 17 02 04 09 00 fe 00 00 00"
    )
    assert codec.decode(octets, Function.READ) == request


def test_descriptors_of_data_sets_are_shown_element_by_element() -> None:
    """Laid out as Zeek's analyzer has them (dnp3-objects.pac, DescEle); no capture has any."""
    octets = bytes((5, 9, 0, 0, 0xCA, 0xFE, 7, 5, 2, 4)) + b"flow"
    assert describe_objects(codec.sized_objects(86, 1, octets)) == (
        "g86v1 data set descriptor: element 9 cafe, element 5 unsigned of 4 octets flow"
    )
    assert describe_objects(codec.sized_objects(86, 1, octets[:-1])).endswith(octets[:-1].hex(" ")), "cut off"
    assert describe_objects(codec.sized_objects(87, 1, octets)).endswith(octets.hex(" ")), (
        "no source for values"
    )


def test_a_freeze_at_a_time_has_its_time_and_points_without_data() -> None:
    request = [codec.single(50, 2, 1_000, 60_000), codec.all_points(20)]
    assert codec.decode(codec.encode(request), Function.FREEZE_AT_TIME) == request


@pytest.mark.parametrize(
    ("wrong", "words"),
    [
        (codec.range_objects(30, 2, 0, [1], [40_000]), "g30v2"),
        (codec.range_objects(30, 2, 0, [1, 2], [1]), r"columns of \[2, 1\]"),
        (codec.range_objects(30, 2, 0, [1]), "columns"),
        (codec.indexed_objects(110, 5, [1], [b"four"]), "expected 5"),
        (Objects(1, 1, 0, (3, 1), ((1, 1),)), "range"),
        (codec.indexed_objects(30, 2, [70_000], [1], [1]), "g30v2"),
    ],
)
def test_unencodable_objects_raise_local_protocol_error(wrong: Objects, words: str) -> None:
    with pytest.raises(LocalProtocolError, match=words):
        codec.encode_one(wrong)


def test_truncated_header() -> None:
    for octets in (b"", b"\xc0", b"\xc0\x81", b"\xc0\x82\x00"):
        with pytest.raises(RemoteProtocolError, match="octets"):
            fragments.decode(octets)
        assert "malformed" in describe_fragment(octets)
    response = Fragment(
        129, 5, b"", Indications.NEED_TIME | Indications.EVENTS_LOST, False, False, True, True
    )
    assert fragments.encode(response) == bytes.fromhex("35 81 10 08")
    assert fragments.decode(fragments.encode(response)) == response


def test_descriptions_of_fragments_and_frames() -> None:
    descriptions = {origin: describe_fragment(octets) for origin, octets in captured_fragments()}
    assert descriptions["en_spon packet 4"] == "ENABLE_UNSOLICITED 11: class 1 | class 2 | class 3"
    assert descriptions["select_operate packet 4"] == (
        "SELECT 7: g12v1 binary command: 1: latch on 1 times 100 ms on 100 ms off success"
    )
    assert descriptions["read packet 6"].startswith(
        "RESPONSE 8: g1v2 binary input 0 to 8: on online; off online; on online; off online;"
    )
    assert descriptions["file_read packet 6"] == (
        "RESPONSE 14, NEED_TIME: g70v4 file: handle 305419896, size 830, block size 1024, request 4, success"
    )
    assert descriptions["main packet 154"].endswith(
        "malformed: g60v4: unsupported qualifier 0xed: 3c 02 06 3c 03 06 3c 04 ed"
    )
    frames = {origin: describe_frame(frame) for origin, frame in captured_frames()}
    assert frames["link_only packet 1"] == "outstation 1 to 100, request status"
    assert frames["read packet 4"] == "master 3 to 2, unconfirmed data; segment 7 FIR FIN of 14 octets"
    assert describe_frame(Frame(0xD3, 0xFFFE, 1, b"\x00a")) == (
        "master 1 to all (confirm), confirmed data FCB 0; segment 0 of 1 octets"
    )


def test_layout_sizes() -> None:
    sizes = {
        key: layout.size for key, layout in LAYOUTS.items() if key in {(12, 1), (32, 8), (22, 5), (50, 4)}
    }
    assert sizes == {
        (12, 1): 11, (32, 8): 15, (22, 5): 11, (50, 4): 11,
    }  # fmt: skip


@given(
    st.one_of(
        st.text(max_size=60), st.integers(-(1 << 63), (1 << 64) - 1), st.floats(allow_nan=False), st.binary()
    )
)
def test_any_attribute_round_trips(value: attributes.Value) -> None:
    (decoded,) = codec.decode(codec.encode_one(attributes.attribute(250, value)), Function.RESPONSE)
    assert [attributes.decode_value(*row) for row in zip(*decoded.columns, strict=True)] == [value]


def test_attribute_descriptions_and_size_limits() -> None:
    sent = [attributes.attribute(252, "Edge Gateway"), attributes.attribute(240, 2048)]
    description = describe_fragment(fragments.encode(Fragment(Function.RESPONSE, 0, codec.encode(sent))))
    assert (
        description == "RESPONSE 0: g0v252 manufacturer: Edge Gateway | g0v240 transmit fragment size: 2048"
    )
    assert describe_fragment(bytes.fromhex("c0 01 00 fe 00 00 00")) == "READ 0: g0v254 all attributes"
    for value in ("a" * 256, 1 << 64):
        with pytest.raises(LocalProtocolError):
            attributes.attribute(250, value)
    assert attributes.decode_value(attributes.Kind.FLOAT, b"abc") == b"abc"
