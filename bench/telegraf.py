"""Telegraf at the same work: a request for each device, a JSON message for each answer, QoS 1.

It is built with only these three plugins, which is its smallest form. It keeps its buffer in memory.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from bench.rig import Plant, RigError
from bench.rows import Plan, Start

PACKAGE = "github.com/influxdata/telegraf/cmd/telegraf@v1.37.2"
PLUGINS = "custom,inputs.modbus,outputs.mqtt,serializers.json"

AGENT = """\
[agent]
interval = "{interval}"
flush_interval = "{interval}"
omit_hostname = true
quiet = true
skip_processors_after_aggregators = true

[[outputs.mqtt]]
servers = ["127.0.0.1:{port}"]
topic = 'bench/{{{{ .Name }}}}'
qos = 1
keep_alive = 60
data_format = "json"
"""
LINK = """
[[inputs.modbus]]
name = "plant"
controller = "tcp://127.0.0.1:{port}"
timeout = "3s"
configuration_type = "request"
"""
REQUEST = """
[[inputs.modbus.request]]
slave_id = {unit}
register = "holding"
measurement = "dev{unit:03d}"
fields = [{fields}]
"""


def build(folder: Path) -> Path:
    """The first time this takes some minutes; Go keeps what it has compiled."""
    if shutil.which("go") is None:
        raise RigError("no Telegraf: Go is needed to build it")
    command, where = ["go", "install", "-tags", PLUGINS, PACKAGE], {**os.environ, "GOBIN": str(folder)}
    done = subprocess.run(command, env=where, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RigError(f"Telegraf does not build: {done.stderr[-1000:]}")
    return folder / "telegraf"


def telegraf(folder: Path, plan: Plan, *, interval: str) -> Start:
    """`interval`: from one scan of all devices to the next."""
    program = build(folder / "go")  # a row has a folder of its name
    fields = ", ".join(f'{{address={at}, name="r{at:03d}", type="UINT16"}}' for at in range(plan.registers))

    def start(load: Plant, mqtt_port: int, own: Path) -> list[str | Path]:
        text = AGENT.format(interval=interval, port=mqtt_port)
        for first, port in enumerate(load.ports, 1):
            units = range(first, plan.devices + 1, len(load.ports))
            text += LINK.format(port=port) + "".join(REQUEST.format(unit=one, fields=fields) for one in units)
        (own / "telegraf.conf").write_text(text)
        return [program, "--config", own / "telegraf.conf"]

    return start
