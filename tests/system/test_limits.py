"""A running gateway exports all of its limits, and is not blocked by an unread log."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from typing import Any
from urllib.request import urlopen

import pytest

from gateway.features.demo.ports import free_port
from script.generators.limits import DOCUMENT
from tests.support.plugin_files import plugins
from tests.support.timeouts import scaled_timeout
from tests.system.plant import CountingUnits, counting_tags
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, READY_S, ROOT, STOP_S, until

__all__ = ["plugins"]


def site(plant: CountingUnits, http: int = 0) -> dict[str, object]:
    """Return a configuration whose broker is unreachable."""
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:{http}"},
        "links": {
            "plc": {"driver": "modbus", "host": f"{LOOPBACK}:{plant.port}"},
            "hmi": {"driver": "modbus", "role": "server", "listen": f"{LOOPBACK}:0"},
        },
        "expose": [{"link": "hmi", "unit": 1, "points": {"d1/count": {"at": "hr:1", "type": "uint32"}}}],
        "scan": {"fast": "20ms"},
        "devices": {"d1": {"link": "plc", "unit": 1, "tags": counting_tags("fast")}},
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://{LOOPBACK}:{free_port()}"}},
        "publish": [
            {"uplink": "broker", "topic": "plant/{device}"},
            {"uplink": "broker", "topic": "spill/{device}", "buffer": {"durability": "spill"}},
        ],
    }


def everything(plant: CountingUnits) -> dict[str, object]:
    """Return a configuration with every kind of link and uplink, a cluster and documents.

    No peer is running.
    """
    config: dict[str, Any] = dict(site(plant))
    config["include"] = ["cluster.yaml"]
    config["links"] |= {
        "bay": {"driver": "iec104", "host": f"{LOOPBACK}:{free_port()}"},
        "centre": {"driver": "iec104", "role": "server", "listen": f"{LOOPBACK}:0"},
        "reservoir": {"driver": "dnp3", "host": f"{LOOPBACK}:{free_port()}"},
        "scada": {
            "driver": "dnp3",
            "role": "outstation",
            "listen": f"{LOOPBACK}:0",
            "local": 10,
            "masters": {"main": 1},
        },
        "mes": {"driver": "opcua", "role": "server", "listen": f"{LOOPBACK}:0"},
        "truck": {"driver": "can", "interface": "virtual", "channel": "limits", "address": 0x80},
        "press": {"driver": "opcua", "url": f"opc.tcp://{LOOPBACK}:{free_port()}"},
        "mixer": {"driver": "s7", "host": f"{LOOPBACK}:{free_port()}"},
        "board": {"driver": "rtos", "host": f"{LOOPBACK}:{free_port()}"},
        "line": {"driver": "logix", "host": f"{LOOPBACK}:{free_port()}"},
        "lathe": {"driver": "slmp", "host": f"{LOOPBACK}:{free_port()}", "series": "q"},
        "sensors": {"driver": "mqtt", "url": f"mqtt://{LOOPBACK}:{free_port()}"},
        "i2c": {"driver": "python", "plugin": "own"},
        "q01": {"driver": "iec61850", "host": f"{LOOPBACK}:{free_port()}"},
        "hvac": {"driver": "bacnet", "listen": f"{LOOPBACK}:{free_port()}"},
    }
    config["devices"] |= {
        "filler": {"link": "line", "tags": {"speed": {"at": "Speed", "type": "DINT"}}},
        "room": {"link": "sensors", "topic": "rooms/+", "tags": {"temperature": {"at": "temperature"}}},
        "cellar": {"link": "sensors", "topic": "cellar", "decoder": "own.decode", "tags": {"t": {"at": "t"}}},
        "cabinet": {"link": "i2c", "tags": {"t": {"at": "t"}}},
        "ahu": {
            "link": "hvac",
            "instance": 1001,
            "address": f"{LOOPBACK}:{free_port()}",
            "tags": {"supply": {"at": "AI:1"}},
        },
        "feeder": {"link": "q01", "tags": {"trip": {"at": "LD0/PTRC1.Tr.general", "type": "bool"}}},
        "bay-1": {"link": "bay", "common_address": 1, "tags": {"open": {"at": 101, "type": "single"}}},
        "reservoir-1": {"link": "reservoir", "remote": 21, "tags": {"level": {"at": "ai:0"}}},
        "engine": {
            "link": "truck",
            "source": 0,
            "tags": {"speed": {"at": "spn:190", "alarm": {"high": 2000}}},
        },
        "mixer-1": {"link": "mixer", "tags": {"runs": {"at": "M0.0"}}},
        "boiler": {"link": "board", "tags": {"uptime": {"at": "board:uptime"}}},
        "press-1": {
            "link": "press",
            "tags": {"sp": {"at": "nsu=urn:press;s=Sp", "type": "float", "write": {"max": 90}}},
        },
    }
    config["expose"] += [
        {"link": "centre", "common_address": 1, "points": {"d1/count": {"at": 1, "type": "counter"}}},
        {"link": "scada", "points": {"d1/count": {"at": "ctr:0"}}},
        {"link": "mes", "points": {"d1/count": {}}},
    ]
    config["uplinks"] |= {
        "scada": {
            "kind": "sparkplug",
            "url": f"mqtt://{LOOPBACK}:{free_port()}",
            "group": "north",
            "node": "gw",
        }
    }
    config["publish"] += [{"match": "*/*", "uplink": "scada"}]
    config["sync"] = [{"match": "press-1/sp", "uplink": "broker", "topic": "shadow/{device}"}]
    config["cache"] = {}
    config["notify"] = {"to": {"pager": {"webhook": f"http://{LOOPBACK}:{free_port()}/gw"}}}
    config["documents"] = {"destinations": {"lab": {"driver": "folder", "path": "/nowhere"}}}
    return config


@pytest.mark.kills
def test_every_limit_is_in_the_metrics(plant, make_gateway, plugins) -> None:
    plugins.write("own", "def read(): return {'t': 1}\n@decoder\ndef decode(payload): return None\n")
    gateway = make_gateway(everything(plant))
    members = f'{{1: "{LOOPBACK}:{free_port()}", 2: "{LOOPBACK}:{free_port()}"}}'
    section = f"cluster: {{name: plant, member: 1, members: {members}}}\n"
    (gateway.config_dir / "cluster.yaml").write_text(section)
    init_args = ["cluster", "init", str(gateway.config_dir), "--state", str(gateway.state)]
    subprocess.run(
        [sys.executable, "-m", "gateway.cli.main", *init_args], cwd=ROOT, check=True, capture_output=True
    )
    gateway.start()
    until(lambda: gateway.status()["journal"]["committed_seq"], "a commit")
    expected = {*documented_limits(), "gateway_can_received_frames"}  # the latter only exists for an open bus
    expected -= {name for name in expected if "_command_held_" in name}  # see test_pair_commands.py

    def missing() -> set[str]:
        return expected - names_in(gateway.get("/metrics").body.decode())

    until(lambda: not missing(), lambda: f"{missing()} in the metrics")
    text = gateway.get("/metrics").body.decode()
    journal = gateway.status()["journal"]
    assert journal["commit_seconds_total"] > 0
    assert 0 < journal["commit_p99_s"] <= journal["commit_seconds_total"]
    assert gateway.stop()[0] == 0
    assert re.search(r'^gateway_link_in_flight_limit_requests\{link="plc"\} [1-9]', text, re.MULTILINE)
    assert re.search(r'^gateway_journal_backlog_bytes\{lane="normal",rule="broker plant/', text, re.MULTILINE)


def documented_limits() -> set[str]:
    """Return the metric names of all limits in metrics.md, which another test compares with the code."""
    rows = re.findall(r"(?m)^\| `(\w+)`, `…_limit_(\w+)`.*?\| (?:`…_(\w+)`)? ?\|$", DOCUMENT.read_text())
    assert len(rows) > 40
    names = set()
    for depth, unit, lost in rows:
        noun = depth.removesuffix(f"_{unit}")
        names |= {depth, f"{noun}_limit_{unit}", *([f"{noun}_{lost}"] if lost else [])}
    return names


def names_in(text: str) -> set[str]:
    """Return the metric names in an exposition."""
    return {line.partition("{")[0].partition(" ")[0] for line in text.splitlines() if line[:1] != "#"}


@pytest.mark.kills
def test_unread_log_does_not_block_the_gateway(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    """Standard error is a full pipe from before the first line to after the last."""
    port = free_port()
    gateway = make_gateway(site(plant, port))
    reader, writer = os.pipe()
    os.set_blocking(writer, False)
    try:
        while True:
            os.write(writer, bytes(4096))
    except BlockingIOError:
        os.set_blocking(writer, True)
    command = [sys.executable, "-m", "gateway.cli.main", "run", str(gateway.config_dir)]
    process = subprocess.Popen(
        [*command, "--state", str(gateway.state), "--log-level", "debug"],
        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=writer, cwd=ROOT,
    )  # fmt: skip
    try:
        until(lambda: healthy(port), "health")
        served = plant.counts[1]
        until(lambda: plant.counts[1] > served + 20, "reading to go on")
        process.send_signal(signal.SIGTERM)
        assert process.wait(scaled_timeout(STOP_S)) == 0
    finally:
        process.kill()
        process.wait()
        os.close(reader)
        os.close(writer)


def healthy(port: int) -> bool:
    try:
        with urlopen(f"http://{LOOPBACK}:{port}/healthz", timeout=scaled_timeout(READY_S)) as reply:
            return bool(reply.status == 200)
    except OSError:
        return False
