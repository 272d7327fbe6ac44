"""Imported and found tags keep their variables when a download renumbers the nodes."""

from __future__ import annotations

import asyncio
import json
import re
import shutil

import pytest
from msgspec.structs import replace

from drivers.opcua.client.assemble import compile_link
from drivers.opcua.tools.simulate import _build_nodes
from drivers.opcua.wire.standard_ids import OBJECTS
from tests.config.imports.import_rig import ImportSite
from tests.drivers.browse_rig import browsing, by_label, read_as_tags, read_page, site_of
from tests.drivers.opcua.asyncua_server import machine
from tests.kit.simulate.simulator import gateway
from tests.system.waiting import Background

pytestmark = pytest.mark.interop

VALUES = {"Level": 40.0, "Heat": 180.0, "Speed": 1500.0}


class Controller:
    """A server whose program numbers its nodes in order. `Pump1` and `Pump2` are machines of one type."""

    def __init__(self, server, background):
        self.url, self._server, self._call, self._hall = server.url, server, background.call, []

    def download(self, *names):
        self._call(self._download(names))

    async def _download(self, names):
        from asyncua import ua

        server, space = self._server.server, self._server.space
        await server.delete_nodes(self._hall, recursive=True)
        nodes = (ua.NodeId(number, space) for number in range(9000, 9100))
        hall = await server.nodes.objects.add_object_with_id(next(nodes), ua.QualifiedName("Hall", space))
        self._hall = [hall]
        for name in names:
            await hall.add_variable_with_id(
                next(nodes), ua.QualifiedName(name, space), ua.Variant.from_python(VALUES[name])
            )
        for name in ("Pump1", "Pump2"):
            pump = await hall.add_object_with_id(next(nodes), ua.QualifiedName(name, space))
            for variable in ("Flow", "Head"):
                await pump.add_variable_with_id(
                    next(nodes), ua.QualifiedName(variable, space), ua.Variant.double(1.0)
                )


@pytest.fixture(scope="module")
def controller():
    background, running = Background(), machine()
    server = background.call(running.__aenter__())
    yield Controller(server, background)
    background.call(running.__aexit__(None, None, None))
    background.close()


class PathImportSite(ImportSite):
    def __init__(self, root, url):
        super().__init__(root)
        self.url = url

    def _run(self, command, _text, *more):
        return gateway("import", "opcua", self.url, "--match", "/Hall/**", *command.split(), *map(str, more))

    def forget_paths(self):
        """Make the site and its record those of a release that kept no paths."""

        def stripped(text):
            return re.sub(r', discovered_at: "[^"]*"', "", text)

        (self.path / "gateway.yaml").write_text(stripped(self.text()))
        (path,) = (self.path / ".imports").iterdir()
        record = json.loads(path.read_text())
        record["files"] = {name: [*map(stripped, lines)] for name, lines in record["files"].items()}
        path.write_text(json.dumps(record))

    def paths(self):
        tags = self.load().devices["Hall"].tags
        return {name: tag.model.discovered_at and str(tag.model.discovered_at) for name, tag in tags.items()}

    def warnings(self):
        site = self.load()
        return compile_link(site.links["server"], [*site.devices.values()], site.scans).warnings


@pytest.fixture
def site(tmp_path, monkeypatch, controller):
    monkeypatch.chdir(tmp_path)
    controller.download("Heat", "Speed")
    site = PathImportSite(tmp_path, controller.url)
    site.create("", "")
    return site


def test_an_import_keeps_the_paths_of_variables_and_machines(site):
    assert site.paths() == {"Heat": "/Hall/Heat", "Speed": "/Hall/Speed"}
    assert str(site.load().devices["Pump2"].model.root) == "/Hall/Pump2"
    assert site.warnings() == ()
    nodes, _ = _build_nodes([replace(site.load().devices["Hall"], name="Other")])
    (hall,) = (reference.target for reference in nodes.references(OBJECTS))
    simulated = {nodes.source_tag_name(reference.target) for reference in nodes.references(hall)}
    assert {"Other/Heat", "Other/Speed"} <= simulated
    assert nodes.find(hall).name.name == "Hall"


@pytest.mark.parametrize("has_record", [True, False])
def test_a_repeated_import_adds_the_paths_without_a_question(site, has_record):
    site.forget_paths()
    site.edit('i=9002"', 'i=9002", write: {}')
    if not has_record:
        shutil.rmtree(site.path / ".imports")
    assert "in Heat, Speed, expected" in site.warnings()[0]
    site.merge("", "")
    assert site.paths() == {"Heat": "/Hall/Heat", "Speed": "/Hall/Speed"}


def test_a_node_that_has_another_name_gets_no_path(site, controller):
    site.forget_paths()
    controller.download("Level", "Speed")
    assert "9001 is now named /Hall/Level" in site.merge("", "", "--yes --keep *")
    assert site.paths() == {"Heat": None, "Speed": "/Hall/Speed"}


def test_a_path_is_added_only_together_with_its_node(site, controller):
    site.forget_paths()
    site.edit("i=9002", "i=9050")
    controller.download("Level", "Heat", "Speed")
    site.merge("", "", "--yes --keep *")
    assert site.paths() == {"Level": "/Hall/Level", "Heat": "/Hall/Heat", "Speed": None}
    assert [site.addresses()[f"Hall/{name}"][-4:] for name in ("Heat", "Speed")] == ["9002", "9050"]


def test_found_tags_follow_their_paths(tmp_path, controller):
    link = {"driver": "opcua", "url": controller.url, "security": "none"}

    async def find(device, tags, parent):
        async with browsing(site_of(tmp_path, link, device, tags)) as browser:
            return by_label(await read_page(browser, parent=parent))  # no earlier page has shown the parent

    controller.download("Heat", "Speed")
    found = asyncio.run(find({}, {}, "nsu=urn:acme;i=9000"))
    below_root = asyncio.run(find({"root": "/Hall"}, {}, "nsu=urn:acme;i=9003"))
    assert below_root["Flow"].keys["discovered_at"] == "/Pump1/Flow"
    controller.download("Level", "Heat", "Speed")
    assert asyncio.run(read_as_tags(tmp_path, link, {}, [found["Heat"], found["Speed"]])) == [180, 1500]
    again = asyncio.run(find({}, {"mine": found["Heat"].keys}, "nsu=urn:acme;i=9000"))
    assert {name: item.configured for name, item in again.items()} == {
        "Level": "",
        "Heat": "mine",
        "Speed": "",
    }


def test_siblings_with_the_same_name_get_no_path(site, tmp_path, controller):
    async def find():
        link = {"driver": "opcua", "url": controller.url, "security": "none"}
        async with browsing(site_of(tmp_path / "find", link, {})) as browser:
            return (await read_page(browser, parent="nsu=urn:acme;i=9000")).nodes

    controller.download("Heat", "Speed", "Level", "Level")
    site.merge("", "", "--yes --accept *")
    assert site.paths() == {"Heat": "/Hall/Heat", "Speed": "/Hall/Speed", "Level": None, "Level-2": None}
    assert "in Level, Level-2, expected" in site.warnings()[0]
    (tmp_path / "find").mkdir()
    found = [item.keys.get("discovered_at") for node in asyncio.run(find()) for item in node.candidates]
    assert found == ["/Hall/Heat", "/Hall/Speed", None, None]
