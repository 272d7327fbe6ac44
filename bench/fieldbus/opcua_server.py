"""Benchmark: the OPC UA server compared with asyncua's, and the effect of its clients on device polling."""

from __future__ import annotations

import os
import shutil
import struct
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path
from statistics import fmean, median
from typing import Final, NamedTuple

from bench.harness.formula import Mode
from bench.harness.rig import Plant, Proc, Programs, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from gateway.features.demo.ports import free_port
from tests.drivers.opcua.costs import ConnectedClient, Subscriber

TAGS: Final = 10_000
MANY_TAGS: Final = 50_000  # for the memory per additional tag: large enough that process noise is small
DEVICES: Final = 100
REGISTERS: Final = 100  # per device; if it has more tags, several read the same register
READ_AT_ONCE: Final = 1000
READS: Final = 20
STARTS: Final = 5  # repeated because generating the server's key takes from 0.02 to 0.12 s of CPU
CLIENTS: Final = 10
CLIENT_NICENESS: Final = 19  # nice value of the clients
SCAN_MS: Final = 100  # scan period that clients must not disturb
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:0"}
links:
  plc: {driver: modbus, host: "127.0.0.1:PLC"}
SERVER
scan: {flat: SCAN}
templates:
  block:
    tags:
TAGS
devices:
DEVICES
"""
SERVER: Final = """\
  mes: {driver: opcua, role: server, listen: "127.0.0.1:PORT", security: none, anonymous: viewer}
expose:
  - {link: mes, points: {"*/*": {}}}
"""


class StartupCost(NamedTuple):
    """The CPU time and memory that a server needed until a client had read all its tags."""

    cpu_s: float
    rss_mb: float
    read_ms: float = 0.0  # CPU for a read of `READ_AT_ONCE` values


def measure_server(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Run all OPC UA server measurements, with both sides of each comparison in the same run."""
    folder = folder / "opcua-server"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    figures = Figures(row="opcua server")
    _measure_many_tags(figures, programs, folder, plan)
    _measure_scan_periods(figures, programs, folder, plan)
    return figures


def _measure_many_tags(figures: Figures, programs: Programs, folder: Path, plan: Plan) -> None:
    """Compare the gateway with and without the server, at `TAGS` and at `MANY_TAGS` tags."""
    pairs = [
        _measure_without_and_with_server(programs, folder / f"{number}", plan, tags=TAGS)
        for number in range(STARTS)
    ]
    many_alone, many = _measure_without_and_with_server(programs, folder / "many", plan, tags=MANY_TAGS)
    baseline = _measure_asyncua_startup(folder, plan)
    with_server = pairs[0][1]
    cpu_s, rss_mb = (
        max(median([getattr(served, field) - getattr(alone, field) for alone, served in pairs]), 0.0)
        for field in ("cpu_s", "rss_mb")
    )
    tag_bytes = max(many.rss_mb - many_alone.rss_mb - rss_mb, 0.0) * 2**20 / (MANY_TAGS - TAGS)
    figures.rss_mb = with_server.rss_mb
    figures.extra |= {
        "start x": cpu_s / baseline.cpu_s,
        "memory x": rss_mb / baseline.rss_mb,
        "tag bytes": tag_bytes,
        "read x": with_server.read_ms / baseline.read_ms,
    }
    figures.lines.append(
        f"{TAGS:,} tags read by a client: {cpu_s:.2f} s of CPU and {rss_mb:.0f} MB more than without the "
        f"server; asyncua {baseline.cpu_s:.1f} s and {baseline.rss_mb:.0f} MB"
    )
    figures.lines += [
        f"each additional tag, up to {MANY_TAGS:,}: {tag_bytes:.0f} bytes more than without the server",
        (
            f"a read of {READ_AT_ONCE:,} values: {with_server.read_ms:.1f} ms of CPU; "
            f"asyncua {baseline.read_ms:.0f} ms"
        ),
    ]


