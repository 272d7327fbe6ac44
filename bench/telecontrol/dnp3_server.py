"""Benchmark: the event rate of the gateway's DNP3 outstation to one master, compared with opendnp3's."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path
from typing import Final

from bench.harness.formula import Mode
from bench.harness.rig import Programs, plant, running
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.telecontrol.iec104_server import POINTS, REGISTERS, measure_event_rate, write_site_config
from gateway.features.demo.ports import free_port

CENTRE: Final = "bench.telecontrol.dnp3_centre"
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:0"}
links:
  plc: {driver: modbus, host: "127.0.0.1:PLC"}
  centre: {driver: dnp3, role: outstation, listen: "127.0.0.1:PORT"}
scan: {flat: SCAN}
"""
EXPOSE: Final = """\
  - link: centre
    points: {'*/*': {at: "ai:0", stride: 1, event_variation: 7}}
"""


def measure_outstation(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure events/s, CPU per event and memory, with a master that only confirms and counts."""
    figures = Figures(row="dnp3 outstation")
    folder = folder / "dnp3-outstation"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    port = free_port()
    opendnp3_command = [sys.executable, "-m", "bench.telecontrol.dnp3_opendnp3_server", str(port)]
    with running("opendnp3", opendnp3_command, folder=folder) as subject:
        opendnp3_rate, their_cpu, _ = measure_event_rate(CENTRE, subject, port, folder, plan)
    rates = {}
    for name, count, scan in (("gateway", REGISTERS, "continuous"), (f"{POINTS:,} points", POINTS, "5s")):
        devices = count // REGISTERS
        with plant(
            programs, folder, mode=Mode.ALL, units=devices, registers=REGISTERS, ports=1, logs_reads=False
        ) as load:
            port, run_dir = free_port(), folder / name
            site = write_site_config(
                SITE, EXPOSE, run_dir, plc=load.ports[0], port=port, devices=devices, scan=scan
            )
            command: list[str | Path] = [GATEWAY, "run", site, "--state", run_dir / "state"]
            with running("subject", command, folder=folder) as subject:
                rates[name] = measure_event_rate(CENTRE, subject, port, folder, plan)
    gateway_rate, our_cpu, _ = rates["gateway"]
    figures.rss_mb = rates[f"{POINTS:,} points"][2]
    figures.extra = {"server x": gateway_rate / opendnp3_rate, "server us": our_cpu}
    figures.lines.append(
        f"gateway {gateway_rate:,.0f} events/s from registers through its journal, {our_cpu:.1f} us "
        "CPU each, "
        f"{figures.rss_mb:.0f} MB with {POINTS:,} points; opendnp3 {opendnp3_rate:,.0f}/s from a loop, "
        f"{their_cpu:.1f} us: {gateway_rate / opendnp3_rate:.1f} x"
    )
    return figures
