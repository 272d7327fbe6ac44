"""Connection tests of links and servers, against real peers."""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
import socket
import sys
from pathlib import Path

import pytest

from drivers.logix.tools.controller import Controller as LogixController
from drivers.logix.tools.server import serve as serve_logix
from gateway.aio.clock import SystemClock
from gateway.api.connections.runner import DEVICES_MAX
from gateway.features.demo.ports import free_port
from tests.aio.ports import Port
from tests.api.connections.connection_rig import assert_result, recording, running, tapping
from tests.drivers.modbus.pymodbus_server import pymodbus_server
from tests.drivers.snmp.snmp_rig import BASE, serving_agent
from tests.support.certificates import Authority
from tests.support.declared_limits import reaches
from tests.support.line_peer import LinePeer, line_peer
from tests.support.misbehaving_server import serving
from tests.support.peers import mosquitto, require

DRIVERS = Path(__file__).parents[2] / "drivers"


@pytest.fixture(scope="module")
def plc():
    require("pymodbus")
    with pymodbus_server(unit=7, bits=[[False], [False]], words=[{5: [1, 2]}, [0]]) as port:
        yield port


@pytest.mark.interop
@reaches("gateway.api.connections.runner.DEVICES_MAX")
def test_modbus_only_reads_and_names_the_exception(tmp_path, plc):
    async def main(tap):
        link = {"driver": "modbus", "host": tap.address, "timeout": "10s"}
        async with running(tmp_path) as rig:
            good = {
                "unit": 7,
                "tags": {"t": {"at": "hr:5", "type": "uint16", "write": {}}},
                "heartbeat": {"at": "hr:6", "every": "1s"},
            }
            assert_result(await rig.device(link, good), "passed", "unit 7 returned hr:5")
            assert [bytes(data[7:]) for data in tap.connections] == [bytes.fromhex("03 0005 0001")]
            assert_result(await rig.device(link, {"unit": 7}), "passed", "unit 7 responds")
            missing = {"unit": 7, "tags": {"t": {"at": "hr:900", "type": "uint16"}}}
            assert_result(await rig.device(link, missing), "failed", "hr:900", "exception 2")
            assert_result(await rig.device(link, {"unit": 8}), "failed", "unit 8")
            assert_result(await rig.new("links.l", link), "incomplete", "no device yet")
            many = {f"devices.d{n}": {"link": "l", "unit": 7} for n in range(DEVICES_MAX + 2)}
            assert_result(await rig.test("links.l", {"links.l": link, **many}), "incomplete", "2 more")

    with tapping(plc) as tap:
        asyncio.run(main(tap))


def test_modbus_sends_no_function_23_to_a_device_that_accepts_nothing_else(tmp_path):
    async def main(drive):
        link = {"driver": "modbus", "host": drive.address, "timeout": "10s"}
        device = {"unit": 3, "tags": {"t": {"at": "hr:5", "type": "uint16"}}}
        async with running(tmp_path) as rig:
            assert_result(await rig.device(link, device), "failed", "exception 1")
            device["scratch"] = {"at": "hr:900", "value": 0}
            assert_result(await rig.device(link, device), "passed", "never sends function 23")

    def illegal_function(request):
        functions.add(request[7])
        return request[:4] + bytes.fromhex("0003 03 83 01")

    functions = set()
    with recording(respond=illegal_function) as drive:
        asyncio.run(main(drive))
    assert functions == {3}


def test_modbus_names_an_unknown_host_a_silent_unit_and_another_unit(tmp_path, monkeypatch):
    def no_such_name(*_arguments, **_options):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    async def main(silent, other):
        async with running(tmp_path) as rig:
            link = {"driver": "modbus", "host": silent.address, "timeout": "50ms"}
            assert_result(await rig.device(link, {"unit": 3}), "failed", "timeout: unit 3", "unit id")
            link = {"driver": "modbus", "host": other.address, "timeout": "10s"}
            assert_result(await rig.device(link, {"unit": 3}), "failed", "came from unit 9")
            monkeypatch.setattr(socket, "getaddrinfo", no_such_name)
            assert_result(
                await rig.device({**link, "host": "plc.invalid"}, {"unit": 3}), "failed", "cannot resolve"
            )

    def as_unit_9(request):
        return request[:4] + bytes.fromhex("0005 09 03 02 0000")

    with recording() as silent, recording(respond=as_unit_9) as other:
        asyncio.run(main(silent, other))


