"""The driver with devices that reject addresses or requests."""

from __future__ import annotations

import asyncio

import pytest

from tests.drivers.modbus.driver_rig import LOST, MAP
from tests.drivers.modbus.rig import Plc, Request, Rig, driven, frame


@pytest.mark.integration
def test_vanished_register_makes_only_its_tag_bad_and_updates_the_plan() -> None:
    tags = ", ".join(f"t{n}: {{at: 'hr:{n}', type: uint16}}" for n in range(20))
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        del plc.registers[1][13]
        await asyncio.sleep(1)
        bad = {point: state for point, state in rig.shown.points.items() if state != (7, "good")}
        assert bad == {"d/t13": (None, "bad/no-such-address")}
        # The tag went bad in the scan that got the exception, and no other tag was ever bad:
        assert {(p, t) for _at, p, _v, t in rig.shown.history if t != "good"} == {
            ("d/t13", "bad/no-such-address")
        }
        assert rig.driver.devices["d"].reason == "d/t13: address does not exist on the device"
        assert rig.driver.devices["d"].state == "degraded"
        before = len(plc.asked)
        await asyncio.sleep(3)
        assert len(plc.asked) - before == 6  # two requests per scan, neither rejected
        exceptions_before = rig.driver.session.counters.exceptions[2]
        await asyncio.sleep(3600)
        # The address was valid before, so it is retried with a backoff that grows to one minute.
        assert 60 <= rig.driver.session.counters.exceptions[2] - exceptions_before <= 66
        plc.registers[1][13] = 99
        await asyncio.sleep(61)
        assert rig.shown.points["d/t13"] == (99, "good")
        assert rig.driver.devices["d"].state == "ok"
        before = len(plc.asked)
        await asyncio.sleep(10)
        assert len(plc.asked) - before == 10  # back to one request per scan

    driven(MAP % (1, tags), script, plc=plc)


def test_rejected_address_is_retried_after_reconnect() -> None:
    tags = ", ".join(f"t{n}: {{at: 'hr:{n}', type: uint16}}" for n in range(4))
    plc = Plc()
    del plc.registers[1][2]

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        assert rig.shown.points["d/t2"] == (None, "bad/no-such-address")
        plc.registers[1][2] = 5
        plc.network.wire.reset()
        await asyncio.sleep(5)
        assert rig.shown.points["d/t2"] == (5, "good")

    driven(MAP % (1, tags), script, plc=plc)


@pytest.mark.parametrize("code", [1, 3])
def test_exceptions_1_and_3_are_configuration_errors(code: int) -> None:
    assert scan_with_exception(code) == ("bad/config-fault", 1)


@pytest.mark.parametrize("limit", [7, 16])
def test_read_rejected_as_too_long_is_split(limit: int) -> None:
    tags = ", ".join(f"t{n}: {{at: 'hr:{n}', type: uint16}}" for n in range(40))
    plc = Plc()

    def few(device: Plc, request: Request) -> bytes:
        if request[2][4] > limit:
            return frame(request[0], 1, b"\x83\x03")
        return Plc.normal_response(device, request)

    plc.reply = few

    async def script(rig: Rig) -> None:
        await asyncio.sleep(9.5)
        assert {text for _at, _p, _v, text in rig.shown.history} == {"good"}, "from the first scan on"
        before = rig.driver.session.counters.exceptions[3]
        requests_before = len(plc.asked)
        await asyncio.sleep(10)
        assert rig.driver.session.counters.exceptions[3] == before, "learned"
        assert (len(plc.asked) - requests_before) // 10 <= 2 * -(-40 // limit)
        assert rig.driver.devices["d"].state == "ok"

    driven(MAP % (1, tags), script, plc=plc)


@pytest.mark.integration
@pytest.mark.parametrize("code", [2, 3])
def test_transient_exceptions_do_not_split_reads_permanently(code: int) -> None:
    tags = ", ".join(f"t{n}: {{at: 'hr:{n}', type: uint16}}" for n in range(40))
    plc = Plc()
    is_starting = [True]

    def starting(device: Plc, request: Request) -> bytes:
        if is_starting[0]:
            return frame(request[0], 1, bytes((0x83, code)))
        return Plc.normal_response(device, request)

    plc.reply = starting

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3.5)
        is_starting[0] = False
        await asyncio.sleep(3700)
        assert set(rig.shown.points.values()) == {(7, "good")}
        requests_before = len(plc.asked)
        await asyncio.sleep(10)
        assert len(plc.asked) - requests_before == 10, "one request a scan, as on the first day"

    driven(MAP % (1, tags), script, plc=plc)


def test_exception_4_is_a_device_failure() -> None:
    assert scan_with_exception(4) == ("bad/device-failure", 1)


@pytest.mark.parametrize("code", [8, 99])
def test_other_exceptions_are_device_failures(code: int) -> None:
    assert scan_with_exception(code) == ("bad/device-failure", 1)


@pytest.mark.parametrize("code", [5, 6])
def test_exceptions_5_and_6_are_retried(code: int) -> None:
    assert scan_with_exception(code) == ("bad/device-failure", 3)


@pytest.mark.parametrize("code", [10, 11])
def test_exceptions_10_and_11_mark_the_unit_offline(code: int) -> None:
    """They are handled like a timeout: after all attempts, every tag of the device is bad."""
    assert scan_with_exception(code, others=LOST) == ("bad/comm-lost", 3)


def scan_with_exception(code: int, *, others: tuple[int | None, str] = (7, "good")) -> tuple[str, int]:
    """Return the quality of a tag whose block is rejected, and the number of requests for it in one scan.

    `others` is the expected state of the device's other block in the meantime. Also check that the device
    recovers.
    """
    tags = "a: {at: 'hr:100', type: uint16}, b: {at: 'ir:0', type: uint16}"
    plc = Plc()

    def refuse(device: Plc, request: Request) -> bytes:
        if request[2][0] == 4:
            return frame(request[0], 1, bytes((0x84, code)))
        return Plc.normal_response(device, request)

    plc.reply = refuse

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.95)
        request_counts.append(len(plc.requests(4)))
        quality.append(rig.shown.points["d/b"][1])
        assert rig.shown.points["d/a"] == others
        device = rig.driver.devices["d"]
        assert f"exception {code} (" in device.reason
        plc.reply = Plc.normal_response
        await asyncio.sleep(31)
        assert rig.shown.points["d/b"] == (7, "good")
        assert (device.reason, device.state) == ("", "ok")

    request_counts: list[int] = []
    quality: list[str] = []
    driven(MAP % (1, tags), script, plc=plc)
    return quality[0], request_counts[0]


def test_briefly_busy_device_loses_no_value() -> None:
    plc = Plc()

    def busy(device: Plc, request: Request) -> bytes:
        if len(device.asked) % 3:
            return frame(request[0], 1, bytes((request[2][0] | 0x80, 6)))
        return Plc.normal_response(device, request)

    plc.reply = busy

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        assert {text for _at, _p, _v, text in rig.shown.history} == {"good"}
        first = plc.times()[:3]
        assert [at - first[0] for at in first] == [0, 100, 200]

    driven(MAP % (1, "a: {at: 'hr:0', type: uint16}"), script, plc=plc)
