"""The simulated controller with our driver, with nodes7 and with `gateway probe s7`."""

import asyncio
import json
import struct

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st

from bench.fieldbus.s7 import PDU_SIZES, compare, layouts, run_nodes7
from drivers.s7.data_types import CODES
from drivers.s7.tools.commands import probe
from drivers.s7.tools.controller import COUNTERS, DATA_BLOCK, FLAGS, TIMERS, Controller, Session
from drivers.s7.tools.simulate import SimulatedController
from gateway.cli.importing import import_file, importers
from gateway.config.load import load
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.s7.s7_site import parts_of, running
from tests.drivers.s7.tools.tia_exports import SOURCE
from tests.support.peers import require

# As nodes7 0.3.18 sends them: connect, set up, and read DB1.DBW0
CONNECT = bytes.fromhex("0300001611e00000000200c0010ac1020100c2020102")
SETUP = bytes.fromhex("0300001902f08032010000000000080000f0000008000803c0")
READ = bytes.fromhex("0300001f02f080320100000002000e00000401120a10020002000184000000")


def controller(**options):
    cpu = Controller(**options)
    cpu.memory[DATA_BLOCK, 1] = bytearray(
        struct.pack(">hfB1x2B8s", -2, 1.5, 0b101, 8, 3, b"abc") + bytes(600)
    )
    cpu.memory[FLAGS, 0] = bytearray(b"\1\2\3\4")
    cpu.memory[TIMERS, 0], cpu.memory[COUNTERS, 0] = bytearray(b"\x01\x23"), bytearray(b"\x04\x56")
    return cpu


def test_requests_may_arrive_in_any_pieces():
    data, session = CONNECT + SETUP + READ, Session(controller(), pdu_bytes=240)
    whole = Session(controller(), pdu_bytes=240).receive(data)
    assert whole.endswith(bytes.fromhex("0401 ff040010 fffe"))
    assert b"".join(session.receive(bytes([byte])) for byte in data) == whole


@pytest.mark.parametrize(("count", "ending"), [(222, bytes(8)), (223, b"\x85\x00")])
def test_a_response_never_exceeds_the_pdu(count, ending):
    request = READ[:23] + count.to_bytes(2) + READ[25:]
    assert Session(controller(), pdu_bytes=240).receive(CONNECT + SETUP + request).endswith(ending)


@settings(max_examples=200)
@given(st.integers(0, 77), st.binary(min_size=1, max_size=4))
def test_damaged_requests_never_raise_or_resize_memory(start, junk):
    data, cpu = CONNECT + SETUP + READ, controller()
    Session(cpu, pdu_bytes=240).receive(data[:start] + junk + data[start + len(junk) :])
    assert cpu.memory == controller().memory


def test_the_driver_reads_every_simulated_type(tmp_path):
    types = [name for name in CODES if name not in {"timer", "counter"}]
    types += [
        "Array[0..9] of Bool",
        "Array[1..2, 1..3] of Real",
        "Array[0..2] of String[5]",
        "Array[0..499] of Int",
    ]
    tags = {f"t{db}": {"at": f"DB{db}.0.0", "type": kind} for db, kind in enumerate(types, 1)}
    tags |= {"timer": {"at": "T3"}, "counter": {"at": "C7"}, "input": {"at": "PIW256", "type": "Int"}}
    tags |= {
        "level": {"at": "MW0", "type": "Int", "scale": 0.01, "unit": "°C"},
        "bit": {"at": "MW2", "bit": 9},
    }
    port = free_port()
    parts = parts_of(tmp_path, tags, port)
    cpu = SimulatedController(parts, pdu_bytes=240)

    async def main():
        async with cpu.listening("127.0.0.1", port), running(parts) as site:
            for second in (0, 1234):
                values = cpu.move(second)
                assert len(values) == len(tags)
                values["mixer/level"] = round(values["mixer/level"] * 100)  # the driver gives the raw value
                await site.shows(**{name.removeprefix("mixer/"): value for name, value in values.items()})

    asyncio.run(main())


@pytest.mark.parametrize("host", [None, "127.0.0.1:1102"])
def test_the_import_command_writes_a_valid_configuration(tmp_path, capsys, host):
    (tmp_path / "Mixer.db").write_text(SOURCE, encoding="utf-8")
    assert import_file(importers()["tia"], tmp_path / "Mixer.db", tmp_path, {"db": "10", "host": host}) == 0
    assert capsys.readouterr().err.endswith("20 tags, 1 remark\n")
    if host:
        assert len(load(tmp_path, kinds()).devices["Mixer"].tags) == 20
    else:
        assert "DB10.DBD20" in (tmp_path / "maps/Mixer.yaml").read_text(encoding="utf-8")


