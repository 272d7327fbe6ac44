"""Silent devices are retried in the time that scans, commands, pulses and heartbeats leave free."""

from __future__ import annotations

import asyncio
from itertools import pairwise

import pytest

from drivers.modbus.wire import rtu
from gateway.core.command import Outcome
from tests.drivers.modbus.gateway_rig import in_virtual_time, running
from tests.drivers.modbus.rig import MS, Plc, Rig, S, driven
from tests.support.virtual_time import now_ns

pytestmark = pytest.mark.slow


def site(units: int, *, every: str = "", link: str = "", first: str = "") -> str:
    tags = 'tags: {v: {at: "hr:0", type: uint16, write: {}}, horn: {at: "co:5", write: {pulse: 500ms}}}'
    devices = [
        f'  d{unit}: {{link: plc, unit: {unit}, tags: {{v: {{at: "hr:0", type: uint16}}}}}}\n'
        for unit in range(2, units + 1)
    ]
    scan = f"scan: {{normal: {every}}}\n" if every else ""
    return (
        f'{scan}links: {{plc: {{driver: modbus, host: "127.0.0.1:502", {link}}}}}\n'
        f"devices:\n  d1: {{link: plc, unit: 1, {first}{tags}}}\n{''.join(devices)}"
    )


def meters(units: int, *, delay_s: float = 0.025) -> Plc:
    plc = Plc(*range(1, units + 1))
    plc.delay_s = delay_s
    return plc


def good(rig: Rig) -> set[int]:
    return {
        int(name[1:-2])
        for name, point in rig.shown.points.items()
        if name.endswith("/v") and point[1] == "good"
    }


