"""The page "Find tags" lists the points of c104 (lib60870-C)."""

from __future__ import annotations

import asyncio

import pytest

from gateway.features.demo.ports import free_port
from tests.drivers.browse_rig import browsing, by_label, page_when, read_as_tags, running_driver, site_of
from tests.drivers.iec104.pump import c104
from tests.support.peers import require

pytestmark = pytest.mark.interop
STATION = {"common_address": 47}


def with_station(check):
    require("c104")

    async def run():
        port = free_port()
        async with c104("server", port) as peer:
            await check(peer, {"driver": "iec104", "host": f"127.0.0.1:{port}"})

    asyncio.run(run())


async def make_good(peer):
    peer.order("good")
    await peer.until(lambda: {"good": True} in peer.reports)


def test_points_of_an_interrogation_become_tags_with_the_same_values(tmp_path):
    async def check(peer, link):
        site = site_of(tmp_path, link, STATION, {"breaker": {"at": 1003, "type": "double"}})
        async with browsing(site) as browser:
            invalid = by_label(await page_when(browser, lambda page: not page.is_loading))
            # c104 sends bitstrings without their quality
            assert {point.value for point in invalid.values() if point.keys["type"] != "bitstring"} == {None}
        await make_good(peer)
        async with browsing(site) as browser:
            points = by_label(await page_when(browser, lambda page: "1015" in by_label(page)))
            assert [node.label for node in (await page_when(browser, bool, text="FLOAT")).nodes] == [
                "1013",
                "1036",
            ]
        assert (points["1013"].value, points["1013"].keys) == (3.5, {"at": 1013, "type": "float"})
        assert (points["1015"].value, points["1003"].configured) == (-77, "breaker")
        shown = [point for point in points.values() if point.keys["type"] != "counter"]
        assert await read_as_tags(tmp_path, link, STATION, shown) == [point.value for point in shown]

    with_station(check)


@pytest.mark.parametrize("running_address", [47, 48], ids=["running device", "device in the draft"])
def test_running_link_is_observed_and_keeps_its_events(tmp_path, running_address):
    async def check(peer, link):
        await make_good(peer)
        tags = {"power": {"at": 1013, "type": "float"}}
        running = site_of(tmp_path, link, {"common_address": running_address}, tags)
        async with running_driver(running) as (driver, sink):
            async with browsing(site_of(tmp_path, link, STATION), driver) as browser:
                await page_when(browser, lambda page: "1015" in by_label(page))
                peer.order("count 3")
                await page_when(browser, lambda page: by_label(page)["1013"].value == 2)
            assert (driver.report(0).connects, driver.observers) == (1, set())
            if running_address == 47:
                assert [value for value, _ in sink.history("power")] == [3.5, 0, 1, 2]

    with_station(check)


@pytest.mark.parametrize("events", ["keep", "discard"])
def test_own_connection_acknowledges_events_only_if_the_user_discards_them(tmp_path, events):
    async def check(peer, link):
        acknowledged, event_numbers, requests, count = [0], [], set(), 0

        async def relay(reader, writer, inspect):
            try:
                while True:
                    head = await reader.readexactly(2)
                    frame = await reader.readexactly(head[1])
                    inspect(frame)
                    writer.write(head + frame)
            except (asyncio.IncompleteReadError, ConnectionError):
                writer.close()

        def from_station(frame):
            nonlocal count
            if not frame[0] & 1:
                count += 1
                event_numbers.extend([count] if frame[6] & 0x3F == 3 else [])

        def from_gateway(frame):
            if not frame[0] & 1:
                requests.add((frame[4], frame[-1]))  # type and qualifier
            if frame[0] & 3 != 3:
                acknowledged.append(int.from_bytes(frame[2:4], "little") >> 1)

        closed = asyncio.Event()

        async def accept(reader, writer):
            station = await asyncio.open_connection(*link["host"].split(":"))
            await asyncio.gather(
                relay(reader, station[1], from_gateway), relay(station[0], writer, from_station)
            )
            closed.set()

        await make_good(peer)
        async with await asyncio.start_server(accept, "127.0.0.1", 0) as tap:
            tapped = {**link, "host": f"127.0.0.1:{tap.sockets[0].getsockname()[1]}"}
            query = {"parameters": {"events": events}}
            async with browsing(site_of(tmp_path, tapped, STATION)) as browser:
                await page_when(browser, lambda page: "1015" in by_label(page), **query)
                peer.order("count 3")
                await page_when(browser, lambda page: by_label(page)["1013"].value == 2, **query)
            await closed.wait()
        assert requests == {(100, 20), (101, 5)}  # interrogations only, and counters are not frozen
        assert len(event_numbers) == 3
        assert max(acknowledged) == (event_numbers[0] - 1 if events == "keep" else count)

    with_station(check)
