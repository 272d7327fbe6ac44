"""`max_in_flight: auto`: as many concurrent requests as improve throughput, and one if the device mixes them
up.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable

import pytest

from tests.drivers.modbus.rig import Plc, Request, Rig, driven, frame

SITE = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 200ms, max_in_flight: auto}}
scan: {normal: 1s}
devices:
  d:
    link: plc
    unit: 1
    tags:
      row{n}: {at: "hr:0", type: uint16, repeat: {count: 40, stride: 1}}
      far{n}: {at: "hr:100", type: uint16, repeat: {count: 5, stride: 15}}
"""
TWO_UNITS = SITE + "  e: {link: plc, unit: 2, tags: {a: {at: 'hr:0', type: uint16}}}\n"


def at_once(site: str, plc: Plc, *, after_s: float = 30) -> tuple[int, Rig]:
    """Return the in-flight limit `after_s` seconds after the start, and the rig."""
    limits: list[int] = []

    async def script(rig: Rig) -> None:
        await asyncio.sleep(after_s)
        limits.append(rig.driver.session.in_flight_max)

    rig = driven(site, script, plc=plc)
    return limits[0], rig


def assert_never_wrong(rig: Rig) -> None:
    assert {value for _at, _name, value, quality in rig.shown.history if quality == "good"} == {7}


def beyond(limit: int, instead: Callable[[Plc, Request], bytes]) -> Callable[[Plc, Request], bytes]:
    """Return a reply function that calls `instead` when more than `limit` requests are in flight."""
    return lambda plc, request: (
        instead(plc, request) if plc.under_way > limit else Plc.normal_response(plc, request)
    )


def test_concurrent_device_gets_many_requests_in_flight() -> None:
    plc = Plc(1)
    plc.delay_s = 0.005
    in_flight_max, rig = at_once(SITE, plc)
    assert in_flight_max == 8
    assert plc.under_way_max > 4
    assert_never_wrong(rig)


def test_sequential_device_gets_one_request_in_flight() -> None:
    plc, free_s = Plc(1), [0.0]

    def sequential(plc: Plc, request: Request) -> bytes:
        now_s = asyncio.get_running_loop().time()
        free_s[0] = max(free_s[0], now_s) + 0.005
        plc.delay_s = free_s[0] - now_s
        return Plc.normal_response(plc, request)

    plc.reply = sequential
    in_flight_max, rig = at_once(SITE, plc)
    assert in_flight_max == 1
    assert_never_wrong(rig)


@pytest.mark.parametrize("limit", [1, 2, 4])
def test_limit_is_found_if_device_drops_excess_requests(limit: int) -> None:
    plc = Plc(1)
    plc.delay_s = 0.005
    plc.reply = beyond(limit, lambda _plc, _request: b"")
    in_flight_max, rig = at_once(SITE, plc)
    assert in_flight_max == limit
    assert_never_wrong(rig)
    assert rig.shown.points["d/row1"] == (7, "good")


def test_responses_with_swapped_transaction_ids_are_detected() -> None:
    plc, before = Plc(1), [0]
    plc.delay_s = 0.005

    def swapped(plc: Plc, request: Request) -> bytes:
        number, before[0] = before[0], request[0]
        return frame(number, 1, plc.respond(1, request[2]))

    plc.reply = beyond(1, swapped)
    in_flight_max, rig = at_once(SITE, plc)
    assert in_flight_max == 1
    assert_never_wrong(rig)


def test_units_behind_one_address_are_polled_sequentially() -> None:
    plc = Plc(1, 2)
    plc.delay_s = 0.005
    in_flight_max, _rig = at_once(TWO_UNITS, plc)
    assert (in_flight_max, plc.under_way_max) == (1, 1)


def test_limit_drops_to_one_on_error_and_is_probed_again_after_an_hour(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, "drivers.modbus")
    plc = Plc(1)
    plc.delay_s = 0.005
    seen: list[int] = []

    async def script(rig: Rig) -> None:
        await asyncio.sleep(20)
        seen.append(rig.driver.session.in_flight_max)
        plc.silent.add(1)
        await asyncio.sleep(1.3)
        plc.silent.clear()
        await asyncio.sleep(10)
        seen.append(rig.driver.session.in_flight_max)
        await asyncio.sleep(3600)
        seen.append(rig.driver.session.in_flight_max)

    driven(SITE.replace("normal: 1s", "normal: 10s"), script, plc=plc)
    assert seen == [8, 1, 8]
    assert [record.message for record in caplog.records if "one request at a time" in record.message]