@pytest.mark.diagonal
@pytest.mark.parametrize(("returning", "within_s"), [(range(11, 31), 5), ([23], 45)])
@pytest.mark.parametrize("every", [1, 60])
def test_meters_are_read_soon_after_a_power_cut(every, returning, within_s):
    async def script(rig: Rig) -> None:
        await asyncio.sleep(59.9)
        rig.plc.silent = set(range(11, 31))
        await asyncio.sleep(80)
        rig.plc.asked.clear()
        await asyncio.sleep(60)
        assert good(rig) == set(range(1, 11))
        assert {len(rig.plc.times(unit)) for unit in range(2, 11)} == {60 // every}, "no scan is lost"
        rig.plc.silent -= set(returning)
        await asyncio.sleep(within_s)
        assert good(rig) == {*range(1, 11), *returning}

    driven(site(30, every=f"{every}s"), script, plc=meters(30))


@pytest.mark.parametrize("every", ["50ms", "continuous"])
def test_a_line_without_free_time_gives_silent_devices_a_thirtieth(every):
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.plc.silent = {2, 3, 4}
        await asyncio.sleep(10)
        rig.plc.asked.clear()
        await asyncio.sleep(95)
        assert [len(rig.plc.times(unit)) for unit in (2, 3, 4)] == [1, 1, 1]
        rig.plc.silent = set()
        await asyncio.sleep(32)
        assert good(rig) == {1, 2, 3, 4}

    driven(site(4, every=every), script, plc=meters(4, delay_s=0.04))


class RtuMeters(Plc):
    """Meters behind a transparent converter. Each holds its own unit number."""

    def __init__(self) -> None:
        super().__init__(*range(1, 10))
        self.delays_s = dict.fromkeys(self.registers, 0.025)
        for unit, registers in self.registers.items():
            registers[0] = unit

    def _on_data(self, wire, data: bytes) -> None:
        unit, pdu = data[0], data[1:-2]
        self.asked.append((now_ns(), unit, pdu))
        if unit not in self.silent:
            wire.feed_later(rtu.encode(unit, self.respond(unit, pdu)), self.delays_s[unit])


def with_one_scanned(every: str) -> str:
    return site(9, link="transport: rtu_over_tcp").replace("write: {}}", f"write: {{}}, scan: {every}}}")


def longest_gap_ns(rig: Rig) -> int:
    times = [at for at, unit, pdu in rig.plc.asked if unit == 1 and pdu[0] == 3]
    return max(later - sooner for sooner, later in pairwise(times))


@pytest.mark.diagonal
@pytest.mark.parametrize("silent_from_s", [0, 2])
@pytest.mark.parametrize("every_ms", [200, 500])
def test_a_meter_is_read_within_seconds_beside_a_fast_scan(every_ms, silent_from_s):
    async def script(rig: Rig) -> None:
        await asyncio.sleep(silent_from_s)
        rig.plc.silent = set(range(2, 10))
        await asyncio.sleep(45)
        rig.plc.asked.clear()
        await asyncio.sleep(30)
        scans = [at for at, unit, pdu in rig.plc.asked if unit == 1 and pdu[0] == 3]
        assert len(scans) >= (30_000 - 1000) // every_ms, "only one whole timeout delays scans"
        for unit in (2, 6):
            rig.plc.silent.remove(unit)
            await asyncio.sleep(7.5)
            assert unit in good(rig)

    driven(with_one_scanned(f"{every_ms}ms"), script, plc=RtuMeters())


def test_a_meter_that_returns_slower_gets_a_whole_timeout_and_no_more_brief_ones():
    async def script(rig: Rig) -> None:
        await asyncio.sleep(2)
        rig.plc.silent = {2}
        await asyncio.sleep(20)
        rig.plc.asked.clear()
        rig.plc.silent, rig.plc.delays_s[2] = set(), 0.7
        for _ in range(350):
            await asyncio.sleep(0.1)
            if 2 in good(rig):
                break
        assert (2 in good(rig), len(rig.plc.times(2))) == (True, 2)
        assert all(value in {None, int(name[1])} for _, name, value, _ in rig.shown.history if "/v" in name)

    driven(with_one_scanned("500ms"), script, plc=RtuMeters())


def test_a_responding_device_goes_before_those_that_have_just_timed_out():
    async def script(rig: Rig) -> None:
        await asyncio.sleep(7.5)
        rig.plc.silent = set(range(2, 10))
        await asyncio.sleep(40)
        assert good(rig) == {1}
        assert longest_gap_ns(rig) < 2.5 * S

    driven(with_one_scanned("1s"), script, plc=RtuMeters())


def test_a_device_alone_on_its_link_does_not_wait_for_others():
    async def script(rig: Rig) -> None:
        await asyncio.sleep(2)
        rig.plc.silent = {1}
        await asyncio.sleep(60)
        rig.plc.silent = set()
        await asyncio.sleep(8 + 5.5)
        assert good(rig) == {1}

    driven(site(1, link="timeout: 8s"), script)


def test_no_retry_comes_between_successive_commands():
    async def script(rig: Rig) -> None:
        rig.plc.silent = {2, 3, 4, 5}
        await asyncio.sleep(20)
        await rig.command("d1/v", 0)
        started_ns = now_ns()
        for value in range(100):
            await asyncio.sleep(0.06)
            assert (await rig.command("d1/v", value)).outcome is Outcome.SENT
        assert now_ns() - started_ns < 9 * S

    driven(site(5, every="1m"), script, plc=meters(5))


@in_virtual_time
async def test_no_retry_delays_the_end_of_a_pulse(tmp_path):
    plc = meters(6)
    plc.silent = {2, 3, 4, 5, 6}
    async with running(tmp_path, site(6), plc) as gateway:
        await asyncio.sleep(20)
        plc.asked.clear()
        for _ in range(15):
            result = await gateway.dispatcher.command("d1", "horn", True, issuer="test")
            assert result.outcome is Outcome.SENT
            await asyncio.sleep(1.37)
    times = [at for at, _unit, pdu in plc.asked if pdu[0] == 5]
    assert max(off - on for on, off in zip(times[::2], times[1::2], strict=True)) <= 600 * MS
    assert all(plc.times(unit) for unit in plc.silent)


@pytest.mark.parametrize("every_ms", [300, 1000])
@in_virtual_time
async def test_no_retry_delays_a_heartbeat(tmp_path, every_ms):
    plc = meters(4)
    plc.silent = {2, 3, 4}
    text = site(4, first=f'heartbeat: {{at: "hr:9", every: {every_ms}ms}}, ')
    async with running(tmp_path, text, plc) as gateway:
        await asyncio.sleep(15)
        plc.asked.clear()
        await asyncio.sleep(40)
        assert any(plc.times(unit) for unit in plc.silent)
        plc.silent = set()
        await asyncio.sleep(35)
        assert gateway.hub.image.find("d4", "v").value == 7
    times = [at for at, _unit, pdu in plc.asked if pdu[0] == 6]
    assert max(later - sooner for sooner, later in pairwise(times)) <= (every_ms + 60) * MS


@in_virtual_time
async def test_a_device_that_is_slower_than_the_heartbeat_returns(tmp_path):
    plc = meters(2)
    plc.silent = {2}

    def respond_slowly(plc, request):
        plc.delay_s = 0.8 if request[1] == 2 else 0.025
        return plc.normal_response(request)

    plc.reply = respond_slowly
    async with running(tmp_path, site(2, first='heartbeat: {at: "hr:9", every: 600ms}, '), plc) as gateway:
        await asyncio.sleep(15)
        plc.silent = set()
        await asyncio.sleep(15)
        assert gateway.hub.image.find("d2", "v").value == 7
