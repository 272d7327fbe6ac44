"""How the MQTT driver routes messages to tags, and what it reports about devices."""

import asyncio

import cbor2
import msgspec
import pytest

from drivers.mqtt import cases, explain
from gateway.core.batch import Recurrence
from gateway.core.driver import LinkState
from gateway.core.errors import ConfigError
from gateway.core.quality import BAD, COMM_LOST
from gateway.runtime.connections.link_monitor import effective_report
from tests.drivers.mqtt.mqtt_driver_rig import Rig, compile_link
from tests.drivers.mqtt.mqtt_virtual_rig import run_connected

ROOM = {"topic": "z/room", "tags": {"t": {"at": "t"}, "battery": {"at": "power.battery", "type": "int"}}}
FULL = {"t": 4.5, "power": {"battery": 80}}
LOST = (None, "bad/comm-lost")


@pytest.mark.parametrize(
    ("payload_format", "payload"),
    [("json", FULL), ("cbor", cbor2.dumps(FULL)), ("msgpack", msgspec.msgpack.encode(FULL))],
)
def test_formats(tmp_path, payload_format, payload):
    rig = Rig(tmp_path, {"a": ROOM | {"format": payload_format}})
    assert rig.deliver("z/room", payload) == {"a/t": (4.5, "good"), "a/battery": (80, "good")}
    assert rig.deliver("z/other", payload) == {}


def test_tags_have_their_own_topics_and_formats(tmp_path):
    tags = {
        "power": {"topic": "tele/{topic}/SENSOR", "at": "ENERGY.Power"},
        "relay": {"topic": ["./a", "{device}/b", "plug/a"], "type": "bool"},
    }
    rig = Rig(tmp_path, {"p": {"topic": "plug", "tags": tags}})
    assert list(rig.parts.filters) == ["tele/plug/SENSOR", "plug/a", "p/b"]
    assert rig.deliver("tele/plug/SENSOR", {"ENERGY": {"Power": 7}}) == {"p/power": (7, "good")}
    rig.deliver("plug/a", "ON")
    rig.deliver("p/b", "OFF")
    assert rig.history("p/relay") == [(True, "good"), (False, "good")]


def test_where_selects_among_devices_on_one_topic(tmp_path):
    wheres = {"a": {"id": 7}, "b": {"id": [1, "x"], "meta.port": 2}, "c": {"id": True}}
    rig = Rig(tmp_path, {name: ROOM | {"where": where} for name, where in wheres.items()})
    for fields, expected in [
        ({"id": 7}, ["a/t"]),
        ({"id": "7"}, ["a/t"]),
        ({"id": 7.0}, ["a/t"]),
        ({"id": 1, "meta": {"port": 2}}, ["b/t"]),
        ({"id": "x", "meta": {"port": 2}}, ["b/t"]),
        ({"id": True}, ["c/t"]),
        ({"id": 1, "meta": {"port": 3}}, []),
        ({"id": [7]}, []),
        ({}, []),
    ]:
        assert list(rig.deliver("z/room", {"t": 1, **fields})) == expected, fields
    assert rig.report().counters["messages that no `where` matches"] == 3


def test_a_bad_field_or_message_affects_nothing_else(tmp_path):
    async def scenario(rig):
        assert rig.status("a") == ("unknown", "waiting for a message")
        assert rig.deliver("z/room", {"t": 1}) == {"a/t": (1, "good")}
        assert rig.status("a") == ("degraded", "battery: no message so far has the field power.battery")
        assert rig.deliver("z/room", FULL | {"t": "warm"}) == {
            "a/t": (None, "bad/invalid"),
            "a/battery": (80, "good"),
        }
        assert rig.status("a") == ("degraded", "t: found the text 'warm', expected a number")
        assert rig.deliver("z/room", "{oops") == rig.deliver("z/room", "") == {}
        assert rig.status("a")[1].startswith("unreadable message on z/room: found ")
        assert rig.report().counters["unreadable messages"] == 1
        rig.deliver("z/room", FULL)
        assert rig.status("a") == ("ok", "")

    run_connected(tmp_path, {"a": ROOM}, scenario)


