"""The simulator, against third-party clients and with configurations."""

import asyncio
import json
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.bacnet.tools.simulate import SimulatedBuilding
from drivers.bacnet.tools.simulated_network import SimulatedNetwork
from drivers.bacnet.wire.apdu import Apdu, Pdu
from drivers.bacnet.wire.frames import encode_frame
from gateway.aio.clock import SystemClock
from gateway.core.contracts.browse import Candidate
from gateway.core.errors import ConfigError
from gateway.features.demo.ports import free_port
from tests.drivers import browse_rig
from tests.drivers.bacnet.tools.tools_rig import air_handler, served
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

LINK = {"driver": "bacnet", "listen": "127.0.0.1:0"}


def seen_by(client, *, window):
    device = air_handler(rooms=1500)
    device.window = window
    command = [require("bacpypes3"), str(Path(__file__).with_name("client_peer.py")), client]
    with served(device, air_handler(2002, network=5, mac=b"\x0c")) as address:
        done = subprocess.run(
            [*command, address], capture_output=True, text=True, check=False, timeout=scaled_timeout(30)
        )
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.interop
def test_bacpypes3_uses_the_simulator():
    assert seen_by("bacpypes3", window=4) == {
        "instance": 1001,
        "objects": 1507,
        "description": "Kühler, Austritt",
        "states": ["Off", "Auto", "Boost"],
        "fault": ["fault", "open-loop", "segmented-transmit"],
        "error": "unknown-object",
        "notified": [21.0, 25.0, 21.0],
        "routed": "AHU 1",
    }


@pytest.mark.interop
def test_rusty_bacnet_uses_the_simulator():
    # it does not acknowledge the first segment of a larger window
    assert seen_by("rusty", window=1) == {"objects": 1507, "values": [25.0, 25.0, 19.0]}


@given(st.sampled_from([5, 12, 14, 15, 99]), st.binary(max_size=30), st.booleans())
def test_every_confirmed_request_gets_a_response(service, data, names_an_object):
    network, sent = SimulatedNetwork([air_handler()]), []
    network.send = lambda datagram, _peer: sent.append(datagram)
    data = bytes.fromhex("0c00800003") * names_an_object + data
    network.receive(encode_frame(Apdu(Pdu.CONFIRMED, service, 7, data).encode()), ("127.0.0.1", 1))
    assert sent[0][7] == 7  # the invoke ID


@pytest.mark.parametrize("found_by", ["address", "broadcast", "bbmd"])
def test_the_driver_reads_a_simulated_configuration(tmp_path, found_by):
    port, link, device = free_port(), dict(LINK), {"instance": 7}
    host = "127.255.255.255" if found_by == "broadcast" else "127.0.0.1"
    (device if found_by == "address" else link)[found_by] = f"{host}:{port}"
    tags = {
        "limit": {"at": "AI:1/high-limit"},
        "supply": {"at": "AI:1", "unit": "°C"},
        "fan": {"at": "BV:1", "cov": True},
        "mode": {"at": "MSV:1"},
        "count": {"at": "integer-value:1"},
        "text": {"at": "characterstring-value:1"},
        "held": {"at": "AV:1", "override": 8},
        "setpoint": {"at": "AV:1", "write": {}, "range": [18, 24]},
    }

    async def scenario():
        building = SimulatedBuilding(browse_rig.site_of(tmp_path, link, device, tags), SystemClock())
        with building.listening():
            shown = building.move(33)
            candidates = [Candidate(name=name, keys=keys) for name, keys in tags.items()]
            return shown, dict(
                zip(tags, await browse_rig.read_as_tags(tmp_path, link, device, candidates), strict=True)
            )

    shown, read = asyncio.run(scenario())
    assert shown == {f"dev/{name}": read[name] for name in tags.keys() - {"limit", "held"}}
    assert (read["setpoint"], read["held"]) == (21, False)


def test_a_device_on_another_machine_is_not_simulated(tmp_path):
    site = browse_rig.site_of(tmp_path, LINK, {"instance": 7}, {"a": {"at": "AI:1"}})
    with pytest.raises(ConfigError, match=r"dev: found no address.*127\.0\.0\.1:47809"):
        SimulatedBuilding(site, SystemClock())
