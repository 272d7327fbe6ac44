"""Tests for connections that close or stop responding, and whether that marks the outstation offline."""

from __future__ import annotations

import asyncio

import pytest

from tests.drivers.dnp3.remote_end import Rig, run_driver

SITE = """
links: {line: {driver: dnp3, host: 10.0.0.5%s}}
devices:
  rtu: {link: line, remote: 10, tags: {voltage: {at: "ai:2"}, alarm: {at: "bi:0"}}}
"""


@pytest.mark.parametrize(
    ("idle_s", "keys"),
    [
        (3, ""),
        (1, ", unsolicited: [1, 2, 3]"),
        (30, ", unsolicited: [1, 2, 3]"),
        (10, ", poll: {class1: 20s}"),
    ],
)
def test_outstation_that_closes_idle_connections_stays_good(idle_s: float, keys: str) -> None:
    async def script(rig: Rig) -> None:
        loop, network = asyncio.get_running_loop(), rig.far.network
        last_activity_s = loop.time()
        sent = 0
        while len(network.wires) < 20:
            await asyncio.sleep(0.1)
            if len(network.wire.sent) != sent:
                sent, last_activity_s = len(network.wire.sent), loop.time()
            elif network.wire.is_open and loop.time() - last_activity_s > idle_s:
                network.wire.close_by_peer()
                last_activity_s = loop.time()
            assert loop.time() < 5000
        assert {text for _tag, _value, text in rig.shown.history} == {"good"}
        assert rig.driver.offline_reason("rtu") == ""

    run_driver(SITE % keys, script)


def test_reconnect_backs_off_if_peer_closes_immediately() -> None:
    async def script(rig: Rig) -> None:
        rig.far.delay_s = 0.0001
        network = rig.far.network
        end_s = asyncio.get_running_loop().time() + 60
        while asyncio.get_running_loop().time() < end_s:
            await asyncio.sleep(0.01)
            if network.wires and network.wire.is_open:
                network.wire.close_by_peer()
        assert 12 <= len(network.wires) <= 26  # 1 s, doubling up to 5 s, each shortened by up to half

    run_driver(SITE % "", script)


def test_unanswered_infrequent_poll_is_retried_twice_immediately() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(590)
        rig.far.is_unresponsive = True
        await asyncio.sleep(10 + 16)
        assert {text for _value, text in rig.shown.points.values()} == {"bad/comm-lost"}

    run_driver(SITE % ", poll: {class1: 10m}, keep_alive: 0s", script)


@pytest.mark.parametrize("keys", ["", ", unsolicited: [1, 2, 3]"])
def test_unresponsive_connection_is_replaced(keys: str) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        first, rig.far.is_unresponsive = rig.far.network.wire, True
        while rig.far.network.wire is first:
            await asyncio.sleep(0.1)
            assert asyncio.get_running_loop().time() < 1000 + 100
        rig.far.is_unresponsive = False
        rig.station.plant.points[30][1][2] = 9.0
        await asyncio.sleep(31)
        assert rig.shown.points["rtu/voltage"] == (9.0, "good")

    run_driver(SITE % keys, script)
