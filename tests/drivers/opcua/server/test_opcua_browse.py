"""Browsing the address space: nodes, references and paging."""

import pytest
from click.testing import CliRunner

from drivers.opcua import structures
from drivers.opcua.nodes.node import AttributeId
from drivers.opcua.nodes.units import engineering_units
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId, QualifiedName
from gateway.cli.main import cli
from gateway.config.load import ConfigErrors
from tests.drivers.opcua.served import SITE, ServedSite, Session, point
from tests.support.declared_limits import reaches

OBJECTS = NodeId(0, 85)
HIERARCHICAL = NodeId(0, 33)
MANY = """\
version: 1
gateway: {name: g1, site: plant}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  mes: {driver: opcua, role: server, listen: "127.0.0.1:0"}
devices:
  d:
    link: plc
    unit: 1
    defaults: {scan: normal}
    tags: {"t{n}": {at: "hr:0", type: uint16, repeat: {count: 1500, stride: 1, first: 0}}}
expose:
  - {link: mes, points: %s}
"""
ORGANIZES, HAS_COMPONENT, HAS_PROPERTY = NodeId(0, 35), NodeId(0, 47), NodeId(0, 46)
FORWARD, INVERSE, BOTH = 0, 1, 2


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    return ServedSite(tmp_path_factory.mktemp("site"))


def test_path_from_objects_folder_to_tag(site):
    assert site.names(OBJECTS, reference_type_id=ORGANIZES) == ["Server", "plant"]
    assert site.names(point("/"), reference_type_id=ORGANIZES) == ["lamp", "press-1", "press-2"]
    assert site.names(point("press-1"), reference_type_id=HAS_COMPONENT) == [  # tags in scan order
        "run", "temp", "sp", "mode", "name", "count", "Write", "ReadDiagnostics"
    ]  # fmt: skip
    assert site.names(point("press-1/temp"), reference_type_id=HAS_PROPERTY) == [
        "EURange",
        "EngineeringUnits",
    ]
    result = site.path(
        OBJECTS,
        QualifiedName(1, "plant"),
        QualifiedName(1, "press-1"),
        QualifiedName(1, "temp"),
        QualifiedName(0, "EURange"),
    )
    assert [target.target_id.node_id for target in result.targets] == [point("press-1/temp/EURange")]


@pytest.mark.integration
def test_every_reference_has_its_inverse(site):
    todo, seen = [NodeId(0, 84)], {}
    while todo:
        node = todo.pop()
        if node not in seen:
            seen[node] = {
                (reference.reference_type_id, reference.is_forward, reference.node_id.node_id)
                for reference in site.browse(
                    node, reference_type_id=NodeId(0, 33), browse_direction=BOTH
                ).references
            }
            todo += [target for _, is_forward, target in seen[node] if is_forward]
    assert len(seen) > 3000
    lonely = [
        (node, *reference)
        for node, references in seen.items()
        for reference in references
        if reference[2] in seen and (reference[0], not reference[1], node) not in seen[reference[2]]
    ]
    assert lonely == []


def test_reference_descriptions_match_node_attributes(site):
    for node in (OBJECTS, NodeId(0, 2253), point("press-1"), point("press-1/mode"), point("map:press")):
        for reference in site.browse(node, browse_direction=BOTH).references:
            target = reference.node_id.node_id
            assert site.read(target, attribute=AttributeId.NODE_CLASS)[0].value.value == reference.node_class
            assert (
                site.read(target, attribute=AttributeId.BROWSE_NAME)[0].value.value == reference.browse_name
            )


def test_devices_have_their_map_as_type(site):
    (kind,) = site.browse(point("press-1"), reference_type_id=NodeId(0, 40)).references
    assert kind.node_id.node_id == point("map:press")
    assert kind.node_class == structures.NodeClass.OBJECT_TYPE
    assert site.names(point("map:press"), browse_direction=INVERSE) == ["BaseObjectType"]
    assert "temp" in site.names(point("map:press"), reference_type_id=HAS_COMPONENT)
    assert site.names(point("map:press/temp"), reference_type_id=NodeId(0, 37)) == ["Optional"]
    assert site.read(point("map:press/temp"))[0].status == StatusCode.BadNotReadable
    (kind,) = site.browse(point("lamp"), reference_type_id=NodeId(0, 40)).references
    assert kind.browse_name == QualifiedName(0, "BaseObjectType")


def test_masks_and_directions(site):
    assert site.names(point("press-1"), browse_direction=INVERSE) == ["plant"]
    assert site.names(point("press-1/temp"), node_class_mask=16) == ["AnalogItemType"]
    assert site.names(point("press-1"), reference_type_id=NodeId(0, 33), include_subtypes=False) == []
    (reference, *_) = site.browse(point("press-1"), result_mask=0, reference_type_id=HAS_COMPONENT).references
    assert reference == structures.ReferenceDescription(node_id=reference.node_id)
    assert reference.node_id.node_id == point("press-1/run")


