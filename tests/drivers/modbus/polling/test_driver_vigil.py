"""Watched counters, adaptive timeouts, and safe retries of writes."""

from __future__ import annotations

import asyncio
import itertools

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.modbus.polling.adaptive_timeout import AdaptiveTimeout
from tests.aio.memory import until
from tests.drivers.modbus.rig import MS, Plc, Request, Rig, driven, frame

LINK = "links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 500ms, attempts: 1%s}}\n"
COUNTER = """
scan: {normal: 1s, slow: 5s}
devices:
  d:
    link: plc
    unit: 1
    watch: {tag: alive, within: 3s}
    tags:
      alive: {at: "hr:0", type: uint16}
      a: {at: "hr:1", type: uint16}
      s: {at: "hr:50", type: uint16, scan: slow}
"""


def test_values_are_stale_while_the_watched_counter_is_stopped() -> None:
    async def script(rig: Rig) -> None:
        registers = rig.plc.registers[1]
        for _ in range(5):
            await asyncio.sleep(1)
            registers[0] += 1
        assert rig.shown.points["d/a"] == (7, "good")
        await asyncio.sleep(2.5)
        assert rig.shown.points["d/a"] == (7, "good"), "not yet"
        await asyncio.sleep(7)
        assert rig.shown.points["d/a"] == (7, "uncertain/stale")
        assert rig.shown.points["d/alive"] == (12, "uncertain/stale")
        assert rig.shown.points["d/s"] == (7, "uncertain/stale"), "also of its other scan classes"
        assert rig.driver.devices["d"].state == "degraded"
        registers[0] += 1
        await asyncio.sleep(6)
        registers[0] += 1
        await asyncio.sleep(1.1)
        assert rig.shown.points["d/a"] == (7, "good")
        assert rig.driver.devices["d"].state == "ok"

    driven(LINK % "" + COUNTER, script)


def test_unreadable_counter_does_not_count_as_stopped(caplog: pytest.LogCaptureFixture) -> None:
    """The timer restarts when the device is back online, but a counter that had already stopped remains
    stale.
    """

    async def script(rig: Rig) -> None:
        registers = rig.plc.registers[1]
        for _ in range(5):
            await asyncio.sleep(1)
            registers[0] += 1
        await asyncio.sleep(1.5)
        rig.plc.silent = {1}
        await asyncio.sleep(20)
        assert rig.shown.points["d/a"] == (None, "bad/comm-lost")
        rig.plc.silent = set()
        await until(lambda: rig.shown.points["d/a"][1] != "bad/comm-lost")
        assert rig.shown.points["d/a"] == (7, "good")
        assert "counter has stopped" not in caplog.text
        await asyncio.sleep(5)
        assert rig.shown.points["d/a"] == (7, "uncertain/stale")
        rig.plc.silent = {1}
        await asyncio.sleep(10)
        rig.plc.silent = set()
        await until(lambda: rig.shown.points["d/a"][1] != "bad/comm-lost")
        assert rig.shown.points["d/a"] == (7, "uncertain/stale")

    driven(LINK % "" + COUNTER, script)


def test_timeout_adapts_to_the_response_time() -> None:
    site = (
        LINK % ", min_timeout: 20ms"
        + "devices: {d: {link: plc, unit: 1, tags: {a: {at: 'hr:0', type: uint16}}}}\n"
    )
    plc = Plc()
    plc.delay_s = 0.03

    async def script(rig: Rig) -> None:
        device = rig.driver.units["d"]
        assert device.timeout_ns == 500 * MS
        await asyncio.sleep(60)
        assert 30 * MS < device.timeout_ns < 40 * MS
        plc.silent.add(1)
        await asyncio.sleep(2)
        assert device.timeout_ns > 60 * MS, "doubled by silence"
        await asyncio.sleep(200)
        assert device.timeout_ns == 500 * MS, "never above the timeout"

    driven(site, script, plc=plc)