@pytest.mark.interop
def test_a_live_link_is_reported_and_gets_no_second_connection(tmp_path, plc):
    async def main(tap):
        text = (
            f"devices:\n  d: {{host: '{tap.address}', unit: 7, tags: {{t: {{at: 'hr:5', type: uint16}}}}}}\n"
        )
        async with running(tmp_path, text) as rig:
            await rig.until_state("link/d", "ok")
            while (result := await rig.test("devices.d"))["outcome"] == "incomplete":
                assert result["live"]  # until the first scan
            assert_result(result, "passed", "responds on the running link")
            assert result["live"]
            assert_result(
                await rig.test("devices.d", {"devices.d.unit": 8}), "incomplete", "apply the change"
            )
            alias = await rig.device({"driver": "modbus", "host": f"localhost:{tap.port}"}, {"unit": 7})
            assert alias["live"], alias

    with tapping(plc) as tap:
        asyncio.run(main(tap))
        assert len(tap.connections) == 1


def test_a_serial_port_is_queried_unless_a_link_has_it(tmp_path):
    async def main(master, port):
        link = {"driver": "modbus", "transport": "rtu", "port": port, "serial": "19200-8N1", "timeout": "10s"}
        requests = []

        def respond():
            requests.append(os.read(master, 100))
            os.write(master, bytes.fromhex("01 03 02 0000 b844"))

        async with running(tmp_path) as rig:
            assert_result(
                await rig.device({**link, "port": "/dev/ttyNone"}, {"unit": 1}), "failed", "/dev/ttyNone"
            )
            asyncio.get_running_loop().add_reader(master, respond)
            assert_result(await rig.device(link, {"unit": 1}), "passed", "unit 1 returned hr:0")
            asyncio.get_running_loop().remove_reader(master)
            assert requests == [bytes.fromhex("01 03 0000 0001 840a")]
        text = (
            f"links:\n  l: {{driver: modbus, transport: rtu, port: {port}, serial: 19200-8N1}}\n"
            "devices:\n  d: {link: l, unit: 1, tags: {t: {at: 'hr:0', type: uint16}}}\n"
        )
        async with running(tmp_path, text) as rig:
            result = await rig.test("links.l", {"links.l.serial": "9600-8N1"})
            assert_result(result, "incomplete", "the running link l uses this connection")

    master, slave = os.openpty()
    try:
        asyncio.run(main(master, os.ttyname(slave)))
    finally:
        os.close(master)
        os.close(slave)


def test_dnp3_leaves_the_events_in_the_outstation(tmp_path):
    from tests.conformance.dnp3_outstation import Dnp3Outstation

    async def main():
        async with contextlib.AsyncExitStack() as stack, running(tmp_path) as rig:
            station = Dnp3Outstation(clock=SystemClock(), folder=tmp_path)
            await station.start(stack)
            station.add_event("nan", 1.0, 1_700_000_000_000)
            with tapping(station.cable.port) as tap:
                link = {"driver": "dnp3", "host": tap.address}
                assert_result(await rig.device(link, {"remote": 10}), "passed", "outstation 10 responds")
                wrong = await rig.device({**link, "timeout": "200ms"}, {"remote": 11})
                assert_result(wrong, "failed", "outstation 11 did not respond")
            assert [(len(data), data[3]) for data in tap.connections] == [(10, 0xC9)] * 2  # link status only
            assert station.station.buffer.waiting([1]) == 1

    asyncio.run(main())


@pytest.mark.interop
def test_iec104_never_starts_data_transfer(tmp_path):
    async def main(tap):
        async with running(tmp_path) as rig:
            link = {"driver": "iec104", "host": tap.address}
            assert_result(await rig.new("links.l", link), "passed", "confirmed")
            assert_result(await rig.device(link, {"common_address": 47}), "incomplete", "Common address")

    require("c104")
    port = free_port()
    with line_peer(
        LinePeer, [sys.executable, str(DRIVERS / "iec104/c104_peer.py"), "server", str(port)]
    ) as peer:
        assert peer.send_request("good") == {"ready": True}
        with tapping(port) as tap:
            asyncio.run(main(tap))
    assert tap.connections == [bytes.fromhex("68 04 43 00 00 00")] * 2


def test_a_board_responds(tmp_path):
    from tests.conformance.rtos_board import RtosBoard

    async def main():
        async with contextlib.AsyncExitStack() as stack, running(tmp_path) as rig:
            board = RtosBoard(clock=SystemClock(), folder=tmp_path)
            await board.start(stack)
            assert_result(await rig.new("links.l", board.link()), "passed", "the board responds")
            board.silence()
            assert_result(
                await rig.new("links.l", {**board.link(), "timeout": "50ms"}), "failed", "SMP response"
            )

    asyncio.run(main())


