"""The binary codec: examples from the standard, untrusted input, and round trips."""

from __future__ import annotations

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.binary import DEPTH_MAX
from drivers.opcua.wire.structure_source import names_by_encoding
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    DiagnosticInfo,
    EncodedArray,
    ExpandedNodeId,
    ExtensionObject,
    Guid,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)
from gateway.core.errors import LocalProtocolError, RemoteProtocolError
from tests.support.declared_limits import reaches

GUID = Guid("72962B91-FA75-4AE6-8D28-B404DC7DAF63")
TIME_NS = 1_766_000_000_123_456_700

SCALARS = [
    (BuiltInType.BOOLEAN, True),
    (BuiltInType.SBYTE, -128),
    (BuiltInType.BYTE, 255),
    (BuiltInType.INT16, -32768),
    (BuiltInType.UINT16, 65535),
    (BuiltInType.INT32, -(2**31)),
    (BuiltInType.UINT32, 2**32 - 1),
    (BuiltInType.INT64, -(2**63)),
    (BuiltInType.UINT64, 2**64 - 1),
    (BuiltInType.FLOAT, -6.5),
    (BuiltInType.DOUBLE, 1e300),
    (BuiltInType.STRING, "水Boy"),
    (BuiltInType.STRING, None),
    (BuiltInType.DATE_TIME, TIME_NS),
    (BuiltInType.GUID, GUID),
    (BuiltInType.BYTE_STRING, b"\0\1"),
    (BuiltInType.XML_ELEMENT, "<a/>"),
    (BuiltInType.NODE_ID, NodeId(2, "plc/level")),
    (BuiltInType.EXPANDED_NODE_ID, ExpandedNodeId(NodeId(0, GUID), "urn:x", 7)),
    (BuiltInType.STATUS_CODE, 0x80340000),
    (BuiltInType.QUALIFIED_NAME, QualifiedName(1, "Level")),
    (BuiltInType.LOCALIZED_TEXT, LocalizedText("Füllstand", "de")),
    (BuiltInType.EXTENSION_OBJECT, ExtensionObject(NodeId(3, 5001), b"abc")),
]


def through(variant: Variant) -> Variant:
    """Encode `variant` in a message and decode it again."""
    message = structures.LiteralOperand(value=variant)
    read = structures.decode(structures.encode(message))
    assert isinstance(read, structures.LiteralOperand)
    return read.value


def variant_octets(variant: Variant) -> str:
    return structures.encode(structures.LiteralOperand(value=variant))[4:].hex(" ")


@pytest.mark.parametrize(
    ("variant", "octets"),
    [
        # Part 6, 5.2.2.4: a String; 5.2.2.6: a Guid; 5.2.2.9: NodeIds
        ((BuiltInType.STRING, "水Boy"), "0c 06 00 00 00 e6 b0 b4 42 6f 79"),
        ((BuiltInType.GUID, GUID), "0e 91 2b 96 72 75 fa e6 4a 8d 28 b4 04 dc 7d af 63"),
        ((BuiltInType.NODE_ID, NodeId(1, "Hot水")), "11 03 01 00 06 00 00 00 48 6f 74 e6 b0 b4"),
        ((BuiltInType.NODE_ID, NodeId(0, 72)), "11 00 48"),
        ((BuiltInType.NODE_ID, NodeId(5, 1025)), "11 01 05 01 04"),
        ((BuiltInType.NODE_ID, NodeId(300, 72)), "11 02 2c 01 48 00 00 00"),
        ((BuiltInType.FLOAT, -6.5), "0a 00 00 d0 c0"),
        ((BuiltInType.DATE_TIME, 0), "0d 00 80 3e d5 de b1 9d 01"),
        ((BuiltInType.INT16, [[1, 2], 3][1:]), "84 01 00 00 00 03 00"),
    ],
)
def test_encoding_matches_examples_in_standard(variant, octets):
    assert variant_octets(Variant(*variant)) == octets
    assert through(Variant(*variant)) == Variant(*variant)


@pytest.mark.parametrize(("kind", "value"), SCALARS)
def test_every_type_round_trips_as_scalar_array_and_matrix(kind, value):
    for variant in (
        Variant(kind, value),
        Variant(kind, [value, value]),
        Variant(kind, []),
        Variant(kind, [value] * 6, (3, 2)),
    ):
        assert through(variant) == variant


