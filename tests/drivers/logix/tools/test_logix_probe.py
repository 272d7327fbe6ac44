"""`gateway probe logix` and the browser, against the simulator."""

import asyncio
import json

import pytest

from drivers.logix.tools.controller import LIST_INSTANCES, Controller
from drivers.logix.tools.server import serve
from gateway.core import quality as q
from tests.cli.command_rig import run
from tests.drivers.browse_rig import (
    browsing,
    by_label,
    page_when,
    read_as_tags,
    read_page,
    running_driver,
    site_of,
)

TAGS = {"Count": "DINT", "Flags": "BOOL[64]", "Grid": "INT[20,30]", "Program:Main.M": "Motor[3]"}
TYPES = {"Motor": {"Run": "BOOL", "Speed": "REAL", "Name": "STRING", "Delay": "TIMER"}}


@pytest.fixture
def controller():
    made = Controller(TAGS, TYPES)
    made.set("Count", 7)
    made.set("Grid[1,2]", 12)
    made.set("Program:Main.M[2]", {"Run": True, "Speed": 1.5, "Name": "Belt"})
    return made


def probe(controller, *arguments):
    async def main():
        async with serve(controller) as port:
            return await asyncio.to_thread(run, "probe", "logix", f"127.0.0.1:{port}", *arguments)

    return asyncio.run(main())


def test_probe_lists_controller_and_program_tags(controller):
    identity, *tags = map(json.loads, probe(controller, "--json").stdout.splitlines())
    assert identity["name"] == "1756-L83E/B simulator"
    assert {tag["at"]: tag["type"] for tag in tags} == TAGS
    assert (tags[0]["value"], tags[0]["keys"]) == (7, {"at": "Count", "type": "DINT"})


def test_probe_writes_only_when_confirmed(controller):
    assert probe(controller, "count.4", "--write", "true").returncode != 0
    assert controller.writes == 0
    assert probe(controller, "count.4", "--write", "true", "--yes").returncode == 0
    assert controller.get("Count") == 23


@pytest.mark.integration
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["Cuont"], "the controller has no Cuont"),
        (["Grid[20,0]"], "has the type INT[20,30]"),
        (["Count", "--type", "REAL"], "DINT"),
        (["--slot", "3"], "cannot connect to slot 3"),
        (["Count", "--write", "1.5", "--yes"], "1.5"),
        (["Count", "--write", "true", "--yes"], "expected a number"),
        (["Count", "--write", "3000000000", "--yes"], "cannot write Count"),
    ],
)
def test_probe_names_what_is_wrong(controller, arguments, message):
    done = probe(controller, *arguments)
    assert (done.returncode != 0, controller.writes) == (True, 0), done
    assert message in done.stdout + done.stderr


@pytest.mark.integration
def test_probe_reads_a_device_without_a_tag_list(controller):
    controller.unsupported.add(LIST_INSTANCES)
    assert "--type" in probe(controller).stderr
    assert " 7 " in probe(controller, "Count", "--type", "DINT").stdout


def test_browsed_values_are_those_that_the_tags_read(controller, tmp_path):
    async def main():
        async with serve(controller) as port:
            link = {"driver": "logix", "host": f"127.0.0.1:{port}"}
            site = site_of(tmp_path, link, {}, {"n": {"at": "count", "type": "DINT"}})
            async with browsing(site) as browser:
                top = await read_page(browser)
                assert [node.label for node in top.nodes] == ["Program:Main", "Count", "Flags", "Grid"]
                assert by_label(top)["Count"].configured == "n"
                grid = await read_page(browser, parent="Grid", offset=32, limit=1)
                assert (grid.total, by_label(grid)["[1,2]"].value) == (600, 12)
                motor = by_label(await read_page(browser, parent="Program:Main.M[2]"))
                assert [member.value for member in motor.values()][:3] == [True, 1.5, "Belt"]
                controller.is_running = False
                assert by_label(await read_page(browser))["Count"].quality != q.GOOD
                controller.is_running = True
            chosen = [*by_label(top).values(), *by_label(grid).values(), *motor.values()]
            assert await read_as_tags(tmp_path, link, {}, chosen) == [each.value for each in chosen]

    asyncio.run(main())


def test_the_browser_shares_the_running_connection(controller, tmp_path):
    async def main():
        async with serve(controller) as port:
            link = {"driver": "logix", "host": f"127.0.0.1:{port}"}
            site = site_of(tmp_path, link, {}, {"n": {"at": "Count", "type": "DINT"}})
            async with running_driver(site) as (driver, _), browsing(site, driver) as browser:
                assert by_label(await page_when(browser, by_label, text="cou"))["Count"].value == 7
        assert controller.services[0x15B] == 1  # Large Forward Open

    asyncio.run(main())
