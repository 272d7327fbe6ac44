"""Function 23 (Modbus V1.1b3, 6.17) in the client and the server."""

import asyncio

import pytest

from drivers.modbus.serving.server import Client, Permission
from gateway.config.section_models.heartbeat import OWN_ADDRESS
from tests.drivers.modbus.gateway_rig import LatePlc, in_virtual_time, request, running
from tests.drivers.modbus.rig import Plc, compile_link_parts, driven, frame
from tests.support.running import server_of
from tests.support.virtual_time import now_ns

SITE = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 500ms}}
scan: {normal: 1s}
devices:
  d: {link: plc, unit: 1, %s, tags: {%s}}
"""
SCRATCH = "scratch: {at: 'hr:99', value: 5}"
BOTH = f"write_function: read_write, {SCRATCH}"
SPEED = "t: {at: 'hr:4', type: uint16, write: {verify: readback}}"
POLL = "17 0004 0001 0063 0001 02 0005"


class Drive(Plc):
    """A device that accepts only function 23."""

    def respond(self, unit, request):
        if request[0] != 23:
            return bytes((request[0] | 0x80, 1))
        written = super().respond(unit, b"\x10" + request[5:])
        read = super().respond(unit, b"\x03" + request[1:5])
        return b"\x97\x02" if (written[0] | read[0]) & 0x80 else b"\x17" + read[1:]


class Gate:
    is_active = False

    def allows(self, _output):
        return self.is_active


def pdus(*texts):
    return [bytes.fromhex(text) for text in texts]


def test_a_device_that_accepts_only_function_23_is_read_and_written():
    plc = Drive()

    async def script(rig):
        await asyncio.sleep(0.5)
        assert rig.shown.points["d/t"] == (7, "good")
        assert (await rig.command("d/t", 513)).outcome.value == "verified"

    driven(SITE % (BOTH, SPEED), script, plc=plc)
    assert plc.requests() == pdus(POLL, "17 0004 0001 0004 0001 02 0201", POLL)


@pytest.mark.parametrize(
    ("tag", "value", "expected"),
    [
        ("at: 'hr:4', type: int32, write: {at: 'hr:8'}", 1, "17 0004 0002 0008 0002 04 00000001"),
        ("at: 'ir:4', type: int16, write: {at: 'hr:8'}", 1, "17 0008 0001 0008 0001 02 0001"),
        ("at: 'co:4', write: {}", True, "05 0004 ff00"),
    ],
)
def test_without_scratch_only_commands_use_it(tag, value, expected):
    plc = Drive()

    async def script(rig):
        await asyncio.sleep(2.5)
        await rig.command("d/t", value)

    driven(SITE % ("write_function: read_write", f"t: {{{tag}}}"), script, plc=plc)
    assert plc.requests(5, 6, 16, 23) == pdus(expected)


def test_the_heartbeat_uses_it():
    plc = Drive()
    keys = f"{BOTH}, heartbeat: {{at: 'hr:50', every: 1s}}"

    async def script(rig):
        await asyncio.sleep(1)
        assert (await rig.command(f"d/{OWN_ADDRESS}", 3)).outcome.is_confirmed

    driven(SITE % (keys, SPEED), script, plc=plc)
    assert plc.requests() == plc.requests(23)
    assert plc.registers[1][50] == 3


def test_a_standby_and_find_tags_do_not_write():
    plc, gate = Drive(), Gate()

    async def script(rig):
        rig.driver.use_gate(gate)
        await asyncio.sleep(2.5)
        assert set(plc.requests()) == set(pdus("03 0004 0001"))
        gate.is_active = True
        await asyncio.sleep(1)
        assert rig.shown.points["d/t"] == (7, "good")
        await rig.driver.read_once(1, bytes.fromhex("03 0010 0001"))
        assert plc.requests()[-1][0] == 3

    driven(SITE % (BOTH, SPEED), script, plc=plc)


def test_a_wrong_scratch_register_is_named():
    async def script(rig):
        await asyncio.sleep(1.5)
        assert "its address or the scratch register does not exist" in rig.driver.devices["d"].reason

    driven(SITE % (SCRATCH, SPEED), script, plc=Drive(count=10))


@pytest.mark.parametrize(
    ("keys", "tag", "use"),
    [
        ("shift: 0", "at: 'hr:98', type: int32", "the tag t"),
        ("shift: 9", "at: 'hr:90', type: int16", "the tag t"),
        ("shift: 0", "at: 'ir:0', type: int16, write: {at: 'hr:99'}", "the tag t"),
        ("shift: 0", "at: 'hr:0', type: int16, scale: {power: 'hr:99'}", "the tag t"),
        ("heartbeat: {at: 'hr:99', every: 1s}", "at: 'co:0'", "the heartbeat"),
        ("expect: {model: {at: 'hr:98', values: [1, 2]}}", "at: 'hr:0', type: int16", "the check model"),
        ("shift: 0", "at: 'hr:97', type: int32", ""),
        ("shift: 0", "at: 'ir:99', type: int16", ""),
    ],
)
def test_the_scratch_register_has_no_other_use(keys, tag, use):
    problems = compile_link_parts(SITE % (f"{SCRATCH}, {keys}", f"t: {{{tag}}}")).problems
    assert [problem.found for problem in problems] == [f"hr:99, which is part of {use} of d"] * bool(use)


def test_another_device_with_the_same_unit_may_not_use_it_either():
    other = "  e: {link: plc, unit: %d, tags: {u: {at: 'hr:99', type: int16}}}\n"
    assert compile_link_parts(SITE % (SCRATCH, SPEED) + other % 1).problems
    assert not compile_link_parts(SITE % (SCRATCH, SPEED) + other % 2).problems


def test_a_broadcast_and_a_long_string_cannot_use_it():
    serial = SITE.replace("host: 10.0.0.1", "transport: rtu_over_tcp, host: '10.0.0.1:4001'")
    site = serial.replace("unit: 1", "unit: 0") % (BOTH, "t: {at: 'hr:4', type: uint16, write: {}}")
    assert [problem.path[-1] for problem in compile_link_parts(site).problems] == [
        "scratch",
        "write_function",
    ]
    site = SITE % ("write_function: read_write", "t: {at: 'hr:4', type: string, length: 244, write: {}}")
    assert [problem.found for problem in compile_link_parts(site).problems] == ["write for 122 registers"]


SERVED = """
links:
  plc: {driver: modbus, host: 127.0.0.1}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices:
  d:
    link: plc
    unit: 1
    tags:
      speed: {at: "hr:10", type: uint16, write: {}}
      level: {at: "hr:11", type: uint16}
      lamp: {at: "co:1", write: {}}
