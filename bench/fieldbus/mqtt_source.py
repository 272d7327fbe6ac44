"""JSON messages from mosquitto into InfluxDB, compared with Telegraf's `mqtt_consumer`.

Both programs keep a session with QoS 1. Telegraf acknowledges a message once InfluxDB has it, and the gateway
once its journal has it. Every stored message is verified.
"""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion

from bench.harness.rig import Proc, RigError, Usage, broker, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.telegraf import AGENT, build_telegraf
from tests.support.influxdb import InfluxDb, influxdb
from tests.support.peers import PEERS

MESSAGES_PER_S: Final = 2_000
TICKS_PER_S: Final = 100
FIELDS: Final = ("number", "temperature", "humidity", "voltage", "linkquality")
TELEGRAF_PLUGINS: Final = "inputs.mqtt_consumer,parsers.json,outputs.influxdb"
TELEGRAF: Final = """
[[inputs.mqtt_consumer]]
servers = ["tcp://127.0.0.1:{broker}"]
topics = ["sensors/#"]
qos = 1
persistent_session = true
client_id = "telegraf"
max_undelivered_messages = 10000
data_format = "json"

[[outputs.influxdb]]
urls = ["http://127.0.0.1:{influx}"]
database = "{database}"
content_encoding = "identity"
"""


class Run(msgspec.Struct, frozen=True):
    """The results of one program."""

    cpu_us_per_message: float
    cpu_percent: float
    messages: int
    wrong: int  # missing, repeated or changed
    usage: Usage


def measure_source(folder: Path, plan: Plan) -> Figures:
    """Measure `driver: mqtt` and Telegraf, each with an empty broker and database."""
    if PEERS["influxd"].find() is None:
        raise RigError("influxd is missing: run script/setup --test")
    folder.mkdir(parents=True, exist_ok=True)
    telegraf = build_telegraf(folder / "go", TELEGRAF_PLUGINS)
    with influxdb(folder / "server") as server:
        ours = _run("gateway", GATEWAY, server, folder / "gateway", plan)
        theirs = _run("telegraf", telegraf, server, folder / "telegraf", plan)
    return Figures(
        row=folder.name,
        seconds=plan.window_s,
        messages_per_s=MESSAGES_PER_S,
        cpu_us_per_message=ours.cpu_us_per_message,
        cpu_percent=ours.cpu_percent,
        rss_mb=ours.usage.rss_mb,
        peak_mb=ours.usage.peak_mb,
        wrong=ours.wrong,
        extra={"CPU x": ours.cpu_us_per_message / theirs.cpu_us_per_message},
        lines=[
            f"{name}: {run.cpu_us_per_message:.0f} us a message and {run.usage.rss_mb:.0f} MB; "
            f"{run.messages:,} messages checked, {run.wrong} wrong"
            for name, run in (("gateway", ours), ("Telegraf", theirs))
        ],
    )


def _run(name: str, program: Path, server: InfluxDb, folder: Path, plan: Plan) -> Run:
    folder.mkdir()
    database = server.create_database()

    def stored(condition: str) -> list[dict[str, Any]]:
        return server.query(f"SELECT {', '.join(FIELDS)} FROM /.*/ WHERE {condition}", database)

    with broker(folder) as mosquitto:
        config = folder / ("gateway.yaml" if program == GATEWAY else "telegraf.conf")
        command: list[str | Path]
        if program == GATEWAY:
            config.write_text(json.dumps(_site(mosquitto.port, server.port, database, plan)))
            command = [program, "run", folder, "--state", folder / "state"]
        else:
            keys = TELEGRAF.format(broker=mosquitto.port, influx=server.port, database=database)
            config.write_text(AGENT.format(interval="1s") + keys)
            command = [program, "--config", config]
        sensors = Client(CallbackAPIVersion.VERSION2)
        sensors.max_inflight_messages_set(1000)
        sensors.connect("127.0.0.1", mosquitto.port)
        sensors.loop_start()
        try:
            with running(name, command, folder=folder) as subject:

                def is_subscribed() -> bool:
                    _publish(sensors, [-1], plan)
                    return bool(stored("number < 0"))

                wait_for("the first stored message", is_subscribed, subject, every_s=0.5)
                count = round(plan.window_s) * MESSAGES_PER_S
                before, after = _send(sensors, count, subject, plan)
                wait_for("the last message", lambda: bool(stored(f"number = {count - 1}")), every_s=0.5)
        finally:
            sensors.disconnect()
            sensors.loop_stop()
    rows = [tuple(row[field] for field in FIELDS) for row in stored("number >= 0")]
    expected = {_values(number) for number in range(count)}
    cpu_s = after.cpu_s - before.cpu_s
    return Run(
        cpu_us_per_message=cpu_s * 1e6 / count,
        cpu_percent=cpu_s * 1e11 / (after.t_ns - before.t_ns),
        messages=len(rows),
        wrong=len(expected ^ set(rows)) + len(rows) - len(set(rows)),
        usage=after,
    )


def _site(broker_port: int, influx_port: int, database: str, plan: Plan) -> dict[str, Any]:
    devices = range(plan.devices)
    return {
        "version": 1,
        "gateway": {"name": "bench-gw"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"sensors": {"driver": "mqtt", "url": f"mqtt://127.0.0.1:{broker_port}"}},
        "templates": {"sensor": {"tags": {field: {"at": field, "type": "float"} for field in FIELDS}}},
        "devices": {f"s{n}": {"link": "sensors", "topic": f"sensors/s{n}", "use": "sensor"} for n in devices},
        "uplinks": {"db": {"kind": "influx", "url": f"http://127.0.0.1:{influx_port}", "database": database}},
        "publish": [{"uplink": "db"}],
    }


def _send(sensors: Client, count: int, subject: Proc, plan: Plan) -> tuple[Usage, Usage]:
    """Publish at a constant rate. Return the usage before, and after the program has had time to finish."""
    time.sleep(plan.settle_s)
    before, started, step = subject.usage(), time.monotonic(), MESSAGES_PER_S // TICKS_PER_S
    for first in range(0, count, step):
        time.sleep(max(0.0, started + first / MESSAGES_PER_S - time.monotonic()))
        _publish(sensors, range(first, first + step), plan)
    time.sleep(1.5)  # longer than either program holds a batch
    return before, subject.usage()


def _publish(sensors: Client, numbers: Sequence[int], plan: Plan) -> None:
    for number in numbers:
        payload = json.dumps(dict(zip(FIELDS, _values(number), strict=True)))
        sensors.publish(f"sensors/s{number % plan.devices}", payload, qos=1)


def _values(number: int) -> tuple[float, ...]:
    """Return the fields of a message. Each differs from that of the device's previous message."""
    return number, number % 397 / 4, number % 199 / 2, 2900 + number % 311, number % 251
