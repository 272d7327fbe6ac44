"""Triggered records of a running gateway, with pymodbus, asyncua, mosquitto and PostgreSQL."""

from __future__ import annotations

import asyncio
import random
import subprocess
import sys

import pytest

from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.drivers.opcua.asyncua_server import machine
from tests.features.records.record_rig import site
from tests.support.peers import mosquitto, require
from tests.support.postgres import postgres
from tests.support.timeouts import scaled_timeout
from tests.system.listeners import PahoListener
from tests.system.process import dump_journal
from tests.system.small_disks import small_disk
from tests.system.waiting import LOOPBACK, until
from tests.system.wire import Wire

__all__ = ["small_disk"]  # fixtures
pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]


class Press:
    """The PLC's side of the handshake, as a second client of the pymodbus server."""

    def __init__(self, client, port):
        self.client, self.port = client, port

    @property
    def is_acknowledged(self):
        return self.client.read_coils(1).bits[0]

    def finish_part(self, serial, force=90):
        self.client.write_registers(2, [serial, force])
        self.client.write_coil(0, value=True)

    def complete_handshake(self):
        until(lambda: self.is_acknowledged, "the acknowledgement")
        self.client.write_coil(0, value=False)
        until(lambda: not self.is_acknowledged, "the end of the acknowledgement")


@pytest.fixture
def press():
    require("pymodbus")
    from pymodbus.client import ModbusTcpClient

    with (
        pymodbus_server(unit=1, bits=[[False] * 16] * 2, words=[[0] * 8] * 2) as port,
        ModbusTcpClient(LOOPBACK, port=port, timeout=scaled_timeout(20)) as client,
    ):
        yield Press(client, port)


def status(gateway):
    return gateway.status()["services"]["records"][0]


def command(gateway, *arguments):
    program = [sys.executable, "-m", "gateway.cli.main", *arguments, "--state", str(gateway.state)]
    result = subprocess.run(program, capture_output=True, text=True, check=False, timeout=scaled_timeout(60))
    return result.stdout + result.stderr


def test_each_cycle_is_one_message_and_an_audited_acknowledgement(press, tmp_path, make_gateway):
    require("paho")
    with mosquitto(tmp_path) as broker:
        listener = PahoListener(broker.port, "plant/#")
        config = site(press.port, broker.port, acknowledge="press/ack")
        gateway = make_gateway(config)
        gateway.start()
        for serial in (1, 1, 2):
            press.finish_part(serial)
            press.complete_handshake()
        press.finish_part(3)
        until(lambda: status(gateway)["acknowledged_total"] == 4, "the acknowledgement")
        config["records"][0]["match"].append("press/double")
        config["links"]["plc"]["timeout"] = "21s"  # restarts the link
        gateway.configure(config)
        assert "configuration applied" in gateway.reload()
        press.complete_handshake()
        press.finish_part(4)
        press.complete_handshake()
        until(lambda: len(listener.on("plant/cycle")) >= 5, "the messages")
        listener.close()
    expected = [{"serial": serial, "force": 90} for serial in (1, 1, 2, 3)]
    expected.append({"serial": 4, "force": 90, "double": 180})
    assert [message.json["v"] for message in listener.on("plant/cycle")] == expected
    assert 'gateway_record_stored_total{record="cycle"} 5' in gateway.get("/metrics").body.decode()
    assert sum("record:cycle" in str(line) for line in gateway.audit()) >= 10
    assert gateway.stop()[0] == 0


@pytest.mark.kills
@pytest.mark.never_repeated
@pytest.mark.parametrize("kills", [4, pytest.param(8, marks=pytest.mark.long)])
def test_every_acknowledged_part_is_a_row_in_postgresql_despite_kills(press, tmp_path, make_gateway, kills):
    with postgres() as server:
        database = server.create_database()
        database.execute("CREATE TABLE cycles (time timestamptz, serial int, force int)", as_owner=True)
        config = site(press.port, acknowledge="press/ack")
        config["uplinks"] = {"db": database.uplink(tmp_path)}
        config["publish"] = [{"match": "cycle/*", "uplink": "db", "table": "cycles"}]
        gateway = make_gateway(config)
        gateway.start()
        for _ in range(2):
            press.finish_part(100)
            press.complete_handshake()
        chance = random.Random(1)
        for serial in range(1, kills + 1):
            press.finish_part(serial, force=serial * 2)
            for _ in range(chance.randrange(300)):  # until some step of the handshake
                if press.is_acknowledged:
                    break
            gateway.kill()
            stored = {record.batch.values for record in dump_journal(gateway.state)}
            assert (serial, serial * 2) in stored or not press.is_acknowledged
            gateway.start()
            press.complete_handshake()
        query = "SELECT serial, force FROM cycles ORDER BY time"
        until(lambda: (kills, kills * 2) in database.query(query), "the last row")
        rows = database.query(query)
    assert rows[:2] == [(100, 90)] * 2
    assert list(dict.fromkeys(rows[2:])) == [(serial, serial * 2) for serial in range(1, kills + 1)]


