"""The tree of "Find tags" against asyncua, and against the gateway's server for continuation points."""

from __future__ import annotations

import asyncio

import pytest

from drivers.opcua.browsing import Browsing
from drivers.opcua.client.finding import folders
from gateway.core.errors import ConfigError
from tests.drivers.browse_rig import (
    browsing,
    by_label,
    page_when,
    read_as_tags,
    read_page,
    running_driver,
    site_of,
)
from tests.drivers.opcua.asyncua_server import machine
from tests.drivers.opcua.live_plant import live_plant
from tests.drivers.opcua.running_server import url_of
from tests.system.process import Gateway

pytestmark = pytest.mark.interop


async def add_oven(server):
    from asyncua import ua

    space = server.space
    oven = await server.server.nodes.objects.add_object_with_id(
        ua.NodeId("Oven", space), ua.QualifiedName("Oven", space)
    )
    variants = {
        "Heat": ua.Variant(230.1, ua.VariantType.Float),
        "Count": ua.Variant(2**53 + 1, ua.VariantType.Int64),
        "Label <b>": ua.Variant("Öl: 1", ua.VariantType.String),
        "Broken": ua.Variant(0.0, ua.VariantType.Double),
    }
    nodes = {
        name: await oven.add_variable_with_id(
            ua.NodeId(f"Oven.{name}", space), ua.QualifiedName(name, space), variant
        )
        for name, variant in variants.items()
    }
    unit = ua.EUInformation(DisplayName=ua.LocalizedText("°C"))
    await nodes["Heat"].add_property_with_id(
        ua.NodeId("unit", space), ua.QualifiedName("EngineeringUnits", 0), ua.Variant.from_python(unit)
    )
    await nodes["Broken"].write_data_value(ua.DataValue(None, ua.StatusCode.BadSensorFailure))
    return nodes


def test_variables_become_tags_with_the_same_values(tmp_path):
    async def check():
        async with machine() as server:
            nodes = await add_oven(server)
            link = {"driver": "opcua", "url": server.url, "security": "none"}
            tags = {
                "by-path": {"at": "/Oven/Heat"},
                "by-id": {"at": f"ns={server.space};s=Oven.Count", "type": "int"},
            }
            site = site_of(tmp_path, link, {}, tags)
            async with browsing(site) as browser:
                [oven] = [node for node in (await read_page(browser)).nodes if node.label == "Oven"]
                assert (oven.has_children, oven.candidates) == (True, ())
                page = await read_page(browser, parent=oven.id)
                assert not any(node.has_children for node in page.nodes)
                assert list(by_label(await read_page(browser, parent=oven.id, text="oven hea"))) == ["Heat"]
                with pytest.raises(ConfigError, match="not a NodeId"):
                    await read_page(browser, parent="nonsense")
            variables = by_label(page)
            broken = variables.pop("Broken")
            assert (broken.value, broken.reason) == (None, "BadSensorFailure")
            assert variables["Heat"].keys == {"at": "nsu=urn:acme;s=Oven.Heat", "type": "float", "unit": "°C"}
            assert [variable.configured for variable in variables.values()] == ["by-path", "by-id", ""]
            values = [variable.value for variable in variables.values()]
            assert values == [230.1, 2**53 + 1, "Öl: 1"]
            assert await read_as_tags(tmp_path, link, {}, list(variables.values())) == values

            async with running_driver(site) as (driver, _), browsing(site, driver) as browser:
                await page_when(browser, bool, parent=oven.id)
                await nodes["Label <b>"].write_value("new")
                assert by_label(await read_page(browser, parent=oven.id))["Label <b>"].value == "new"
                assert len(server.server.bserver.clients) == 1

    asyncio.run(check())


def test_node_ids_that_a_configuration_cannot_contain_literally(tmp_path):
    names = ["T", "T ", "T\t", "a${x} 5%20", "T%20"]

    async def check():
        from asyncua import ua

        async with machine() as server:
            space = server.space
            odd = await server.server.nodes.objects.add_object_with_id(
                ua.NodeId("Odd", space), ua.QualifiedName("Odd", space)
            )
            for number, name in enumerate(names):
                await odd.add_variable_with_id(
                    ua.NodeId(name, space),
                    ua.QualifiedName(f"v{number}", space),
                    ua.Variant.double(float(number)),
                )
            link = {"driver": "opcua", "url": server.url, "security": "none"}
            tags = {"stray": {"at": f" ns={space};s=T "}}
            async with browsing(site_of(tmp_path, link, {}, tags)) as browser:
                found = list(by_label(await read_page(browser, parent="nsu=urn:acme;s=Odd")).values())
            assert [variable.configured for variable in found] == ["stray", "", "", "", ""]
            assert await read_as_tags(tmp_path, link, {}, found) == [0, 1, 2, 3, 4]

    asyncio.run(check())


def test_large_folder_is_loaded_through_continuation_points(tmp_path, monkeypatch):
    monkeypatch.setattr(folders, "REFERENCES_PER_REQUEST", 10)
    tags = {f"t{number}": {"expr": str(number), "scan": "normal"} for number in range(35)}
    server = {
        "driver": "opcua",
        "role": "server",
        "listen": "127.0.0.1:0",
        "security": "none",
        "anonymous": "viewer",
    }
    config = {
        "version": 1,
        "gateway": {"name": "peer"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"ua": server},
        "devices": {"many": {"tags": tags}},
        "expose": [{"link": "ua", "points": {"*/*": {}}}],
    }
    gateway = Gateway(tmp_path / "peer", config)
    gateway.start()

    async def check():
        link = {"driver": "opcua", "url": f"opc.tcp://127.0.0.1:{gateway.server_port()}", "security": "none"}
        async with browsing(site_of(tmp_path, link, {"root": "/peer/many"})) as browser:
            page = await page_when(browser, lambda page: not page.is_loading, offset=25)
            assert (page.total, len(page.nodes), page.notice) == (35, 10, "")
            await page_when(browser, lambda page: by_label(page)["t34"].value == 34, text="t34")

    try:
        asyncio.run(check())
    finally:
        gateway.kill()


def test_truncated_folder_is_reported_and_its_continuation_point_is_released(tmp_path, monkeypatch):
    monkeypatch.setattr(folders, "REFERENCES_PER_REQUEST", 2)
    monkeypatch.setattr(folders, "NODES_MAX", 2)
    browse_next, released = Browsing.browse_next, []

    def record(self, session, request, now_ns):
        response = browse_next(self, session, request, now_ns)
        if request.release_continuation_points:
            released.extend(result.status_code for result in response.results)
        return response

    monkeypatch.setattr(Browsing, "browse_next", record)

    async def check():
        async with live_plant(tmp_path / "server") as server:
            link = {"driver": "opcua", "url": url_of(server), "security": "none"}
            async with browsing(site_of(tmp_path, link, {"root": "ns=1;s=plant"})) as browser:
                page = await page_when(browser, lambda page: not page.is_loading)
        assert "only the first 2 children are listed" in page.notice
        assert (page.total, released) == (2, [0])

    asyncio.run(check())
