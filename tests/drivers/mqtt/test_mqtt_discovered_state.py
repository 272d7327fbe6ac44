"""A discovered device has the same availability as a configured one, and only real devices are discovered."""

from __future__ import annotations

import asyncio

import pytest

from drivers.mqtt.availability import REMEMBERED_MAX_BYTES
from gateway.core.errors import ConfigError
from tests.drivers.mqtt.mqtt_driver_rig import Rig, compile_link
from tests.support.declared_limits import reaches

TAGS = {"t": {"at": "t", "type": "int"}}
ROOM = {"topic": "z/+", "availability": "./up", "tags": TAGS}
PLUG = {"topic": "z/#", "exclude": "z/bridge", "use": "zigbee2mqtt-plug"}
LOST = (None, "bad/comm-lost")


def connected(folder, devices):
    rig = Rig(folder, devices)
    rig.driver._on_connected()
    return rig


def discovered(rig):
    """Return the label and topic of each device that the driver asks to add."""
    found = []

    async def add_devices(_pattern, devices):
        found.extend((device.label, device.keys["topic"]) for device in devices)
        return ["not in this test"] * len(devices)

    rig.driver.report_devices_to(add_devices)
    asyncio.run(rig.driver._discovery._add_pending())
    return found


def add(rig, folder, devices):
    specs = [plan.spec for plan in compile_link(folder, devices).devices.values()]
    unchanged = {*rig.parts.devices, *rig.parts.patterns}
    rig.driver.adapt(
        rig.parts.with_devices([*specs, *(plan.spec for plan in rig.parts.patterns.values())], unchanged)
    )
    rig.driver._discovery.release()


@pytest.mark.diagonal
@pytest.mark.parametrize(
    ("pattern", "template", "topic"),
    [("z/+", "./up", "z/a/up"), ("z/#", "./up", "z/a/up"), ("z/+", "hub", "hub"), ("z/+", "seen", "seen")],
)
@pytest.mark.parametrize(
    "events",
    [
        "offline value",
        "offline retained",
        "value offline",
        "offline value online",
        "offline online value",
        "offline unreadable value",
        "offline deleted value",
        "offline disconnect value",
    ],
)
def test_discovered_device_ends_like_a_configured_one(tmp_path, pattern, template, topic, events):
    keys = ROOM | {"availability": template}
    others = {"other": {"topic": "seen", "tags": {"text": {"type": "string"}}}}
    fixed = others | {"a": keys | {"topic": "z/a"}}
    rigs = connected(tmp_path, fixed), connected(tmp_path, others | {"room": keys | {"topic": pattern}})
    for rig in rigs:
        for event in events.split():
            if event in {"value", "retained"}:
                rig.deliver("z/a", {"t": 5}, is_retained=event == "retained")
            elif event == "disconnect":
                rig.driver._on_lost("timeout")
                rig.driver._on_connected()
            else:
                rig.deliver(topic, "" if event == "deleted" else event)
    add(rigs[1], tmp_path, fixed)
    expected, found = (
        (rig.last("a/t"), [row for row in rig.history("a/t") if row != LOST], rig.driver.offline_reason("a"))
        for rig in rigs
    )
    assert found == expected


def test_new_device_does_not_repeat_a_shared_availability_to_others(tmp_path):
    keys = ROOM | {"availability": "hub"}
    old = {"old": keys | {"topic": "z/old"}}
    rig = connected(tmp_path, old | {"room": keys})
    for topic, payload in ("hub", "offline"), ("z/a", {"t": 1}), ("hub", "online"), ("z/old", {"t": 2}):
        rig.deliver(topic, payload)
    add(rig, tmp_path, old | {"a": keys | {"topic": "z/a"}})
    assert (rig.last("a/t"), rig.last("old/t")) == ((1, "uncertain/stale"), (2, "good"))