@pytest.mark.interop
def test_s7_reads_a_tag(tmp_path):
    async def main(port):
        link = {"driver": "s7", "host": f"127.0.0.1:{port}"}
        async with running(tmp_path) as rig:
            assert_result(
                await rig.device(link, {"tags": {"t": {"at": "DB10.DBD4", "type": "real"}}}), "passed"
            )
            missing = {"tags": {"t": {"at": "DB99.DBD4", "type": "real"}}}
            assert_result(await rig.device(link, missing), "failed", "rejected the read")

    port = free_port()
    with line_peer(LinePeer, [require("snap7"), str(DRIVERS / "s7/snap7_server.py"), str(port)]) as peer:
        peer.send_request("mode 8")
        asyncio.run(main(port))


@pytest.mark.integration
def test_logix_reads_a_tag(tmp_path):
    async def main():
        async with serve_logix(LogixController({"Speed": "REAL"})) as port, running(tmp_path) as rig:
            link = {"driver": "logix", "host": f"127.0.0.1:{port}"}
            tags = {"tags": {"t": {"at": "Speed", "type": "REAL"}}}
            assert_result(await rig.device(link, tags), "passed")
            assert_result(await rig.device(link | {"slot": 3}, tags), "failed", "no such slot")
            wrong = {"tags": {"t": {"at": "Speed", "type": "DINT"}}}
            assert_result(await rig.device(link, wrong), "failed", "found REAL, expected DINT")

    asyncio.run(main())


@pytest.mark.integration
def test_can_listens_and_sends_no_frame(tmp_path):
    async def main(master, port):
        link, written = (
            {"driver": "can", "interface": "slcan", "channel": port, "bitrate": 250000},
            bytearray(),
        )

        def on_command():
            written.extend(os.read(master, 100))
            os.write(master, b"t1232AABB\r")

        async with running(tmp_path) as rig:
            assert_result(await rig.new("links.l", {"driver": "can", "channel": "can77"}), "failed", "can77")
            asyncio.get_running_loop().add_reader(master, on_command)
            assert_result(await rig.new("links.l", link), "passed", "received")
        assert not [command for command in written.split(b"\r") if command[:1] in (b"t", b"T", b"r", b"R")]

    master, slave = os.openpty()
    try:
        asyncio.run(main(master, os.ttyname(slave)))
    finally:
        os.close(master)
        os.close(slave)


@pytest.mark.interop
def test_opcua_logs_in_reads_and_pins_no_certificate(tmp_path):
    from tests.drivers.opcua.asyncua_server import machine

    async def main():
        port = free_port()
        text = f"links:\n  own: {{driver: opcua, role: server, listen: '127.0.0.1:{port}'}}\n"
        async with machine() as server, running(tmp_path, text) as rig:
            link = {"driver": "opcua", "url": server.url, "security": "none"}
            tags = {"t": {"at": "/Press/Setpoint"}}
            assert_result(await rig.device(link, {"tags": tags}), "passed", "read 1 tag")
            tags = {"t": {"at": "nsu=urn:acme;s=Nothing"}}
            assert_result(await rig.device(link, {"tags": tags}), "failed", "BadNodeIdUnknown")
            secure = {**link, "security": "sign_encrypt"}
            assert_result(await rig.new("links.l", secure), "failed", "does not offer sign_encrypt")
            await rig.until_state("server/own", "ok")
            result = await rig.new("links.l", {**secure, "url": f"opc.tcp://127.0.0.1:{port}"})
            assert_result(result, "failed", "certificate.der to the server's trusted certificates")
            assert not list((rig.state / "opcua/l/trusted").iterdir())

    asyncio.run(main())


def test_a_server_reports_whether_it_can_listen(tmp_path):
    authority = Authority(tmp_path, "ca")
    (cert, _), (_, key) = authority.issue("server"), authority.issue("other")

    async def main(taken):
        own = f"127.0.0.1:{free_port()}"
        async with running(
            tmp_path, f"links:\n  own: {{driver: modbus, role: server, listen: '{own}'}}\n"
        ) as rig:
            for driver, role in (("modbus", "server"), ("iec104", "server"), ("dnp3", "outstation")):
                link = {"driver": driver, "role": role, "listen": f"127.0.0.1:{free_port()}"}
                assert_result(await rig.new("links.l", link), "passed", "can listen")
                assert_result(await rig.new("links.l", {**link, "listen": taken.address}), "failed", "in use")
            tls = {"transport": "tls", "ca": str(authority.file), "cert": str(cert), "key_file": str(key)}
            assert_result(await rig.new("links.l", {**link, **tls}), "failed", "not a valid pair")
            await rig.until_state("server/own", "ok")
            result = await rig.test("links.own")
            assert_result(result, "passed", "the running server own")

    with recording() as taken:
        asyncio.run(main(taken))


