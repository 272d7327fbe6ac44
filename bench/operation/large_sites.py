"""Benchmark: the CPU time and memory that sites with very many tags or rules need to start.

The devices and the broker are unreachable, so the figures contain no work for values.
"""

from __future__ import annotations

import random
import shutil
import statistics
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import msgspec

from bench.harness.rig import Proc, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.operation.reloading import closed_port

DEVICES = 1_000
DEVICES_QUICK = 100
TAGS_PER_DEVICE = 100
DEVICES_PER_LINK = 100
DEVICES_PER_FILE = 10
CALIBRATION_ROUNDS = 220
IDLE_SHARE = 0.05  # of a core; above this, the gateway is still starting
IDLE_WAIT_S = 20


class LargeSite(msgspec.Struct, frozen=True, kw_only=True):
    """A site of Modbus devices with `TAGS_PER_DEVICE` tags each."""

    devices: int
    is_written_out: bool = False  # each device has its own tags, as importers write them
    tag_keys: str = ""  # further keys for each tag of the template
    has_rule_per_device: bool = False


class Start(NamedTuple):
    """The cost of one start, including child processes."""

    cpu_s: float
    rss_mb: float


def measure_large_sites(folder: Path, plan: Plan) -> Figures:
    """Start each site once, and compare it with the plain site or with the calibration loop."""
    is_full = plan.window_s > 10
    devices = DEVICES if is_full else DEVICES_QUICK
    sites = {
        "written": LargeSite(devices=devices, is_written_out=True),
        "templates": LargeSite(devices=10 * devices),
        "plain": LargeSite(devices=devices),
        "write": LargeSite(devices=devices, tag_keys="write: {min: 0, max: 1000}"),
        "expr": LargeSite(devices=devices, tag_keys="expr: value * 2 + 1"),
        "rules": LargeSite(devices=devices, has_rule_per_device=True),
    }
    starts: dict[str, Start] = {}
    loops_s: list[float] = []
    with closed_port() as port:
        for name, site in sites.items():
            loops_s.append(calibration_s())  # between the starts, so that both see the same load
            write_site(folder / name, site, port)
            starts[name] = _start(folder, name, idle_s=3 if is_full else 1)
    loop_s = statistics.median(loops_s)
    extra = {f"{name} x": starts[name].cpu_s / starts["plain"].cpu_s for name in ("write", "expr", "rules")}
    if is_full:  # these goals apply only to the full size
        extra |= {f"{name} x": starts[name].cpu_s / loop_s for name in ("written", "templates")}
        extra |= {f"{name} mb": starts[name].rss_mb for name in ("written", "templates")}
    lines = [
        f"{_describe(sites[name])}: {start.cpu_s:.2f} s of CPU, {start.rss_mb:.0f} MB"
        for name, start in starts.items()
    ]
    lines.append(f"calibration loop: {loop_s:.2f} s")
    return Figures(row="large sites", extra=extra, lines=lines)


def calibration_s() -> float:
    """Return the CPU time of a fixed amount of plain Python: formatting, splitting and indexing strings."""
    began_s = time.thread_time()
    for _ in range(CALIBRATION_ROUNDS):
        by_device: dict[str, dict[str, int]] = {}
        for number in range(10_000):
            device, _, tag = f"d{number % 100}/t{number}".partition("/")
            by_device.setdefault(device, {})[tag] = number
    return time.thread_time() - began_s