def run_probe(cpu, *arguments):
    async def main():
        async with cpu.listening("127.0.0.1", 0) as port:
            words = [f"127.0.0.1:{port}", "--timeout", "60s", *arguments]
            return await asyncio.to_thread(CliRunner().invoke, probe, words)

    return asyncio.run(main())


def test_probe_identifies_the_cpu():
    cpu = controller(tsap=0x0200)
    cpu.is_stopped = True
    found = json.loads(run_probe(cpu, "--remote-tsap", "02.00", "--json").stdout)
    assert found == {
        "kind": "controller",
        "order_number": "SIMULATED S7 CPU",
        "mode": "STOP",
        "pdu_bytes": 480,
    }
    assert "rack 0 and slot 1" in str(run_probe(cpu).exception)


def test_probe_reads_in_each_likely_type():
    result = run_probe(controller(), "read", "DB1.DBW0", "DB1,REAL2", "T0", "DB2.DBB0", "--json")
    *good, missing = map(json.loads, result.stdout.splitlines())
    assert [(row["type"], row["value"]) for row in good] == [
        ("word", 65534),
        ("int", -2),
        ("real", 1.5),
        ("timer", 1230),
    ]
    assert "DB2 is missing, too short or optimized" in missing["problem"]
    assert result.exit_code == 1


def test_probe_writes_only_what_is_confirmed_and_fits():
    cpu = controller()
    assert "pass --yes" in run_probe(cpu, "write", "DB1.DBX6.1", "true").output
    assert "cannot hold" in run_probe(cpu, "write", "DB1.DBW0", "40000", "--type", "Int", "--yes").output
    refused = run_probe(cpu, "write", "DB1.8.0", "text", "--type", "String[20]", "--yes")
    assert "found String[8], expected String[20]; nothing was written" in str(refused.exception)
    assert cpu.memory == controller().memory
    assert run_probe(cpu, "write", "DB1.DBX6.1", "true", "--yes").stdout.endswith("true\n")
    assert cpu.memory[DATA_BLOCK, 1][6] == 0b111


@pytest.mark.interop
def test_nodes7_reads_and_writes_the_simulator():
    require("nodes7")
    cpu = controller(pdu_bytes=240, tsap=0x0200)
    written = {
        "DB1,X6.1": True,
        "DB1,DINT20": -70_000,
        "MB1": 9,
        "DB1,S8.8": "hello",
        "DB1,INT100.200": [*range(200)],
    }
    # nodes7 multiplies the number of a timer or counter by 8, unlike Snap7, so only number 0 is comparable
    others = {
        "DB1,INT0": -2,
        "DB1,REAL2": 1.5,
        "DB1,B6": 0b111,
        "T0": 0x123,
        "C0": 0x456,
        "DB9,INT0": "BAD 255",
    }

    async def main():
        async with cpu.listening("127.0.0.1", 0) as port:
            connection = {"port": port, "localTSAP": 0x0100, "remoteTSAP": 0x0200}
            return await run_nodes7(connection, [*written, *others], written)

    assert asyncio.run(main()) == {"values": written | others}
    assert cpu.memory[FLAGS, 0] == b"\1\x09\3\4"


@pytest.mark.diagonal
@pytest.mark.interop
@pytest.mark.parametrize("pdu_bytes", PDU_SIZES)
@pytest.mark.parametrize("name", layouts())
def test_no_more_requests_than_nodes7(tmp_path, name, pdu_bytes):
    require("nodes7")
    own, other, wrong = asyncio.run(compare(tmp_path, layouts()[name], pdu_bytes))
    assert own <= other
    assert not wrong


def test_probe_and_simulator_handle_a_character_array_as_text(tmp_path):
    cpu = SimulatedController(parts_of(tmp_path, {"code": {"at": "DB1,CHAR0.12"}}))
    assert cpu.move(0)["mixer/code"].startswith("SIM")
    written = run_probe(cpu, "write", "DB1.0.0", "4711", "--type", "Array[1..12] of Char", "--text", "--yes")
    assert written.stdout.endswith('"4711"\n')
    assert cpu.memory[DATA_BLOCK, 1] == b"4711" + bytes(8)