def _measure_without_and_with_server(
    programs: Programs, folder: Path, plan: Plan, *, tags: int
) -> tuple[StartupCost, StartupCost]:
    """Measure the gateway without the server and with it."""
    alone, served = (
        _measure_gateway_startup(programs, folder / f"{is_served}", plan, tags=tags, is_served=is_served)
        for is_served in (False, True)
    )
    return alone, served


@contextmanager
def _run_gateway(
    programs: Programs, folder: Path, *, devices: int, tags: int, scan: str, is_served: bool
) -> Iterator[tuple[Proc, int, Plant]]:
    """Run a gateway with `tags` tags per device.

    Yield its process, its OPC UA port and the simulated plant.
    """
    folder.mkdir(parents=True)
    port = free_port()
    with plant(
        programs, folder, mode=Mode.ALL, units=devices, registers=REGISTERS, ports=1, logs_reads=True
    ) as load:
        parts = {
            "SERVER": SERVER if is_served else "",
            "PLC": str(load.ports[0]),
            "PORT": str(port),
            "SCAN": scan,
            "TAGS": "\n".join(
                f'      r{n}: {{at: "hr:{n % REGISTERS}", type: uint16, scan: flat}}' for n in range(tags)
            ),
            "DEVICES": "\n".join(
                f"  d{n}: {{link: plc, unit: {n}, use: block}}" for n in range(1, devices + 1)
            ),
        }
        text = SITE
        for name, part in parts.items():
            text = text.replace(name, part)
        (folder / "gateway.yaml").write_text(text)
        command: list[str | Path] = [GATEWAY, "run", folder, "--state", folder / "state"]
        with running("subject", command, folder=folder) as subject:
            expected = devices * REGISTERS
            wait_for("all values", lambda: load.counters()["registers"] >= expected, subject, load.proc)
            yield subject, port, load


def _list_tag_names(devices: int, tags: int) -> list[str]:
    return [f"d{device}/r{tag}" for device in range(1, devices + 1) for tag in range(tags)]


def _measure_gateway_startup(
    programs: Programs, folder: Path, plan: Plan, *, tags: int, is_served: bool
) -> StartupCost:
    tags_per_device = tags // DEVICES
    with _run_gateway(
        programs, folder, devices=DEVICES, tags=tags_per_device, scan="1h", is_served=is_served
    ) as (
        subject,
        port,
        _,
    ):
        client = _connect_client(port, 1, subject) if is_served else None
        if client is not None:
            _read_all_tags(client, _list_tag_names(DEVICES, tags_per_device))
        time.sleep(plan.settle_s)
        started = subject.usage()
        if client is None:
            return StartupCost(started.cpu_s, started.rss_mb)
        return StartupCost(
            started.cpu_s,
            started.rss_mb,
            _measure_read_cpu_ms(client, _list_tag_names(DEVICES, tags_per_device), subject),
        )


def _measure_asyncua_startup(folder: Path, plan: Plan) -> StartupCost:
    """Measure asyncua in a separate process, subtracting the cost of an idle interpreter."""
    command = [sys.executable, "-c", "import asyncio; asyncio.run(asyncio.sleep(60))"]
    with running("nothing", command, folder=folder) as nothing:
        time.sleep(plan.settle_s)
        empty = nothing.usage()
    command = [sys.executable, "-m", "tests.drivers.opcua.costs", "asyncua-idle", str(TAGS), str(folder)]
    with running("asyncua", command, folder=folder) as subject:
        wait_for("asyncua", lambda: subject.last_line.strip().isdigit(), subject, within_s=120)
        client = _connect_client(int(subject.last_line), 2, subject)
        names = [f"plant/t{n}" for n in range(TAGS)]
        _read_all_tags(client, names)
        time.sleep(plan.settle_s)
        started = subject.usage()
        read_ms = _measure_read_cpu_ms(client, names, subject)
    return StartupCost(started.cpu_s - empty.cpu_s, started.rss_mb - empty.rss_mb, read_ms)


