"""Benchmark: the accuracy of the uplink's bandwidth estimate and traffic shares, from 2G to LTE and back."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any, Final

from bench.harness.formula import Mode
from bench.harness.rig import Programs, broker, plant
from bench.harness.rows import Figures, Plan
from tests.system.listeners import PahoListener
from tests.system.process import Gateway
from tests.system.slow_wire import SlowWire
from tests.system.waiting import Background

STEPS: Final = {"2G": 2_500, "EDGE": 15_000, "3G": 250_000, "LTE": 2_500_000, "EDGE again": 15_000}
"""The bandwidth of each step, in bytes per second."""
LEARN_S: Final = 10.0
MEASURE_S: Final = 8.0
# minimum per measurement, so that one large message changes the result by under 1 %
MEASURE_BYTES: Final = 150_000
# steps that check the shares: faster links carry all small messages, and later steps still drain LTE's queue
SHARED: Final = ("2G", "EDGE")
DEVICES, REGISTERS = 20, 100
PROCESS: Final = 80  # percentage of the bandwidth for small messages; large ones get the rest


def measure_slow_lines(programs: Programs, folder: Path, plan: Plan) -> Figures:  # noqa: ARG001 - fixed duration
    """Measure the largest error of the bandwidth estimate in percent, and of the shares in percent of the
    bandwidth.
    """
    figures = Figures(row="slow lines")
    folder.mkdir(parents=True, exist_ok=True)
    background = Background()
    try:
        with (
            broker(folder) as middle,
            plant(
                programs, folder, mode=Mode.ALL, units=DEVICES, registers=REGISTERS, ports=1, logs_reads=False
            ) as load,
        ):
            wire = SlowWire(background, middle.port, bytes_per_s=STEPS["2G"], delay_s=0.05)
            listener = PahoListener(middle.port, "bench/#", clean=True)
            gateway = Gateway(folder / "gateway", _build_site_config(load.ports[0], wire.port))
            try:
                gateway.start()
                gateway.await_connected("cloud")
                _measure_bandwidth_steps(wire, gateway, listener, figures)
                gateway.stop()
            finally:
                gateway.kill()
                listener.close()
    finally:
        background.close()
    return figures


def _measure_bandwidth_steps(
    wire: SlowWire, gateway: Gateway, listener: PahoListener, figures: Figures
) -> None:
    worst = off = 0.0
    for name, bytes_per_s in STEPS.items():
        wire.bytes_per_s = bytes_per_s
        time.sleep(LEARN_S)
        estimated = gateway.uplink("cloud")["line_bytes_per_s"]
        listener.heard.clear()
        before, started = wire.carried_bytes, time.monotonic()
        time.sleep(max(MEASURE_S, MEASURE_BYTES / bytes_per_s))
        actual = (wire.carried_bytes - before) / (time.monotonic() - started)
        worst = max(worst, abs(estimated / actual - 1) * 100)
        share = _compute_small_message_percent(listener)
        if name in SHARED:
            off = max(off, abs(share - PROCESS))
        figures.lines.append(
            f"{name}: estimated {estimated / 1000:.1f} kB/s, a backlog achieves {actual / 1000:.1f}; small "
            f"messages {share:.1f}%"
        )
    figures.extra["bandwidth percent"] = worst
    figures.extra["share percent"] = off


def _compute_small_message_percent(listener: PahoListener) -> float:
    """Return the percentage of received bytes that were in small messages."""
    sizes: dict[bool, int] = {True: 0, False: 0}
    for message in tuple(listener.heard):
        sizes[message.topic.startswith("bench/small")] += len(message.topic) + len(message.payload)
    return 100 * sizes[True] / max(1, sum(sizes.values()))


def _build_site_config(plant_port: int, broker_port: int) -> dict[str, Any]:
    """Return a configuration that produces more data in each traffic class than the network
    link can carry.
    """
    tags = {f"r{number:02}": {"at": f"hr:{number}", "type": "uint16"} for number in range(REGISTERS)}
    return {
        "version": 1,
        "gateway": {"name": "bench"},
        "http": {"listen": "127.0.0.1:0"},
        "scan": {"fast": "10ms"},
        "links": {"plant": {"driver": "modbus", "host": f"127.0.0.1:{plant_port}", "max_in_flight": 8}},
        "templates": {"unit": {"defaults": {"scan": "fast"}, "tags": tags}},
        "devices": {
            f"d{unit}": {"link": "plant", "unit": unit, "use": "unit"} for unit in range(1, DEVICES + 1)
        },
        "uplinks": {
            "cloud": {
                "kind": "mqtt",
                "url": f"mqtt://127.0.0.1:{broker_port}",
                "traffic": {"process": f"{PROCESS}%", "bulk": f"{100 - PROCESS}%"},
            }
        },
        "publish": [
            {"match": "*/r0*", "uplink": "cloud", "topic": "bench/small/{device}", "traffic": "process"},
            {"uplink": "cloud", "topic": "bench/large/{device}", "traffic": "bulk"},
        ],
    }
