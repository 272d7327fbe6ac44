"""The Read service: values with quality and timestamps, attributes, index ranges and invalid requests."""

import pytest

from drivers.opcua import structures
from drivers.opcua.nodes.node import AttributeId
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import (
    BuiltInType,
    DataValue,
    LocalizedText,
    NodeId,
    QualifiedName,
    Variant,
)
from gateway.api.users.store import Role
from gateway.config.load import ConfigErrors
from gateway.core import quality as q
from tests.drivers.opcua.served import NOW, S, ServedSite, Session, point

TEMP = point("press-1/temp")


@pytest.fixture
def site(tmp_path):
    return ServedSite(tmp_path)


def test_value_has_requested_timestamps(site):
    site.put("press-1/temp", 21.5, source_ns=NOW - 5 * S)
    site.clock.now_ns += S
    assert site.read(TEMP) == [DataValue(Variant(BuiltInType.DOUBLE, 21.5), 0, NOW - 5 * S, NOW)]
    assert site.read(TEMP, timestamps_to_return=0) == [
        DataValue(Variant(BuiltInType.DOUBLE, 21.5), 0, NOW - 5 * S, None)
    ]
    assert site.read(TEMP, timestamps_to_return=1) == [
        DataValue(Variant(BuiltInType.DOUBLE, 21.5), 0, None, NOW)
    ]
    assert site.read(TEMP, timestamps_to_return=3) == [DataValue(Variant(BuiltInType.DOUBLE, 21.5))]


def test_status_of_bad_and_stale_values(site):
    assert site.read(TEMP) == [DataValue(None, StatusCode.BadWaitingForInitialData, None, NOW)]
    site.put("press-1/temp", 21.5)
    site.put("press-1/sp", None, q.BAD | q.COMM_LOST)
    assert [data.status for data in site.read(TEMP, point("press-1/sp"))] == [
        0,
        StatusCode.BadNoCommunication,
    ]
    site.clock.now_ns += 14 * S  # the scan class has a period of one second
    (old,) = site.read(TEMP)
    assert old == DataValue(Variant(BuiltInType.DOUBLE, 21.5), StatusCode.UncertainLastUsableValue, None, NOW)


def test_each_value_type_has_its_data_type(site):
    for name, value, kind in [
        ("temp", 1.5, BuiltInType.DOUBLE), ("mode", 2, BuiltInType.INT64), ("run", True, BuiltInType.BOOLEAN),
        ("name", "Ä1", BuiltInType.STRING),
    ]:  # fmt: skip
        site.put(f"press-1/{name}", value)
        node = point(f"press-1/{name}")
        assert site.read(node)[0].value == Variant(kind, value)
        assert site.read(node, attribute=AttributeId.DATA_TYPE)[0].value.value == NodeId(0, int(kind))


def test_properties_reflect_configuration(site):
    (limits, unit) = site.read(point("press-1/temp/EURange"), point("press-1/temp/EngineeringUnits"))
    assert structures.decode_extension(limits.value.value) == structures.Range(low=0, high=200)
    assert structures.decode_extension(unit.value.value).display_name.text == "°C"
    assert site.read(TEMP, attribute=AttributeId.DESCRIPTION)[0].value.value == LocalizedText("Oil")
    texts = [LocalizedText(text) for text in ("Off", "Auto", "Manual")]
    assert site.read(point("press-1/mode/EnumStrings"))[0].value.value == texts
    assert site.read(point("press-1/run/TrueState"))[0].value.value == LocalizedText("running")
    assert site.read(point("press-1/run/FalseState"))[0].value.value == LocalizedText("stopped")
    site.put("press-1/mode", 2)
    assert site.read(point("press-1/mode/ValueAsText"))[0].value.value == LocalizedText("Manual")
    assert site.read(point("press-1/mode/EURange"))[0].status == StatusCode.BadNodeIdUnknown


