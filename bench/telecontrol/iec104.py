"""Benchmark: the rate at which the gateway stores spontaneous IEC 60870-5-104 values, compared with c104
counting them.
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

from bench.harness.rig import Proc, RigError, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan

POINTS: Final = 10_000
FEW: Final = 100  # c104 is fastest with few points, because it searches all of them for each value
PACKED: Final = 30  # M_ME_NC_1 objects per ASDU
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:0"}
journal: {history: {max: 1GB}}
links: {line: {driver: iec104, host: "127.0.0.1:PORT", acknowledge: WHEN}}
devices:
  rtu:
    link: line
    common_address: 47
    tags:
"""


class TrafficPattern(msgspec.Struct, frozen=True):
    """The traffic pattern that the station sends."""

    packed: int  # values per ASDU
    points: int


class ClientResult(msgspec.Struct, frozen=True):
    """The value rate, CPU time and memory of one client."""

    values_per_s: float
    cpu_us: float  # per value
    rss_mb: float


def measure_clients(folder: Path, plan: Plan) -> Figures:
    """Measure values/s, CPU per value and memory, against c104 with the same sender.

    c104 acknowledges on receipt, and the gateway can be configured to do the same. By default it acknowledges
    only what is on disk, and the station's window of 12 frames then limits the rate.
    """
    figures = Figures(row="iec104 client")
    for name, packed, points in (("single", 1, FEW), ("single 10k", 1, POINTS), ("packed", PACKED, POINTS)):
        load = TrafficPattern(packed, points)
        c104 = _measure_client(folder / f"c104-{name}", plan, load, _build_c104_command)
        quick = _measure_client(
            folder / f"received-{name}", plan, load, partial(_prepare_gateway_command, "received")
        )
        safe = _measure_client(
            folder / f"committed-{name}", plan, load, partial(_prepare_gateway_command, "committed")
        )
        figures.extra[f"{name} x"] = quick.values_per_s / c104.values_per_s
        figures.extra[f"{name} cpu x"] = c104.cpu_us / quick.cpu_us
        figures.extra[f"{name} safe x"] = safe.values_per_s / c104.values_per_s
        figures.rss_mb = max(safe.rss_mb, figures.rss_mb or 0.0)
        figures.lines.append(
            f"{packed} per ASDU, {points:,} points: {quick.values_per_s:,.0f} values/s, {quick.cpu_us:.1f} "
            f"us CPU; acknowledged once on disk {safe.values_per_s:,.0f}/s, {safe.cpu_us:.1f} "
            f"us, {safe.rss_mb:.0f} MB; c104 {c104.values_per_s:,.0f}/s in a callback, {c104.cpu_us:.1f} us"
        )
    return figures


def _measure_client(
    folder: Path, plan: Plan, load: TrafficPattern, subject: Callable[[Path, int, int], list[str | Path]]
) -> ClientResult:
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    sender = [sys.executable, "-m", "bench.telecontrol.iec104_station", str(load.points), str(load.packed)]
    with running("station", sender, folder=folder) as station:
        port = station.json_line()["port"]
        with running("subject", subject(folder, port, load.points), folder=folder) as client:
            counts = _make_count_reader(station, client, is_counting=subject is _build_c104_command)
            wait_for("the first values", lambda: counts()[0] > 0, station, client)
            time.sleep(plan.settle_s)
            usage, (before, began_ns) = client.usage(), counts()
            time.sleep(plan.window_s)
            later, (after, ended_ns) = client.usage(), counts()
    rate = (after - before) / (ended_ns - began_ns) * 1e9
    if not rate:
        raise RigError(f"no value in {plan.window_s:g} s: {client.errors}")
    cpu_s = (later.cpu_s - usage.cpu_s) / (later.t_ns - usage.t_ns) * 1e9
    return ClientResult(rate, cpu_s / rate * 1e6, later.rss_mb)


def _make_count_reader(station: Proc, client: Proc, *, is_counting: bool) -> Callable[[], tuple[int, int]]:
    """Return a function that gives the value count and its time.

    c104 acknowledges before its callback has run, so its own count is used instead of the station's.
    """
    if is_counting:
        return lambda: (client.json_line()["values"], client.json_line()["t_ns"])
    return lambda: (station.json_line()["acknowledged"], station.json_line()["t_ns"])


def _build_c104_command(_folder: Path, port: int, _points: int) -> list[str | Path]:
    return [sys.executable, "-m", "bench.telecontrol.iec104_c104", str(port)]


def _prepare_gateway_command(acknowledge: str, folder: Path, port: int, points: int) -> list[str | Path]:
    tags = "".join(f"      t{number}: {{at: {number}, type: float}}\n" for number in range(1, points + 1))
    site = folder / "site"
    site.mkdir()
    (site / "gateway.yaml").write_text(SITE.replace("PORT", str(port)).replace("WHEN", acknowledge) + tags)
    return [GATEWAY, "run", site, "--state", folder / "state"]
