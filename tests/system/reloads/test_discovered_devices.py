"""A real gateway discovers the devices of a wildcard topic on mosquitto."""

from __future__ import annotations

import json
import re
import subprocess

import pytest

from gateway.config.resolve.device_patterns import parse_stored, stored_path
from tests.support.peers import LOOPBACK, free_port, mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.commands import command as run_command
from tests.system.process import dump_journal
from tests.system.waiting import until

pytestmark = pytest.mark.interop


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path) as running:
        yield running


def site(broker, **pattern):
    tags = {"t": {"at": "t", "type": "int", "alarm": {"high": 1_000_000}}}
    url = f"mqtt://{LOOPBACK}:{broker.port}"
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:0"},
        "journal": {"history": {}},
        "links": {"sensors": {"driver": "mqtt", "url": url}},
        "devices": {
            "boiler": {"link": "sensors", "topic": "z/boiler", "tags": tags},
            "room": {"link": "sensors", "topic": "z/+", "exclude": "z/bridge", "tags": tags, **pattern},
        },
    }


def publish(broker, topic, *values):
    lines = "".join(json.dumps({"t": value}) + "\n" for value in values)
    command = [require("mosquitto_pub"), "-h", LOOPBACK, "-p", str(broker.port), "-q", "1", "-t", topic, "-l"]
    subprocess.run(command, input=lines.encode(), check=True, timeout=scaled_timeout(60))


def start(gateway):
    gateway.start()
    until(lambda: gateway.link("sensors")["state"] == "up", "the link has subscribed")
    return gateway


def await_values(gateway, **expected):
    def values():
        return {name.removesuffix("/t"): point["value"] for name, point in gateway.points().items()}

    wanted = {name.replace("_", "-"): value for name, value in expected.items()}
    until(lambda: values() == wanted, f"the values are {wanted}")


def history(gateway, device):
    rows = [row for record in dump_journal(gateway.state) for row in record.batch.rows()]
    return [value for point, value, *_ in rows if point.name == f"{device}/t"]


def test_new_device_loses_no_message_and_disturbs_no_other(broker, make_gateway):
    gateway = start(make_gateway(site(broker, max_devices=2)))
    [boiler] = gateway.link("sensors")["devices"]
    assert (boiler["is_waiting"], boiler["reason"]) == (True, "waiting for a message")
    publish(broker, "z/boiler", 60)
    publish(broker, "z/bridge", 0)
    publish(broker, "z/a", *range(50))
    await_values(gateway, boiler=60, room_a=49)
    publish(broker, "z/b c", 7)
    publish(broker, "z/third", 8)
    await_values(gateway, boiler=60, room_a=49, room_b_c=7)
    until(lambda: "max_devices: 2, so 'z/third'" in gateway.link("sensors")["warning"], "the limit is shown")
    until(lambda: b"max_devices: 2" in gateway.get("/healthz").body, "the limit reaches health")
    link = gateway.link("sensors")
    assert [device["discovered_by"] for device in link["devices"]] == ["", "room", "room"]
    assert link["reconnects_total"] == 0
    assert {*re.findall(r"links_restarted\W+(\d)", gateway.log)} == {"0"}
    assert link["counters"]["messages that discovered no device"] == 2
    until(lambda: not (gateway.state / "mqtt/sensors.held").exists(), "the held messages are removed")
    gateway.stop()
    assert (history(gateway, "boiler"), history(gateway, "room-a")) == ([60], [*range(50)])


def test_held_messages_survive_a_kill_and_block_nothing(broker, make_gateway):
    config = site(broker)
    gateway = start(make_gateway(config))
    gateway.configure({**config, "gateway": {"name": "gw", "site": "edited"}})  # this defers discovery
    publish(broker, "z/a", *range(200))  # ten times the broker's in-flight window
    publish(broker, "z/boiler", 60)
    await_values(gateway, boiler=60)
    until(lambda: "reload the gateway" in gateway.link("sensors")["warning"], "the reason is shown")
    gateway.kill()
    gateway.start()
    until(lambda: gateway.points().get("room-a/t", {}).get("value") == 199, "the last held value")
    gateway.stop()
    assert set(history(gateway, "room-a")) == {*range(200)}


