"""Records from MQTT and Sparkplug messages, in a whole simulated gateway."""

from __future__ import annotations

import asyncio
import json

import pytest

from gateway.features.records.message_recorder import WAITING_MAX
from tests.simulation.gateway.message_line import Node, running
from tests.simulation.gateway.oracle.records import each_message_is_recorded
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.peers.queueing_broker import Queued
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


def test_an_absent_field_never_comes_from_another_part(tmp_path):
    async def story():
        async with running(tmp_path) as line:
            await line.send({"serial": 1, "force": 10}, {"serial": 2}, {"serial": 3, "force": 30})
            await line.send({"serial": 4})
            assert not line.session.queue
            await line.send({"force": 40}, {"force": 41})
            await line.send({"serial": 5}, wait_s=6)
            assert line.values() == [(1, 10), (2, None), (3, 30), (4, 40), (5, None)]
            status = await line.status()
            assert (status["stored_total"], status["incomplete_total"]) == (5, 2)
            assert "tool/force is missing" in status["problem"]

    run(story())


def test_the_level_survives_a_kill_and_an_idle_message_adds_nothing(tmp_path):
    async def story():
        async with running(tmp_path, ["rise"], timeout="500ms") as line:
            await line.send({"done": True, "serial": 1, "force": 10})
            await line.restart("kill")
            await line.send({"done": True, "serial": 1, "force": 10}, {"done": False})
            await line.restart("kill")
            await line.send({"done": True, "serial": 2}, {"done": False, "serial": 0, "force": 0})
            assert line.values() == [(1, 10), (2, None)]

    run(story())


def test_a_message_is_acknowledged_only_after_its_level_is_saved(tmp_path):
    async def story():
        async with running(tmp_path, ["rise"]) as line:
            await line.send({"done": True, "serial": 1, "force": 10})
            events = asyncio.Queue()
            line.world.machine.job_delay_s = lambda _name, _chance: 0.05
            line.session.add(Queued(b'{"done": false}', events.put_nowait))
            assert [await events.get(), await events.get()] == ["sent", "acknowledged"]
            line.trace.runs[-1].is_cut = True
            await line.world.machine.power_cut()  # `World.stop` would first query the gateway
            line.trace.runs[-1].to_s = line.trace.runs[-1].exited_s = line.world.now_s()
            await line.world.boot(after_s=0, clock="with_clock")
            await asyncio.sleep(3)
            await line.send({"done": True, "serial": 2, "force": 20})
            assert line.values() == [(1, 10), (2, 20)]

    run(story())


def test_a_late_message_has_its_own_values_and_time(tmp_path):
    async def story():
        async with running(tmp_path, ["timed"], match=["tool/serial", "tool/double"]) as line:
            now_ms = line.now_ms()
            newest = {"serial": 2, "force": 20, "time": now_ms}
            await line.send(newest, {"serial": 1, "force": 10, "time": now_ms - 9000}, newest)
            assert line.values("double") == [(2, 40), (1, 20)]
            assert line.records()[1]["t"] == now_ms - 9000

    run(story())


def test_a_silent_device_stalls_no_message_and_waiting_records_survive_a_kill(tmp_path):
    async def story():
        async with running(tmp_path, match=["tool/serial", "tool/force", "plc/a"]) as line:
            parts = [{"serial": serial, "force": 10 * serial} for serial in range(63)]
            await line.send(*parts[:3])
            assert [value is None for _, value in line.values("a")] == [False] * 3
            await line.world.parts["plc"].do_goes("silent")
            await line.send(*parts[3:], wait_s=1.2)
            assert not line.session.queue
            assert len(line.values()) == 3
            await line.restart("kill")
            assert line.values() == [(serial, 10 * serial) for serial in range(63)]
            assert {value for _, value in line.values("a")[3:]} == {None}
            assert line.marks() == [False] * 3 + [True] * 60

    run(story())


@reaches("gateway.features.records.message_recorder.WAITING_MAX")
def test_the_oldest_trigger_leaves_a_full_queue_as_an_incomplete_record(tmp_path):
    async def story():
        async with running(tmp_path, match=["tool/serial", "plc/a"]) as line:
            await line.world.parts["plc"].do_goes("silent")
            for serial in range(WAITING_MAX + 2):
                line.session.connection.publish("line/tool", b'{"serial": %d}' % serial)
            await asyncio.sleep(0.5)
            assert line.values("a") == [(0, None), (1, None)]
            assert f"more than {WAITING_MAX} triggers wait" in (await line.status())["problem"]

    run(story())