def test_a_silent_topic_turns_bad_after_an_hour_by_default(tmp_path):
    async def scenario(rig):
        rig.deliver("z/room", FULL)
        await asyncio.sleep(3595)
        assert rig.last("a/t") == (4.5, "good")
        await asyncio.sleep(7)
        assert rig.last("a/t") == (None, "bad/stale")
        assert rig.status("a") == ("demoted", "no recent message on z/room")
        assert rig.status("b") == ("demoted", "no message yet on z/cellar")
        assert not rig.driver.offline_reason("a")

    run_connected(tmp_path, {"a": ROOM, "b": ROOM | {"topic": "z/cellar"}}, scenario)


def test_the_link_is_up_while_it_waits_for_a_device_after_an_outage(tmp_path):
    async def scenario(rig):
        def link_state():  # the rig has no broker, so the connection's own state is replaced
            report = msgspec.structs.replace(rig.report(), state=LinkState.UP)
            return effective_report(report, [COMM_LOST | BAD]).state

        rig.deliver("z/room", FULL)
        rig.driver._on_lost("timeout")
        await asyncio.sleep(1000)
        rig.driver._on_connected()
        await asyncio.sleep(3595)
        assert (rig.status("a"), link_state()) == (("unknown", "waiting for a message"), LinkState.UP)
        assert rig.last("a/t") == LOST
        await asyncio.sleep(7)
        assert (rig.status("a"), link_state()) == (("demoted", "no recent message on z/room"), LinkState.DOWN)

    run_connected(tmp_path, {"a": ROOM}, scenario)


def test_a_loss_is_reported_once_the_storage_has_room(tmp_path):
    async def scenario(rig):
        rig.deliver("z/room", FULL)
        rig.sink.is_full = True
        rig.driver._on_lost("timeout")
        await asyncio.sleep(5)
        rig.sink.is_full = False
        await asyncio.sleep(5)
        assert rig.history("a/t") == [(4.5, "good"), LOST]

    run_connected(tmp_path, {"a": ROOM}, scenario)


@pytest.mark.parametrize(
    ("keys", "offline", "online"),
    [
        ({}, "Offline", "Online\n"),
        ({}, "false", "true"),
        ({}, {"state": "offline"}, {"state": "online"}),
        ({"at": "link.up"}, {"link": {"up": False}}, {"link": {"up": 1}}),
        ({"online": "ready", "offline": ["lost", "sleeping"]}, "sleeping", "ready"),
    ],
)
def test_availability(tmp_path, keys, offline, online):
    rig = Rig(tmp_path, {"a": ROOM | {"availability": {"topic": "./up", **keys}}})
    rig.driver._on_connected()
    assert rig.deliver("z/room/up", offline) == {"a/t": LOST, "a/battery": LOST}
    assert rig.status("a") == ("demoted", "z/room/up reports that the device is offline")
    assert rig.deliver("z/room", FULL, is_retained=True) == {}
    assert rig.deliver("z/room", FULL)["a/t"] == (4.5, "uncertain/stale")
    assert rig.deliver("z/room/up", online) == {}
    assert rig.deliver("z/room", FULL)["a/t"] == (4.5, "good")
    assert rig.deliver("z/room/up", "maybe") == {}
    assert rig.status("a")[1].startswith("unreadable message on z/room/up: found ")