def test_devices_get_alarms_survive_a_restart_and_can_be_removed(broker, make_gateway):
    gateway = start(make_gateway(site(broker)))
    publish(broker, "z/a", 2_000_000)
    publish(broker, "z/b", 2)
    await_values(gateway, boiler=None, room_a=2_000_000, room_b=2)
    until(lambda: b"room-a" in gateway.get("/v1/alarms").body, "the alarm of the first message")
    gateway.stop()
    start(gateway)
    publish(broker, "z/b", 3)
    await_values(gateway, boiler=None, room_a=None, room_b=3)
    path = stored_path(gateway.state, "room")
    path.write_text("".join(line for line in path.read_text().splitlines(True) if "room-a" not in line))
    gateway.reload()
    await_values(gateway, boiler=None, room_b=3)
    publish(broker, "z/a", 4)
    await_values(gateway, boiler=None, room_a=4, room_b=3)


def test_device_that_would_make_the_configuration_invalid_is_rejected_alone(broker, make_gateway):
    config = site(broker)
    config["uplinks"] = {"broker": {"kind": "mqtt", "url": config["links"]["sensors"]["url"]}}
    config["publish"] = [
        {"uplink": "broker", "match": "room-*/*", "topic": "out/{device}"},
        {"uplink": "broker", "match": "boiler/*", "topic": "out/room-b"},
    ]
    gateway = start(make_gateway(config))
    gateway.await_connected()
    command = [
        require("mosquitto_sub"),
        "-h",
        LOOPBACK,
        "-p",
        str(broker.port),
        "-c",
        "-i",
        "reader",
        "-q",
        "1",
    ]
    subprocess.run([*command, "-t", "out/room-a", "-E"], check=True, timeout=scaled_timeout(60))
    for name in "abc":
        publish(broker, f"z/{name}", 123456)
    await_values(gateway, boiler=None, room_a=123456, room_c=123456)
    until(lambda: "'z/b' cannot be added" in gateway.link("sensors")["warning"], "the rejection is shown")
    assert "out/room-b" in gateway.link("sensors")["warning"]
    assert [*parse_stored(stored_path(gateway.state, "room").read_bytes())] == ["room-a", "room-c"]
    assert b"123456" in subprocess.check_output(
        [*command, "-t", "out/room-a", "-C", "1"], timeout=scaled_timeout(60)
    )


def test_devices_survive_backup_and_restore(tmp_path, broker, make_gateway):
    gateway = start(make_gateway(site(broker)))
    publish(broker, "z/a", 1)
    publish(broker, "z/b c", 2)
    await_values(gateway, boiler=None, room_a=1, room_b_c=2)
    run_command("backup", tmp_path / "saved", "--config", gateway.config_dir, "--state", gateway.state)
    gateway.stop()
    restored = make_gateway(name="restored")
    restored.config_dir.rmdir()
    run_command("restore", tmp_path / "saved", "--config", restored.config_dir, "--state", restored.state)
    start(restored)
    await_values(restored, boiler=None, room_a=None, room_b_c=None)
    publish(broker, "z/b c", 3)
    await_values(restored, boiler=None, room_a=None, room_b_c=3)


def test_messages_arrive_over_websockets(tmp_path, make_gateway):
    port, listeners = free_port(), tmp_path / "listeners"
    listeners.mkdir()
    (listeners / "ws.conf").write_text(
        f"listener {port} {LOOPBACK}\nsocket_domain ipv4\nprotocol websockets\n"
    )
    with mosquitto(tmp_path, f"include_dir {listeners}") as broker:
        config = site(broker)
        config["links"]["sensors"]["url"] = f"ws://{LOOPBACK}:{port}"
        gateway = start(make_gateway(config))
        publish(broker, "z/boiler", *range(50))  # more than the broker sends without acknowledgements
        await_values(gateway, boiler=49)
        gateway.stop()
    assert history(gateway, "boiler") == [*range(50)]
