"""Benchmark: ten meters at 9,600 baud, one of them dead.

Measures the scan rate of the others and the write latency.
"""

from __future__ import annotations

import http.client
import json
import time
from collections import Counter
from pathlib import Path
from typing import Any, Final

from bench.harness.rows import Figures, Plan, percentiles
from tests.drivers.modbus.meters import WRITES, Meters
from tests.system.process import Gateway

BAUD: Final = 9_600
LIVING, DEAD = range(1, 10), 10
REGISTERS: Final = 10
TOKEN: Final = "5e1f" * 8
SETTLE_S: Final = 10.0  # time for the gateway to detect the dead meter
WRITE_INTERVAL_S: Final = 1.0007  # interval between writes, so that each hits a different phase of a request


def measure_serial_line(folder: Path, plan: Plan) -> Figures:
    """Compare continuous scanning with the line's capacity, while writing once a second."""
    figures = Figures(row="serial line")
    meters = Meters(baud=BAUD, dead={DEAD})
    gateway = Gateway(folder, _build_site_config(meters.port))
    token = gateway.config_dir / "hmi.token"
    token.write_text(f"{TOKEN}\n")
    token.chmod(0o600)
    try:
        gateway.start()
        time.sleep(SETTLE_S)
        _measure_scans_and_writes(gateway, meters, figures, for_s=2 * plan.window_s)
        gateway.stop()
    finally:
        gateway.kill()
        meters.close()
    figures.wrong = meters.damaged
    return figures


def _measure_scans_and_writes(gateway: Gateway, meters: Meters, figures: Figures, *, for_s: float) -> None:
    began_ns, command_times_ns = time.monotonic_ns(), []
    while time.monotonic_ns() < began_ns + for_s * 1e9:
        time.sleep(WRITE_INTERVAL_S)
        command_times_ns.append(time.monotonic_ns())
        _send_write_command(gateway, len(command_times_ns))
    took_s = (time.monotonic_ns() - began_ns) / 1e9
    reads = Counter(
        response.unit
        for response in meters.answers
        if response.at_ns > began_ns and response.function not in WRITES
    )
    allowed = took_s / (len(LIVING) * meters.exchange_s(8, 5 + 2 * REGISTERS))
    waits_ms, between = [], []
    for at_ns in command_times_ns:
        later = [request for request in meters.requests if request.at_ns > at_ns]
        write_index = next(number for number, request in enumerate(later) if request.function in WRITES)
        waits_ms.append((later[write_index].at_ns - at_ns) / 1e6)
        between.append(write_index)
    figures.extra["period x"] = allowed / min(reads[unit] for unit in LIVING)
    figures.extra["requests between"] = max(between)
    figures.command_ms = percentiles(waits_ms)
    figures.lines += [
        f"{len(command_times_ns)} writes were sent after {figures.command_ms} ms",
        f"{sum(between)} requests started between a command and its write",
        f"a request occupies the line for {1e3 * meters.exchange_s(8, 5 + 2 * REGISTERS):.0f} ms",
    ]


def _send_write_command(gateway: Gateway, value: int) -> None:
    link = http.client.HTTPConnection(*gateway.http, timeout=30)
    header = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    link.request("POST", f"/v1/commands/d{value % len(LIVING) + 1}/t3", json.dumps(value), header)
    response = link.getresponse()
    body = response.read()
    link.close()
    assert response.status == 200, body


def _build_site_config(port: str) -> dict[str, Any]:
    tags = {f"t{at}": {"at": f"hr:{at}", "type": "uint16"} for at in range(REGISTERS)}
    tags["t3"]["write"] = {"verify": "none"}  # type: ignore[assignment]  # nested dict
    return {
        "version": 1,
        "gateway": {"name": "bench"},
        "http": {"listen": "127.0.0.1:0", "commands": {"hmi": {"token_file": "hmi.token"}}},
        "scan": {"all": "continuous"},
        "links": {"line": {"driver": "modbus", "transport": "rtu", "port": port, "serial": f"{BAUD}-8N2"}},
        "templates": {"meter": {"defaults": {"scan": "all"}, "tags": tags}},
        "devices": {f"d{unit}": {"link": "line", "unit": unit, "use": "meter"} for unit in (*LIVING, DEAD)},
    }
