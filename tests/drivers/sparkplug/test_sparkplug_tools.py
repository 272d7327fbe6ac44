"""`gateway probe sparkplug`, `gateway simulate sparkplug` and the browser."""

import asyncio
import contextlib

import pytest
from click.testing import CliRunner

from drivers.sparkplug.tools.commands import probe, simulate
from drivers.sparkplug.tools.probe import show_messages
from drivers.sparkplug.tools.simulate import _simulate
from gateway.aio.clock import SystemClock
from gateway.kit.sparkplug.wire.topics import Address
from tests.drivers.browse_rig import browsing, page_when, read_as_tags, site_of
from tests.support.peers import free_port

DEVICE = {"group": "north", "node": "edge", "device": "pump"}
TAGS = {  # writable tags keep their simulated values
    "speed": {"at": "Motor/Speed", "write": {}},
    "on": {"at": "On", "type": "bool", "write": {}},
    "name": {"at": "Name", "type": "string"},
}


@contextlib.asynccontextmanager
async def simulated(folder):
    link = {"driver": "sparkplug", "url": f"mqtt://127.0.0.1:{free_port()}", "rebirth_interval": "1s"}
    site, is_publishing = site_of(folder, link, DEVICE, TAGS), asyncio.Event()
    task = asyncio.create_task(_simulate(site, SystemClock(), 1, lambda *_: is_publishing.set(), print))
    try:
        await is_publishing.wait()
        yield link, site
    finally:
        task.cancel()
        await asyncio.wait([task])


def test_the_browser_offers_tags_that_read_the_values_it_shows(tmp_path):
    async def main():
        async with simulated(tmp_path) as (link, site), browsing(site) as browser:
            page = await page_when(browser, lambda page: page.total)
            candidates = [node.candidates[0] for node in page.nodes]
            assert [(one.name, one.configured, one.quality) for one in candidates] == [
                ("Motor.Speed", "speed", 0),
                ("On", "on", 0),
                ("Name", "name", 0),
            ]
            assert await read_as_tags(tmp_path, link, DEVICE, candidates) == [one.value for one in candidates]

    asyncio.run(main())


def test_the_probe_requests_and_prints_a_birth(tmp_path, capsys):
    async def main():
        async with simulated(tmp_path) as (_, site):
            output = ""
            while "DBIRTH" not in output:
                await show_messages(
                    site.links["line"].model, Address("north", "edge"), asks_rebirth=True, for_s=0.1
                )
                output = capsys.readouterr().out
            return [" ".join(line.split()) for line in output.splitlines()]

    lines = asyncio.run(main())
    assert {"spBv1.0/north/DBIRTH/edge/pump seq 1", 'Name String "simulated" good'} <= set(lines)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "expected either DIR LINK"),
        (["--rebirth"], "needs --node"),
        (["--node", "edge"], "expected GROUP/NODE"),
    ],
)
def test_the_probe_rejects_incomplete_arguments(arguments, message):
    assert message in CliRunner().invoke(probe, arguments).output


def test_the_simulator_refuses_a_broker_that_may_be_real(tmp_path):
    site_of(tmp_path, {"driver": "sparkplug", "url": "mqtt://127.0.0.1:1"}, DEVICE, TAGS)
    assert "expected a broker on this machine" in str(CliRunner().invoke(simulate, [str(tmp_path)]).exception)
