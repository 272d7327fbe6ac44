"""The driver against virtual-plc, and plc-comm-slmp and pymcprotocol as clients of the simulator."""

import asyncio
import json
import subprocess
import time
from contextlib import AsyncExitStack, closing
from pathlib import Path

import pytest

from driver_conformance import listen
from drivers.slmp.tools.controller import Controller
from drivers.slmp.wire.devices import DEVICES
from gateway.aio.clock import SystemClock
from tests.drivers.slmp.slmp_rig import plan_of, running, tag_keys, variable
from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import free_port, require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import Background

pytestmark = pytest.mark.interop
THEIR_NAMES = {"STS": "SS", "STC": "SC", "STN": "SN"}
THEIR_DEVICES = [device for name, device in DEVICES.items() if name not in {"S", "Z", "RD"}]
WRITES = [  # tag, value, and the points in the controller
    ("D10 DINT", -2, "D 10", [0xFFFE, 0xFFFF]),
    ("D12 REAL", 1.5, "D 12", [0, 0x3FC0]),
    ("D14 STRING(3)", "ABC", "D 14", [0x4241, 0x43, 0]),
    ("D17.A", True, "D 17", [0x400]),
    ("D100 WORD[960]", [*range(960)], "D 100", [*range(960), 0]),
    ("Y3F", True, "Y 62", [0, 1, 0]),
    ("M101 BOOL[3]", [True, False, True], "M 100", [0, 1, 0, 1, 0]),
    ("K1M110 INT", 11, "M 109", [0, 1, 1, 0, 1, 0]),
]


@pytest.mark.parametrize(("series", "profile"), [("q", "Q"), ("l", "L"), ("iq-r", "iQ-R")])
def test_virtual_plc(tmp_path, series, profile):
    script, port = str(Path(__file__).with_name("virtual_plc_server.py")), free_port()
    tags = {f"w{n}": tag_keys(text) | {"write": {}} for n, (text, *_) in enumerate(WRITES)}
    expected = {f"w{n}": value for n, (_, value, *_) in enumerate(WRITES)} | {"gone": "bad/no-such-address"}

    async def main(plc):
        plan = plan_of(tmp_path, tags, series=series, host=f"127.0.0.1:{port}", bit_write="rmw")
        async with running(plan, clock=SystemClock()) as site:

            async def until(condition):
                give_up = time.monotonic() + scaled_timeout(10)
                while not condition():
                    assert time.monotonic() < give_up, site.values()
                    site.driver.read_now()
                    await asyncio.sleep(0.05)

            await until(lambda: site.report().is_up)
            for number, (_, value, start, points) in enumerate(WRITES):
                assert await site.write(f"w{number}", value) == "sent"
                assert plc.send_request(f"get {start} {len(points)}") == points
            await until(lambda: site.values() == expected)

    with line_peer(LinePeer, [require("virtual-plc"), script, str(port), profile]) as plc:
        for head, device in enumerate(THEIR_DEVICES, 2000):
            is_word = device.point_bits > 1
            plc.send_request(
                f"set {THEIR_NAMES.get(device.name, device.name)} {head} {head if is_word else 1}"
            )
            number = f"{head:X}" if device.is_hexadecimal else head
            tags[f"in{device.name}"] = f"{device.name}{number} {'INT' if is_word else 'BOOL'}"
            expected[f"in{device.name}"] = head if is_word else True
        tags["gone"] = "D8000 INT"
        asyncio.run(main(plc))


CLIENTS = {
    "pymcprotocol": """
import json, sys, pymcprotocol
plc = pymcprotocol.Type3E({"q": "Q", "iq-r": "iQ-R"}[sys.argv[2]])
plc.soc_timeout = 60
plc.connect("127.0.0.1", int(sys.argv[1]))
plc.batchwrite_wordunits("W1A", [-5])
plc.batchwrite_bitunits("M3", [1, 0, 1])
count, load = (plc.batchread_wordunits(at, 2) for at in ("D10", "D12"))
assert load == [0, 0x3FC0], load
print(json.dumps([count[1] << 16 | count[0] & 0xFFFF, 1.5, bool(plc.batchread_bitunits("X17", 1)[0])]))
""",
    "plc-comm-slmp": """
import json, sys, slmp
from slmp.utils import read_typed_sync as read, write_bits_single_request_sync, write_typed_sync
target = slmp.SlmpTarget(network=0, station=0xFF, module_io=0x03FF, multidrop=0)
profile = {"q": "melsec:qnu", "iq-f": "melsec:iq-f"}[sys.argv[2]]
options = {"transport": "tcp", "default_target": target, "plc_profile": profile, "timeout": 60}
with slmp.SlmpClient("127.0.0.1", int(sys.argv[1]), **options) as plc:
    write_typed_sync(plc, "W1A", "S", -5)
    write_bits_single_request_sync(plc, "M3", [True, False, True])
    print(json.dumps([read(plc, "D10", "L"), read(plc, "D12", "F"), read(plc, "X17", "BIT")]))
""",
}


@pytest.mark.parametrize(
    ("client", "series"),
    [("pymcprotocol", "q"), ("pymcprotocol", "iq-r"), ("plc-comm-slmp", "q"), ("plc-comm-slmp", "iq-f")],
)
def test_other_clients_read_and_write_the_simulator(client, series):
    python, controller, values = require(client), Controller(series), [-70_000, 1.5, True]
    for target, value in zip(map(variable, ("D10 DINT", "D12 REAL", "X17")), values, strict=True):
        controller.set(target, target.encode(value))
    with closing(Background()) as background:
        port = background.call(listen(stack := AsyncExitStack(), controller.serve))
        command = [python, "-c", CLIENTS[client], str(port), series]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        background.call(stack.aclose())
    assert (done.stderr, json.loads(done.stdout or "null")) == ("", values)
    assert controller.memory[DEVICES["W"]][52:54] == b"\xfb\xff"
    assert controller.memory[DEVICES["M"]][0] == 0b10_1000
