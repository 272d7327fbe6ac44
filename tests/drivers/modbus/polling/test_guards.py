"""`expect` and distant scale factors: a value is correct or not good, whenever the device changes."""

import asyncio

import pytest

from drivers.modbus import cases, explain
from gateway.core.command import Outcome
from tests.drivers.modbus.rig import Plc, compile_link_parts, driven, frame

pytestmark = pytest.mark.slow

SITE = """
links: {plc: {driver: modbus, host: 127.0.0.1, timeout: 3s, max_in_flight: %d}}
templates:
  t:
    expect: {model: {at: "hr:0", values: [[6, 7], 7], covers: "hr:20-199"}}
    tags:
      free: {at: "hr:15", type: uint16}
      near: {at: "hr:40", type: uint16, write: {}}
      far:  {at: "hr:190", type: uint16, scale: {power: "hr:5"}, range: [0, 100], write: {}}
devices: {d: {link: plc, unit: 1, use: t, %s}}
"""
FITTING, SCALED, MOVED = {0: 7, 5: 0, 40: 7, 190: 70}, {5: 0xFFFF, 190: 700}, {0: 9, 40: 99, 190: 99}
GOOD = {"d/free": (7, "good"), "d/near": (7, "good"), "d/far": (70, "good")}
MISMATCH = (None, "bad/config-fault")


def device(registers=()):
    plc = Plc()
    plc.registers[1] |= FITTING | dict(registers)
    return plc


def poll(plc, keys="", seconds=2.5):
    return driven(SITE % (1, keys), lambda _: asyncio.sleep(seconds), plc=plc)


@pytest.mark.parametrize(("in_flight", "delay_s"), [(1, 0.01), (4, 0.01), (1, 1.2)])
@pytest.mark.parametrize(("first", "second"), [({}, MOVED), (MOVED, FITTING), ({}, SCALED)])
def test_no_value_is_wrong_and_good_whichever_request_a_change_precedes(first, second, in_flight, delay_s):
    async def script(rig):
        for _ in range(40):
            await asyncio.sleep(delay_s)
            rig.driver.read_named("d", ["near", "far"])

    for moment in range(1, 15):

        def reply(plc, request, moment=moment):
            if len(plc.asked) == moment:
                plc.registers[1] |= second
            return plc.normal_response(request)

        plc = device(first)
        plc.reply, plc.delay_s = reply, delay_s
        rig = driven(SITE % (in_flight, ""), script, plc=plc)
        assert all(value in (None, GOOD[name][0]) for _, name, value, _ in rig.shown.history), moment
        assert rig.shown.points == GOOD | dict.fromkeys(
            ("d/near", "d/far") if second is MOVED else (), MISMATCH
        )
        assert rig.driver.devices["d"].state == ("degraded" if second is MOVED else "ok")


def test_a_command_checks_the_device_first():
    async def script(rig):
        await asyncio.sleep(0.5)
        assert (await rig.command("d/far", 5)).outcome is Outcome.SENT
        assert rig.plc.registers[1][190] == 50
        rig.plc.registers[1] |= MOVED
        result = await rig.command("d/near", 1)
        assert result.outcome is Outcome.REJECTED
        assert "(model): found 9, 7 at hr:0..1, expected 6 or 7, 7" in result.reason
        del rig.plc.registers[1][0]
        assert (await rig.command("d/near", 1)).outcome is Outcome.REJECTED

    assert len(driven(SITE % (1, ""), script, plc=device(SCALED)).plc.requests(6, 16)) == 1


@pytest.mark.parametrize(
    ("address", "code", "quality"),
    [
        (0, 2, "config-fault"),
        (0, 4, "device-failure"),
        (0, None, "comm-lost"),
        (5, 2, "no-such-address"),
        (190, 2, "no-such-address"),
    ],
)
def test_an_unreadable_register_makes_the_value_bad_until_it_returns(address, code, quality):
    def reply(plc, request):
        if int.from_bytes(request[2][1:3]) != address:
            return plc.normal_response(request)
        return frame(*request[:2], bytes((0x83, code))) if code else b""

    async def script(rig):
        await asyncio.sleep(1.5)
        rig.plc.reply = reply
        await asyncio.sleep(15)
        assert rig.shown.points["d/far"] == (None, f"bad/{quality}")
        assert rig.driver.devices["d"].reason
        rig.plc.reply = Plc.normal_response
        await asyncio.sleep(130)
        assert (rig.shown.points, rig.driver.devices["d"].state) == (GOOD, "ok")

    driven(SITE % (1, ""), script, plc=device())


@pytest.mark.parametrize("keys", ["forbid: ['hr:1']", "shift: -1"])
def test_a_check_that_must_not_be_read_fails_without_a_request(keys):
    rig = poll(device(), keys)
    assert rig.shown.points["d/near"] == MISMATCH
    assert "cannot check expect.model" in rig.driver.devices["d"].reason
    assert all(int.from_bytes(request[1:3]) > 1 for request in rig.plc.requests())


def test_a_device_can_remove_a_check_of_its_template():
    assert poll(device(MOVED), "expect: {model: null}").shown.points["d/near"] == (99, "good")


@pytest.mark.parametrize(
    ("keys", "count"), [("", 6), ("max_hole: 50, tags: {far: null, free: {at: 'hr:0'}}", 1)]
)
def test_the_predicted_number_of_requests(keys, count):
    assert compile_link_parts(SITE % (1, keys)).costs()[0].requests == count
    assert sum(1500 < at < 2500 for at in poll(device(), keys).plc.times()) == count


def test_cases_and_explanations_use_a_distant_factor():
    parts = compile_link_parts(SITE % (1, ""))
    assert cases.read_case(parts, {"hr:190": (700,), "hr:5": (0xFFFF,)}) == {"far": (70, 0)}
    assert cases.read_case(parts, {"hr:190": (700,)}) == {}
    (scan,) = poll(device(SCALED)).driver.scanning.scans
    data = scan.guarded_data(scan.layout.index["far"], (700).to_bytes(2))
    read = explain.read_steps(parts, "d", "far", data)
    assert read.value == 70
    assert "190 and 5" in read.steps[0].how
    assert explain.write_steps(parts, "d", "far", 5, data)[-1].value.replace(" ", "") == "0600BE0032"
