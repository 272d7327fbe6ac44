"""100,000 floats a second from 100 Modbus devices to MQTT, beside Telegraf.

Each device has its own connection and 1,000 floats, which all change every second. A scan is one JSON message
with QoS 1. The programs run side by side, each with its own devices and broker. Every value is verified.
"""

from __future__ import annotations

import json
import struct
import sys
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Final

from paho.mqtt.client import Client, MQTTMessage
from paho.mqtt.enums import CallbackAPIVersion

from bench.harness.float_plant import FLOATS, TAGS
from bench.harness.formula import MODULUS, POSITION, compute_version_at
from bench.harness.rig import RigError, Usage, broker, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.telegraf import AGENT, LINK, MQTT_OUTPUT, MQTT_PLUGINS, REQUEST, build_telegraf

NAMES: Final = [f"f{number:03d}" for number in range(TAGS)]
RATE_MIN: Final = 0.97  # of the gateway; only Telegraf may fall behind


def count_wrong(messages: Iterable[tuple[str, bytes]]) -> int:
    """Count the (topic, payload) that are not a whole scan, and the scans that are repeated or skipped."""
    scans: dict[int, list[int]] = {}
    wrong = 0
    for topic, payload in messages:
        unit, content = int(topic.removeprefix("bench/dev")), json.loads(payload)
        fields = content["fields" if "fields" in content else "v"]
        values = [fields.get(name) or 0.0 for name in NAMES]
        position = POSITION.get(round((values[0] - 100) * 100), 0)
        if len(fields) == TAGS and FLOATS.startswith(struct.pack(f">{TAGS}f", *values), 4 * position):
            scans.setdefault(unit, []).append(compute_version_at(position, unit=unit))
        else:
            wrong += 1
    steps = [
        (later - earlier) % MODULUS for numbers in scans.values() for earlier, later in pairwise(numbers)
    ]
    return wrong + len(steps) - steps.count(1)


class _Program:
    """The gateway, or else the program `telegraf`, with its devices, its broker and a subscriber."""

    def __init__(self, stack: ExitStack, folder: Path, devices: int, telegraf: Path | None = None) -> None:
        folder.mkdir(parents=True)
        self.messages: Final[list[tuple[str, bytes]]] = []
        mqtt_port = stack.enter_context(broker(folder)).port
        plant = [sys.executable, "-m", "bench.harness.float_plant", str(devices)]
        ports = stack.enter_context(running("plant", plant, folder=folder)).json_line()["ports"]
        client = Client(CallbackAPIVersion.VERSION2)
        client.on_message = self._record
        client.connect("127.0.0.1", mqtt_port)
        client.subscribe("bench/+", qos=1)
        client.loop_start()
        stack.callback(client.loop_stop)
        stack.callback(client.disconnect)
        command: list[str | Path]
        if telegraf is None:
            (folder / "gateway.yaml").write_text(_gateway_config(ports, mqtt_port))
            command = [GATEWAY, "run", folder, "--state", folder / "state"]
        else:
            (folder / "telegraf.conf").write_text(_telegraf_config(ports, mqtt_port))
            command = [telegraf, "--config", folder / "telegraf.conf"]
        self.process: Final = stack.enter_context(running("subject", command, folder=folder))

    def _record(self, _client: Client, _userdata: object, message: MQTTMessage) -> None:
        self.messages.append((message.topic, bytes(message.payload) if message.qos else b'{"v":{}}'))

    def has_scanned(self, devices: int) -> bool:
        """Return whether each device has sent a message."""
        return len({topic for topic, _ in self.messages[:]}) == devices

    def sample(self) -> tuple[Usage, int]:
        """Return the usage and the number of messages so far."""
        return self.process.usage(), len(self.messages)

    def compute_figures(self, row: str, first: tuple[Usage, int], last: tuple[Usage, int]) -> Figures:
        """Return the figures between two samples."""
        (before, start), (after, end) = first, last
        if start == end:
            raise RigError(f"{row}: no values were delivered: {self.process.errors}")
        seconds, points = (after.t_ns - before.t_ns) / 1e9, (end - start) * TAGS
        return Figures(
            row=row,
            seconds=seconds,
            points_per_s=points / seconds,
            messages_per_s=(end - start) / seconds,
            cpu_us_per_point=(after.cpu_s - before.cpu_s) * 1e6 / points,
            cpu_percent=100 * after.cpu_share_since(before),
            rss_mb=after.rss_mb,
            peak_mb=after.peak_mb,
            wrong=count_wrong(self.messages[start:end]),
        )

    def sleep_until_quiet(self) -> None:
        """Sleep until the messages of a second have arrived, so that a window does not split them."""
        for _ in range(10):
            count = len(self.messages)
            time.sleep(0.1)
            if count == len(self.messages):
                return


