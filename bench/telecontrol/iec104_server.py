"""Benchmark: the event rate of the gateway's IEC 60870-5-104 server to one control centre, compared with
c104's.
"""

from __future__ import annotations

import contextlib
import shutil
import socket
import sys
import time
from pathlib import Path
from typing import Final

from bench.harness.formula import Mode
from bench.harness.rig import Proc, Programs, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from gateway.features.demo.ports import free_port

REGISTERS: Final = 100  # per device; all change with every read
POINTS: Final = 10_000
CENTRE: Final = "bench.telecontrol.iec104_centre"
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:0"}
links:
  plc: {driver: modbus, host: "127.0.0.1:PLC"}
  centre: {driver: iec104, role: server, listen: "127.0.0.1:PORT"}
scan: {flat: SCAN}
"""
EXPOSE: Final = """\
  - link: centre
    common_address: 47
    points: {'*/*': {at: 1, stride: 1, type: float}}
"""


def measure_server(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure events/s, CPU per event and memory, with a control centre that only counts."""
    figures = Figures(row="iec104 server")
    folder = folder / "iec104-server"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    port = free_port()
    with running(
        "c104", [sys.executable, "-m", "bench.telecontrol.iec104_c104_server", str(port)], folder=folder
    ) as subject:
        c104_rate, their_cpu, _ = measure_event_rate(CENTRE, subject, port, folder, plan)
    rates = {}
    for name, count, scan in (("gateway", REGISTERS, "continuous"), (f"{POINTS:,} points", POINTS, "5s")):
        with plant(
            programs,
            folder,
            mode=Mode.ALL,
            units=count // REGISTERS,
            registers=REGISTERS,
            ports=1,
            logs_reads=False,
        ) as load:
            port = free_port()
            command: list[str | Path] = [
                GATEWAY,
                "run",
                write_site_config(
                    SITE,
                    EXPOSE,
                    folder / name,
                    plc=load.ports[0],
                    port=port,
                    devices=count // REGISTERS,
                    scan=scan,
                ),
            ]
            with running("subject", [*command, "--state", folder / name / "state"], folder=folder) as subject:
                rates[name] = measure_event_rate(CENTRE, subject, port, folder, plan)
    gateway_rate, our_cpu, _ = rates["gateway"]
    figures.rss_mb = rates[f"{POINTS:,} points"][2]
    figures.extra = {"server x": gateway_rate / c104_rate, "server us": our_cpu}
    figures.lines.append(
        f"gateway {gateway_rate:,.0f} events/s from registers through its journal, {our_cpu:.1f} us "
        "CPU each, "
        f"{figures.rss_mb:.0f} MB with {POINTS:,} points; c104 {c104_rate:,.0f}/s from a loop, "
        f"{their_cpu:.1f} us: {gateway_rate / c104_rate:.1f} x"
    )
    return figures


def measure_event_rate(
    module: str, subject: Proc, port: int, folder: Path, plan: Plan
) -> tuple[float, float, float]:
    """Return a server's events/s, CPU per event in µs, and RSS in MB.

    `module` is the client that counts the events.
    """
    wait_for("the server", lambda: _is_listening(port), subject)
    with running("centre", [sys.executable, "-m", module, str(port)], folder=folder) as centre:
        wait_for("the first events", lambda: centre.json_line()["values"] > 0, subject, centre)
        time.sleep(plan.settle_s)
        first, used = centre.json_line(), subject.usage()
        time.sleep(plan.window_s)
        last, used_then = centre.json_line(), subject.usage()
    rate = (last["values"] - first["values"]) / (last["t_ns"] - first["t_ns"]) * 1e9
    cpu_s = (used_then.cpu_s - used.cpu_s) / (used_then.t_ns - used.t_ns) * 1e9
    return rate, cpu_s / rate * 1e6 if rate else 0.0, used_then.rss_mb


def _is_listening(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=5):
        return True
    return False


def write_site_config(
    head: str, expose: str, folder: Path, *, plc: int, port: int, devices: int, scan: str
) -> Path:
    """Write a configuration with `devices` devices of `REGISTERS` registers each.

    `expose` is the body of its `expose` section.
    """
    site = folder / "site"
    site.mkdir(parents=True)
    tags = "".join(
        f'      r{number}: {{at: "hr:{number}", type: uint16, scan: flat}}\n' for number in range(REGISTERS)
    )
    lines = ["templates:\n  block:\n    tags:\n", tags, "devices:\n"]
    lines += [f"  d{unit}: {{link: plc, unit: {unit}, use: block}}\n" for unit in range(1, devices + 1)]
    lines.append(f"expose:\n{expose}")
    head = head.replace("PLC", str(plc)).replace("PORT", str(port)).replace("SCAN", scan)
    (site / "gateway.yaml").write_text(head + "".join(lines))
    return site
