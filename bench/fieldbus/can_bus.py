"""Benchmarks: a fully loaded CAN bus from socket to journal, and python-can adapters compared with its
Notifier.
"""

from __future__ import annotations

import json
import statistics
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any, Final

from bench.fieldbus.can_signals import DATABASE
from bench.harness.formula import Mode
from bench.harness.rig import ROOT, Plant, Proc, Programs, RigError, plant, running, wait_for
from bench.harness.rows import Figures, Plan
from drivers.can.database.dbc import read_dbc

RATE: Final = 4000  # frames per second: a full bus at 500 kbit/s
CHANGING: Final = 3
DEVICES: Final = 5
REPETITIONS: Final = 5  # repetitions; the median is reported
MESSAGES: Final = read_dbc(DATABASE, "bench.dbc").messages
TAGS: Final = sum(len(message.signals) for message in MESSAGES)
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:HTTP"}
journal: {history: {max: 1GB}}
scan: {at-once: continuous}
links:
  bus: {driver: can, channel: can0, bitrate: 500000, database: [bench.dbc]}
"""


def measure_full_bus(folder: Path, plan: Plan) -> Figures:
    """Measure the CPU use for a full bus, with values sampled each second and with continuous scanning.

    No frame may be lost.
    """
    figures = Figures(row="can bus")
    for scan in ("normal", "at-once"):
        percent, received, rss_mb = _measure_gateway_on_bus(folder / scan, plan, scan)
        figures.extra[f"{scan} percent"] = percent
        figures.rss_mb = max(rss_mb, figures.rss_mb or 0.0)
        figures.lines.append(
            f"{received:,.0f} frames/s, a third changing, {TAGS} tags with scan: {scan}: {percent:.1f} % of "
            f"one core, {percent * 1e4 / received:.1f} us per frame, {rss_mb:.0f} MB"
        )
    return figures


def measure_with_modbus(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure a full bus while the gateway also polls a Modbus site as fast as it can.

    No frame may be lost.
    """
    figures = Figures(row="can beside modbus")
    folder.mkdir(parents=True)
    with plant(programs, folder, mode=Mode.ALL, units=plan.devices, registers=plan.registers,
               ports=plan.connections, logs_reads=False) as load:  # fmt: skip
        before = load.counters()
        percent, received, rss_mb = _measure_gateway_on_bus(folder / "site", plan, "normal", load)
        after = load.counters()
    figures.seconds = (after["t_ns"] - before["t_ns"]) / 1e9
    figures.read_points_per_s = (after["registers"] - before["registers"]) / figures.seconds
    figures.cpu_percent, figures.rss_mb = percent, rss_mb
    figures.lines.append(
        f"{received:,.0f} frames/s alongside {figures.read_points_per_s:,.0f} Modbus registers/s: no frame "
        f"lost in {plan.window_s:.0f} s, {percent:.0f} % of one core, {rss_mb:.0f} MB"
    )
    return figures