def test_an_omitted_sparkplug_metric_has_its_value_of_that_moment(tmp_path):
    async def story():
        async with running(tmp_path, kind=Node) as node:
            node.publish("NBIRTH", {"serial": 0, "force": 5})
            for reading in ({"serial": 1}, {"force": 20}, {"serial": 2}, {"serial": 3, "force": 30}):
                node.publish("NDATA", reading)
            node.publish("NDATA", {"serial": 4, "force": 40}, {"serial": 5}, {"serial": 6, "force": 60})
            await asyncio.sleep(1)
            assert node.values() == [(1, 5), (2, 20), (3, 30), (4, 40), (5, 40), (6, 60)]
            assert not any(record.get("q") for record in node.records())
            await node.world.stop()
            node.publish("NDATA", {"serial": 7})
            node.publish("NDATA", {"serial": 8, "force": 80})
            await node.world.start(after_s=2)
            await asyncio.sleep(2)
            node.publish("NBIRTH", {"serial": 8, "force": 80})
            await asyncio.sleep(1)
            assert node.values()[6:] == [(7, 60), (8, 80)]
            assert node.records()[6]["q"] == {"force": "uncertain/stale"}

    run(story())


@pytest.mark.parametrize("tool", [(), ["timed"], ["rise"], ["rise", "timed"]], ids=str)
def test_a_redelivered_retained_message_makes_no_record_and_hides_none(tmp_path, tool):
    async def story():
        async with running(tmp_path, tool) as line:

            async def make(serial):
                part = {"done": True, "serial": serial, "force": 10 * serial, "time": line.now_ms()}
                await line.send(part, {"done": False, "time": line.now_ms() + 1})
                return part

            line.session.retained = json.dumps([await make(1), await make(2)]).encode()
            await make(3)
            await line.restart("kill")
            assert (await line.status())["missed_total"] == ("timed" not in tool)
            await make(4)
            assert line.values() == [(serial, 10 * serial) for serial in (1, 2, 3, 4)]

    run(story())


def test_a_retained_message_with_a_newer_time_makes_one_record(tmp_path):
    async def story():
        async with running(tmp_path, ["timed"]) as line:
            await line.send({"serial": 1, "force": 10, "time": line.now_ms()})
            line.session.retained = json.dumps({"serial": 2, "force": 20, "time": line.now_ms()}).encode()
            await line.restart("kill")
            await line.restart("kill")
            assert line.values() == [(1, 10), (2, 20)]

    run(story())


@pytest.mark.parametrize("tool", [(), ["timed"]], ids=str)
def test_values_from_long_after_a_queued_message_are_not_good(tmp_path, tool):
    async def story():
        async with running(tmp_path, tool, match=["tool/serial", "plc/a"], latest=["plc/b"]) as line:
            await line.send({"serial": 1, "time": line.now_ms()})
            await line.world.stop()
            await line.send({"serial": 2, "time": line.now_ms()})
            await line.world.start(after_s=20)
            await asyncio.sleep(3)
            live, queued = line.records()
            assert not live.get("q")
            assert queued["q"].get("a") == "uncertain/stale"
            assert "b" in queued["q"]

    run(story())


def test_the_latest_value_is_not_good_for_an_earlier_message(tmp_path):
    async def story():
        async with running(tmp_path, ["timed"], match=["tool/serial"], latest=["tool/force"]) as line:
            now_ms = line.now_ms()
            await line.send({"serial": 2, "force": 20, "time": now_ms}, {"serial": 1, "time": now_ms - 1000})
            assert [record.get("q") or {} for record in line.records()] == [{}, {"force": "uncertain/stale"}]

    run(story())


@pytest.mark.parametrize("how", ["kill", "power_cut"])
def test_a_crash_as_a_waiting_record_is_delivered_does_not_repeat_it(tmp_path, how):
    async def story():
        async with running(tmp_path, match=["tool/*", "plc/a"], timeout="2s") as line:
            world = line.world
            await world.parts["plc"].do_goes("silent")
            world.machine.job_delay_s = lambda _name, _chance: 0.05
            await world.parts["tool"].do_make("4", "0.3")
            await asyncio.sleep(1.9)
            assert not line.session.queue
            while not line.records():  # noqa: ASYNC110 - virtual time
                await asyncio.sleep(0.01)
            line.trace.runs[-1].is_cut = True
            await getattr(world.machine, how)()
            line.trace.runs[-1].to_s = line.trace.runs[-1].exited_s = world.now_s()
            assert len(line.records()) < 4
            await (world.start() if how == "kill" else world.boot(after_s=0, clock="with_clock"))
            await asyncio.sleep(3)
            assert [serial for serial, _ in line.values()] == [1, 2, 3, 4]
        assert not list(each_message_is_recorded(Timeline(line.trace)))

    run(story())


