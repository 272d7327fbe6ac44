"""Whole gateways: no event replaces one that a crashed run or the partner of a pair has written."""

import asyncio
import json
import re
from contextlib import closing, suppress

import pytest

from tests.features.redundancy.rig import PairRig
from tests.simulation.gateway.small_site import LineDevice, SmallSite
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

TAGS = {name: {"at": name, "type": "int"} for name in "ab"}
SITE = {
    "links": {"line": {"driver": "text", "host": "127.0.0.1:4001"}},
    "devices": {"scanner": {"link": "line", "stale_after": "never", "time": "at", "tags": TAGS}},
    "uplinks": {"db": {"kind": "influx", "url": "http://127.0.0.1:8086", "database": "p"}},
    "publish": [{"uplink": "db"}],
}
EVENT = re.compile(rb'\b([ab])=(\d+)i(.*)ts="device" (\d+)')  # a current state has the gateway's time


class Database:
    """Keeps one value for each tag and time."""

    def __init__(self):
        self.points, self.is_confirming = {}, True

    async def serve(self, reader, writer):
        with closing(writer), suppress(EOFError, OSError):
            while True:
                length = re.search(rb"(?i)content-length: (\d+)", await reader.readuntil(b"\r\n\r\n"))
                body = await reader.readexactly(int(length[1]) if length else 0)
                for tag, value, rest, time_ns in EVENT.findall(body):
                    self.points[tag, int(time_ns)] = int(value), b"possible-repeat" in rest
                status = b"204 No Content" if self.is_confirming or not body else b"504 Gateway Timeout"
                writer.write(b"HTTP/1.1 %b\r\nContent-Length: 0\r\n\r\n" % status)

    def values(self, *, is_marked=False):
        return sorted(value for value, has_mark in self.points.values() if has_mark == is_marked)


class Scanner(LineDevice):
    """Sends to each gateway that is connected."""

    def __init__(self):
        self.writers = []

    async def serve(self, reader, writer):
        self.writers.append(writer)
        await super().serve(reader, writer)
        self.writers.remove(writer)

    async def event(self, time_s, wait_s=1, **values):
        for writer in self.writers:
            writer.write(json.dumps({"at": time_s, **values}).encode() + b"\r\n")
        await asyncio.sleep(wait_s)


def now_s(machine):
    return machine.clock.wall_ns() // 10**9


async def change_uplink(site):
    file = site.machine.config / "gateway.yaml"
    site.machine.configure(file.read_text().replace('"database"', '"timeout": "9s", "database"'))
    await site.machine.reload()
    await asyncio.sleep(4)


@pytest.mark.parametrize(
    "then", [lambda site: site.restart("stop"), change_uplink], ids=["restart", "change"]
)
def test_a_crash_is_remembered_for_a_tag_that_has_had_no_event_since(tmp_path, then):
    async def story():
        scanner, database = Scanner(), Database()
        async with SmallSite(tmp_path, SITE).running({4001: scanner.serve, 8086: database.serve}) as site:
            time_s = now_s(site.machine)
            await scanner.event(time_s - 1, a=1)
            await scanner.event(time_s, a=2)
            await scanner.event(time_s, b=3, wait_s=70)
            await site.restart("kill")
            await scanner.event(time_s - 1, a=4, wait_s=3)
            await then(site)
            await scanner.event(time_s, a=5)
            await scanner.event(time_s, b=6)
            await scanner.event(last_s := now_s(site.machine), a=7, wait_s=3)
        assert (database.values(), database.values(is_marked=True)) == ([1, 2, 3, 4, 5, 6, 7], [])
        assert database.points[b"a", last_s * 10**9] == (7, False)

    run(story())


def test_an_unconfirmed_event_is_not_stored_twice_without_a_mark_after_a_change(tmp_path):
    async def story():
        scanner, database = Scanner(), Database()
        database.is_confirming = False
        async with SmallSite(tmp_path, SITE).running({4001: scanner.serve, 8086: database.serve}) as site:
            await site.machine.kill()
            await site.machine.start()
            await asyncio.sleep(4)
            await scanner.event(now_s(site.machine), a=1, wait_s=3)
            await change_uplink(site)
            database.is_confirming = True
            await asyncio.sleep(70)
        assert database.values() == [1]

    run(story())


def test_a_crash_replaces_no_event_of_a_device_whose_clock_is_ahead(tmp_path):
    async def story():
        scanner, database = Scanner(), Database()
        async with SmallSite(tmp_path, SITE).running({4001: scanner.serve, 8086: database.serve}) as site:
            time_s = now_s(site.machine) + 3600
            await scanner.event(time_s, a=1, wait_s=70)
            await site.restart("kill")
            await scanner.event(time_s - 5, a=2)
            await scanner.event(time_s, a=3, wait_s=5)
            await scanner.event(last_s := now_s(site.machine) + 3600, a=4, wait_s=3)
        assert database.values() == [1, 2, 3, 4]
        assert database.points[b"a", last_s * 10**9] == (4, False)

    run(story())


def test_the_gateways_of_a_pair_replace_no_event_of_each_other(tmp_path):
    async def story():
        scanner, database, rig = Scanner(), Database(), PairRig(tmp_path, SITE, has_peers=False)
        await asyncio.start_server(scanner.serve, port=4001)
        await asyncio.start_server(database.serve, port=8086)
        async with rig:
            await asyncio.sleep(10)
            time_s = now_s(rig[1])
            await scanner.event(time_s - 1, a=1)
            await scanner.event(time_s + 1, a=2, wait_s=5)
            await rig.switch()
            await asyncio.sleep(5)
            await scanner.event(time_s - 1, a=3)
            await scanner.event(time_s + 1, a=4, wait_s=5)
            await rig[2].kill()
            await rig.until_active(1)
            await asyncio.sleep(5)
            await scanner.event(time_s - 1, a=5)
            await scanner.event(time_s + 1, a=6)
            await scanner.event(last_s := now_s(rig[1]), a=7, wait_s=3)
        assert {value for value, _ in database.points.values()} == {1, 2, 3, 4, 5, 6, 7}
        assert database.values() == [2, 7]  # so soon after a takeover, the partner may have had the others
        assert database.points[b"a", last_s * 10**9] == (7, False)

    run(story())


def test_an_event_that_arrives_long_after_a_takeover_has_no_mark(tmp_path):
    async def story():
        scanner, database, rig = Scanner(), Database(), PairRig(tmp_path, SITE, has_peers=False)
        await asyncio.start_server(scanner.serve, port=4001)
        await asyncio.start_server(database.serve, port=8086)
        async with rig:
            await rig.switch()
            await asyncio.sleep(80)
            await scanner.event(now_s(rig[2]), a=1, wait_s=3)
        assert (database.values(), database.values(is_marked=True)) == ([1], [])

    run(story())
