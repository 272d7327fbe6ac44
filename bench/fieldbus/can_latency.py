"""Benchmark: the latency to MQTT from a full CAN bus, compared with a Modbus device in the same gateway.

Each value is the timestamp at which it was produced. The Modbus device is polled continuously.
"""

from __future__ import annotations

import socket
import struct
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from bench.fieldbus.can_bus import fetch_link_counters, free_port, select_loss_counters
from bench.fieldbus.can_signals import FIRST, MESSAGES
from bench.harness.rig import RigError, broker, running
from bench.harness.rows import Figures, Plan, percentiles
from gateway.features.demo.mqtt_client import MqttClient

BACKGROUND: Final = 4  # background frames per millisecond
EACH_MS: Final = 20  # interval between frames that carry a timestamp
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:HTTP"}
scan: {at-once: continuous}
links:
  bus: {driver: can, channel: can0}
  plc: {driver: modbus, host: "127.0.0.1:MODBUS"}
devices:
  can:
    link: bus
    defaults: {scan: at-once, type: int}
    tags: {clock: {at: "0x050:0|32@1+"}, OTHERS}
  modbus: {link: plc, unit: 1, tags: {clock: {at: "hr:0", type: uint32, scan: at-once}}}
uplinks: {broker: {kind: mqtt, url: "mqtt://127.0.0.1:MQTT"}}
publish: [{match: "*/clock", uplink: broker, topic: "bench/{device}/{tag}"}]
"""


def measure_latency(folder: Path, plan: Plan) -> Figures:
    """Measure the CAN and Modbus latencies and the ratio of their medians."""
    folder.mkdir(parents=True)
    is_over, register = threading.Event(), SimulatedRegister()
    with (
        socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as bus,
        socket.create_server(("127.0.0.1", 0)) as plc,
    ):
        bus.bind(("127.0.0.1", 0))
        bus.settimeout(60)
        threads = [
            _start_thread(_send_values, bus, register, is_over),
            _start_thread(_serve_modbus, plc, register, is_over),
        ]
        try:
            with broker(folder) as middle:
                http = free_port()
                site = _write_site_config(folder, modbus=plc.getsockname()[1], mqtt=middle.port, http=http)
                port = str(bus.getsockname()[1])
                command = [
                    sys.executable,
                    "-m",
                    "bench.fieldbus.can_gateway",
                    port,
                    "run",
                    site,
                    "--state",
                    folder / "state",
                ]
                with running("gateway", command, folder=folder):
                    latencies = _measure_mqtt_latencies(middle.port, plan)
                    lost = select_loss_counters(fetch_link_counters(http))
        finally:
            is_over.set()
            for thread in threads:
                thread.join(5)
    if lost or not all(latencies.values()):
        raise RigError(f"values: {[len(samples) for samples in latencies.values()]}, frames lost: {lost}")
    can_ms, modbus_ms = percentiles(latencies["can"]), percentiles(latencies["modbus"])
    figures = Figures(
        row="can latency", latency_ms=can_ms, extra={"modbus x": can_ms["p50"] / modbus_ms["p50"]}
    )
    figures.lines.append(
        f"CAN frame to MQTT: p50 {can_ms['p50']:.1f} ms, p99 {can_ms['p99']:.1f} ms; Modbus, polled "
        f"continuously: {modbus_ms['p50']:.1f} and {modbus_ms['p99']:.1f} ms"
    )
    return figures


class SimulatedRegister:
    """The current value of the simulated Modbus device."""

    def __init__(self) -> None:
        self.value = 0


def _read_clock_us() -> int:
    return time.monotonic_ns() // 1000 & 0xFFFF_FFFF


def _start_thread(work: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def _send_values(bus: socket.socket, register: SimulatedRegister, is_over: threading.Event) -> None:
    _, gateway = bus.recvfrom(100)
    bus.connect(gateway)
    step = 0
    with suppress(ConnectionRefusedError):  # the gateway has exited
        while not is_over.wait(0.001):
            for number in range(BACKGROUND):
                other = FIRST + (step * BACKGROUND + number) % MESSAGES
                bus.send(struct.pack("=IB3xQ", other, 8, step // 3))
            if step % EACH_MS == 0:
                register.value = now = _read_clock_us()
                bus.send(struct.pack("=IB3xI4x", 0x50, 4, now))
            step += 1


def _serve_modbus(plc: socket.socket, register: SimulatedRegister, is_over: threading.Event) -> None:
    """Serve Modbus requests, returning the value as holding registers 0 and 1."""
    plc.settimeout(60)
    link, _ = plc.accept()
    with link, suppress(ConnectionResetError):  # the gateway has exited
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while not is_over.is_set() and (request := link.recv(12)):
            link.sendall(
                struct.pack(">HHHBBBI", *struct.unpack(">H", request[:2]), 0, 7, 1, 3, 4, register.value)
            )


def _measure_mqtt_latencies(port: int, plan: Plan) -> dict[str, list[float]]:
    latencies: dict[str, list[float]] = {"can": [], "modbus": []}
    client = MqttClient(host="127.0.0.1", port=port, client_id="bench")
    client.connect()
    client.subscribe("bench/#")
    started = time.monotonic()
    while (now := time.monotonic() - started) < 5 + plan.settle_s + plan.window_s:
        for message in client.messages(wait_s=0.1):
            arrived = _read_clock_us()
            value = msgspec.json.decode(message.payload)["v"]
            if now > 5 + plan.settle_s and value is not None:
                latencies[message.topic.split("/")[1]].append((arrived - int(value) & 0xFFFF_FFFF) / 1000)
    client.close()
    return latencies


def _write_site_config(folder: Path, *, modbus: int, mqtt: int, http: int) -> Path:
    site = folder / "site"
    site.mkdir()
    others = ", ".join(f'm{number}: {{at: "0x{FIRST + number:03X}:0|16@1+"}}' for number in range(MESSAGES))
    text = SITE.replace("MODBUS", str(modbus)).replace("MQTT", str(mqtt)).replace("OTHERS", others)
    text = text.replace("HTTP", str(http))
    (site / "gateway.yaml").write_text(text)
    return site
