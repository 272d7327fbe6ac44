"""The remedies of the common limits in docs/reference/known-limits.md, on a running gateway.

The quality sheets name the tests of the other remedies.
"""

from __future__ import annotations

import json
import struct
import subprocess
import sys

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.features.records.record_rig import site
from tests.support.peers import mosquitto, require
from tests.support.postgres import postgres
from tests.support.timeouts import scaled_timeout
from tests.system.history_requests import query_history
from tests.system.listeners import PahoListener
from tests.system.waiting import LOOPBACK, ROOT, until
from tests.system.wire import Wire

pytestmark = pytest.mark.interop
BASE = {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": "127.0.0.1:0"}}


def consumption_rows(gateway, *tags):
    assert gateway.get("/v1/consumption").code == 403  # the HTTP service has no login
    arguments = ["consumption", "--state", str(gateway.state), "--period", "year", "--json", *tags]
    return json.loads(CliRunner().invoke(cli, arguments).stdout)["meters"]


@pytest.fixture
def device():
    """A client of a pymodbus server, with which the test sets the device's registers."""
    require("pymodbus")
    from pymodbus.client import ModbusTcpClient

    with (
        pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[[0] * 8] * 2) as port,
        ModbusTcpClient(LOOPBACK, port=port, timeout=scaled_timeout(20)) as client,
    ):
        yield client


def modbus_site(port, **keys):
    link = {"driver": "modbus", "host": f"{LOOPBACK}:{port}", "timeout": "20s"}
    devices = {"meter": {"link": "bus", "unit": 1, **keys}}
    return BASE | {"scan": {"normal": "50ms"}, "links": {"bus": link}, "devices": devices}


def apply(gateway, config):
    gateway.configure(config)
    assert "configuration applied" in gateway.reload()


def await_value(gateway, tag, value):
    until(lambda: gateway.points()[tag]["value"] == pytest.approx(value), f"{value} in {tag}")


def test_a_key_under_tags_corrects_a_value_of_a_map(make_gateway):
    require("pymodbus")
    registers = [0] * 400
    registers[24:26] = struct.unpack(">2H", struct.pack(">f", 120))
    with pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[[0] * 400, registers]) as port:
        gateway = make_gateway(modbus_site(port, use="eastron-sdm120"))
        gateway.start()
        await_value(gateway, "meter/reactive-power", 120)
        apply(gateway, modbus_site(port, use="eastron-sdm120", tags={"reactive-power": {"scale": -1}}))
        await_value(gateway, "meter/reactive-power", -120)


def test_a_ct_ratio_makes_a_dtsu666_usable_and_its_change_counts_nothing(make_gateway):
    def meter(ratio):
        journal = {"commit": "20ms", "history": {"keep": "1d", "max": "100MB"}}
        return modbus_site(port, use="chint-dtsu666-full", **ratio) | {"journal": journal}

    def await_energy(value):
        tag = "meter/energy-import"
        until(lambda: value in [row.get("value") for row in query_history(gateway, tag=tag)], str(value))

    require("pymodbus")
    registers = [0] * 0x2100
    registers[6:8] = 40, 10
    for address, value in ((0x101E, 100), (0x2006, 2300), (0x2012, 500)):
        registers[address : address + 2] = struct.unpack(">2H", struct.pack(">f", value))
    with pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[registers, [0] * 16]) as port:
        gateway = make_gateway(meter({"expect": {"transformer-ratios": None}}))
        gateway.start()
        await_energy(100)
        apply(gateway, meter({"ct_ratio": 40}))
        await_energy(4000)
        await_value(gateway, "meter/power", 2000)
        await_value(gateway, "meter/voltage-l1", 230)
        (row,) = consumption_rows(gateway, "meter/energy-import")
        assert row["current"]["consumption"] == 0
        apply(gateway, meter({"ct_ratio": 30}))
        until(lambda: gateway.points()["meter/power"]["quality"] == "bad/config-fault", "another ratio")


@pytest.mark.parametrize(("offset", "consumption"), [(0, 38_012), (-37_000, 12)])
def test_an_offset_keeps_the_reading_of_a_used_meter_out_of_the_consumption(
    device, make_gateway, offset, consumption
):
    def meter(*, enabled=True, offset=0):
        energy = {"at": "hr:0", "type": "uint16", "unit": "kWh", "meter": {"medium": "energy"}}
        tags = {"energy": energy | {"scale": {"factor": 1, "offset": offset}}}
        journal = {"commit": "20ms", "history": {"keep": "1d", "max": "100MB"}}
        return modbus_site(device.comm_params.port, enabled=enabled, tags=tags) | {"journal": journal}

    def count(reading, shown):
        device.write_register(0, reading)
        until(lambda: shown in [row.get("value") for row in query_history(gateway, tag=tag)], str(shown))

    tag = "meter/energy"
    device.write_register(0, 11_995)
    gateway = make_gateway(meter())
    gateway.start()
    count(11_995, 11_995)
    count(12_000, 12_000)
    apply(gateway, meter(enabled=False))
    device.write_register(0, 50_000)
    apply(gateway, meter(offset=offset))
    count(50_000, 50_000 + offset)
    count(50_001, 50_001 + offset)
    count(50_007, 50_007 + offset)
    (row,) = consumption_rows(gateway)
    assert row["current"]["consumption"] + (row["previous"]["consumption"] or 0) == consumption


