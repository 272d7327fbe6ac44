"""What verifies an MQTT command, and when one is rejected."""

import asyncio

import pytest

from drivers.mqtt.driver import COMMANDS_MAX
from gateway.config.load import ConfigErrors
from gateway.core.command import Outcome, RejectionCause
from tests.drivers.mqtt.mqtt_driver_rig import compile_link
from tests.drivers.mqtt.mqtt_virtual_rig import run_connected
from tests.support.declared_limits import reaches

LAMP = {
    "topic": "lamp",
    "availability": "./up",
    "time": "at",
    "tags": {
        "level": {"at": "level", "deadband": 10, "write": {"topic": "./set"}},
        "steps": {"at": "steps", "type": "int", "scale": 0.5, "write": {"topic": "./set"}},
        "sent": {"topic": "./set", "type": "string"},
    },
}


async def write_and_report(rig, fields, **flags):
    """Write 5 to `level`, report `fields` once the broker has the command, and return the outcome."""
    sent = asyncio.Event()
    writing = asyncio.create_task(rig.write("a/level", 5.0, sent.set))
    await sent.wait()
    rig.deliver("lamp", fields, **flags)
    return (await writing).outcome


def test_only_a_live_report_of_the_value_verifies(tmp_path):
    async def scenario(rig):
        rig.deliver("lamp", {"level": 5})
        now_s = rig.clock.wall_ns() // 10**9
        for fields, flags in [
            ({"steps": 1}, {}),
            ({"level": 4}, {}),
            ({"level": 5}, {"is_retained": True}),
            ({"level": 5}, {"is_queued": True}),
            ({"level": 5}, {"is_duplicate": True}),
            ({"level": 5, "at": now_s - 7200}, {}),
            ({"level": 5, "at": now_s}, {"is_queued": True}),
            ({"level": 5, "at": now_s - 7200}, {}),  # now superseded by a good value
        ]:
            assert await write_and_report(rig, fields, **flags) is Outcome.UNKNOWN, (fields, flags)
        rig.deliver("lamp", {"level": 4})
        assert await write_and_report(rig, {"level": 5}) is Outcome.VERIFIED  # within the deadband
        assert len(rig.history("a/sent")) == 9

    run_connected(tmp_path, {"a": LAMP}, scenario)


@pytest.mark.parametrize(
    ("state", "value", "cause"),
    [("offline", 1.0, RejectionCause.OFFLINE), ("online", 0.3, RejectionCause.VALUE)],
)
def test_a_rejected_command_is_not_published(tmp_path, state, value, cause):
    async def scenario(rig):
        rig.deliver("lamp/up", state)
        result = await rig.write("a/steps", value)
        await asyncio.sleep(5)
        assert (result.outcome, result.cause) == (Outcome.REJECTED, cause)
        assert not any(value for value, _ in rig.history("a/sent"))

    run_connected(tmp_path, {"a": LAMP}, scenario)


@reaches("drivers.mqtt.driver.COMMANDS_MAX")
def test_commands_in_flight_are_limited_and_survive_new_devices(tmp_path):
    async def scenario(rig):
        writes = [asyncio.create_task(rig.write("a/level", 5.0)) for _ in range(COMMANDS_MAX)]
        await asyncio.sleep(1)
        rig.driver.adapt(rig.parts.with_devices([rig.parts.devices["a"].spec], {"a"}))
        writes.append(asyncio.create_task(rig.write("a/level", 5.0)))
        await asyncio.sleep(0.1)
        rig.deliver("lamp", {"level": 5})
        await asyncio.sleep(0.1)
        assert not writes[-1].done(), "it was sent only after that report"
        rig.deliver("lamp", {"level": 5})
        assert {result.outcome for result in await asyncio.gather(*writes)} == {Outcome.VERIFIED}

    run_connected(tmp_path, {"a": LAMP}, scenario)


def test_frames_show_commands_reports_and_unreadable_messages(tmp_path):
    async def scenario(rig):
        rig.driver.frames.watch(rig.clock.monotonic_ns(), 60 * 10**9)
        await write_and_report(rig, {"level": 5})
        await rig.driver._subscriber.publish("lamp", b"\x1b" + b"x" * 4999, qos=1, retain=False)
        await rig.until(lambda: rig.driver.frames.read(0)[0][-1].way == "fault")
        sent, *_, received, fault = rig.driver.frames.read(0)[0]
        assert (sent.way, sent.hex, sent.text) == ("sent", "35 2e 30", "PUBLISH 'lamp/set', 3 bytes: '5.0'")
        assert received.text.startswith(r"PUBLISH 'lamp', 5000 bytes: '\x1bxx")
        assert received.text.endswith("x'…")
        assert fault.text.startswith("unreadable message on 'lamp': ")

    run_connected(tmp_path, {"a": LAMP}, scenario)


@pytest.mark.parametrize("topic", ["lamp", "lamps/+"])
@pytest.mark.parametrize(
    ("link", "write", "count"),
    [
        ({}, {"topic": "./set"}, 0),
        ({}, {"topic": "./set", "verify": "none"}, 1),
        ({}, {"topic": "./set", "qos": 0}, 0),
        ({}, None, 0),
        ({"command_expiry": "10s"}, {"topic": "./set", "verify": "none"}, 0),
        ({"command_expiry": "never"}, {"topic": "./set", "verify": "none"}, 0),
    ],
)
def test_check_warns_of_late_commands_that_the_user_has_not_chosen(tmp_path, topic, link, write, count):
    lamp = {"topic": topic, "tags": {"level": {"at": "level", "write": write}}}
    warnings = compile_link(tmp_path, {"a": lamp}, **link).warnings
    assert ["a/level" in text and "command_expiry" in text for text in warnings] == [True] * count


def test_an_expiry_with_mqtt_3_needs_a_read_back(tmp_path):
    lamp = {"topic": "lamp", "tags": {"level": {"write": {"topic": "./set", "verify": "none"}}}}
    compile_link(tmp_path, {"a": lamp}, command_expiry="10s")
    compile_link(tmp_path, {"a": lamp}, version="3.1.1")
    with pytest.raises(ConfigErrors, match="verify: readback"):
        compile_link(tmp_path, {"a": lamp}, command_expiry="10s", version="3.1.1")
