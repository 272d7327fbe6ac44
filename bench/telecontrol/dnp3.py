"""Benchmark: the rate at which the gateway receives DNP3 events over loopback, compared with
other masters.
"""

from __future__ import annotations

import shutil
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from bench.harness.rig import RigError, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan

POINTS: Final = 10_000
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:0"}
journal: {history: {max: 1GB}}
links:
  line: {driver: dnp3, host: "127.0.0.1:PORT", acknowledge: WHEN, unsolicited: [1, 2, 3]}
devices:
  rtu:
    link: line
    remote: 10
    tags:
"""


class MasterResult(msgspec.Struct, frozen=True):
    """The event rate, CPU time and memory of one master."""

    events_per_s: float
    cpu_us: float  # per event
    rss_mb: float


def measure_masters(folder: Path, plan: Plan) -> Figures:
    """Measure events/s, CPU per event and memory with 10,000 points, against opendnp3 (C++) and dnp3py.

    The other masters pass each value to a callback and confirm on receipt. The gateway can be configured to
    do the same, and still journals the values. By default it confirms only what is on disk, which limits the
    rate because an outstation sends one response at a time.
    """
    figures = Figures(row="dnp3 master")
    quick = _measure_master(folder / "received", plan, partial(_prepare_gateway_command, "received"))
    others_by_name = {
        name: _measure_master(folder / name, plan, partial(_build_other_master_command, name))
        for name in ("opendnp3", "dnp3py")
    }
    safe = _measure_master(folder / "committed", plan, partial(_prepare_gateway_command, "committed"))
    for name, result in others_by_name.items():
        figures.extra[f"{name} x"] = quick.events_per_s / result.events_per_s
        figures.extra[f"{name} cpu x"] = result.cpu_us / quick.cpu_us
    figures.extra["event us"] = quick.cpu_us
    figures.extra["safe events/s"] = safe.events_per_s
    figures.rss_mb = max(quick.rss_mb, safe.rss_mb)
    others = ", ".join(
        f"{name} {result.events_per_s:,.0f}/s, {result.cpu_us:.1f} us"
        for name, result in others_by_name.items()
    )
    figures.lines.append(
        f"{quick.events_per_s:,.0f} events/s, {quick.cpu_us:.1f} us CPU, {quick.rss_mb:.0f} MB; confirmed "
        f"once on disk {safe.events_per_s:,.0f}/s, {safe.cpu_us:.1f} us; {others}"
    )
    return figures


def _measure_master(
    folder: Path, plan: Plan, subject: Callable[[Path, int], list[str | Path]]
) -> MasterResult:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    sender = [sys.executable, "-m", "bench.telecontrol.dnp3_station", str(POINTS)]
    with running("station", sender, folder=folder) as station:
        port = station.json_line()["port"]
        with running("subject", subject(folder, port), folder=folder) as client:
            wait_for("the first events", lambda: station.json_line()["acknowledged"] > 0, station, client)
            time.sleep(plan.settle_s)
            usage, before = client.usage(), station.json_line()
            time.sleep(plan.window_s)
            later, after = client.usage(), station.json_line()
    rate = (after["acknowledged"] - before["acknowledged"]) / (after["t_ns"] - before["t_ns"]) * 1e9
    if not rate:
        raise RigError(f"no event in {plan.window_s:g} s: {client.errors}")
    cpu_s = (later.cpu_s - usage.cpu_s) / (later.t_ns - usage.t_ns) * 1e9
    return MasterResult(rate, cpu_s / rate * 1e6, later.rss_mb)


def _build_other_master_command(name: str, _folder: Path, port: int) -> list[str | Path]:
    return [sys.executable, "-m", "bench.telecontrol.dnp3_masters", name, str(port)]


def _prepare_gateway_command(acknowledge: str, folder: Path, port: int) -> list[str | Path]:
    tags = "".join(f'      t{number}: {{at: "ai:{number}"}}\n' for number in range(POINTS))
    site = folder / "site"
    site.mkdir()
    (site / "gateway.yaml").write_text(SITE.replace("PORT", str(port)).replace("WHEN", acknowledge) + tags)
    return [GATEWAY, "run", site, "--state", folder / "state"]