expose:
  - link: hmi
    unit: 1
    points:
      d/speed: {at: "hr:0", type: uint16, write: true}
      d/level: {at: "hr:1", type: uint16}
      d/lamp: {at: "co:0", write: true}
"""


@pytest.mark.parametrize("lag_s", [0, 1])
@in_virtual_time
async def test_the_servers_response_shows_the_write(tmp_path, lag_s):
    async with running(tmp_path, SERVED, LatePlc(lag_s)) as gateway:
        for value in ("0064", "00c8"):
            assert await request(gateway, f"17 0000 0002 0000 0001 02 {value}") == f"1704 {value} 0000"


@in_virtual_time
async def test_the_server_invents_no_reading_and_waits_only_for_what_is_read(tmp_path):
    async with running(tmp_path, SERVED, LatePlc(60)) as gateway:
        started_ns = now_ns()
        assert await request(gateway, "17 0001 0001 0000 0001 02 0064") == "1702 0000"
        assert now_ns() - started_ns < 0.2e9
        assert await request(gateway, "17 0000 0001 0000 0001 02 00c8") == "1702 0000"
        assert 2e9 <= now_ns() - started_ns < 2.5e9


@pytest.mark.parametrize(
    ("lag_s", "write", "read", "response"),
    [
        (0, "10 0000 0001 02 0064", "03 0000 0001", "03 02 0064"),
        (0, "05 0000 ff00", "01 0000 0001", "01 01 01"),
        (60, "06 0000 0064", "03 0000 0001", "03 02 0000"),
    ],
)
@in_virtual_time
async def test_a_read_waits_briefly_for_the_clients_own_write(tmp_path, lag_s, write, read, response):
    async with running(tmp_path, SERVED, LatePlc(lag_s)) as gateway:
        client, woken = Client(server_of(gateway, "hmi"), "127.0.0.1", Permission()), asyncio.Event()
        client.connect(woken.set)
        started_ns = now_ns()
        for pdu in pdus(write, read):
            client.session.receive(frame(1, 1, pdu), 0)
            while client.session.is_answering:
                await woken.wait()
                woken.clear()
        assert client.session.to_send(0)[-1][7:] == bytes.fromhex(response)
        assert now_ns() - started_ns < 0.4e9