def measure_adapters(plan: Plan) -> Figures:
    """Measure the CPU time per frame for python-can adapters, including the sender, compared with
    python-can's Notifier.
    """
    frames = int(RATE * plan.window_s / 2)
    figures = Figures(row="can adapter")
    for interface, kind in (("slcan", "serial adapter"), ("udp_multicast", "multicast")):
        us: dict[str, list[float]] = {"ours": [], "notifier": []}
        for _ in range(REPETITIONS):  # alternate, so that a busy machine slows both equally
            for reader, samples in us.items():
                samples.append(_measure_adapter_us(interface, reader, frames // REPETITIONS))
        driver, notifier = (statistics.median(samples) for samples in us.values())
        figures.extra[f"{interface} x"] = driver / notifier
        figures.lines.append(
            f"{kind}, sender included: {driver:.0f} us per frame, python-can's Notifier {notifier:.0f} us"
        )
    return figures


def _measure_adapter_us(interface: str, reader: str, frames: int) -> float:
    command = [sys.executable, "-m", "bench.fieldbus.can_adapter", interface, reader, str(frames)]
    if interface == "udp_multicast":  # in a separate network namespace: no packet leaves this machine
        alone = 'ip link set lo up multicast on && ip route add 224.0.0.0/4 dev lo && exec "$@"'
        command = ["unshare", "--map-root-user", "--net", "sh", "-c", alone, "sh", *command]
    done = subprocess.run(command, capture_output=True, text=True, cwd=ROOT, check=False)
    if done.returncode:
        raise RigError(f"{interface}, {reader}: {done.stderr[-1000:]}")
    return float(done.stdout)


def _measure_gateway_on_bus(
    folder: Path, plan: Plan, scan: str, modbus: Plant | None = None
) -> tuple[float, float, float]:
    """Run a gateway on a full bus.

    Return its CPU percentage, frames per second and RSS. Raises `RigError` if a frame is lost.
    """
    folder.mkdir(parents=True)
    with running(
        "sender", [sys.executable, "-m", "bench.fieldbus.can_sender", str(RATE), str(CHANGING)], folder=folder
    ) as bus:
        port, http = bus.json_line()["port"], free_port()
        site = _write_site_config(folder, scan, http, plan, modbus)
        command = [sys.executable, "-m", "bench.fieldbus.can_gateway", str(port), "run", site]
        with running("gateway", [*command, "--state", folder / "state"], folder=folder) as gateway:
            wait_for(
                "the first frames",
                lambda: fetch_link_counters(http).get("frames received", 0) > RATE,
                bus,
                gateway,
            )
            time.sleep(plan.settle_s)
            before, usage = fetch_link_counters(http)["frames received"], gateway.usage()
            time.sleep(plan.window_s)
            later, counted = gateway.usage(), fetch_link_counters(http)
            _check_no_frames_lost(bus, http)
    seconds = (later.t_ns - usage.t_ns) / 1e9
    percent = (later.cpu_s - usage.cpu_s) / seconds * 100
    return percent, (counted["frames received"] - before) / seconds, later.rss_mb


def _check_no_frames_lost(bus: Proc, http: int) -> None:
    sent, counted = bus.json_line()["sent"], fetch_link_counters(http)
    if select_loss_counters(counted) or counted["frames received"] < sent:
        raise RigError(
            f"{counted['frames received']} of {sent} frames arrived: {select_loss_counters(counted)}"
        )


def select_loss_counters(counted: dict[str, Any]) -> dict[str, int]:
    """Return the non-zero counters of dropped or skipped frames."""
    return {
        name: count for name, count in counted.items() if count and ("dropped" in name or "skipped" in name)
    }


def fetch_link_counters(http: int) -> dict[str, Any]:
    """Return the counters of a gateway's first link, or an empty dict if they are unavailable."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{http}/v1/status", timeout=10) as response:
            link_counters: dict[str, Any] = json.load(response)["links"][0]["counters"]
            return link_counters
    except (OSError, IndexError):
        return {}


def free_port() -> int:
    """Return a TCP port that is currently unused."""
    import socket

    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


def _write_site_config(folder: Path, scan: str, http: int, plan: Plan, modbus: Plant | None) -> Path:
    site = folder / "site"
    site.mkdir()
    (site / "bench.dbc").write_text(DATABASE)
    ports = [] if modbus is None else modbus.ports
    lines = [SITE.replace("HTTP", str(http))]
    lines += [
        f'  plant{number}: {{driver: modbus, host: "127.0.0.1:{port}", max_in_flight: {plan.depth}}}\n'
        for number, port in enumerate(ports)
    ]
    lines.append("devices:\n")
    for device in range(DEVICES):
        lines.append(f"  unit-{device}:\n    link: bus\n    defaults: {{scan: {scan}}}\n    tags:\n")
        for message in MESSAGES[device::DEVICES]:
            names = [signal.name for signal in message.signals]
            lines += [f"      {name}: {{at: {message.name}.{name}}}\n" for name in names]
    if ports:
        registers = "".join(f'      r{number}: {{at: "hr:{number}"}}\n' for number in range(plan.registers))
        lines += [
            f"  plc{unit}: {{link: plant{unit % len(ports)}, unit: {unit}, use: plc}}\n"
            for unit in range(1, plan.devices + 1)
        ]
        lines += ["templates:\n  plc:\n    defaults: {scan: at-once, type: uint16}\n    tags:\n", registers]
    (site / "gateway.yaml").write_text("".join(lines))
    return site
