"""The alarm `silent` of MQTT, webhook and text devices."""

import asyncio

import pytest

from tests.runtime.pushing_rig import play

pytestmark = pytest.mark.slow

DEVICE, LEVEL = "tank:silent", "tank/level:silent"


def watch(tank):
    tank.device["alarm"] = {"silent": "10s"}
    tank.tags["level"]["alarm"] = {"silent": "10s"}
    tank.tags["twice"] = {"expr": "flow * 2"}


async def raised(tank, state="active"):
    alarms = (await tank.request("GET", "/v1/alarms")).json()["alarms"]
    return {alarm["name"] for alarm in alarms if alarm["condition"] == "silent" and alarm.get(state)}


@pytest.mark.parametrize("kind", ["mqtt", "webhook", "text"])
def test_the_period_counts_from_the_last_value(tmp_path, kind):
    async def story(tank):
        for _ in range(3):
            await tank.send(level=1, flow=2)
            await asyncio.sleep(8)
        assert await raised(tank, "name") == set()
        await tank.send(flow=2)
        await asyncio.sleep(2)
        assert await raised(tank) == {LEVEL}
        await asyncio.sleep(8)
        assert await raised(tank) == {LEVEL, DEVICE}
        await asyncio.sleep(42)  # the mark of one stale tag is no value
        assert [quality for _, quality in tank.shown("tank/level", "tank/flow")] == ["bad/stale", "good"]
        assert await raised(tank) == {LEVEL, DEVICE}
        await tank.send(level=1)
        await asyncio.sleep(1)
        assert await raised(tank) == set()

    play(tmp_path, kind, story, watch)


def test_a_reload_neither_delays_nor_clears_the_alarm(tmp_path):
    async def story(tank):
        await tank.send(level=1, flow=2)
        await asyncio.sleep(5)
        for name in ("first", "second"):
            tank.tags[name] = {"at": name}
            await tank.apply()
            await asyncio.sleep(4)
            assert await raised(tank) == {LEVEL, DEVICE}

    play(tmp_path, "mqtt", story, watch)


def test_a_gateway_that_sends_only_changes_is_not_silent(tmp_path):
    async def story(tank):
        await tank.send(level=1, flow=2)
        await asyncio.sleep(30)
        assert await raised(tank, "name") == set()

    play(tmp_path, "gateway", story, watch)


def test_a_device_that_responds_to_a_slow_scan_is_not_silent(tmp_path):
    async def story(tank):
        await tank.send(level=1, flow=2)
        await asyncio.sleep(30)
        assert (tank.shown("tank/level"), await raised(tank, "name")) == ([(10, "good")], set())

    def prepare(tank):
        watch(tank)
        tank.device["request"] = "?"
        tank.site["scan"] = {"slow": "1m"}
        tank.site["links"]["in"] = tank.site["links"]["in"] | {"timeout": "20s"}
        for name in ("level", "flow"):
            tank.tags[name]["scan"] = "slow"

    play(tmp_path, "text", story, prepare)


def test_a_substitute_value_that_hides_the_messages_raises_no_alarm(tmp_path):
    async def story(tank):
        await tank.send(level=1)
        await tank.request("PUT", "/v1/interventions/tank/level?do=substitute&value=5")
        for _ in range(4):
            await tank.send(level=1)
            await asyncio.sleep(4)
        assert tank.shown("tank/level") == [(5, "uncertain/substituted")]
        assert await raised(tank, "name") == set()

    play(tmp_path, "mqtt", story, watch)