def measure_floats(folder: Path, plan: Plan) -> Figures:
    """Measure the row `100k floats`."""
    telegraf = build_telegraf(folder / "go", MQTT_PLUGINS)
    with ExitStack() as stack:
        programs = {
            "gateway": _Program(stack, folder / "gateway", plan.devices),
            "Telegraf": _Program(stack, folder / "telegraf", plan.devices, telegraf),
        }
        for name, program in programs.items():
            wait_for(f"the first scan of {name}", partial(program.has_scanned, plan.devices), program.process)
        time.sleep(plan.settle_s)
        first, last = {}, {}
        for name, program in programs.items():
            program.sleep_until_quiet()
            first[name] = program.sample()
        for name, program in programs.items():
            time.sleep(max(0, round(plan.window_s) - (time.monotonic_ns() - first[name][0].t_ns) / 1e9))
            last[name] = program.sample()
    ours, theirs = (
        program.compute_figures(name, first[name], last[name]) for name, program in programs.items()
    )
    if ours.points_per_s < RATE_MIN * plan.devices * TAGS:
        raise RigError(f"found {ours.points_per_s:,.0f} values/s, expected {plan.devices * TAGS:,}")
    ours.lines = [
        f"{figures.row}: {figures.points_per_s:,.0f} values/s with {figures.cpu_percent:.1f} % of a core and "
        f"{figures.rss_mb:.0f} MB; {figures.wrong} messages wrong"
        for figures in (ours, theirs)
    ]
    for name, key in (("CPU x", "cpu_us_per_point"), ("memory x", "rss_mb")):
        ours.extra[name] = getattr(ours, key) / getattr(theirs, key)
    ours.row, ours.wrong = folder.name, ours.wrong + theirs.wrong
    return ours


def _gateway_config(ports: Sequence[int], mqtt_port: int) -> str:
    tags = {name: {"at": f"hr:{2 * number}", "type": "float32"} for number, name in enumerate(NAMES)}
    site = {
        "version": 1,
        "gateway": {"name": "bench-gw"},
        "http": {"listen": "127.0.0.1:0"},
        "templates": {"plc": {"tags": tags}},
        "devices": {
            f"dev{unit:03d}": {"host": f"127.0.0.1:{port}", "unit": unit, "use": "plc"}
            for unit, port in enumerate(ports, 1)
        },
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{mqtt_port}"}},
        "publish": [{"uplink": "broker", "topic": "bench/{device}"}],
    }
    return json.dumps(site)


def _telegraf_config(ports: Sequence[int], mqtt_port: int) -> str:
    fields = ", ".join(
        f'{{address={2 * at}, name="{name}", type="FLOAT32"}}' for at, name in enumerate(NAMES)
    )
    return (
        AGENT.format(interval="1s")
        + MQTT_OUTPUT.format(port=mqtt_port)
        + "".join(
            LINK.format(port=port) + REQUEST.format(unit=unit, fields=fields)
            for unit, port in enumerate(ports, 1)
        )
    )