def _connect_client(port: int, space: int, subject: Proc) -> ConnectedClient:
    clients: list[ConnectedClient] = []

    def try_connect() -> bool:
        try:
            clients.append(ConnectedClient(port, space))
        except OSError:
            return False
        return True

    wait_for("the server", try_connect, subject)
    return clients[0]


def _read_all_tags(client: ConnectedClient, names: list[str]) -> None:
    for first in range(0, len(names), READ_AT_ONCE):
        values = client.read(names[first : first + READ_AT_ONCE])
        assert not any(value.status for value in values), "a value is not good"


def _measure_read_cpu_ms(client: ConnectedClient, names: list[str], subject: Proc) -> float:
    before = subject.usage().cpu_s
    for _ in range(READS):
        client.read(names[:READ_AT_ONCE])
    return (subject.usage().cpu_s - before) / READS * 1000


def _measure_scan_periods(figures: Figures, programs: Programs, folder: Path, plan: Plan) -> None:
    """Measure the scan periods without clients, and with ten clients that monitor every tag."""
    window_s, devices = min(plan.window_s, 10.0), 10
    with _run_gateway(
        programs, folder / "field", devices=devices, tags=REGISTERS, scan=f"{SCAN_MS}ms", is_served=True
    ) as (subject, port, load):
        time.sleep(plan.settle_s)
        alone = _measure_period_stats(load, window_s, [])
        _connect_client(port, 1, subject).socket.close()
        clients = [Subscriber(port, 1, _list_tag_names(devices, REGISTERS)) for _ in range(CLIENTS)]
        watched = _measure_period_stats(load, window_s, clients)
        values_per_s = sum(client.count for client in clients) / window_s
    figures.extra |= {"field x": watched.mean_ms / alone.mean_ms, "field percent": watched.off_percent}
    figures.lines += [
        f"scan class {SCAN_MS} ms; period without clients: {alone}",
        f"period with {CLIENTS} clients that receive {values_per_s:,.0f} values/s: {watched}",
    ]


class ScanPeriodStats(NamedTuple):
    """Statistics of the time between two reads of the same device."""

    mean_ms: float
    off_percent: float  # 95th percentile of the deviation from the scan class
    is_near: float  # fraction of periods within 5 % of the scan class

    def __str__(self) -> str:
        return (
            f"{self.mean_ms:.1f} ms on average, 95 % of them within {self.off_percent:.1f} %, "
            f"{self.is_near:.1%} of them within 5 %"
        )


def _drain_notifications(clients: list[Subscriber], until_s: float) -> None:
    """Drain the clients' notifications at the lowest priority, because real clients run on other machines."""
    os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), CLIENT_NICENESS)
    while time.monotonic() < until_s:
        for client in clients:
            client.consume_notifications()
        time.sleep(0.01)


def _measure_period_stats(load: Plant, window_s: float, clients: list[Subscriber]) -> ScanPeriodStats:
    since_ns = time.monotonic_ns()
    client_thread = threading.Thread(target=_drain_notifications, args=(clients, time.monotonic() + window_s))
    client_thread.start()
    client_thread.join()
    load.counters()  # flushes its log
    record = struct.Struct("<HHIQ")  # unit, register, read number, time
    data = load.reads_log.read_bytes()
    at_ns: dict[int, list[int]] = {}
    for unit, _, _, when_ns in record.iter_unpack(data[: len(data) // record.size * record.size]):
        if when_ns >= since_ns:
            at_ns.setdefault(unit, []).append(when_ns)
    found_ms = [(b - a) / 1e6 for times in at_ns.values() for a, b in pairwise(times)]
    off = sorted(abs(period_ms / SCAN_MS - 1) * 100 for period_ms in found_ms)
    return ScanPeriodStats(
        mean_ms=fmean(found_ms),
        off_percent=off[len(off) * 95 // 100],
        is_near=sum(deviation <= 5 for deviation in off) / len(off),
    )
