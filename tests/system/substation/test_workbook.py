"""From one workbook to a running gateway. c104 is the station and the control centre, asyncua a client."""

import asyncio
from contextlib import closing

import pytest

from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.tables.spreadsheet import workbook
from tests.kit.simulate.simulator import gateway as run_command
from tests.support.peers import LOOPBACK, require
from tests.support.timeouts import scaled_timeout
from tests.system.protocols.control_centre import ControlCentre, StationOf104
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]
STATION = 47  # of c104, at both ends
METERS = range(297)
TITLES = [
    "device", "tag", "# Text", "at", "type", "scale", "centre CA", "centre IOA", "centre TI", "centre scale",
    "ua type", "ua scale", "ua write", "device.link", "device.unit", "device.common_address", "link.driver",
    "link.host",
]  # fmt: skip


def signal_list(station_port, plant_port):
    """Return 300 signals, two with a command in a row of its own. 0.7.254 is 2046, and 0.8.1 is 2049."""
    rows = [
        ["bay", "level", "Pegel", 1011, "M_ME_NB_1", 0.01, STATION, "0.0.1", 11, 0.1, "int32", 0.01, "yes"],
        ["bay", "level", "Sollwert", 2049, "C_SE_NB_1", 0.01, STATION, "0.8.1", "C_SE_NB_1", 0.1],
        ["bay", "voltage", "U", 1013, "M_ME_NC_1", None, STATION, "0.0.2", "M_ME_NA_1", 7],
        ["bay", "breaker", "Q0", 1003, "M_DP_NA_1", None, STATION, "0.0.3", "M_DP_TB_1"],
        ["bay", "breaker", "Q0 Befehl", 2046, "C_DC_NA_1", None, STATION, "0.7.254", "C_DC_NA_1"],
        *(
            ["works", f"m{n}", "", f"hr:{100 + n}", "int16", 0.01, STATION, 10_000 + n, "M_ME_NB_1", 0.001]
            for n in METERS
        ),
    ]
    devices = {
        "bay": ["rtu", None, STATION, "iec104", f"{LOOPBACK}:{station_port}"],
        "works": ["plc", 1, None, "modbus", f"{LOOPBACK}:{plant_port}"],
    }
    return workbook("Signals", TITLES, [[*row, *[None] * (13 - len(row)), *devices[row[0]]] for row in rows])


async def read_and_write(port):
    from asyncua import Client, ua

    async with Client(f"opc.tcp://{LOOPBACK}:{port}/", timeout=scaled_timeout(4)) as client:
        node = client.get_node_from_string("ns=1;s=bay/level")
        value = await node.read_value()
        await node.write_value(347, ua.VariantType.Int32)
        return value


def test_the_clients_get_the_scales_and_commands_of_a_workbook(plant, make_gateway):
    require("c104")
    require("asyncua")
    server = {"role": "server", "listen": f"{LOOPBACK}:0"}
    links = {
        "centre": {"driver": "iec104", **server},
        "ua": {"driver": "opcua", **server, "security": "none", "anonymous": "operator"},
    }
    gateway = make_gateway(
        {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": f"{LOOPBACK}:0"}, "links": links}
    )
    (sheet := gateway.folder / "signals.xlsx").write_bytes(signal_list(port := free_port(), plant.port))
    options = ["--into", str(gateway.config_dir), "--state", str(gateway.state), "--octets", "high-first"]
    done = run_command("import", "signals", str(sheet), *options, "--yes", "--confirm-outputs", "bay/*")
    assert "300 tags and 301 points to add" in done.stdout, done.stdout + done.stderr
    for n in METERS:
        plant._write(1, 100 + n, n)

    with closing(StationOf104(port)) as station:
        station.send_command("good")
        until(lambda: {"good": True} in station.reports, "the station has good values")
        gateway.start()
        gateway.await_good()
        with closing(ControlCentre(gateway.server_port("centre"))) as centre:
            assert centre.order("unmute")
            expected = {1: -123, 2: 0.5} | {10_000 + n: 10 * n for n in METERS}

            def shown():  # c104 does not report a new object that follows another one in the same message
                assert centre.order("interrogation")
                last = {line["address"]: line for line in list(centre.reports) if "actual" in line}
                return last.keys() >= expected.keys() and last

            last = until(shown, "the centre has all values")
            assert {at: (last[at]["actual"], last[at]["quality"]) for at in expected} == {
                at: (value, 0) for at, value in expected.items()
            }
            assert centre.order("C_SE_NB_1")  # -99, which is -9.9
            assert centre.order("C_DC_NA_1")
        assert asyncio.run(read_and_write(gateway.server_port("ua"))) == -1234
        until(lambda: len(station.commands(2049)) == 2, "both set-points")
        assert [command["target"] for command in station.commands(2049)] == [-990, 347]
        assert [command["state"] for command in station.commands(2046)] == [2]