def test_arrays_of_variants_and_data_values_round_trip():
    inner = Variant(BuiltInType.DOUBLE, 2.5)
    value = DataValue(inner, 0x40000000, TIME_NS, TIME_NS)
    for kind, values in ((BuiltInType.VARIANT, [inner]), (BuiltInType.DATA_VALUE, [value, DataValue(None)])):
        assert through(Variant(kind, values)) == Variant(kind, values)


def test_every_standard_structure_round_trips():
    for name in names_by_encoding().values():
        empty = getattr(structures, name)()
        assert structures.decode(structures.encode(empty)) == empty


def test_nested_structures_round_trip():
    diagnostic = DiagnosticInfo(1, None, 3, 4, "more", 0x80000000, DiagnosticInfo(additional_info="inner"))
    request = structures.CreateMonitoredItemsRequest(
        request_header=structures.RequestHeader(request_handle=7, timestamp=TIME_NS),
        items_to_create=[
            structures.MonitoredItemCreateRequest(
                item_to_monitor=structures.ReadValueId(node_id=NodeId(2, "a/b"), attribute_id=13),
                requested_parameters=structures.MonitoringParameters(
                    filter=structures.DataChangeFilter(trigger=structures.DataChangeTrigger.STATUS_VALUE)
                ),
            )
        ],
    )
    assert structures.decode(structures.encode(request)) == request
    response = structures.ReadResponse(results=[DataValue(None)], diagnostic_infos=[diagnostic, None])
    assert structures.decode(structures.encode(response)) == response


def test_pre_encoded_array_is_sent_unchanged():
    items = [structures.MonitoredItemNotification(client_handle=handle) for handle in (1, 2)]
    encoded = EncodedArray(2, b"".join(bytes((handle, 0, 0, 0, 0)) for handle in (1, 2)))
    first, other = (structures.DataChangeNotification(monitored_items=array) for array in (items, encoded))
    assert structures.encode(first) == structures.encode(other)


def test_structure_in_variant_is_decoded_on_demand():
    value = through(Variant(BuiltInType.EXTENSION_OBJECT, structures.Range(low=1, high=2))).value
    assert structures.decode_extension(value) == structures.Range(low=1, high=2)
    unknown = ExtensionObject(NodeId(3, 5001), b"abc")
    assert structures.decode_extension(unknown) is unknown


def nested_operand(levels: int) -> bytes:
    """Return an encoded operand with `levels` nested arrays of Variants."""
    return structures.encode(structures.LiteralOperand())[:-1] + b"\x98\1\0\0\0" * levels + b"\1\1"


@reaches("drivers.opcua.wire.binary.DEPTH_MAX")
def test_nesting_depth_is_limited():
    structures.decode(nested_operand(DEPTH_MAX - 1))
    for levels in (DEPTH_MAX + 2, 100_000):
        with pytest.raises(RemoteProtocolError, match="values nested more than"):
            structures.decode(nested_operand(levels))


@pytest.mark.parametrize(
    ("octets", "fault"),
    [
        ("8c ff ff ff 7f", "array of 2147483647 elements, but only 0 bytes remain"),
        ("0c 05 00 00 00 41", "declared length is 5 bytes, but only 1 remain"),
        ("18 01 01", "Variant directly contains a Variant"),
        ("41 01", "Variant has dimensions but is not an array"),
        ("c1 02 00 00 00 01 01 01 00 00 00 03 00 00 00", "array of 2 values does not match its dimensions"),
        ("80 01 00 00 00", "array of type Null"),
        ("11 06 00 00", "unknown NodeId encoding 0x6"),
        ("01 01 01", "has 7 bytes, expected 6"),
        ("0b 00", "unpack_from"),
        ("0e 00", "16-char"),
    ],
)
def test_malformed_value_error_names_the_problem(octets, fault):
    start = structures.encode(structures.LiteralOperand())[:-1]
    with pytest.raises(RemoteProtocolError, match=fault):
        structures.decode(start + bytes.fromhex(octets))


def test_unencodable_value_raises_local_protocol_error():
    with pytest.raises(LocalProtocolError, match="RequestHeader cannot be encoded"):
        structures.encode(structures.RequestHeader(request_handle=-1))
