"""Reloads of MQTT, webhook and text links, whose values cannot be polled again."""

from __future__ import annotations

import http.client
import json
import socket
import subprocess
import time
from contextlib import closing

import pytest

from gateway.core.quality import describe
from tests.drivers.http.http_rig import TOKEN, configuration
from tests.support.peers import LOOPBACK, free_port, mosquitto, require
from tests.support.timeouts import scaled_timeout
from tests.system.process import dump_journal
from tests.system.waiting import until

TAGS = {"v": {"at": "v", "type": "int", "deadband": 0.5}}
MORE_TAGS = TAGS | {"w": {"at": "w", "type": "int"}}


def reload(gateway, config, *, restarts):
    gateway.configure(config)
    assert f" links_restarted={restarts} " in gateway.reload()


def shown(gateway, device):
    point = gateway.points()[f"{device}/v"]
    return point["value"], point["quality"]


def published(gateway, device):
    rows = [row for record in dump_journal(gateway.state) for row in record.batch.rows()]
    return [(value, describe(quality)) for point, value, quality, _ in rows if point.name == f"{device}/v"]


def post(client, device, value, age_s=0):
    body = json.dumps({"v": value, "t": time.time() - age_s})
    client.request("POST", f"/{device}", body, {"Authorization": f"Bearer {TOKEN}"})
    response = client.getresponse()
    response.read()
    return response.status


@pytest.mark.integration
def test_webhook_keeps_its_connection_and_never_returns_to_an_older_record(make_gateway):
    port = free_port()
    devices = {name: {"time": "t", "tags": TAGS} for name in ("kept", "changed", "removed")}
    config = configuration({"listen": f"{LOOPBACK}:{port}", "token_file": "token"}, devices)
    config |= {"http": {"listen": f"{LOOPBACK}:0"}, "journal": {"history": {}}}
    gateway = make_gateway(config)
    (gateway.config_dir / "token").touch(0o600)
    (gateway.config_dir / "token").write_text(TOKEN)
    gateway.start()
    until(lambda: gateway.link("web")["state"] == "up", "the port is open")
    with closing(http.client.HTTPConnection(LOOPBACK, port, timeout=scaled_timeout(30))) as client:
        assert [post(client, name, 1) for name in devices] == [200] * 3
        before = gateway.points()["kept/v"]
        config["devices"]["added"] = config["devices"].pop("removed")
        config["devices"]["changed"]["tags"] = MORE_TAGS
        reload(gateway, config, restarts=0)
        assert [post(client, "added", 2), post(client, "changed", 99, age_s=600)] == [200, 200]
        assert post(client, "removed", 2) == 404
    assert gateway.points()["kept/v"]["time"] == before["time"]
    assert [shown(gateway, name) for name in ("kept", "added")] == [(1, "good"), (2, "good")]
    assert shown(gateway, "changed") == (1, "good")

    config["links"]["web"]["max_rate"] = 77
    reload(gateway, config, restarts=1)
    until(lambda: gateway.link("web")["state"] == "up", "the port is open again")
    with closing(http.client.HTTPConnection(LOOPBACK, port, timeout=scaled_timeout(30))) as client:
        for name in ("kept", "changed"):
            assert post(client, name, 98, age_s=500) == 200
            assert shown(gateway, name) == (None, "bad/not-yet-read")
            assert post(client, name, 98) == 200  # within the deadband of the older record
            assert shown(gateway, name) == (98, "good")
    gateway.stop()
    assert published(gateway, "kept") == [(1, "good"), (None, "bad/not-yet-read"), (98, "good"), (98, "good")]
    assert published(gateway, "changed")[:3] == [(1, "good"), (99, "good"), (None, "bad/not-yet-read")]


@pytest.mark.interop
def test_mqtt_link_adopts_devices_and_patterns_without_reconnecting(tmp_path, make_gateway):
    def publish(topic, payload, *options):
        command = [require("mosquitto_pub"), "-h", LOOPBACK, "-p", str(broker.port), "-q", "1", "-t", topic]
        subprocess.run(
            [*command, "-m", json.dumps(payload), *options], check=True, timeout=scaled_timeout(60)
        )

    def await_value(device, *expected):
        until(lambda: f"{device}/v" in gateway.points() and shown(gateway, device) == expected, device)

    def device(topic, **keys):
        return {"link": "sensors", "topic": topic, "tags": TAGS, **keys}

    with mosquitto(tmp_path) as broker:
        devices = {name: device(f"z/{name}", availability="./up") for name in ("kept", "off", "changed")}
        config = {
            "version": 1,
            "gateway": {"name": "gw"},
            "http": {"listen": f"{LOOPBACK}:0"},
            "journal": {"history": {}},
            "links": {"sensors": {"driver": "mqtt", "url": f"mqtt://{LOOPBACK}:{broker.port}"}},
            "devices": devices | {"removed": device("z/removed")},
        }
        gateway = make_gateway(config)
        gateway.start()
        until(lambda: gateway.link("sensors")["state"] == "up", "the link has subscribed")
        publish("z/off/up", "offline")
        for topic in ("z/added", "y/found", "z/changed", "z/kept"):
            publish(topic, {"v": 1}, "-r")
        await_value("kept", 1, "good")

        devices["changed"]["tags"] = devices["off"]["tags"] = MORE_TAGS
        config["devices"] = devices | {"added": device("z/added"), "new": device("y/+")}
        reload(gateway, config, restarts=0)
        for name in ("added", "new-found"):  # from their retained messages
            await_value(name, 1, "uncertain/stale")
        link = gateway.link("sensors")
        assert "offline" in next(one["reason"] for one in link["devices"] if one["name"] == "off")
        publish("z/removed", {"v": 2})
        publish("z/kept", {"v": 2})
        await_value("kept", 2, "good")
        assert gateway.link("sensors")["counters"]["messages"] == link["counters"]["messages"] + 1
        assert link["reconnects_total"] == 0
        gateway.stop()
    assert published(gateway, "kept") == [(1, "good"), (2, "good")]
    assert published(gateway, "changed") == [(1, "good")]


@pytest.mark.integration
def test_text_link_loses_no_line_when_devices_and_scan_classes_change(make_gateway):
    with socket.create_server((LOOPBACK, 0)) as server:
        server.settimeout(scaled_timeout(60))
        link = {"driver": "text", "host": f"{LOOPBACK}:{server.getsockname()[1]}", "timeout": "5m"}
        devices = {name: {"link": "port", "tags": TAGS} for name in ("kept", "changed")}
        config = {
            "version": 1,
            "gateway": {"name": "gw"},
            "http": {"listen": f"{LOOPBACK}:0"},
            "journal": {"history": {}},
            "links": {"port": link},
            "devices": devices,
        }
        gateway = make_gateway(config)
        gateway.start()
        with server.accept()[0] as peer:
            peer.settimeout(scaled_timeout(60))
            peer.sendall(b'{"v": 1}\n{"v": 2')
            until(lambda: shown(gateway, "changed") == (1, "good"), "the first line")
            config["scan"] = {"rare": {"every": "1h"}}
            devices["changed"] |= {"request": "?", "tags": {"v": TAGS["v"] | {"scan": "rare"}}}
            reload(gateway, config, restarts=0)
            assert peer.recv(1) == b"?"
            peer.sendall(b"3}\n")
            until(lambda: shown(gateway, "changed") == (23, "good"), "the line that spans the reload")
            gateway.stop()
    assert published(gateway, "kept") == [(1, "good"), (23, "good")]
    assert published(gateway, "changed") == [(1, "good"), (None, "bad/not-yet-read"), (23, "good")]
