"""Disabled devices and scan intervals in a complete gateway. The laws are in `oracle/disabling.py`."""

from __future__ import annotations

import asyncio
import json

import pytest

from tests.simulation.gateway.parts.part import Part
from tests.simulation.gateway.peers.queueing_broker import Queued
from tests.simulation.gateway.runner import perform, start_parts
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
DISABLED = "bad/comm-lost+blocked"


class Editor(Part):
    """Its options are additional keys, by device."""

    def configure(self, config):
        config["alarms"] = {"own": True}
        for name, keys in self.options.items():
            config["devices"][name] = config["devices"].get(name, {}) | keys

    async def set(self, name, **keys):
        self.options[name] = keys
        await self.world.reload()
        await self.steps("wait 3")

    async def steps(self, *steps):
        for step in steps:
            await perform(self.world, step)

    async def points(self, device):
        points = (await self.world.get("/v1/points"))["points"]
        return {(p["value"], p["quality"]) for p in points if p["name"].startswith(device)}

    async def alarms(self):
        return [alarm["name"] for alarm in (await self.world.get("/v1/alarms"))["alarms"] if alarm["active"]]

    def plan(self):
        return [log.message for log in self.trace.logs if "subject=devices" in log.message]


@pytest.fixture
def simulate(tmp_path):
    async def main(test, parts):
        async with World(1, Trace({name: {} for name in parts}), tmp_path) as world:
            await start_parts(world)
            editor = world.parts["editor"] = Editor(world, {})
            await world.start()
            await editor.steps("wait 4")
            await test(editor, world)
        assert not [log for log in world.trace.logs if log.traceback]

    return lambda *parts: lambda test: run(main(test, parts))


@pytest.mark.parametrize("device", ["plc", "station", "rtu"])
def test_receivers_get_the_backlog_and_then_the_bad_quality(simulate, device):
    @simulate(device, "cloud", "panel", "centre")
    async def _(editor, world):
        def qualities():
            return {
                a.receiver: a.quality.partition("/")[0]
                for a in world.trace.arrivals
                if a.tag == f"{device}/a"
            }

        await editor.steps("cloud goes refuse", "wait 9")
        waiting = {value for value, _ in await editor.points(device)}
        await editor.set(device, enabled=False)
        connections = world.trace.noted("connection", device)[:]
        await editor.steps("cloud goes up", "wait 30")
        assert waiting <= {a.number for a in world.trace.arrivals if a.receiver == "cloud"}
        assert await editor.points(device) == {(None, DISABLED)}
        assert "good" not in qualities().values()
        assert world.trace.noted("connection", device) == connections
        assert not world.trace.samples[-1].warnings
        await editor.set(device)
        await editor.steps("wait 12")
        assert qualities() == dict.fromkeys(("api", "cloud", "panel", "centre"), "good")


def test_commands_are_rejected_and_overrides_stay(simulate):
    @simulate("plc", "cloud", "actuator", "operator", "commands")
    async def _(editor, world):
        await editor.steps("operator override substitute sp0")
        await editor.set("actuator", enabled=False)
        command = {"id": "1", "device": "actuator", "tag": "sp1", "v": 5, "t": world.to_ms(world.now_s())}
        assert world.parts["cloud"].publish("set", json.dumps(command).encode())
        await asyncio.sleep(2)
        assert "the device is disabled" in str((await world.get("/v1/status"))["commands"]["failures"])
        assert "substituted" in str(await editor.points("actuator/sp0"))
        await editor.steps("operator release sp0", "wait 2")
        assert await editor.points("actuator") == {(None, DISABLED)}
        await editor.set("actuator")
        assert not world.trace.noted("output")


def test_a_pattern_does_not_discover_a_disabled_device(simulate):
    @simulate("plc", "cloud", "tool")
    async def _(editor, world):
        await editor.set("others", link="tool", topic="line/+", tags={"force": {"at": "force"}})
        await editor.set("tool", enabled=False)
        world.parts["tool"].session.add(Queued(b'{"force": 7}'))
        await editor.steps("wait 8")
        [link] = [link for link in (await world.get("/v1/status"))["links"] if link["name"] == "tool"]
        assert [(device["name"], device["is_disabled"]) for device in link["devices"]] == [("tool", True)]
        assert (link["warning"], link["counters"]["messages that discovered no device"]) == ("", 1)
        assert await editor.points("tool/force") == {(None, DISABLED)}
        await editor.set("tool")
        await editor.steps("tool make 1", "wait 2")
        assert await editor.points("tool/serial") == {(1, "good")}