def test_the_example_drops_the_messages_that_a_lost_connection_repeats(
    device, tmp_path, background, make_gateway
):
    require("paho")
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#")
        background.at_end.append(listener.close)
        wire = Wire(background, broker.port)
        wire.start()
        config = modbus_site(device.comm_params.port, tags={"count": {"at": "hr:0", "type": "uint16"}})
        config["uplinks"] = {"broker": {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{wire.port}"}}
        config["publish"] = [{"match": "meter/*", "uplink": "broker", "topic": "plant/{device}"}]
        gateway = make_gateway(config)
        gateway.start()

        def counts():
            return [message.json["v"]["count"] for message in listener.on("plant/meter")]

        until(counts, "the first value")
        wire.hold()  # the broker's acknowledgements are lost
        device.write_register(0, 7)
        until(lambda: 7 in counts(), "the change")
        wire.release()
        until(lambda: counts().count(7) > 1, "its repetition")
    lines = "".join(f"0 {message.topic} {message.payload.decode()}\n" for message in listener.heard)
    command = [sys.executable, str(ROOT / "examples/deduplicate.py"), "--gateway", "gw"]
    output = subprocess.check_output(command, input=lines, text=True, timeout=scaled_timeout(30))
    assert [json.loads(line[line.index("{") :])["v"]["count"] for line in output.splitlines()] == [0, 7]


@pytest.mark.parametrize(("queue", "is_complete"), [(100, False), (1000, True)])
def test_a_larger_queue_in_the_broker_covers_a_stop(tmp_path, background, make_gateway, queue, is_complete):
    require("paho")
    with mosquitto(tmp_path, f"max_queued_messages {queue}") as broker:
        sensor = PahoListener(broker.port)
        background.at_end.append(sensor.close)
        config = BASE | {
            "journal": {"commit": "20ms", "history": {"keep": "1d", "max": "100MB"}},
            "links": {"line": {"driver": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}},
            "devices": {"tool": {"link": "line", "topic": "tool", "tags": {"n": {"at": "n", "type": "int"}}}},
        }
        gateway = make_gateway(config)

        def stored():
            return {row.get("value") for row in query_history(gateway, tag="tool/n")}

        def send_until_stored(number):
            until(lambda: sensor.publish("tool", {"n": number}) or number in stored(), f"message {number}")

        gateway.start()
        send_until_stored(-1)
        gateway.stop()
        for number in range(150):
            sensor.publish("tool", {"n": number})
        gateway.start()
        send_until_stored(-2)
        assert stored() >= set(range(100))
        assert (stored() >= set(range(150))) is is_complete


@pytest.mark.kills
def test_a_unique_serial_number_stores_an_interrupted_cycle_once(device, tmp_path, make_gateway):
    def is_acknowledged():
        return device.read_coils(1).bits[0]

    def finish_part(serial):
        device.write_registers(2, [serial, 90])
        device.write_coil(0, value=True)
        until(is_acknowledged, "the acknowledgement")

    with postgres() as server:
        database = server.create_database()
        database.execute("CREATE TABLE plain (time timestamptz, serial int, force int)", as_owner=True)
        database.execute("CREATE TABLE once (time timestamptz, serial int UNIQUE, force int)", as_owner=True)
        config = site(device.comm_params.port, acknowledge="press/ack")
        config["uplinks"] = {"db": database.uplink(tmp_path)}
        config["publish"] = [
            {"match": "cycle/*", "uplink": "db", "table": name} for name in ("plain", "once")
        ]
        gateway = make_gateway(config)
        gateway.start()
        finish_part(1)
        gateway.kill()
        device.write_coil(1, value=False)  # as if the kill had come just before the acknowledgement
        gateway.start()
        until(is_acknowledged, "the second acknowledgement")
        device.write_coil(0, value=False)
        until(lambda: not is_acknowledged(), "the end of the acknowledgement")
        finish_part(2)
        until(lambda: not gateway.uplink("db")["backlog"], "the delivery")
        for table, serials in {"plain": [(1,), (1,), (2,)], "once": [(1,), (2,)]}.items():
            query = f"SELECT serial FROM {table} ORDER BY serial"
            until(lambda query=query: (2,) in database.query(query), "the last row")
            assert database.query(query) == serials
        assert gateway.uplink("db")["quarantined_total"] == 0


@pytest.mark.parametrize(
    ("name", "omitted"), [("adt-to-fhir", ["AL1-3", "ZPI-1"]), ("hl7-to-fhir", ["ZPI-1"])]
)
def test_the_maps_command_names_what_a_map_leaves_out(tmp_path, name, omitted):
    segments = [
        r"MSH|^~\&|HIS|CLINIC|GW||20260131080000+0100||ADT^A01|1|P|2.5.1",
        "PID|||4711^^^CLINIC||Doe^Jane||19700101|F",
        "PV1||I|||||||||||||||||V1",
        "AL1|1|DA|70618^Penicillin^RXNORM",
        "ZPI|a site's own value",
    ]
    (file := tmp_path / "admission.hl7").write_text("\r".join(segments))
    output = CliRunner().invoke(cli, ["maps", name, str(file)]).output
    assert [field for field in ("AL1-3", "ZPI-1") if field in output] == omitted, output
