"""The Logix client against cpppo, cm-ethernetip and Wireshark. Each peer runs in its own process."""

import asyncio
import contextlib
import socket
import struct
import subprocess
from pathlib import Path

import pytest

from drivers.logix.client import connect
from drivers.logix.tools.controller import Controller
from drivers.logix.wire.paths import parse_route
from drivers.logix.writing import write, write_together
from gateway.features.demo.ports import free_port
from tests.drivers.logix.logix_rig import Cable, connected, link_of, reader, variable
from tests.support.peers import require
from tests.support.virtual_time import run
from tests.system.waiting import until

pytestmark = pytest.mark.interop


@contextlib.contextmanager
def serving(command, port, folder):
    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(command, cwd=folder) as process:
        try:
            until(listens, "the peer listens")
            yield link_of(host=f"127.0.0.1:{port}", timeout="60s")
        finally:
            process.kill()


async def exercise(client):
    values = {"Level REAL": 21.7, "Word INT": -2, "Run BOOL": True, "Big DINT[2000]": list(range(-5, 1995))}
    for text, value in values.items():
        await write(client, variable(text), value)
    shared = {"Level REAL": 3.5, "Big[3] DINT": 77, "Big[1999] DINT": -9}
    writes = [(variable(text), value) for text, value in shared.items()]
    assert await write_together(client, writes, lambda: None) == [None] * 3
    values["Level REAL"], values["Big DINT[2000]"][3], values["Big DINT[2000]"][1999] = shared.values()
    values |= {"Word.0": False, "Word.15": True} | {f"Big[{n}] DINT": n - 5 for n in range(0, 2000, 7)}
    read = reader(client, [*values, "Level DINT"])
    for _ in range(2):
        *found, wrong = await read()
        assert found == list(values.values())
        assert "found REAL, expected DINT" in wrong
    assert client.has_multiple


def test_cm_ethernetip(tmp_path):
    async def main(link):
        async with connect(link) as client:
            await exercise(client)
            await write(client, variable("Word.0"), True)
            await write(client, variable("Word.15"), False)
            word, missing = await reader(client, ["Word INT", "Gone INT"])()
            assert (word, missing.partition(":")[0]) == (32767, "bad/no-such-address")

    port, script = free_port(), Path(__file__).with_name("ethernetip_server.py")
    with serving([require("cm-ethernetip"), script, str(port)], port, tmp_path) as link:
        asyncio.run(main(link))


def test_cpppo(tmp_path):
    async def main(link):
        async with connect(link) as client:
            await exercise(client)
            await write(client, variable("Flags[37] BOOL"), True)
            await write(client, variable("Text STRING"), "abc")
            texts = ["Flags[37] BOOL", "Flags[1] BOOL", "Text STRING"]
            assert await reader(client, texts)() == [True, False, "abc"]

    port = free_port()
    tags = ["Level=REAL", "Word=INT", "Run=BOOL", "Big=DINT[2000]", "Flags=BOOL[64]", "Text=SSTRING"]
    command = [
        require("cpppo"),
        "-m",
        "cpppo.server.enip",
        "--no-udp",
        "--address",
        f"127.0.0.1:{port}",
        *tags,
    ]
    with serving(command, port, tmp_path) as link:
        asyncio.run(main(link))


def test_tshark_dissects_our_frames(tmp_path):
    path = "1,2,2,127.0.0.1,1,0"
    plc = Controller(
        {"Level": "REAL", "Word": "INT", "Run": "BOOL", "Big": "DINT[2000]", "Program:Main.Dwell": "TIMER"}
    )
    plc.route, plc.connection_size_max = parse_route(path), 504
    cable = Cable(plc)

    async def main():
        async with connected(cable, path=path) as client:
            await exercise(client)
            await write(client, variable("Word.3"), True)
            await reader(client, ["Program:Main.Dwell TIMER"])()

    run(main())
    capture, sequences = struct.pack("<IHH8xII", 0xA1B2C3D4, 2, 4, 65_535, 101), [1, 1]
    for side, data in ((side, data) for pair in cable.frames for side, data in enumerate(pair) if data):
        ports = (44818, 50_000) if side else (50_000, 44818)
        packet = struct.pack(">BxH4xBB2x8s", 0x45, 40 + len(data), 64, 6, bytes([127, 0, 0, 1] * 2))
        packet += struct.pack(">HHI4xBBH4x", *ports, sequences[side], 0x50, 8, 65_535) + data
        capture += struct.pack("<8xII", len(packet), len(packet)) + packet
        sequences[side] += len(data)
    (tmp_path / "logix.pcap").write_bytes(capture)
    command = [require("tshark"), "-n", "-O", "enip,cip,cipcm", "-r", tmp_path / "logix.pcap"]
    text = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert "Malformed" not in text
    assert "Expert Info (Error" not in text
    for expected in (
        "Large Forward Open",
        "Forward Close",
        "Multiple Service Packet",
        "ANSI Symbol: Program:Main",
    ):
        assert expected in text
    assert "Link Address: 127.0.0.1" in text
