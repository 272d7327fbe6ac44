"""An extreme value affects only its own tag, and is never altered and then marked good."""

from __future__ import annotations

import math
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.opcua.client.datatypes.custom_types import Shape, StructureField, StructureType, standard_type
from drivers.opcua.client.datatypes.encodable import encodable, to_variant
from drivers.opcua.client.datatypes.values import (
    NO_TYPES,
    event_value,
    time_text,
    to_python_value,
    to_tag_value,
)
from drivers.opcua.wire.binary import TICKS_MAX, read_array, read_data_value, ticks_to_ns, write_variant
from drivers.opcua.wire.values import BuiltInType, DataValue, ExpandedNodeId, NodeId, Variant
from gateway.core.point import ValueType
from gateway.core.quality import describe

B = BuiltInType
LATIN_1 = b"\x05\0\0\0Gr\xf6\xdfe"
GARBLED = "Gr\ufffd\ufffde"


def octets_of(variant: Variant) -> bytes:
    parts: list[bytes] = []
    write_variant(variant, parts.append)
    return b"".join(parts)


def read(kind: str, variant: Variant | bytes):
    """Return the value, quality and reason of a tag that receives this Variant."""
    octets = variant if isinstance(variant, bytes) else octets_of(variant)
    value, quality, reason = to_tag_value(ValueType(kind), read_data_value(b"\1" + octets, 0, 0)[0])
    return value, describe(quality), reason


def date(ticks: int) -> bytes:
    return struct.pack("<Bq", B.DATE_TIME, ticks)


@pytest.mark.parametrize(
    ("kind", "variant", "value", "quality", "reason"),
    [
        ("string", date(TICKS_MAX), "9999-12-31T23:59:59Z", "good", ""),
        ("string", date(TICKS_MAX - 1), None, "bad/invalid", "after the year 9999"),
        ("string", date(1), "1601-01-01T00:00:00.0000001Z", "good", ""),
        ("string", date(0), None, "bad/invalid", "not set"),
        ("string", date(-5), None, "bad/invalid", "not set"),
        ("string", Variant(B.STRING, None), "", "good", ""),
        ("bytes", Variant(B.BYTE_STRING, None), b"", "good", ""),
        ("float", Variant(B.STRING, None), None, "bad/config-fault", "type: string"),
        ("float", Variant(B.NULL, None), None, "bad/invalid", "null"),
        ("string", b"\x0c" + LATIN_1, GARBLED, "uncertain/invalid", "UTF-8"),
        ("string", b"\x15\2" + LATIN_1, GARBLED, "uncertain/invalid", "UTF-8"),
        ("structure", b"\x8c\1\0\0\0" + LATIN_1, [GARBLED], "uncertain/invalid", "UTF-8"),
        ("string", Variant(B.STRING, "Größe"), "Größe", "good", ""),
        ("float", Variant(B.INT64, 2**53), 2.0**53, "good", ""),
        ("float", Variant(B.INT64, 2**53 + 1), None, "bad/config-fault", "type: int"),
        ("float", Variant(B.INT64, -(2**53) - 1), None, "bad/config-fault", "type: int"),
        ("float", Variant(B.UINT64, 2**64 - 1), None, "bad/config-fault", "type: int"),
        ("int", Variant(B.UINT64, 2**64 - 1), 2**64 - 1, "good", ""),
        ("float", Variant(B.DOUBLE, math.inf), None, "bad/invalid", ""),
        ("structure", Variant(B.DOUBLE, [math.nan, 1.0]), [None, 1.0], "uncertain/invalid", ""),
        ("float", Variant(B.BYTE, [1, 2], (1, 2)), None, "bad/config-fault", "type: structure"),
        ("structure", Variant(B.BYTE, [1, 2, 3, 4], (2, 1, 2)), [[[1, 2]], [[3, 4]]], "good", ""),
        ("structure", Variant(B.BYTE, [1, 2], ()), [1, 2], "good", ""),
        ("structure", Variant(B.BYTE, [], (2**31 - 1, 0)), [], "good", ""),
        ("structure", Variant(B.BYTE, [1], (1,) * 5000), None, "bad/invalid", "5000 dimensions"),
        ("structure", Variant(B.BYTE, [1, 2, 3], (2, 2)), None, "bad/invalid", "cannot be decoded"),
        (
            "string",
            Variant(B.EXPANDED_NODE_ID, ExpandedNodeId(NodeId(0, 5), "urn:a")),
            "nsu=urn:a;i=5",
            "good",
            "",
        ),
    ],
)
def test_a_value_is_exact_or_not_good(kind, variant, value, quality, reason):
    result = read(kind, variant)
    assert result[:2] == (value, quality)
    assert reason in result[2] if reason else not result[2]


@given(st.integers(-(2**63), TICKS_MAX))
def test_no_date_raises(ticks):
    assert read("string", date(ticks))[1] in {"good", "bad/invalid"}
    assert time_text(ticks_to_ns(ticks) or 0).endswith("Z")


