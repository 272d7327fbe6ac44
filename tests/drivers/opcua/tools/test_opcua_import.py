"""`gateway import opcua` turns a server's address space into a runnable configuration."""

from __future__ import annotations

import asyncio

import pytest

from drivers.opcua import browsing
from drivers.opcua.client.addressing.path_glob import PathGlob
from drivers.opcua.client.addressing.variables import Branch, Browsed, Variable
from drivers.opcua.one_shot_client import Login
from drivers.opcua.security.certificates import CertificateFolder
from drivers.opcua.tools.import_nodes import build_draft, read_server
from drivers.opcua.tools.machines import find_machines
from drivers.opcua.tools.probe import APPLICATION_URI
from drivers.opcua.wire.values import NodeId
from gateway.cli.importing import render_files, validate_files
from gateway.core.alarms import AlarmState
from gateway.core.errors import GatewayError
from tests.drivers.opcua.alarm_list import AlarmList
from tests.drivers.opcua.asyncua_server import machine
from tests.drivers.opcua.live_plant import PLANT, live_plant
from tests.drivers.opcua.node_server import node_server
from tests.drivers.opcua.running_server import url_of
from tests.drivers.opcua.scripted_client import WALL_NS


def test_types_ranges_and_units_are_imported(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    identity = CertificateFolder(tmp_path / "opcua-probe").open_identity(
        APPLICATION_URI, ["localhost"], WALL_NS
    )

    async def scenario():
        plant = PLANT.replace("range: [0, 1000]", "range: [0, 1000], unit: °C, description: Oven")
        async with live_plant(tmp_path, plant) as server:
            (tmp_path / "pki" / "trusted" / "us.der").write_bytes(identity.certificate)
            high = AlarmState(source="plant/Ramp", condition="high")  # an alarm has variables too
            server.serve_alarms(AlarmList(high, now_ns=lambda: WALL_NS))
            return await build_draft(url_of(server), Login())

    draft = asyncio.run(scenario())
    (device,) = draft.devices.values()
    at = "nsu=urn:edge-gateway:g1;s=plant/"
    assert {tag.name: tag.keys for tag in device.tags.values()} == {
        "plant.Ramp": {"at": f"{at}Ramp", "unit": "°C", "range": [0.0, 1000.0], "description": "Oven"},
        "plant.Plain": {"at": f"{at}Plain"},
        "plant.Name": {"at": f"{at}Name", "type": "string"},
        "plant.Setpoint": {"at": f"{at}Setpoint"},
    }
    assert validate_files(render_files(draft, driver="opcua")) == []


@pytest.mark.interop
def test_server_limited_to_three_nodes_per_request_is_browsed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    async def scenario():
        async with node_server(tmp_path) as port:
            return await build_draft(f"opc.tcp://127.0.0.1:{port}/", Login())

    (press,) = asyncio.run(scenario()).devices.values()
    assert [*press.tags] == ["Ramp", "Level", "Count", "Flag", "Name", "Doubt", "Dead", "Clamped"]
    assert press.tags["Count"].keys["type"] == "int"


def test_object_with_custom_type_gets_device_map(tmp_path, monkeypatch):
    """The gateway's own server exposes a template as an object type."""
    monkeypatch.chdir(tmp_path)
    identity = CertificateFolder(tmp_path / "opcua-probe").open_identity(
        APPLICATION_URI, ["localhost"], WALL_NS
    )
    plant, _, _ = PLANT.replace("plant/Ramp", "press-1/Temp").partition("devices:")
    plant += """\
templates:
  press: {defaults: {scan: fast}, tags: {Temp: {at: "hr:0", type: float32}, Mode: {at: "hr:2", type: uint16, enum: {0: "off", 1: auto}}}}
devices:
  press-1: {link: plc, unit: 1, use: press}
expose: [{link: mes, points: {"press-*/*": {}}}]
"""  # noqa: E501

    async def scenario(*patterns):
        async with live_plant(tmp_path, plant, lambda count: (1.0, 1)) as server:
            (tmp_path / "pki" / "trusted" / "us.der").write_bytes(identity.certificate)
            return [await build_draft(url_of(server), Login(), PathGlob(pattern)) for pattern in patterns]

    draft, hot, none = asyncio.run(scenario("/**", "/*/press-?/Temp", "/press-1/**"))
    assert {name: device.keys for name, device in draft.devices.items()} == {
        "press-1": {"link": "server", "root": "nsu=urn:edge-gateway:g1;s=press-1", "use": "press"}
    }
    (template,) = draft.templates.values()
    assert {tag.name: tag.keys for tag in template.tags.values()} == {
        "Temp": {"at": "/Temp"},
        "Mode": {"at": "/Mode", "type": "int", "enum": {0: "off", 1: "auto"}},
    }
    files = render_files(draft, driver="opcua")
    assert [*files] == ["maps/press.yaml", "gateway.yaml"]
    assert validate_files(files) == []
    assert [*hot.templates["press"].tags] == ["Temp"]
    assert none.tag_count == 0


def variable(path):
    names = tuple(path.split("/"))
    return Variable(NodeId(1, path), names, {})


def test_similar_siblings_of_generic_type_are_recognised_as_machines():
    paths = [f"Hall/pump-{n}/{tag}" for n in (1, 2) for tag in ("Speed", "Flow/Value")] + ["Hall/Light"]
    folders = ["Hall", *(f"Hall/pump-{n}{more}" for n in (1, 2) for more in ("", "/Flow"))]
    objects = {tuple(path.split("/")): Branch(NodeId(1, path), NodeId(0, 58)) for path in folders}
    machines, others = find_machines(Browsed([*map(variable, paths)], objects), {})
    assert [(candidate.names, candidate.type, len(candidate.variables)) for candidate in machines] == [
        (("Hall", "pump-1"), "pump", 2),
        (("Hall", "pump-2"), "pump", 2),
    ]
    assert others == [variable("Hall/Light")]


@pytest.mark.parametrize(
    ("glob", "fitting", "others"),
    [
        ("/Press*/Temp", ["Press/Temp", "Press 2/Temp"], ["Press/Temp/Unit", "Hall/Press/Temp", "Press"]),
        ("/**/Temp", ["Temp", "a/Temp", "a/b/Temp"], ["Temp/a"]),
        ("/a/**", ["a/b", "a/b/c"], ["b/a"]),
        ("/m&/s/&*", ["m/s|*"], ["m/s|x"]),
    ],
)
def test_paths_with_wildcards(glob, fitting, others):
    def names(path):
        return path.split("|") if "|" in path else path.split("/")

    pattern = PathGlob(glob)
    assert [path for path in (*fitting, *others) if pattern.matches(names(path))] == fitting
    for path in fitting:
        parts = names(path)
        assert all(pattern.may_match_below(parts[:length]) for length in range(len(parts)))
    assert not PathGlob("/a/b").may_match_below(["b"])


@pytest.mark.interop
def test_a_variable_of_unknown_type_gets_the_default_type_and_is_reported(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    async def scenario():
        async with machine() as server:
            await server.node("Press").add_variable(server.space, "Unset", None)
            return await build_draft(server.url, Login(), PathGlob("/Press/*et*"), default_type="string")

    draft = asyncio.run(scenario())
    tags = draft.devices["Press"].tags
    assert {name: tag.keys.get("type") for name, tag in tags.items()} == {"Setpoint": None, "Unset": "string"}
    assert (tags["Unset"].guessed, draft.guesses) == (("type",), {"type": 1})


@pytest.mark.interop
def test_an_abstract_type_is_not_taken_from_the_current_value_silently(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    async def scenario():
        async with machine() as server:
            from asyncua import ua

            for name, data_type in (("AsNumber", 26), ("AsAnything", 24), ("AsInteger", 27)):
                await server.node("Press").add_variable(server.space, name, 1, datatype=ua.NodeId(data_type))
            return await build_draft(server.url, Login(), PathGlob("/Press/As*"))

    draft = asyncio.run(scenario())
    tags = {name: (tag.keys.get("type"), tag.guessed) for name, tag in draft.devices["Press"].tags.items()}
    assert tags == {"AsNumber": (None, ()), "AsAnything": ("int", ("type",)), "AsInteger": ("int", ())}
    assert [remark.text.partition(": the")[0] for remark in draft.remarks] == [
        "Press/AsAnything: type guessed"
    ]


def test_continuation_points_are_followed_and_an_expired_one_is_an_error(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(browsing, "REFERENCES_MAX", 2)
    continue_each = browsing.Browsing._continue_each

    def expire(self, *arguments):
        self._continuation_points.clear()
        return continue_each(self, *arguments)

    async def scenario():
        async with live_plant(tmp_path) as server:
            draft = await asyncio.to_thread(read_server, b"", url_of(server), security="none")
            (device,) = draft.devices.values()
            assert [*device.tags] == ["plant.Ramp", "plant.Plain", "plant.Name", "plant.Setpoint"]
            monkeypatch.setattr(browsing.Browsing, "_continue_each", expire)
            with pytest.raises(GatewayError, match="BadContinuationPointInvalid"):
                await asyncio.to_thread(read_server, b"", url_of(server), security="none")

    asyncio.run(scenario())