def test_access_depends_on_configuration_and_user(site):
    request = structures.ReadRequest(
        nodes_to_read=[
            structures.ReadValueId(node_id=point(f"press-1/{tag}"), attribute_id=attribute)
            for tag in ("sp", "temp")
            for attribute in (AttributeId.ACCESS_LEVEL, AttributeId.USER_ACCESS_LEVEL)
        ],
        timestamps_to_return=3,
    )
    assert [data.value.value for data in site.call_service(request).results] == [3, 3, 1, 1]
    assert [data.value.value for data in site.call_service(request, Session(Role.VIEWER)).results] == [
        3,
        1,
        1,
        1,
    ]


def test_every_attribute_of_every_class(site):
    """Part 3, 5: each node class has its own attributes and rejects the others."""
    common = {1, 2, 3, 4, 6, 7}
    for node, class_attributes in [
        (NodeId(0, 85), {5, 12}),  # object
        (point("press-1/temp"), {5, 13, 14, 15, 17, 18, 19, 20, 27}),  # variable
        (NodeId(0, 2255), {13, 14, 15, 16, 17, 18, 19, 20, 27}),  # with an array
        (NodeId(0, 58), {8}),  # object type
        (NodeId(0, 63), {8, 14, 15}),  # variable type
        (NodeId(0, 35), {8, 9, 10}),  # reference type
        (NodeId(0, 862), {8, 23}),  # data type
        (NodeId(0, 7594), {8, 23}),
    ]:
        readable = {
            attribute
            for attribute in range(40)
            if site.read(node, attribute=attribute)[0].status != StatusCode.BadAttributeIdInvalid
        }
        assert readable == common | class_attributes, node


def test_the_server_object_is_complete(site):
    todo, status = [NodeId(0, 2253)], {}
    while todo:
        node = todo.pop()
        for reference in site.browse(node, reference_type_id=NodeId(0, 33)).references:
            todo.append(reference.node_id.node_id)
            if reference.node_class == structures.NodeClass.VARIABLE:
                (result,) = site.read(reference.node_id.node_id)
                status[reference.browse_name.name] = result.status
                assert result.status or result.value is not None, reference.browse_name.name
    unread = {name for name, code in status.items() if code}
    assert unread == {"SamplingIntervalDiagnosticsArray", "SessionSecurityDiagnosticsArray"}
    assert {status[name] for name in unread} == {StatusCode.BadNotReadable}
    (namespaces, state) = site.read(NodeId(0, 2255), NodeId(0, 2256))
    assert namespaces.value.value == ["http://opcfoundation.org/UA/", "urn:edge-gateway:g1"]
    result = structures.decode_extension(state.value.value)
    assert (result.state, result.current_time) == (structures.ServerState.RUNNING, site.clock.wall_ns())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("1", ["urn:edge-gateway:g1"]),
        ("0:9", ["http://opcfoundation.org/UA/", "urn:edge-gateway:g1"]),
        ("0:1,0:2", ["htt", "urn"]),
        ("2", StatusCode.BadIndexRangeNoData),
        ("0,0,0", StatusCode.BadIndexRangeNoData),
        ("1:1", StatusCode.BadIndexRangeInvalid),
        ("2:1", StatusCode.BadIndexRangeInvalid),
        ("-1", StatusCode.BadIndexRangeInvalid),
        ("0:", StatusCode.BadIndexRangeInvalid),
        ("x", StatusCode.BadIndexRangeInvalid),
        ("9" * 5000, StatusCode.BadIndexRangeInvalid),
        ("0," * 5000, StatusCode.BadIndexRangeInvalid),
    ],
)
def test_index_range_of_array(site, text, expected):
    (result,) = site.read(NodeId(0, 2255), index_range=text)
    assert (result.status or result.value.value) == expected


def test_index_range_of_string_and_scalar(site):
    site.put("press-1/name", "Press")
    site.put("press-1/temp", 1.5)
    name, temp = site.read(point("press-1/name"), TEMP, index_range="1:2")
    assert name.value.value == "re"
    assert temp.status == StatusCode.BadIndexRangeNoData


