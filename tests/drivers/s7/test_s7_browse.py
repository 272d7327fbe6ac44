"""The grid of "Find tags" for an S7 controller, in virtual time."""

from __future__ import annotations

import asyncio
import struct
from unittest.mock import patch

import pytest

from drivers.s7.grid import VIEWS
from gateway.core import quality as q
from gateway.core.errors import LinkError
from tests.aio.memory import LoopClock
from tests.drivers.browse_rig import browsing, read_page, site_of
from tests.drivers.s7.memory_plc import STOP, MemoryPlc, simulate
from tests.support.virtual_time import run

LINK = {"driver": "s7", "host": "127.0.0.1", "slot": 2}
TAGS = {"heat": {"at": "DB7.DBD0", "type": "Real"}}
DATES = bytes.fromhex("0407151230152005 07ea0102060304050000 0000")
BLOCK = struct.pack(">ffh", 21.46, 228.27, -1500) + b"\xfe\x06PUMP-7".ljust(256, b"\0") + DATES + b"\x05"


def browse(folder, plc, scenario):
    site = site_of(folder, LINK, {}, TAGS)

    async def main():
        async with browsing(site, clock=LoopClock()) as browser:
            return await scenario(browser)

    with patch("asyncio.open_connection", plc.open_connection):
        return run(main())


def cells(page):
    return [cell for node in page.nodes for cell in node.candidates if cell and cell.value]


def test_each_value_is_highlighted_once(tmp_path):
    page = browse(tmp_path, MemoryPlc({7: BLOCK}), read_page)
    assert [
        (*cell.keys.values(), cell.value, cell.configured) for cell in cells(page) if cell.is_plausible
    ] == [
        ("DB7.DBD0", "real", 21.46, "heat"),
        ("DB7.DBD4", "real", 228.27, ""),
        ("DB7.DBW8", "int", -1500, ""),
        ("DB7.10.0", "string[254]", "PUMP-7", ""),
    ]
    assert page.total == 144


@pytest.mark.parametrize("view", VIEWS)
def test_each_tag_reads_the_value_that_was_shown(tmp_path, view):
    plc = MemoryPlc({7: BLOCK})
    page = browse(tmp_path, plc, lambda browser: read_page(browser, limit=200, parameters={"view": view}))
    shown = {f"t{number}": cell for number, cell in enumerate(cells(page)) if cell.value != "1990-01-01"}
    types = {cell.keys["type"].partition("[")[0] for cell in shown.values()}
    assert (types, plc.writes) == ({name.lower() for name, _ in VIEWS[view].types}, 0)

    async def scenario(site):
        assert [site.tag(name) for name in shown] == [(cell.value, "good") for cell in shown.values()]

    simulate(tmp_path, plc, {name: cell.keys for name, cell in shown.items()}, scenario)


def test_faults_are_explained_and_the_page_recovers(tmp_path):
    plc = MemoryPlc({7: BLOCK})

    async def scenario(browser):
        assert "Optimized block access" in (await read_page(browser, parameters={"db": 8})).notice
        assert (await read_page(browser, parameters={"start": 300})).notice == "DB7 has only 287 bytes."
        plc.errors[4] = [0x8104]
        assert "PUT/GET" in (await read_page(browser)).notice
        plc.is_mute = True
        with pytest.raises(LinkError, match="no response"):
            await read_page(browser)
        plc.is_mute, plc.mode = False, STOP
        page = await read_page(browser)
        assert (page.notice, cells(page)[0].quality) == ("The CPU is in STOP.", q.UNCERTAIN | q.STALE)

    browse(tmp_path, plc, scenario)


def test_leaving_the_page_during_a_request_keeps_the_running_link(tmp_path):
    plc, drafted = MemoryPlc({7: BLOCK}), site_of(tmp_path, LINK, {}, TAGS)

    async def scenario(site):
        async with browsing(drafted, live=site.driver, clock=site.clock) as browser:
            with pytest.raises(TimeoutError):
                async with asyncio.timeout(0.0035):
                    await read_page(browser)
            await asyncio.sleep(5)
            assert (await read_page(browser)).total == 144
        assert (plc.connections, site.tag("heat")) == (1, (21.46, "good"))

    simulate(tmp_path, plc, TAGS, scenario)