@reaches("drivers.mqtt.availability.REMEMBERED_MAX_BYTES")
def test_remembered_availability_is_limited(tmp_path):
    rig = connected(tmp_path, {"room": ROOM})
    last, payload = rig.driver._discovery.availability, "offline".ljust(REMEMBERED_MAX_BYTES // 32)
    for number in range(32):
        assert not last.warning
        rig.deliver(f"z/{number}/up", payload)
    assert list(last.get(["z/0/up", "z/1/up"])) == ["z/1/up"]
    assert "too many availability topics" in rig.driver._discovery.warnings[0]


@pytest.mark.parametrize("payload", ["online", ""])
def test_after_offline_only_a_new_message_restores_a_value(tmp_path, payload):
    rig = connected(tmp_path, {"a": ROOM | {"topic": "z/a"}})
    rig.deliver("z/a", {"t": 1})
    rig.deliver("z/a/up", "offline")
    rig.deliver("z/a/up", payload)
    assert (rig.last("a/t"), rig.driver.offline_reason("a")) == (LOST, "")
    assert rig.deliver("z/a", {"t": 2}) == {"a/t": (2, "good")}


def test_command_and_availability_topics_are_not_discovered(tmp_path):
    relay = {"at": "state", "type": "bool", "write": {"topic": "z/switch/{device}"}}
    rig = connected(tmp_path, {"plug": PLUG, "fan": {"topic": "fan", "tags": {"relay": relay}}})
    assert sorted(rig.parts.filters) == ["fan", "z/#"]
    for topic in "z/hall/pump", "z/hall/pump/set", "z/new/set", "z/switch/fan":
        rig.deliver(topic, {"state": "ON"})
    rig.deliver("z/hall/lamp/availability", {"state": "online"})
    assert discovered(rig) == [("hall/pump", "z/hall/pump")]


def test_topic_with_values_and_availability_is_discovered(tmp_path):
    rig = connected(tmp_path, {"room": ROOM | {"availability": {"topic": "{topic}", "at": "up"}}})
    rig.deliver("z/a", {"t": 1, "up": True})
    assert discovered(rig) == [("a", "z/a")]


def test_collector_names_a_device_without_the_tag(tmp_path):
    rig = connected(tmp_path, {"w": {"topic": "p/+/+", "format": "gateway", "tags": {"speed": {}}}})
    rig.deliver("p/north/pump/speed", {"v": 1, "q": "good", "t": 1, "ts": "gateway", "e": 1, "n": 1})
    assert discovered(rig) == [("north/pump", "p/north/pump")]


@pytest.mark.parametrize("name", ["${HOME}", "{device}", "a\tb", "x" * 1024], ids=range(4))
@pytest.mark.parametrize("exclude", ["y", "z/+"])
def test_unusable_topic_is_reported_unless_excluded(tmp_path, name, exclude):
    rig = connected(tmp_path, {"room": ROOM | {"exclude": exclude}})
    rig.deliver(f"z/{name}", {"t": 1})
    assert discovered(rig) == []
    assert ("cannot become a device of room" in "".join(rig.driver._discovery.warnings)) == (exclude == "y")


def test_wildcard_that_a_map_cannot_use_is_reported_in_the_users_file(tmp_path):
    with pytest.raises(ConfigError) as caught:
        compile_link(tmp_path, {"plug": {"topic": "#", "use": "tasmota-plug"}})
    text = str(caught.value)
    assert ("gateway.yaml" in text, "tasmota-plug.yaml" in text, "use + instead" in text) == (
        True,
        False,
        True,
    )


def test_each_device_of_a_mixed_network_gets_the_map_that_fits(tmp_path):
    kinds = ("climate", "plug", "contact")
    rig = connected(tmp_path, {kind: {"topic": "+/+", "use": f"zigbee2mqtt-{kind}"} for kind in kinds})
    rig.deliver("z/bridge/state", "online")
    for name, fields in {
        "climate": {"temperature": 21},
        "plug": {"state": "ON", "power": 3, "temperature": 40},
        "contact": {"contact": True},
        "button": {"battery": 90},
    }.items():
        rig.deliver(f"z/{name}", fields | {"voltage": 229, "linkquality": 9})
    assert list(rig.driver._discovery._pending.values()) == [(kind, f"z/{kind}") for kind in kinds]


@pytest.mark.parametrize("base", ["home", "home/z"])
def test_a_device_is_offline_while_it_or_its_bridge_is(tmp_path, base):
    rig = connected(tmp_path, {"p": {"topic": "home/#", "use": "zigbee2mqtt-contact"}})
    rig.deliver(f"{base}/bridge/state", {"state": "offline"})
    rig.deliver("home/z/door", {"contact": True})
    add(rig, tmp_path, {"door": {"topic": "home/z/door", "use": "zigbee2mqtt-contact"}})
    rig.deliver("home/z/door/availability", "online")
    assert rig.status("door") == ("demoted", f"{base}/bridge/state reports that the device is offline")
    cached = {"contact": True, "last_seen": rig.clock.wall_ns() - 3600 * 10**9}
    assert rig.deliver("home/z/door", cached)["door/closed"] == LOST
    rig.deliver(f"{base}/bridge/state", "online")
    assert rig.deliver("home/z/door", {"contact": True}) == {"door/closed": (True, "good")}
    assert "last_seen" not in rig.status("door")[1]
    assert rig.deliver(f"{base}/bridge/state", "offline")["door/closed"] == LOST


@pytest.mark.parametrize("at", ["t", "[id=1].t"])
def test_a_retained_list_without_times_gives_its_last_reading(tmp_path, at):
    rig = connected(tmp_path, {"a": {"topic": "a", "tags": {"t": {"at": at}}}})
    readings = [{"id": 1, "t": 1}, {"id": 1, "t": 2}]
    assert rig.deliver("a", readings, is_retained=True) == {"a/t": (2, "uncertain/stale")}