@given(st.lists(st.one_of(st.none(), st.integers(0, 10**10)), max_size=50))
def test_adaptive_timeout_stays_within_bounds(history: list[int | None]) -> None:
    timeout = AdaptiveTimeout(least_ns=10 * MS, timeout_max_ns=1000 * MS)
    for took_ns in history:
        if took_ns is None:
            timeout.record_timeout()
        else:
            timeout.record_response(took_ns)
        assert 10 * MS <= timeout.timeout_ns <= 1000 * MS


SETPOINT = "devices: {d: {link: plc, unit: 1, tags: {sp: {at: 'hr:5', type: uint16, write: {%s}}}}}\n"


@pytest.mark.parametrize(
    ("lost", "is_done", "outcome", "writes"),
    [
        (1, True, "verified", 1),  # only the response was lost, so the write is not retried
        (1, False, "verified", 2),  # the read-back shows that the write was lost, so it is retried
        (9, False, "unknown", 3),
    ],
)
def test_write_is_retried_only_if_read_back_is_unchanged(
    lost: int, is_done: bool, outcome: str, writes: int
) -> None:
    left = [lost]

    def reply(plc: Plc, request: Request) -> bytes:
        if request[2][0] == 6 and left[0]:
            left[0] -= 1
            if is_done:
                plc.normal_response(request)
            return b""
        return plc.normal_response(request)

    plc = Plc()
    plc.reply = reply

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1.5)
        result = await rig.command("d/sp", 42, within_s=20)
        assert result.outcome.value == outcome, result.reason
        assert len(plc.requests(6)) == writes

    driven(LINK % "" + SETPOINT % "verify: readback, attempts: 3", script, plc=plc)


def test_rejected_retry_of_a_timed_out_write_has_unknown_outcome() -> None:
    def reply(plc: Plc, request: Request) -> bytes:
        if request[2][0] != 6:
            return plc.normal_response(request)
        if len(plc.requests(6)) == 1:
            return b""
        return frame(request[0], 1, b"\x86\x02")

    plc = Plc()
    plc.reply = reply

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1.5)
        result = await rig.command("d/sp", 42, within_s=20)
        assert result.outcome.value == "unknown", "the first write may still be executed"
        assert "the response timed out; on retry: " in result.reason
        assert "exception 2" in result.reason

    driven(LINK % "" + SETPOINT % "verify: readback, attempts: 3", script, plc=plc)


def test_response_to_a_retry_does_not_update_the_timeout() -> None:
    """Karn's algorithm: on a serial line it may be a late response to the first request, arriving just after
    the retry.
    """
    site = (
        LINK.replace("attempts: 1", "attempts: 2") % ", min_timeout: 20ms"
        + "devices: {d: {link: plc, unit: 1, tags: {a: {at: 'hr:0', type: uint16}}}}\n"
    )
    plc = Plc()
    plc.delay_s = 0.03

    async def script(rig: Rig) -> None:
        device = rig.driver.units["d"]
        await asyncio.sleep(60)
        assert device.timeout_ns < 50 * MS
        is_answered = itertools.cycle((False, True))
        plc.reply = lambda plc, request: plc.normal_response(request) if next(is_answered) else b""
        plc.delay_s = 0.001
        await asyncio.sleep(10)
        assert device.timeout_ns == 500 * MS, "doubled by each silence, and taken back by no second answer"
        assert rig.shown.points["d/a"] == (7, "good")

    driven(site, script, plc=plc)


def test_stopped_counter_marks_slow_scans_stale_immediately() -> None:
    async def script(rig: Rig) -> None:
        registers = rig.plc.registers[1]
        for _ in range(5):
            await asyncio.sleep(1)
            registers[0] += 1
        await asyncio.sleep(5)
        assert rig.shown.points["d/s"] == (7, "uncertain/stale"), "its next scan is in an hour"
        registers[0] += 1
        await asyncio.sleep(1.5)
        assert rig.shown.points["d/s"] == (7, "good")
        assert len(rig.shown.history_of("d/s")) == 3

    driven(LINK % "" + COUNTER.replace("slow: 5s", "slow: 1h"), script)
