"""Binary encoding of server-defined structure types (Part 6, 5.2.6 to 5.2.8)."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.opcua.client.datatypes.custom_types import Shape, StructureField, StructureType, standard_type
from drivers.opcua.client.datatypes.encodable import encodable, to_variant
from drivers.opcua.client.datatypes.values import (
    UnknownStructureError,
    ValueConversionError,
    to_python_value,
    to_tag_value,
)
from drivers.opcua.wire.binary import write_variant
from drivers.opcua.wire.values import BuiltInType, DataValue, ExtensionObject, NodeId, Variant
from gateway.core.point import ValueType

B = BuiltInType


def structure(shape: Shape, *fields: StructureField) -> StructureType:
    structure_type = StructureType("Own", NodeId(2, 5001), shape)
    structure_type.fields += fields
    return structure_type


INNER = structure(Shape.PLAIN, StructureField("A", B.INT16))
PLAIN = structure(
    Shape.PLAIN,
    StructureField("Speed", B.DOUBLE),
    StructureField("Names", B.STRING, 1),
    StructureField("Inner", INNER, 1),
    StructureField("Any", B.VARIANT),
)
OPTIONAL = structure(
    Shape.WITH_OPTIONAL_FIELDS,
    StructureField("A", B.BYTE, is_optional=True),
    StructureField("B", B.BYTE),
    StructureField("C", B.BYTE, is_optional=True),
)
UNION = structure(Shape.UNION, StructureField("A", B.BYTE), StructureField("B", B.STRING))


@pytest.mark.parametrize(
    ("kind", "value", "octets"),
    [
        (
            PLAIN,
            {"Speed": 1.5, "Names": ["a"], "Inner": [{"A": 1}, {"A": 2}], "Any": 7},
            "000000000000f83f  01000000 01000000 61  02000000 0100 0200  08 0700000000000000",
        ),
        (OPTIONAL, {"A": 5, "B": 6}, "01 00 00 00  05 06"),
        (OPTIONAL, {"B": 6, "C": 7}, "02 00 00 00  06 07"),
        (UNION, {"B": "x"}, "02 00 00 00  01 00 00 00 78"),
        (UNION, {}, "00 00 00 00"),
    ],
)
def test_structure_round_trip(kind, value, octets):
    encoded = encodable(kind, value)
    assert encoded == ExtensionObject(kind.encoding, bytes.fromhex(octets))
    assert to_python_value(B.EXTENSION_OBJECT, encoded, {kind.encoding: kind}) == value


def test_an_array_of_several_dimensions_is_read():
    kind = structure(Shape.PLAIN, StructureField("M", B.BYTE, 2), StructureField("N", B.BYTE))
    body = struct.pack("<3i", 2, 2, 3) + bytes(range(7))
    assert to_python_value(
        B.EXTENSION_OBJECT, ExtensionObject(kind.encoding, body), {kind.encoding: kind}
    ) == {
        "M": [[0, 1, 2], [3, 4, 5]],
        "N": 6,
    }


@given(st.binary(max_size=60), st.sampled_from([PLAIN, OPTIONAL, UNION]))
def test_arbitrary_bytes_yield_value_or_error_reason(body, kind):
    """Decoding also terminates for a recursive structure."""
    kind.fields += [StructureField("Self", kind, 1)]
    data = DataValue(Variant(B.EXTENSION_OBJECT, ExtensionObject(kind.encoding, body)))
    result = to_tag_value(ValueType.STRUCTURE, data, {kind.encoding: kind})
    kind.fields.pop()
    assert isinstance(result.value, dict) or "cannot decode a structure of type Own" in result.reason


def test_error_names_undescribed_type():
    value = ExtensionObject(NodeId(2, 7), b"")
    with pytest.raises(UnknownStructureError, match="ns=2;i=7"):
        to_python_value(B.EXTENSION_OBJECT, value)
    with pytest.raises(ValueConversionError, match="type PumpData, which the server does not describe"):
        to_python_value(B.EXTENSION_OBJECT, value, {NodeId(2, 7): "PumpData"})


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (B.DATE_TIME, "2027-01-15T08:00:00.123456Z"),
        (B.GUID, "09087e75-8e5e-499b-954f-f2a9603db28a"),
        (B.NODE_ID, "ns=2;s=Temp"),
        (B.EXPANDED_NODE_ID, "ns=2;b=AQI="),
        (B.STATUS_CODE, "BadTimeout"),
        (B.LOCALIZED_TEXT, "höher"),
        (B.QUALIFIED_NAME, "Temp"),
        (B.VARIANT, [1, 2, 3]),
        (B.VARIANT, [1, "a", [True]]),
        (
            standard_type("EUInformation"),
            {"namespace_uri": "x", "unit_id": 5, "display_name": "d", "description": ""},
        ),
    ],
)
def test_decoded_value_can_be_written_back(kind, value):
    variant = to_variant(kind, value)
    assert to_python_value(B.VARIANT, variant) == value
    octets: list[bytes] = []
    write_variant(variant, octets.append)
    pytest.importorskip("asyncua", reason="the client runs on it")
    from asyncua.ua.ua_binary import variant_to_binary

    from drivers.opcua.client.datatypes.library_values import library_variant

    sent = bytes(variant_to_binary(library_variant(variant)))
    assert sent == b"".join(octets)