def test_the_value_after_an_inconsistent_matrix_is_read():
    broken = b"\3" + octets_of(Variant(B.BYTE, [1, 2, 3], (2, 2))) + bytes(4)
    message = b"\2\0\0\0" + broken + b"\1" + octets_of(Variant(B.BYTE, 7))
    (first, second), _ = read_array(B.DATA_VALUE, message, 0, 0)
    assert (first.value, first.status >> 31, second) == (None, 1, DataValue(Variant(B.BYTE, 7)))


@pytest.mark.parametrize(
    ("field", "value"),
    [
        (Variant(B.STRING, GARBLED), GARBLED),
        (Variant(B.DATE_TIME, 10**21 // 2), None),
        (Variant(B.DOUBLE, float("nan")), None),
        (Variant(B.FLOAT, [1.5, float("inf")]), [1.5, None]),
    ],
)
def test_an_event_with_an_unreadable_field_is_uncertain_and_keeps_the_others(field, value):
    event, quality, reason = event_value([("A", field), ("B", Variant(B.BYTE, 1))], NO_TYPES)
    assert (event, describe(quality)) == ({"A": value, "B": 1}, "uncertain/invalid")
    assert reason


@pytest.mark.parametrize(
    "variant",
    [
        Variant(B.INT32, [1, 2, 3, 4, 5, 6], (2, 3)),
        Variant(B.STRING, ["a", None], (2, 1)),
        Variant(B.XML_ELEMENT, "<a/>"),
        Variant(B.XML_ELEMENT, ["<a/>", "<b/>"]),
        Variant(B.DATE_TIME, ticks_to_ns(TICKS_MAX)),
        Variant(B.DATE_TIME, [ticks_to_ns(1), None, 1_800_000_000_123_456_700]),
        Variant(B.UINT64, 2**64 - 1),
        Variant(B.FLOAT, 3.4028234663852886e38),
        Variant(B.EXPANDED_NODE_ID, ExpandedNodeId(NodeId(0, 5), "urn:a;b")),
        Variant(
            B.VARIANT, [Variant(B.UINT64, 2**64 - 1), Variant(B.INT64, [1, 2], (2, 1)), Variant(B.NULL, None)]
        ),
    ],
)
def test_read_value_is_written_back_byte_for_byte(variant):
    pytest.importorskip("asyncua", reason="the client runs on it")
    from asyncua.ua.ua_binary import variant_to_binary

    from drivers.opcua.client.datatypes.library_values import library_variant

    written = to_variant(variant.type, to_python_value(B.VARIANT, variant), is_array=variant.is_array)
    assert bytes(variant_to_binary(library_variant(written))) == octets_of(variant)


@pytest.mark.parametrize(
    ("kind", "value", "rank", "message"),
    [
        (B.BYTE, [1, 2, 3, 4], 2, "expected 2 levels"),
        (B.BYTE, [[1, 2], [3]], 0, "rows of 1 and 2 elements"),
        (B.BYTE, [[1, 2], [3, 4]], 1, "cannot convert an array"),
        (B.BYTE, [[1, 2], [300, 4]], 2, r"\[1\]\[0\]: .* to 255"),
        (B.INT64, float(2**53 + 1), 0, "may be rounded"),
        (B.INT64, 10**400, 0, "out of range for the server's type INT64: -9"),
        (B.DOUBLE, 10**400, 0, "out of range for the server's type DOUBLE"),
        (B.DOUBLE, [None], 0, "cannot convert None"),
        (B.DATE_TIME, "1600-12-31T00:00:00Z", 0, "not before 1601"),
        (B.STATUS_CODE, "Fine", 0, "a status such as Good"),
        (B.STRING, GARBLED, 0, "replacement character"),
    ],
)
def test_a_value_that_would_be_altered_is_not_written(kind, value, rank, message):
    with pytest.raises(ValueError, match=message):
        to_variant(kind, value, is_array=isinstance(value, list), rank=rank)


def test_a_large_integer_among_fractions_is_not_rounded():
    assert to_python_value(B.VARIANT, to_variant(B.VARIANT, [0.5, 2**53 + 1])) == [0.5, 2**53 + 1]


def test_a_matrix_in_a_structure_is_written_with_its_dimensions():
    kind = StructureType("Own", NodeId(2, 1), Shape.PLAIN)
    kind.fields.append(StructureField("M", B.BYTE, 2))
    written = encodable(kind, {"M": [[0, 1, 2], [3, 4, 5]]})
    assert written.body == struct.pack("<3i", 2, 2, 3) + bytes(range(6))


def test_fields_of_a_standard_structure_are_accepted_in_both_spellings():
    kind = standard_type("Range")
    assert encodable(kind, {"Low": 1, "High": 2}) == encodable(kind, {"low": 1, "high": 2})


@pytest.mark.parametrize(("high", "quality"), [(1.0, "good"), (float("nan"), "uncertain/invalid")])
def test_a_structure_with_an_invalid_number_is_uncertain(high, quality):
    span = struct.pack("<BBHBidd", 1, 0, 886, 1, 16, 0.0, high)  # an ExtensionObject with a Range
    assert read("structure", b"\x16" + span)[1] == quality
    assert read("structure", b"\x96\1\0\0\0" + span)[1] == quality
