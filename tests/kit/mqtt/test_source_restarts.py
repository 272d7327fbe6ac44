"""A real gateway with `driver: mqtt` loses no QoS 1 message when it or mosquitto restarts."""

from __future__ import annotations

import contextlib
import itertools
import subprocess
import threading

import pytest

from gateway.core.quality import describe
from tests.support.peers import free_port, mosquitto, require
from tests.system.process import Gateway, dump_journal, no_tracebacks
from tests.system.waiting import until

pytestmark = pytest.mark.interop


def site(port, version="5", topic="in/meter"):
    link = {"driver": "mqtt", "url": f"mqtt://127.0.0.1:{port}", "version": version}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"sensors": link | {"reconnect": {"min": "50ms", "max": "200ms"}}},
        "devices": {
            "meter": {"link": "sensors", "topic": topic, "tags": {"count": {"at": "n", "type": "int"}}}
        },
        # unreachable, so that the journal keeps every value
        "uplinks": {"cloud": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{free_port()}"}},
        "publish": [{"uplink": "cloud", "topic": "out/{device}"}],
    }


def publish(broker, numbers):
    command = [require("mosquitto_pub"), "-h", broker.host, "-p", str(broker.port), "-q", "1"]
    lines = b"".join(b'{"n": %d}\n' % number for number in numbers)
    subprocess.run([*command, "-t", "in/meter", "-l"], input=lines, check=True)


def stored(gateway):
    rows = [row for record in dump_journal(gateway.state) for row in record.batch.rows()]
    return [(value, describe(quality)) for _point, value, quality, _time in rows if value is not None]


def is_subscribed(gateway):
    link = gateway.link("sensors")
    return link["state"] == "up"


def start(gateway):
    gateway.start()
    until(lambda: is_subscribed(gateway), "the subscription")


def await_count(gateway, at_least):
    until(
        lambda: (gateway.points()["meter/count"]["value"] or 0) >= at_least,
        f"the count {at_least}",
        within_s=20,
    )


@contextlib.contextmanager
def running(tmp_path, version="5", broker_config=""):
    with mosquitto(tmp_path, broker_config) as broker:
        gateway = Gateway(tmp_path / "gateway", site(broker.port, version))
        try:
            start(gateway)
            yield broker, gateway
            no_tracebacks([gateway])
        finally:
            gateway.kill()


def test_kill_loses_no_message(tmp_path):
    with running(tmp_path) as (broker, gateway):
        publishing = threading.Thread(target=publish, args=(broker, range(1, 4001)))
        publishing.start()
        until(lambda: stored(gateway), "a value on disk")  # one that is only shown would be redelivered
        gateway.kill()
        publishing.join()
        publish(broker, [4001])
        start(gateway)
        await_count(gateway, 4001)
        gateway.stop()
        values = stored(gateway)
    assert {value for value, _ in values} == set(range(1, 4002))
    assert values[0][1].startswith("good")
    assert values[-1][1].startswith("uncertain")


@pytest.mark.parametrize(
    ("version", "how", "total"),
    [
        ("5", "stop", 6000),
        ("3.1.1", "kill", 6000),
        *(
            pytest.param(version, how, 12_000, marks=pytest.mark.long)
            for version in ("5", "3.1.1")
            for how in ("stop", "kill")
        ),
    ],
)
def test_repeated_restarts_under_load(tmp_path, version, how, total):
    with running(tmp_path, version) as (broker, gateway):
        for first in range(1, total, 3000):
            publishing = threading.Thread(target=publish, args=(broker, range(first, first + 3000)))
            publishing.start()
            await_count(gateway, first + 100)
            getattr(gateway, how)()
            publishing.join()
            start(gateway)
        publish(broker, [total + 1])
        await_count(gateway, total + 1)
        gateway.stop()
        values = [value for value, _ in stored(gateway)]
    assert list(dict.fromkeys(values)) == list(range(1, total + 2))
    if how == "stop":
        assert len(values) == total + 1


@pytest.mark.parametrize("is_persistent", [True, False])
def test_broker_restart(tmp_path, is_persistent):
    with running(tmp_path, broker_config="persistence true" * is_persistent) as (broker, gateway):
        gateway.stop()
        publish(broker, range(1, 101))
        broker.stop()
        broker.start()
        start(gateway)
        assert ("messages may be missing" in gateway.link("sensors")["warning"]) != is_persistent
        broker.stop()
        until(lambda: not is_subscribed(gateway), "the link is down")
        broker.start()
        until(lambda: is_subscribed(gateway), "the subscription")
        numbers = itertools.count(101)

        def is_live_again():
            publish(broker, [next(numbers)])
            return gateway.points()["meter/count"]["quality"] == "good"

        until(is_live_again, "a good value")
        gateway.stop()
        values = dict(stored(gateway))
    assert (
        all(values[number].startswith("uncertain") for number in range(1, 101))
        if is_persistent
        else min(values) == 101
    )


def test_reload_unsubscribes_a_removed_topic(tmp_path):
    with running(tmp_path, broker_config="log_type all") as (broker, gateway):
        config = site(broker.port, topic="in/other")
        gateway.configure(config)
        gateway.reload()
        until(lambda: "Received UNSUBSCRIBE from gateway-gw-link-sensors" in broker.log, "UNSUBSCRIBE")
        until(lambda: is_subscribed(gateway), "the subscription")
        assert gateway.link("sensors")["warning"] == ""