def test_invalid_read_requests_are_rejected(site):
    assert site.read(TEMP, timestamps_to_return=4) == StatusCode.BadTimestampsToReturnInvalid
    assert site.read(TEMP, max_age=-1.0) == StatusCode.BadMaxAgeInvalid
    assert site.read(TEMP, max_age=float("nan")) == StatusCode.BadMaxAgeInvalid
    assert site.read() == StatusCode.BadNothingToDo
    assert site.read(*[TEMP] * 5001) == StatusCode.BadTooManyOperations
    unknown = site.read(
        point("press-1/nothing"), point(""), point("/x"), NodeId(1, 5), NodeId(1, b"x"), NodeId(2, "a/b")
    )
    assert {data.status for data in unknown} == {StatusCode.BadNodeIdUnknown}
    read_value_id = structures.ReadValueId(
        node_id=TEMP, attribute_id=13, data_encoding=QualifiedName(0, "Default XML")
    )
    response = site.call_service(structures.ReadRequest(nodes_to_read=[read_value_id]))
    assert response.results[0].status == StatusCode.BadDataEncodingInvalid


def test_large_read_of_non_point_nodes_is_sliced(site):
    site.put("press-1/temp", 21.5)
    results = site.read(*[NodeId(0, 2258)] * 1200, TEMP)
    assert len(results) == 1201
    assert {data.value.type for data in results[:-1]} == {BuiltInType.DATE_TIME}
    assert results[-1].value.value == 21.5


@pytest.mark.parametrize(
    ("kind", "expected", "value", "too_much"),
    [
        ("int16", BuiltInType.INT16, -5, 32768), ("uint16", BuiltInType.UINT16, 5, -1),
        ("int32", BuiltInType.INT32, 5, 1 << 31), ("uint32", BuiltInType.UINT32, 5, 1 << 32),
        ("uint64", BuiltInType.UINT64, 1 << 63, -1), ("float64", BuiltInType.DOUBLE, 5, None),
    ],
)  # fmt: skip
def test_configured_type_is_served(tmp_path, kind, expected, value, too_much):
    site = ServedSite(tmp_path, f'{{"press-1/count": {{type: {kind}}}, "*/*": {{}}}}')
    count = point("press-1/count")
    site.put("press-1/count", value)
    assert site.read(count)[0].value == Variant(expected, value)
    assert site.read(count, attribute=AttributeId.DATA_TYPE)[0].value.value == NodeId(0, int(expected))
    if too_much is not None:
        site.put("press-1/count", too_much)
        assert site.read(count) == [DataValue(None, StatusCode.BadOutOfRange, None, NOW)]


def test_a_float_with_a_scale_of_one_is_rounded(tmp_path):
    site = ServedSite(tmp_path, '{"press-1/temp": {type: int16, scale: 1}}')
    site.put("press-1/temp", 21.6)
    assert site.read(TEMP)[0].value == Variant(BuiltInType.INT16, 22)
    assert type(site.read(TEMP)[0].value.value) is int


@pytest.mark.parametrize(
    ("points", "expected"),
    [
        ('{"press-1/temp": {type: int32}}', "float32 or float64 for a floating-point value"),
        ('{"press-1/run": {type: int32}}', "no type: it can only be set for numeric tags"),
    ],
)
def test_type_that_does_not_fit_tag_is_rejected(tmp_path, points, expected):
    with pytest.raises(ConfigErrors, match=expected):
        ServedSite(tmp_path, points)


def test_only_built_in_types_are_served(site):
    """Only standard types are used, so clients need no custom type dictionary."""
    for device in ("press-1", "lamp"):
        for reference in site.browse(
            point(device), reference_type_id=NodeId(0, 47), node_class_mask=2
        ).references:
            (kind,) = site.read(reference.node_id.node_id, attribute=AttributeId.DATA_TYPE)
            assert kind.value.value.namespace == 0
            assert kind.value.value.identifier <= BuiltInType.BYTE_STRING