@pytest.mark.parametrize(
    ("device", "tag", "message"),
    [
        ({"topic": "a/{name}"}, {}, "only {device}"),
        ({"topic": "a/#/b"}, {}, "a misplaced #"),
        ({"topic": "$share/g/a"}, {}, "no $share"),
        ({"format": "plain"}, {"at": "x"}, "plain"),
        ({"where": {"id": 1}}, {}, "where for plain payloads"),
        ({"availability": {"topic": "./up", "offline": "Online"}}, {}, "both online and offline"),
        ({}, {"topic": "a/+"}, "a wildcard"),
        ({}, {"topic": "{tag}"}, "an unknown placeholder"),
        ({}, {"write": {"topic": "{topic}"}}, "its own command"),
        ({}, {"write": {"topic": "./set", "payload": '{"a": {value}'}}, "valid JSON"),
        ({}, {"write": {"topic": "./set", "qos": 0, "verify": "none"}}, "nothing confirms"),
        ({}, {"write": {"topic": "./set", "payload": "ON"}}, "without {value}"),
    ],
)
def test_configuration_errors(tmp_path, device, tag, message):
    with pytest.raises(ConfigError) as caught:
        compile_link(tmp_path, {"a": {"topic": "a", **device, "tags": {"t": {"type": "float", **tag}}}})
    assert message in str(caught.value)


def test_explain_and_cases_use_the_drivers_code(tmp_path):
    tag = {"at": "t", "type": "int", "scale": 0.1, "write": {"topic": "./set", "payload": {"t": "{value}"}}}
    rig = Rig(tmp_path, {"a": {"topic": "z", "time": "at", "tags": {"t": tag}}})
    assert explain.held(rig.parts, rig.driver, "a", "t") is None
    rig.deliver("z", {"t": 215})
    read = explain.read_steps(rig.parts, "a", "t", explain.held(rig.parts, rig.driver, "a", "t"))
    assert (read.value, read.steps[0].how) == (21.5, "z")
    rig.deliver("z", {"other": 1})
    assert explain.held(rig.parts, rig.driver, "a", "t") is None
    [step] = explain.write_steps(rig.parts, "a", "t", 2.5, None)
    assert (step.value, step.how.split(", ")[1:]) == ('{"t":25}', ["QoS 1", "expires after 10 s"])

    assert cases.read_case(rig.parts, {"{topic}": b'{"t": 3, "at": 1600000000}'}) == {"t": (0.3, 0)}
    assert cases.write_case(rig.parts, "t", 2.5, {}) == (b"z/set", b'{"t":25}')
    for given, message in [({"./x": b"{}"}, "expected one of z"), ({"z": b"{"}, "z: found")]:
        with pytest.raises(ValueError, match=message):
            cases.read_case(rig.parts, given)


@pytest.mark.parametrize(("keys", "utc_hour"), [({}, 3), ({"time_zone": "Europe/Berlin"}, 11)])
def test_time_zone_defaults_to_that_of_the_gateway(tmp_path, keys, utc_hour):
    rig = Rig(tmp_path, {"a": ROOM | {"time": "at"} | keys}, gateway={"time_zone": "Asia/Tokyo"})
    reader = rig.driver.devices["a"].inputs[0].reader
    (batch,) = reader.read(b'{"at": "2026-01-01 12:00:00", "t": 1}', received_ns=1, monotonic_ns=1)
    assert batch.source_time_ns == (1_767_225_600 + utc_hour * 3600) * 10**9


def test_redelivered_and_retained_readings_are_marked_but_not_their_equal_successors(tmp_path):
    rig, batches = Rig(tmp_path, {"scale": {"topic": "t", "time": "t", "tags": {"kg": {"at": "kg"}}}}), []
    rig.sink.put = batches.append
    message = {"kg": 25, "t": rig.clock.wall_ns() // 10**9}
    rig.deliver("t", message, is_retained=True, qos=0)
    for packet_id, is_duplicate in enumerate([True, True, False], 1):  # as after a crash
        rig.deliver("t", message, is_duplicate=is_duplicate, packet_id=packet_id)
    rig.driver._on_connected()
    for packet_id in (3, 4):  # only the first was taken before
        rig.deliver("t", message, is_duplicate=True, packet_id=packet_id)
    assert [batch.recurrence is Recurrence.PAST for batch in batches] == [True, True, False, False, False]