@pytest.mark.parametrize(
    ("asked", "status"),
    [
        ({"node": point("press-9")}, StatusCode.BadNodeIdUnknown),
        ({"node": NodeId(7, "press-1")}, StatusCode.BadNodeIdUnknown),
        ({"node": NodeId(0, 999_999)}, StatusCode.BadNodeIdUnknown),
        ({"browse_direction": 3}, StatusCode.BadBrowseDirectionInvalid),
        ({"reference_type_id": NodeId(0, 85)}, StatusCode.BadReferenceTypeIdInvalid),
    ],
)
def test_invalid_browse_request_returns_status(site, asked, status):
    assert site.browse(**({"node": OBJECTS} | asked)).status_code == status


def test_pages_add_up_to_full_result(site):
    session, device = Session(), point("press-1")
    all_references = site.browse(device).references
    page = site.browse(device, session=session, most=1)
    paged = list(page.references)
    while page.continuation_point:
        request = structures.BrowseNextRequest(continuation_points=[page.continuation_point])
        (page,) = site.call_service(request, session).results
        assert len(page.references) == 1
        paged += page.references
    assert paged == list(all_references)
    assert len(paged) == 9


@reaches("drivers.opcua.browsing.CONTINUATION_POINTS_MAX")
def test_continuation_points_are_released_limited_and_per_session(site):
    session, other = Session(), Session()
    first = site.browse(OBJECTS, session=session, most=1).continuation_point
    request = structures.BrowseNextRequest(continuation_points=[first])
    assert site.call_service(request, other).results[0].status_code == StatusCode.BadContinuationPointInvalid
    release = structures.BrowseNextRequest(continuation_points=[first], release_continuation_points=True)
    assert site.call_service(release, session).results[0].status_code == 0
    assert (
        site.call_service(request, session).results[0].status_code == StatusCode.BadContinuationPointInvalid
    )
    points = [site.browse(OBJECTS, session=session, most=1).continuation_point for _ in range(17)]
    response = site.call_service(structures.BrowseNextRequest(continuation_points=points), session)
    results = [result.status_code for result in response.results]
    assert results == [StatusCode.BadContinuationPointInvalid] + [0] * 16
    nodes = [structures.BrowseDescription(node_id=OBJECTS)] * 17
    request = structures.BrowseRequest(nodes_to_browse=nodes, requested_max_references_per_node=1)
    results = [result.status_code for result in site.call_service(request, session).results]
    assert results == [0] * 16 + [StatusCode.BadNoContinuationPoints]


def test_unresolvable_browse_paths(site):
    assert (
        site.path(OBJECTS, QualifiedName(1, "plant"), QualifiedName(0, "press-1")).status_code
        == StatusCode.BadNoMatch
    )
    assert (
        site.path(OBJECTS, QualifiedName(0, None), QualifiedName(1, "x")).status_code
        == StatusCode.BadBrowseNameInvalid
    )
    assert site.path(OBJECTS).status_code == StatusCode.BadNothingToDo
    assert site.path(NodeId(3, 3), QualifiedName(0, "x")).status_code == StatusCode.BadNodeIdUnknown


def test_only_exposed_points_have_nodes(tmp_path):
    site = ServedSite(tmp_path, '{"press-1/temp": {}, "press-2/count": {expr: value / 60}}')
    assert site.server.points == 2
    assert site.names(point("/"), reference_type_id=ORGANIZES) == ["press-1", "press-2"]
    assert site.names(point("press-2"), node_class_mask=2) == ["count"]
    unknown = site.read(point("press-1/sp"), point("lamp"), point("lamp/on"))
    assert [result.status for result in unknown] == [StatusCode.BadNodeIdUnknown] * 3


@pytest.mark.integration
def test_large_response_is_sliced_and_bounded(tmp_path):
    site = ServedSite(tmp_path, '{"*/*": {}}', MANY)
    device = structures.BrowseDescription(node_id=point("d"), result_mask=63, include_subtypes=True)
    response = site.call_service(structures.BrowseRequest(nodes_to_browse=[device] * 20))
    counts = [(result.status_code, len(result.references)) for result in response.results]
    assert counts[:10] == [(0, 1000)] * 10
    assert counts[10:] == [(StatusCode.BadNoContinuationPoints, 0)] * 10
    names = [QualifiedName(1, "plant"), QualifiedName(1, "d"), QualifiedName(1, "t1400")]
    elements = [
        structures.RelativePathElement(
            reference_type_id=HIERARCHICAL, include_subtypes=True, target_name=name
        )
        for name in names
    ]
    path = structures.BrowsePath(
        starting_node=OBJECTS, relative_path=structures.RelativePath(elements=elements)
    )
    response = site.call_service(structures.TranslateBrowsePathsToNodeIdsRequest(browse_paths=[path] * 1000))
    assert {result.targets[0].target_id.node_id for result in response.results} == {point("d/t1400")}


