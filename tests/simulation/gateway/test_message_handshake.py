"""Records from messages with `acknowledge`, in a whole simulated gateway."""

from __future__ import annotations

import asyncio
import json

import pytest

from tests.simulation.gateway.message_line import Line, running
from tests.simulation.gateway.peers.queueing_broker import Queued
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


class Handshake(Line):
    def configure(self, config):
        super().configure(config)
        device = config["devices"]["tool"]
        device["tags"] = device["tags"] | {"ack": {"at": "ack", "type": "int", "write": {"topic": "ack"}}}

    def written(self):
        return [int(payload) for topic, payload in self.session.received if topic == "ack"]

    async def burst(self, *payloads):
        self.session.connection.publish("line/tool", json.dumps(payloads).encode())
        await asyncio.sleep(1)


def parts(*serials, ack=0):
    return [{"serial": serial, "force": 10 * serial, "ack": ack} for serial in serials]


def test_a_record_with_a_handshake_keeps_the_values_of_its_trigger(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack") as line:
            await line.send({"serial": 0, "force": 0, "ack": 0})
            for payload in (b'{"serial": 1, "force": 10}', b'{"force": 0}'):
                line.session.connection.publish("line/tool", payload)
            await asyncio.sleep(1)
            assert line.values() == [(1, 10)]

    run(story())


def test_triggers_queue_and_only_a_current_one_is_acknowledged(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack") as line:
            await line.send(*parts(0))
            await line.burst(*parts(1, 2, 3))
            await line.world.stop()
            await line.send(*parts(4, 5, ack=3))
            await line.world.start(after_s=2)
            await asyncio.sleep(20)
            assert line.written() == [3]
            await line.send(*parts(6, ack=3))
            assert line.values() == [(serial, 10 * serial) for serial in range(1, 7)]
            assert line.written() == [3, 6]
            assert not (await line.status())["missed_total"]
            await line.restart("kill")
            await line.send(*parts(0))  # the device has reset both tags
            await line.send(*parts(0))
            assert (len(line.values()), line.written()) == (6, [3, 6])

    run(story())


def test_a_failed_read_is_retried_only_while_the_trigger_stands(tmp_path):
    async def story():
        record = {"match": ["tool/serial", "plc/a"], "acknowledge": "tool/ack", "timeout": "2s"}
        async with running(tmp_path, kind=Handshake, **record) as line:
            await line.send(*parts(0))
            await line.world.parts["plc"].do_goes("silent")
            await line.send(*parts(1), wait_s=6)
            assert not line.records()
            assert "cannot read a record" in (await line.status())["problem"]
            await line.send(*parts(2), wait_s=6)
            assert (line.values("a"), line.written()) == ([(1, None)], [])
            await line.world.parts["plc"].do_goes("up")
            await asyncio.sleep(30)
            assert [(serial, value is None) for serial, value in line.values("a")] == [(1, True), (2, False)]
            assert line.written() == [2]

    run(story())


def test_a_rise_is_acknowledged_once_its_record_is_stored_even_with_an_invalid_value(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", on="rise") as line:
            await line.send(*parts(0))
            line.world.machine.job_delay_s = lambda _name, _chance: 0.2
            await line.send(*parts(1), wait_s=0.3)
            assert line.written() == []
            line.world.machine.job_delay_s = lambda _name, _chance: 0.001
            await asyncio.sleep(5)
            await line.send(*parts(0, ack=1))
            await line.send({"serial": 2, "force": "broken", "ack": 0}, wait_s=8)
            assert (line.written(), line.values()[-1]) == ([1, 0, 1], (2, None))

    run(story())


@pytest.mark.parametrize(("serial", "ack"), [(1, 0), (0, 1)])
def test_a_retained_message_causes_no_write(tmp_path, serial, ack):
    async def story():
        async with running(tmp_path, ["timed"], Handshake, acknowledge="tool/ack", on="rise") as line:
            await line.send(parts(0)[0] | {"time": line.now_ms()})
            line.session.retained = json.dumps(parts(serial, ack=ack)[0] | {"time": line.now_ms()}).encode()
            await line.restart("kill")
            await asyncio.sleep(10)
            assert line.written() == []

    run(story())


def test_a_standing_trigger_waits_beyond_the_timeout_for_a_missing_field(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", timeout="2s") as line:
            await line.send(*parts(0))
            await line.send({"serial": 1}, wait_s=5)
            assert (line.records(), line.written()) == ([], [])
            assert "tool/force is missing" in (await line.status())["problem"]
            await line.send({"force": 10})
            assert (line.values(), line.written()) == ([(1, 10)], [1])
            assert not (await line.status()).get("problem")

    run(story())


def test_a_device_that_is_idle_after_its_first_message_is_healthy(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack") as line:
            await line.send(*parts(0), wait_s=30)
            status = await line.status()
            assert (status["step"], status["failed_reads_total"], status.get("problem", "")) == (
                "idle",
                0,
                "",
            )

    run(story())


def test_an_acknowledgement_that_is_reported_late_is_cleared(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", on="rise") as line:
            await line.send(*parts(0), wait_s=30)
            await line.send(*parts(0, ack=1), wait_s=30)
            assert (line.records(), line.written()) == ([], [0])

    run(story())


@pytest.mark.parametrize("on", ["rise", "change"])
def test_a_device_that_waits_behind_a_queued_message_is_reported(tmp_path, on):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", on=on) as line:
            await line.send(*parts(0))
            await line.world.stop()
            await line.send(*parts(1))
            await line.world.start(after_s=2)
            await asyncio.sleep(10)
            assert (line.values(), line.written()) == ([(1, 10)], [])
            assert "set `time`, or make the device repeat its state" in (await line.status())["problem"]
            await line.send(*parts(1), wait_s=0.5)
            await line.send(*parts(1, ack=1), wait_s=10)
            assert (line.values(), line.written()) == ([(1, 10)], [1])
            assert not (await line.status()).get("problem")

    run(story())


@pytest.mark.parametrize("timed", [[], ["timed"]])
def test_queued_messages_of_an_idle_device_are_no_problem(tmp_path, timed):
    async def story():
        async with running(tmp_path, timed, Handshake, acknowledge="tool/ack") as line:
            await line.send(parts(0)[0] | {"time": line.now_ms()})
            await line.world.stop()
            await line.send(*(parts(0)[0] | {"time": line.now_ms() + offset} for offset in (0, 1)))
            await line.world.start(after_s=2)
            await asyncio.sleep(20)
            assert (line.records(), line.written(), (await line.status()).get("problem", "")) == ([], [], "")

    run(story())


def test_a_reply_that_arrives_with_the_backlog_completes_the_handshake(tmp_path):
    async def story():
        async with running(tmp_path, ["timed"], Handshake, acknowledge="tool/ack") as line:
            await line.send(parts(0)[0] | {"time": line.now_ms()})
            await line.world.stop()
            await line.send(parts(1)[0] | {"time": line.now_ms()})
            receive, earlier = line.session.receive, line.session.connection

            def reply(topic, payload):  # marked as a duplicate, which counts as queued
                state = parts(1, ack=1)[0] | {"time": line.now_ms()}
                line.session.add(Queued(json.dumps(state).encode(), connection=earlier))
                return receive(topic, payload)

            line.session.receive = reply
            await line.world.start(after_s=2)
            await asyncio.sleep(30)
            status = await line.status()
            assert status["failed_acknowledgements_total"] == 1  # a queued message verifies no command
            assert (line.values(), line.written(), status.get("problem", "")) == ([(1, 10)], [1], "")

    run(story())


@pytest.mark.parametrize("on", ["rise", "change"])
def test_an_acknowledged_trigger_with_an_earlier_time_makes_no_second_record(tmp_path, on):
    async def story():
        async with running(tmp_path, ["timed"], Handshake, acknowledge="tool/ack", on=on) as line:
            await line.send(parts(0)[0] | {"time": line.now_ms()}, wait_s=3)
            await line.send(parts(1)[0] | {"time": (triggered_ms := line.now_ms())})
            await line.send(parts(1, ack=1)[0] | {"time": triggered_ms - 500})
            assert line.values() == [(1, 10)]

    run(story())


@pytest.mark.parametrize("how", ["stop", "kill"])
@pytest.mark.parametrize(("on", "serial", "ack"), [("change", 2, 1), ("rise", 0, 1), ("rise", 1, 0)])
def test_an_open_handshake_is_reported_after_a_restart_and_one_message_resumes_it(
    tmp_path, how, on, serial, ack
):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", on=on) as line:
            await line.send(*parts(ack, ack=ack), wait_s=3)
            line.session.connection._on_message = lambda *_: False  # the broker rejects the write
            await line.send(*parts(serial, ack=ack), wait_s=0.3)
            await line.restart(how)
            await asyncio.sleep(20)
            assert line.written() == []
            assert "make the device repeat its state" in (await line.status())["problem"]
            await line.send(*parts(serial, ack=ack), wait_s=0.5)
            assert line.written() == [serial]
            await line.send(*parts(serial, ack=serial), wait_s=3)
            assert not (await line.status()).get("problem")
            await line.restart(how)
            await asyncio.sleep(20)
            assert not (await line.status()).get("problem")

    run(story())


@pytest.mark.parametrize("is_waiting", [False, True])
def test_a_reload_that_changes_the_record_continues_from_the_last_message(tmp_path, is_waiting):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack") as line:
            await line.send(*parts(0))
            if is_waiting:
                await line.send(*parts(1), wait_s=30)  # the device misses this write
                line.session.received.clear()
            await line.world.parts["tool"].do_edit()
            await asyncio.sleep(0.5)
            assert line.written() == ([1] if is_waiting else [])
            if is_waiting:
                await line.send(*parts(1, ack=1))
            await asyncio.sleep(20)
            assert not (await line.status()).get("problem")

    run(story())


def test_a_message_between_two_attempts_counts(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", timeout="500ms") as line:
            await line.send({"serial": 0, "force": 0}, wait_s=25)
            assert "tool/ack has no new value" in (await line.status())["problem"]
            await line.send({"ack": 0}, wait_s=11)
            assert not (await line.status()).get("problem")

    run(story())


@pytest.mark.parametrize("how", ["stop", "kill"])
@pytest.mark.parametrize("force", [10, 11])
def test_a_repeated_counter_is_recorded_again_only_with_other_values(tmp_path, how, force):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack") as line:
            await line.send(*parts(0), wait_s=3)
            line.session.connection._on_message = lambda *_: False  # the broker rejects the write
            await line.send(*parts(1))
            await line.restart(how)
            await asyncio.sleep(20)
            await line.send({"serial": 1, "force": force, "ack": 0})
            assert (line.values(), line.written()) == (sorted({(1, 10), (1, force)}), [1])

    run(story())


def test_a_rise_that_may_repeat_a_record_is_marked(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", on="rise") as line:
            await line.send(*parts(0), wait_s=3)
            await line.send(*parts(1))
            await line.restart("kill")
            await asyncio.sleep(20)
            await line.send(*parts(1))
            assert line.values() == [(1, 10), (1, 10)]
            assert line.marks() == [False, True]

    run(story())


@pytest.mark.parametrize(
    ("then", "serials", "written"),
    [
        ([{"ack": 7}], [], []),
        ([{"ack": 6}], [7], [7]),
        ([], [7], []),
        ([{"serial": 8, "force": 80}], [7, 8], [8]),
    ],
    ids=["idle", "waiting", "no acknowledgement", "next part"],
)
def test_a_first_counter_waits_for_the_acknowledgement_tag(tmp_path, then, serials, written):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack", timeout="2s") as line:
            await line.send({"serial": 7, "force": 70}, wait_s=0.5)
            await line.send(*then, wait_s=4)
            assert (line.values(), line.written()) == ([(serial, 10 * serial) for serial in serials], written)

    run(story())


def test_a_reset_makes_no_record_and_a_foreign_acknowledgement_stops_only_the_writes(tmp_path):
    async def story():
        async with running(tmp_path, kind=Handshake, acknowledge="tool/ack") as line:
            for serial, ack in [(0, 0), (7, 0), (7, 7), (0, 0), (0, 0)]:
                await line.send(*parts(serial, ack=ack))
            assert (line.values(), line.written()) == ([(7, 70)], [7])
            await line.send(*parts(1, ack=60), wait_s=8)
            assert (line.values()[1:], line.written()) == ([(1, 10)], [7])
            assert "paused" in (await line.status())["problem"]
            await line.send(*parts(1, ack=0), wait_s=3)
            assert (line.values()[1:], line.written()) == ([(1, 10)], [7, 1])

    run(story())


def test_a_record_from_a_disabled_device_has_no_problem(tmp_path):
    class Disabled(Handshake):
        def configure(self, config):
            super().configure(config)
            config["devices"]["tool"]["enabled"] = False

    async def story():
        async with running(tmp_path, kind=Disabled, acknowledge="tool/ack") as line:
            assert (await line.status())["problem"] == ""

    run(story())


@pytest.mark.parametrize(
    ("on", "force", "values"),
    [("change", 10, [(1, 10)]), ("rise", 10, [(1, 10), (1, 10)]), ("rise", 11, [(1, 10), (1, 11)])],
)
def test_a_device_that_still_waits_gets_its_acknowledgement_again(tmp_path, on, force, values):
    async def story():
        async with running(tmp_path, kind=Handshake, on=on, acknowledge="tool/ack") as line:
            await line.send(*parts(0))
            await line.send(*parts(1))
            await asyncio.sleep(30)
            assert line.written() == [1]  # silence does not show that the tags differ
            await line.send({"serial": 1, "force": force, "ack": 0})
            await asyncio.sleep(30)
            assert (line.values(), line.written()) == (values, [1, 1])

    run(story())