def test_a_dead_device_raises_an_alarm_and_its_trigger_is_served_later(press, background, make_gateway):
    wire = Wire(background, press.port)
    wire.start()
    gateway = make_gateway({**site(wire.port, acknowledge="press/ack"), "alarms": {}})
    gateway.start()
    press.finish_part(1)
    press.complete_handshake()
    assert "press/force, read when press/done rises" in command(gateway, "explain", "cycle/force")
    assert "is part of a record" in command(gateway, "substitute", "cycle/force", "1", "--why", "test")
    wire.stop()
    gateway.await_log("cannot observe the trigger of a record")
    press.finish_part(2)
    until(lambda: b"record cycle" in gateway.get("/v1/alarms").body, "the alarm", within_s=60)
    assert not press.is_acknowledged
    wire.start()
    until(lambda: press.is_acknowledged, "the acknowledgement", within_s=60)
    assert [record.batch.values for record in dump_journal(gateway.state) if "cycle" in record.stream] == [
        (1, 90),
        (2, 90),
    ]


def test_a_full_disk_holds_back_the_acknowledgement(press, small_disk, make_gateway):
    config = site(press.port, acknowledge="press/ack")
    gateway = make_gateway({**config, "journal": {"directory": str(small_disk)}})
    gateway.start()
    with pytest.raises(OSError, match="No space"):
        (small_disk / "ballast").write_bytes(bytes(4 << 20))
    for serial in range(1, 5000):  # the journal's last block still has room
        press.finish_part(serial)
        until(lambda: press.is_acknowledged or status(gateway)["problem"], "an outcome")
        if not press.is_acknowledged:
            break
        press.complete_handshake()
    assert "the journal is full" in status(gateway)["problem"]
    (small_disk / "ballast").unlink()
    press.complete_handshake()
    stored = {record.batch.values[0] for record in dump_journal(small_disk)}
    assert stored == set(range(1, serial + 1))


def test_opc_ua_tags_are_read_although_they_have_not_changed(make_gateway):
    async def main():
        async with machine() as server:
            from asyncua import ua

            add = server.server.nodes.objects.add_variable_with_id
            nodes = {
                name: await add(ua.NodeId(name, server.space), ua.QualifiedName(name), ua.Variant.double(0.0))
                for name in ("n", "peak")
            }
            config = site(trigger="press/n", on="change", match="press/peak")
            config["links"] = {"plc": {"driver": "opcua", "url": server.url, "security": "none"}}
            tags = {
                name: {"at": f"nsu=urn:acme;s={name}", "scan": scan}
                for name, scan in (("n", "fast"), ("peak", "slow"))
            }
            config["devices"] = {"press": {"link": "plc", "tags": tags}}
            gateway = make_gateway(config)
            await asyncio.to_thread(gateway.start)
            await asyncio.to_thread(until, lambda: gateway.points()["press/n"]["value"] == 0, "the trigger")
            for count in (1, 2, 3):
                if count == 3:
                    await nodes["peak"].write_value(7.5)
                await nodes["n"].write_value(float(count))
                await asyncio.to_thread(
                    until, lambda count=count: status(gateway)["stored_total"] == count, "the record"
                )
            assert status(gateway)["problem"] == ""
            return gateway

    gateway = asyncio.run(main())
    assert [record.batch.values for record in dump_journal(gateway.state)] == [(0.0,), (0.0,), (7.5,)]


STATIONS = {  # the keys of the server, its exposure, the device, and the two points
    "iec104": (
        {"role": "server", "clients": {"main": LOOPBACK}},
        {"common_address": 1},
        {"common_address": 1},
        {"count": {"at": 1, "type": "float"}, "force": {"at": 2, "type": "float"}},
    ),
    "dnp3": (
        {"role": "outstation", "local": 10, "masters": {"main": 1}},
        {},
        {"remote": 10},
        {"count": {"at": "ai:0"}, "force": {"at": "ai:1"}},
    ),
}


@pytest.mark.parametrize("driver", STATIONS)
def test_a_station_is_interrogated_for_a_record(driver, press, make_gateway):
    """The station is a second gateway, which exposes the press."""
    server, exposure, device, tags = STATIONS[driver]
    config = {**site(press.port), "records": [], "publish": [], "uplinks": {}}
    config["scan"]["slow"] = "50ms"
    config["links"]["scada"] = {"driver": driver, "listen": f"{LOOPBACK}:0", **server}
    points = {f"press/{name}": keys for name, keys in tags.items()}
    station = make_gateway(
        {**config, "expose": [{"link": "scada", **exposure, "points": points}]}, name="rtu"
    )
    station.start()
    config = site(trigger="press/count", on="change", match="press/force")
    config["links"] = {"plc": {"driver": driver, "host": f"{LOOPBACK}:{station.server_port()}"}}
    config["devices"] = {"press": {"link": "plc", **device, "tags": tags}}
    gateway = make_gateway(config)
    gateway.start()
    until(lambda: gateway.points()["press/count"]["value"] == 0, "the trigger")
    for count, force in ((1, 0), (2, 0), (3, 7)):
        press.client.write_registers(3, [force])  # first, because the station reads it in another scan
        until(lambda force=force: station.points()["press/force"]["value"] == force, "the station's value")
        press.client.write_registers(0, [count])
        until(lambda count=count: status(gateway)["stored_total"] == count, "the record")
    assert status(gateway)["problem"] == ""
    assert [record.batch.values for record in dump_journal(gateway.state)] == [(0,), (0,), (7,)]