def test_registered_nodes_keep_their_names(site):
    nodes = [point("press-1/temp"), OBJECTS]
    assert (
        site.call_service(structures.RegisterNodesRequest(nodes_to_register=nodes)).registered_node_ids
        == nodes
    )
    assert site.call_service(structures.UnregisterNodesRequest(nodes_to_unregister=nodes)) is not None
    assert site.call_service(structures.RegisterNodesRequest()) == StatusCode.BadNothingToDo


@pytest.mark.parametrize(
    ("unit", "code"),
    [
        ("°C", "CEL"), ("degC", "CEL"), ("m3/h", "MQH"), ("m³/h", "MQH"), ("kWh", "KWH"), ("kW·h", "KWH"),
        ("V", "VLT"), ("MW", "MAW"), ("%", "P1"), ("rpm", "RPM"), ("L/min", "L2"), ("kvar", "KVR"),
        ("Ohm", "OHM"), ("bar", "BAR"),
    ],
)  # fmt: skip
def test_units_have_their_code(unit, code):
    units = engineering_units(unit)
    assert units.unit_id == int.from_bytes(code.encode(), "big")
    assert units.display_name.text == unit
    assert units.namespace_uri == "http://www.opcfoundation.org/UA/units/un/cefact"


def test_a_unit_without_a_code_keeps_its_text():
    units = engineering_units("boxes/shift")
    assert (units.unit_id, units.display_name.text, units.namespace_uri) == (-1, "boxes/shift", None)


def test_two_expressions_for_one_node_are_rejected(tmp_path):
    with pytest.raises(ConfigErrors, match="two different `expr` results"):
        ServedSite(
            tmp_path, '{"press-1/count": {expr: value / 60}, "press-*/count": {expr: value * 2}}', SITE
        )


def test_explain_and_the_signal_list_name_the_node(tmp_path):
    points = '{"*/*": {}, "*/sp": {write: true}, "*/count": {expr: value / 60}}'
    (tmp_path / "gateway.yaml").write_text(SITE % points)

    def run(*args: str) -> list[str]:
        result = CliRunner().invoke(cli, [*args, str(tmp_path)], catch_exceptions=False)
        return result.output.splitlines()

    server_lines = [line for line in run("explain", "--value", "20", "press-1/sp") if "server" in line]
    assert [line.split() for line in server_lines] == [["server", "20.0", "mes/ns=1;s=press-1/sp"]]
    server_lines = [line for line in run("explain", "--value", "120", "press-1/count") if "server" in line]
    assert [line.split()[1:3] for line in server_lines] == [["2.0", "mes/ns=1;s=press-1/count,"]]
    rows = [row for row in run("points") if row.startswith("press-1/temp")]
    assert [row.split(",")[-3:] for row in rows] == [["ns=1;s=press-1/temp", "", ""]]  # no write, no expr


def test_supported_aggregates_can_be_browsed(site):
    for folder in (NodeId(0, 2997), NodeId(0, 11201)):
        assert {"Average", "Minimum", "Count"} <= {*site.names(folder, reference_type_id=ORGANIZES)}
    assert site.names(NodeId(0, 2342), reference_type_id=ORGANIZES, browse_direction=INVERSE) == [
        "AggregateFunctions",
        "AggregateFunctions",
    ]


def test_every_variable_has_a_standard_data_type(site):
    """A custom structure would require the client to read its definition first."""
    seen, waiting = set(), [point("/")]
    while waiting:
        node = waiting.pop()
        for reference in site.browse(
            node, reference_type_id=HIERARCHICAL, browse_direction=FORWARD
        ).references:
            target = reference.node_id.node_id
            if target.namespace and target not in seen:
                seen.add(target)
                waiting.append(target)
                if reference.node_class == structures.NodeClass.VARIABLE:
                    (data_type,) = site.read(target, attribute=AttributeId.DATA_TYPE)
                    assert data_type.value.value.namespace == 0
    assert point("press-1/temp/EURange") in seen


def test_path_lookup_does_not_scan_other_tags(site, monkeypatch):
    """A device can have many tags, and clients resolve the path of each one."""
    monkeypatch.setattr(type(site.parts.nodes.points), "of_device", None)
    result = site.path(OBJECTS, *[QualifiedName(1, name) for name in ("plant", "press-1", "temp")])
    assert result.targets[0].target_id.node_id == point("press-1/temp")