@pytest.mark.interop
@pytest.mark.parametrize("driver", ["mqtt", "sparkplug"])
def test_a_broker_link_logs_in_without_touching_its_session(tmp_path, driver):
    async def main(tap):
        link = {"driver": driver, "url": f"mqtt://{tap.address}", "client_id": "stored-session"}
        async with running(tmp_path) as rig:
            assert_result(await rig.new("links.l", link), "passed", "nothing was published")
            closed = {**link, "url": f"mqtt://127.0.0.1:{free_port()}"}
            assert_result(await rig.new("links.l", closed), "failed", "refused")

    with mosquitto(tmp_path) as broker, tapping(broker.port) as tap:
        asyncio.run(main(tap))
    [sent] = tap.connections
    assert b"gwtest" in sent
    assert b"stored-session" not in sent
    assert (sent[0], sent[2 + sent[1] :][:1]) == (0x10, b"\xe0")  # CONNECT, directly followed by DISCONNECT


def test_snmp_reads_the_tags_of_a_device(tmp_path):
    async def main():
        async with serving_agent({f"{BASE}.1.0": 7}) as (_, port), running(tmp_path) as rig:
            link = {"driver": "snmp", "host": f"127.0.0.1:{port}"}
            assert_result(await rig.device(link, {"tags": {"t": {"at": f"{BASE}.1.0"}}}), "passed")
            assert_result(
                await rig.device(link, {"tags": {"t": {"at": f"{BASE}.1"}}}), "failed", "ends in .0"
            )

    asyncio.run(main())


@pytest.mark.integration
def test_bacnet_verifies_the_instance_and_reads_a_tag(tmp_path):
    from drivers.bacnet.tools.simulated_device import SimulatedDevice
    from drivers.bacnet.tools.simulated_network import SimulatedNetwork

    async def main():
        peer = SimulatedDevice(1001)
        peer.add("analog-input:1", 21.5)
        network = SimulatedNetwork([peer])
        network.open("127.0.0.1", 0)
        link = {"driver": "bacnet", "listen": "127.0.0.1:0", "broadcast": f"127.0.0.1:{network.address[1]}"}
        device = {"instance": 1001, "tags": {"t": {"at": "AI:1"}}}
        try:
            async with running(tmp_path) as rig:
                assert_result(await rig.new("links.l", link), "passed", "1 device responded")
                assert_result(await rig.device(link, device), "passed", "read the tag t")
                missing = device | {"tags": {"t": {"at": "AI:2"}}}
                assert_result(await rig.device(link, missing), "failed", "unknown-object")
                other = device | {"instance": 7, "address": link["broadcast"]}
                assert_result(await rig.device(link, other), "failed", "found device:1001")
        finally:
            network.close()

    asyncio.run(main())


def test_modbus_reports_a_disconnect_before_the_response(tmp_path):
    async def main(host):
        async with running(tmp_path) as rig:
            result = await rig.device({"driver": "modbus", "host": host, "timeout": "10s"}, {"unit": 3})
            assert_result(result, "failed", host, "closed", ", before unit 3 responded")

    with serving(lambda peer: peer.recv(260)) as port:
        asyncio.run(main(f"127.0.0.1:{port}"))


@pytest.mark.parametrize(
    "link",
    [
        {"driver": "modbus", "role": "server", "transport": "rtu"},
        {"driver": "dnp3", "role": "outstation", "transport": "serial"},
    ],
)
def test_the_serial_port_of_a_server_is_opened_without_sending(tmp_path, link):
    async def main():
        keys = link | {"port": str(port.path), "serial": "19200-8N1"}
        async with running(tmp_path) as rig:
            assert_result(await rig.new("links.l", keys), "passed", str(port.path))
            assert not select.select([port.far], [], [], 0)[0]
            port.unplug()
            assert_result(await rig.new("links.l", keys), "failed", "no such port")

    port = Port(tmp_path / "adapter")
    try:
        asyncio.run(main())
    finally:
        port.unplug()


def test_iec101_asks_only_for_the_status_of_each_link(tmp_path):
    from tests.conformance.iec101_station import Iec101Station

    async def main():
        async with contextlib.AsyncExitStack() as stack, running(tmp_path) as rig:
            station = Iec101Station(clock=SystemClock(), folder=tmp_path)
            await station.start(stack)
            station.port.send(70, 4, bytes(4))
            assert_result(await rig.device(station.link(), {"common_address": 1}), "passed", "1 responds")
            result = await rig.device({**station.link(), "timeout": "50ms"}, {"common_address": 9})
            assert_result(result, "failed", "link address 9 did not respond")
            assert len(station.port.line.stations[1].class_1) >= 1
            assert not station.port.line.stations[1].unacknowledged

    asyncio.run(main())
