"""Benchmark: the writes to a block device, against `gateway plan`.

Each gateway has its own ext4 file system on a loop device, so other programs do not count. It needs root.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import socket
import socketserver
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

import msgspec
import yaml

from bench.harness.rig import ROOT, Proc, RigError, broker, running, wait_for
from bench.operation.released import gateway_command
from gateway.config.starter import starter

FLASH_COMMIT: Final = "1s"  # the manual's setting for flash cards
FLASH_BYTES_MAX: Final = 1e9  # per day, for the slow line
CARD_ROW: Final = "meters-on-a-card"  # the starter configurations, with ten meters from the catalogue
CARD_BYTES_MAX: Final = 0.4e9  # per day
PLAN_FACTOR_MAX: Final = 1.5
SETTLE_S: Final = 10
SECTOR_BYTES: Final = 512  # the unit of /sys/block/*/stat, whatever the device


class Site(msgspec.Struct, frozen=True, kw_only=True):
    """Modbus meters that are scanned every second, with a history."""

    devices: int
    links: int
    tags: int = 30
    share: float = 0.1  # of the values that change in each scan
    response_ms: int = 0
    topic: str = "{device}/{tag}"


SITES: Final = {
    "slow-line": Site(devices=10, links=1, response_ms=80),  # 60 registers at 19,200 baud
    CARD_ROW: Site(devices=10, links=1, share=0.65, response_ms=80),
    "10-devices": Site(devices=10, links=10),
    "100-devices": Site(devices=100, links=100),
    "10000-values": Site(devices=200, links=10, tags=50, share=1.0, topic="{device}"),
}


def _output(*command: str | Path) -> str:
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode:
        raise RigError(f"{' '.join(map(str, command))}: {result.stderr or result.stdout}")
    return result.stdout


def _registers(site: Site, request: bytes, chance: random.Random) -> bytes:
    """Return the requested registers, as floats of which the first `site.share` change."""
    count = int.from_bytes(request[10:12])
    changing = round(count // 2 * site.share)
    values = [230 + chance.randrange(700) / 100 for _ in range(changing)]
    return struct.pack(f">{changing}f", *values).ljust(2 * count, b"\0")


@contextmanager
def _meters(site: Site) -> Iterator[int]:
    """Serve the meters of one link, and yield their port."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            chance = random.Random()
            while len(request := self.rfile.read(12)) == 12:
                time.sleep(site.response_ms / 1000)
                data = _registers(site, request, chance)
                body = request[6:8] + bytes([len(data)]) + data
                self.wfile.write(request[:4] + struct.pack(">H", len(body)) + body)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.socket.shutdown(socket.SHUT_RDWR)  # ends its wait for a connection
            server.shutdown()


