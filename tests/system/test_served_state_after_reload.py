"""After a reload that changes only `expose`, a control centre gets the changed points, and no others."""

import asyncio
import json
from contextlib import closing, suppress

import pytest

from drivers.iec61850.tools.relay import SimulatedRelay
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import Network
from tests.simulation.gateway.peers.iec104 import Link, decode_floats
from tests.support.virtual_time import run

pytestmark = pytest.mark.simulation

VALUES = {"a": 10.0, "b": 20.0, "c": 30.0}
SERVED = {"a": {"at": 1}, "b": {"at": 2}}
STARTDT_ACT, FLOATS = 7, (13, 36)


def configuration(served, device):
    tags = {tag: {"at": f"LD0/GGIO1.{tag}.mag.f", "type": "float"} for tag in VALUES}
    points = {f"q1/{tag}": {"type": "float", **keys} for tag, keys in served.items()}
    links = {
        "q1": {"driver": "iec61850", "host": "127.0.0.1:10201"},
        "iec": {"driver": "iec104", "role": "server", "listen": "127.0.0.1:2404"},
    }
    devices = {"q1": {"link": "q1", "ied": "Q", "tags": tags, **device}}
    expose = [{"link": "iec", "common_address": 1, "points": points}]
    site = {"version": 1, "gateway": {"name": "gw"}, "links": links, "devices": devices, "expose": expose}
    return json.dumps(site, indent=1)


async def events_of_a_connection():
    """Return the address, value and flags of each event within 15 s. Never interrogate."""
    events = []
    reader, writer = await asyncio.open_connection("127.0.0.1", 2404)
    with closing(writer), suppress(TimeoutError):
        link = Link(writer)
        link.control(STARTDT_ACT)
        async with asyncio.timeout(15):
            while True:
                _, asdu = await link.read(reader)
                if asdu and asdu[0] in FLOATS:
                    events += [event[:3] for event in decode_floats(asdu)]
    return sorted(events)


@pytest.mark.parametrize(
    "device", [{"reports": ["LD0/LLN0.rcb"], "instance": 1}, {}], ids=["reported", "polled"]
)
@pytest.mark.parametrize(
    ("served", "events"),
    [
        ({"a": {"at": 2}, "b": {"at": 1}}, [(1, 20, 0), (2, 10, 0)]),
        (SERVED | {"a": {"at": 7}}, [(7, 10, 0)]),
        (SERVED | {"a": {"at": 1, "scale": 10}}, [(1, 1, 0)]),
        (SERVED | {"c": {"at": 3}}, [(3, 30, 0)]),
        ({"a": {"at": 1}}, []),
    ],
    ids=["swapped", "moved", "scaled", "added", "removed"],
)
def test_centre_gets_the_state_of_each_changed_point(tmp_path, device, served, events):
    async def main():
        machine = Machine(1, tmp_path, network=Network("bay"), name=1)
        relay = SimulatedRelay(machine.clock)
        members = []
        for tag, value in VALUES.items():
            members.append(relay.add(at := f"QLD0/GGIO1.{tag}.mag.f", "float"))
            relay.set(at, value)
        relay.add_block("QLD0/LLN0.rcb01", members)
        await asyncio.start_server(relay.serve, port=10201)
        machine.configure(configuration(SERVED, device))
        await machine.start()
        try:
            await asyncio.sleep(5)
            assert await events_of_a_connection() == [(1, 10, 0), (2, 20, 0)]
            machine.configure(configuration(served, device))
            assert not await machine.reload()
            await asyncio.sleep(1)
            assert await events_of_a_connection() == events
        finally:
            await machine.kill()

    run(main())