@pytest.mark.parametrize(
    ("on", "serials"), [("change", [1, 2, 3]), ("rise", [1, 0, 2]), ("rise", [1, 0, 2, 0])], ids=str
)
@pytest.mark.parametrize("is_killed", [False, True])
def test_each_trigger_of_an_outage_has_one_record_from_the_birth_or_the_history(
    tmp_path, on, serials, is_killed
):
    async def story():
        async with running(tmp_path, kind=Node, on=on) as node:
            node.publish("NBIRTH", {"serial": 0, "force": 0})
            node.publish("NDATA", {"serial": 9, "force": 90}, {"serial": 0})
            await asyncio.sleep(3)
            before, past_ms = len(node.values()), node.now_ms() - 2000
            history = [{"serial": serial, "force": 10 * serial} for serial in serials]
            for _ in range(2):
                node.seq = -1
                node.publish("NBIRTH", history[-1])
                await asyncio.sleep(1)
            if is_killed:
                await node.restart("kill")
            node.publish("NDATA", *history, past_ms=past_ms)
            await asyncio.sleep(1)
            assert sorted(node.values()[before:]) == [(serial, 10 * serial) for serial in serials if serial]

    run(story())


def test_a_historical_rise_that_may_have_a_record_from_the_birth_is_marked(tmp_path):
    async def story():
        async with running(tmp_path, kind=Node, on="rise") as node:
            node.publish("NBIRTH", {"serial": 0, "force": 0})
            await asyncio.sleep(3)
            past_ms, node.seq = node.now_ms() - 2000, -1
            node.publish("NBIRTH", {"serial": 1, "force": 0})
            await asyncio.sleep(1)
            node.publish("NDATA", {"serial": 1, "force": 10}, {"force": 0}, past_ms=past_ms)
            await asyncio.sleep(1)
            node.publish("NDATA", {"serial": 0}, {"serial": 2, "force": 20})
            await asyncio.sleep(1)
            assert (node.values(), node.marks()) == ([(1, 0), (1, 10), (2, 20)], [False, True, False])

    run(story())


def test_a_historical_counter_that_has_a_record_from_the_birth_is_marked(tmp_path):
    async def story():
        async with running(tmp_path, kind=Node) as node:
            node.publish("NBIRTH", {"serial": 0, "force": 0})
            await asyncio.sleep(3)
            past_ms, node.seq = node.now_ms() - 2000, -1
            node.publish("NBIRTH", {"serial": 2, "force": 0})
            await asyncio.sleep(1)
            node.publish("NDATA", {"serial": 1, "force": 10}, {"serial": 2, "force": 20}, past_ms=past_ms)
            await asyncio.sleep(1)
            assert (node.values(), node.marks()) == ([(2, 0), (1, 10), (2, 20)], [False, False, True])

    run(story())


def test_a_saved_record_is_sent_only_once_it_is_in_the_journal(tmp_path):
    async def story():
        async with running(tmp_path) as line:
            await line.send({"serial": 1})
            line.world.machine.job_delay_s = lambda _name, _chance: 0.4
            await line.send({"force": 10}, wait_s=0.3)
            assert not line.records()
            await asyncio.sleep(2)
            assert line.values() == [(1, 10)]

    run(story())


def test_a_bad_trigger_is_reported_and_makes_no_record(tmp_path):
    async def story():
        async with running(tmp_path) as line:
            await line.send({"serial": 1, "force": 10}, {"serial": None, "force": 20})
            assert "tool/serial is bad" in (await line.status())["problem"]
            await line.send({"serial": 3, "force": 30})
            assert line.values() == [(1, 10), (3, 30)]
            assert not (await line.status()).get("problem")

    run(story())


def test_each_message_makes_a_record_but_no_retained_copy_does(tmp_path):
    async def story():
        async with running(tmp_path, on="message") as line:
            part = {"serial": 1, "force": 10}
            await line.send(part, part, {"force": 11})
            line.session.retained = json.dumps(part).encode()
            await line.restart("kill")
            await line.send({"serial": 1}, {"serial": None, "force": 20})
            assert line.values() == [(1, 10), (1, 10), (1, None)]
            assert (await line.status())["missed_total"] == 1

    run(story())


def test_a_birth_is_not_a_message(tmp_path):
    async def story():
        async with running(tmp_path, kind=Node, on="message") as node:
            for serial in 1, 2:
                node.seq = -1
                for kind in "NBIRTH", "NDATA", "NDATA":
                    node.publish(kind, {"serial": serial, "force": 5})
                    await asyncio.sleep(1)
            assert node.values() == [(1, 5), (1, 5), (2, 5), (2, 5)]

    run(story())