@contextmanager
def _card(mount_point: Path) -> Iterator[Path]:
    """Mount a new file system as the manual advises, and yield the file with its device's counters."""
    image = mount_point.with_suffix(".img")
    mount_point.mkdir()
    _output("truncate", "-s", "1G", image)
    _output("mkfs.ext4", "-q", "-b", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", image)
    _output("mount", "-o", "loop,noatime", image, mount_point)
    try:
        yield Path("/sys/block", Path(_output("findmnt", "-no", "SOURCE", mount_point).strip()).name, "stat")
    finally:
        _output("umount", mount_point)


def _configuration(site: Site, name: str, *, modbus_ports: list[int], mqtt_port: int) -> dict[str, object]:
    links = {unit: f"port{modbus_ports[unit % site.links]}" for unit in range(1, site.devices + 1)}
    tags = {f"t{index}": {"at": f"hr:{2 * index}", "type": "float32"} for index in range(site.tags)}
    commit = {"commit": FLASH_COMMIT} if name == "flash" else {}
    return {
        "version": 1,
        "gateway": {"name": name},
        "http": {"listen": "127.0.0.1:0"},
        "journal": {"history": {"keep": "30d", "max": "500MB"}, **commit},
        "links": {f"port{port}": {"driver": "modbus", "host": f"127.0.0.1:{port}"} for port in modbus_ports},
        "templates": {"meter": {"tags": tags}},
        "devices": {f"m{unit}": {"link": link, "unit": unit, "use": "meter"} for unit, link in links.items()},
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{mqtt_port}"}},
        "publish": [{"uplink": "broker", "topic": f"plant/{site.topic}"}],
    }


def _starter(site: Site, name: str, *, modbus_ports: list[int], mqtt_port: int) -> dict[str, object]:
    """Return what `gateway init` writes on a card or another disk, with the site's meters and a broker."""
    config = _configuration(site, name, modbus_ports=modbus_ports, mqtt_port=mqtt_port)
    del config["templates"]
    link = f"port{modbus_ports[0]}"
    devices = {
        f"m{unit}": {"link": link, "unit": unit, "use": "eastron-sdm630"}
        for unit in range(1, site.devices + 1)
    }
    return {
        **config,
        **yaml.safe_load(starter(is_on_card=name == "flash")),
        "gateway": {"name": name},
        "devices": devices,
    }


def _start(stack: ExitStack, folder: Path, config: dict[str, object]) -> tuple[Proc, Path]:
    """Start a gateway on its own device. Return the process and the device's counters."""
    (folder / "site").mkdir(parents=True)
    (folder / "site/gateway.yaml").write_text(json.dumps(config))
    counters, state = stack.enter_context(_card(folder / "card")), folder / "card/state"
    command = [*gateway_command(ROOT), "run", str(folder / "site"), "--state", str(state)]
    gateway = stack.enter_context(running("gateway", command, folder=folder))
    wait_for("the journal", (state / "journal/normal.newest").exists, gateway)
    return gateway, counters


def _written_bytes(counters: Path) -> int:
    return int(counters.read_text().split()[6]) * SECTOR_BYTES


def _planned_bytes(site: Site, config: Path) -> float:
    options = ["--share", f"{site.share:.0%}", "--answer-time", f"{site.response_ms or 1}ms", "--json"]
    return float(
        json.loads(_output(*gateway_command(ROOT), "plan", config, *options))["typical"]["disk_bytes_per_day"]
    )


def measure(site: Site, folder: Path, seconds: float) -> dict[str, tuple[float, float]]:
    """Run both settings at once. Return the bytes per day and the share of a core of each."""
    folder.mkdir()
    with ExitStack() as stack:
        modbus_ports = [stack.enter_context(_meters(site)) for _ in range(site.links)]
        mqtt_port = stack.enter_context(broker(folder)).port
        gateways = {}
        for name in ("default", "flash"):
            configure = _starter if folder.name == CARD_ROW else _configuration
            config = configure(site, name, modbus_ports=modbus_ports, mqtt_port=mqtt_port)
            gateways[name] = _start(stack, folder / name, config)
        time.sleep(SETTLE_S)
        _output("sync", "-f", *(folder / name / "card" for name in gateways))
        before = {name: (gateway.usage(), _written_bytes(stat)) for name, (gateway, stat) in gateways.items()}
        time.sleep(seconds)
        results = {}
        for name, (gateway, stat) in gateways.items():
            (start, start_bytes), end = before[name], gateway.usage()
            per_day = (_written_bytes(stat) - start_bytes) * 86_400e9 / (end.t_ns - start.t_ns)
            results[name] = per_day, end.cpu_share_since(start)
        return results


def report(site: Site, folder: Path, results: dict[str, tuple[float, float]]) -> bool:
    """Print each figure with its target, and return whether all are met."""
    are_met = []
    for name, (per_day, cpu) in results.items():
        line = f"{folder.name:16} {name:8} {per_day / 1e9:5.2f} GB a day, {cpu:5.1%} of a core"
        if folder.name == CARD_ROW:
            is_met = name != "flash" or per_day <= CARD_BYTES_MAX
            target = f"; at most {CARD_BYTES_MAX / 1e9:g} GB" if name == "flash" else ""
            are_met.append(is_met)
            print(line + target + ("" if is_met else ": MISSED"), flush=True)
            continue
        planned = _planned_bytes(site, folder / name / "site")
        line += f"; plan {planned / 1e9:.2f} GB (within {PLAN_FACTOR_MAX:g} x)"
        is_met = 1 / PLAN_FACTOR_MAX <= planned / per_day <= PLAN_FACTOR_MAX
        if name == "flash" and site.response_ms:
            line += f"; at most {FLASH_BYTES_MAX / 1e9:g} GB"
            is_met = is_met and per_day <= FLASH_BYTES_MAX
        line += "" if is_met else ": MISSED"
        are_met.append(is_met)
        print(line, flush=True)
    return all(are_met)


def main() -> int:
    """Measure the sites. Return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="script/bench disk-writes", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=SITES, default=list(SITES), help="the sites to measure")
    parser.add_argument("--seconds", type=float, default=60, help="duration of each measurement")
    options = parser.parse_args()
    if os.geteuid():
        parser.error("mounting a loop device needs root")
    with tempfile.TemporaryDirectory() as temporary:
        are_met = []
        for name in options.only:
            site, folder = SITES[name], Path(temporary, name)
            are_met.append(report(site, folder, measure(site, folder, options.seconds)))
    return 0 if all(are_met) else 1


if __name__ == "__main__":
    sys.exit(main())