def test_a_webhook_rejects_a_disabled_sender_and_stays_healthy(simulate):
    @simulate("plc", "cloud", "gauge")
    async def _(editor, world):
        await editor.set("other", link="gauge", tags={"force": {"at": "force"}})
        await editor.set("gauge", enabled=False)
        await editor.steps("gauge make 1", "wait 3")
        state, reason = world.trace.samples[-1].components["link/gauge"]
        assert (state, "is disabled" in reason) == ("ok", True)
        assert await editor.points("gauge/force") == {(None, DISABLED)}


def test_the_plan_warns_when_polls_begin_to_write(simulate):
    @simulate("plc", "bank")
    async def _(editor, _world):
        for keys, expected in (
            ({"scratch": {"at": "hr:90", "value": 0}}, "drive1: 0 to hr:90"),
            ({"scratch": {"at": "hr:90", "value": 0}, "description": "Fan"}, None),
            ({"scratch": {"at": "hr:90", "value": 1}}, "drive1: 1 to hr:90"),
            ({"scratch": {"at": "hr:91", "value": 1}, "enabled": False}, None),
            ({"scratch": {"at": "hr:91", "value": 1}}, "drive1: 1 to hr:91"),
            ({}, None),
        ):
            count = len(editor.plan())
            await editor.set("drive1", **keys)
            entries = [text for text in editor.plan()[count:] if "Polls will write" in text]
            assert [expected in text for text in entries] == ([True] if expected else [])


def test_the_plan_lists_the_writes_that_start_and_stop(simulate):
    @simulate("plc", "bank")
    async def _(editor, _world):
        for step, verb in (("copy", "start"), ("disable drive2", "stop"), ("enable drive2", "start")):
            count = len(editor.plan())
            await editor.steps(f"bank {step}", "wait 1")
            [entry] = [text for text in editor.plan()[count:] if f"heartbeats {verb}" in text]
            assert "heartbeat to drive2 at hr:9" in entry
            assert "button/on → drive2/bell" in entry
            assert "drive1" not in entry
        await editor.set("button", enabled=False)
        assert "button/on → drive1/bell" in editor.plan()[-2]


def test_disabling_ends_the_alarm_of_a_dead_link(simulate):
    @simulate("plc")
    async def _(editor, world):
        await editor.steps("plc goes refuse", "wait 45")
        assert await editor.alarms()
        await editor.set("plc", enabled=False)
        await editor.steps("wait 45")
        assert await editor.alarms() == []


def test_a_listed_alarm_shows_whether_its_device_is_disabled(simulate):
    @simulate("plc")
    async def _(editor, world):
        async def quality():
            alarms = (await world.get("/v1/alarms"))["alarms"]
            return next(alarm["quality"] for alarm in alarms if alarm["name"].startswith("plc/a"))

        tags = world.configuration()["devices"]["plc"]["tags"]
        tags = tags | {"a": tags["a"] | {"alarm": {"high": 0.5}}}
        await editor.set("plc", tags=tags)
        await editor.set("plc", tags=tags, enabled=False)
        await world.stop()
        await world.start()
        await editor.steps("plc goes refuse", "wait 3")
        assert await quality() == DISABLED
        await editor.set("plc", tags=tags)
        await editor.steps("wait 10")
        assert await quality() != DISABLED


def test_a_duration_is_a_scan_class_across_reloads(simulate):
    @simulate("plc", "cloud")
    async def _(editor, world):
        await editor.set("plc", defaults={"scan": "250ms"})
        await editor.steps("cloud retune", "wait 5")
        reads = [
            at_s for value in world.trace.values.values() if value.tag == "plc/a" for at_s in value.sent_s
        ]
        assert 15 <= sum(at_s > world.now_s() - 4 for at_s in reads) <= 17


def test_a_message_that_was_queued_for_a_disabled_device_is_counted(simulate):
    @simulate("plc", "cloud", "tool")
    async def _(editor, world):
        await editor.set("other", link="tool", topic="other", tags={"force": {"at": "force"}})
        await editor.set("tool", enabled=False)
        world.parts["tool"].session.add(Queued(b'{"force": 7}'))
        await editor.steps("wait 3")
        [link] = [link for link in (await world.get("/v1/status"))["links"] if link["name"] == "tool"]
        assert link["counters"]["messages for no enabled device"] == 1