def write_site(directory: Path, site: LargeSite, port: int) -> None:
    """Write the configuration of a site whose devices and broker are at `port` on loopback addresses."""
    (directory / "devices").mkdir(parents=True)
    (directory / "gateway.yaml").write_text("\n".join(_main_file(site, port)) + "\n")
    chance = random.Random(0)
    per_file = DEVICES_PER_FILE if site.is_written_out else site.devices
    for first in range(0, site.devices, per_file):
        lines = ["devices:"]
        for device in range(first, min(first + per_file, site.devices)):
            link, unit = divmod(device, DEVICES_PER_LINK)
            if site.is_written_out:
                lines += [f"  d{device}:", f"    link: l{link}", f"    unit: {unit + 1}", "    tags:"]
                lines += [_written_tag(device, tag, chance) for tag in range(TAGS_PER_DEVICE)]
            else:
                lines.append(f"  d{device}: {{link: l{link}, unit: {unit + 1}, use: machine}}")
        (directory / "devices" / f"from{first:05}.yaml").write_text("\n".join(lines) + "\n")


def _main_file(site: LargeSite, port: int) -> Iterator[str]:
    yield "version: 1"
    yield "gateway: {name: large}"
    yield "http: {listen: '127.0.0.1:0'}"
    yield "scan: {normal: 10s}"
    yield "include: [devices/*.yaml]"
    yield f"uplinks: {{up: {{kind: mqtt, url: 'mqtt://127.0.0.1:{port}'}}}}"
    yield "links:"
    for link in range(-(-site.devices // DEVICES_PER_LINK)):
        yield f"  l{link}: {{driver: modbus, host: '127.0.0.{link + 1}:{port}'}}"
    yield "publish:"
    for devices in [f"d{n}" for n in range(site.devices)] if site.has_rule_per_device else ["*"]:
        yield f"  - {{uplink: up, match: '{devices}/*', topic: 'site/{{device}}'}}"
    if not site.is_written_out:
        yield from ("templates:", "  machine:", "    tags:")
        keys = f", {site.tag_keys}" if site.tag_keys else ""
        for tag in range(TAGS_PER_DEVICE):
            yield f'      t{tag}: {{at: "hr:{tag}", type: uint16{keys}}}'


def _written_tag(device: int, tag: int, chance: random.Random) -> str:
    """Return the line of a tag. Names and descriptions are unique, and no two devices have the same tags."""
    encoding = chance.choice(
        [
            "int16",
            "uint16",
            "uint32",
            "float32",
            "int16, scale: 0.1",
            "uint16, scale: 0.1",
            "uint32, scale: 0.1",
        ]
    )
    address, unit = 2 * (device % 64 * TAGS_PER_DEVICE + tag), chance.choice(["Hz", "kPa", "mm", "V", "W"])
    return (
        f'      d{device}_signal{tag}: {{at: "hr:{address}", type: {encoding}, unit: {unit}, '
        f'description: "Signal {tag} of device {device}"}}'
    )


def _start(folder: Path, name: str, *, idle_s: int) -> Start:
    """Run a site until it has been idle for `idle_s`, so that work deferred past the start counts too."""
    state = folder / f"{name}-state"
    with running(name, [GATEWAY, "run", folder / name, "--state", state], folder=folder) as gateway:
        log = folder / f"{name}.err"
        wait_for(
            "the start", lambda: "gateway runs" in log.read_text(errors="replace"), gateway, within_s=600
        )
        now, idle = _usage(gateway), 0
        for _ in range(IDLE_WAIT_S):
            time.sleep(1)
            before, now = now, _usage(gateway)
            idle = idle + 1 if now.cpu_s - before.cpu_s < IDLE_SHARE else 0
            if idle == idle_s:
                break
    shutil.rmtree(state)
    return now


def _usage(gateway: Proc) -> Start:
    usages = gateway.usage_with_children()
    return Start(sum(usage.cpu_s for usage in usages), sum(usage.rss_mb for usage in usages))


def _describe(site: LargeSite) -> str:
    origin = "written out" if site.is_written_out else "from a template"
    keys = f", with {site.tag_keys.partition(':')[0]}" if site.tag_keys else ""
    rules = f", {site.devices:,} publish rules" if site.has_rule_per_device else ""
    return f"{site.devices * TAGS_PER_DEVICE:,} tags {origin}{keys}{rules}"
