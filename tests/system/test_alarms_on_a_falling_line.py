"""Alarm latency, with and without a dedicated connection, when a saturated link drops from LTE to 15 kB/s."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from bench.harness.formula import Mode
from bench.harness.rig import compile_programs, plant
from tests.support.peers import in_ci, mosquitto, require
from tests.support.timeouts import scaled_timeout, slowness
from tests.system.listeners import PahoListener
from tests.system.packet_line import FAR, NEAR, PacketLine, enter_network_namespace, running
from tests.system.process import Gateway, no_tracebacks
from tests.system.waiting import until

LTE, EDGE = 2_500_000, 15_000  # bytes a second
MODEM_BYTES = 64_000  # four seconds at the slow rate
PORT, DEVICES, REGISTERS = 1883, 20, 100
UNDER_WAY = 50  # 6 kB messages in flight: slightly more than one round trip at the fast rate
WATCHED_S = 5
TRIPS_MAX = 4  # passes through the full modem, which also drops alarm packets that TCP must retransmit
FALLS_MAX = 4  # on a busy machine the link is not always saturated when the rate drops
FILL_S = 30
SLOWNESS_MAX = 2  # up to this slowdown, the machine must be able to saturate the fast link


def site(plant_port: int) -> dict[str, Any]:
    """Return a configuration that saturates the link and sends one alarm per second over both uplinks."""
    tags = {f"r{number:055}": {"at": f"hr:{number}", "type": "uint16"} for number in range(REGISTERS)}
    devices = {f"d{unit}": {"link": "plant", "unit": unit, "use": "unit"} for unit in range(1, DEVICES + 1)}
    bell = {"at": "hr:0", "type": "uint16", "scan": "seldom", "priority": "alarm"}
    broker = {"kind": "mqtt", "url": f"mqtt://{FAR}:{PORT}"}
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "scan": {"fast": "40ms", "seldom": "1s"},
        "links": {"plant": {"driver": "modbus", "host": f"127.0.0.1:{plant_port}", "max_in_flight": 8}},
        "templates": {"unit": {"defaults": {"scan": "fast"}, "tags": tags}},
        "devices": devices | {"bell": {"link": "plant", "unit": DEVICES + 1, "tags": {"rings": bell}}},
        "uplinks": {
            "cloud": broker,
            "urgent": broker | {"client_id": "gw-urgent", "status": False},
        },
        "publish": [
            {"match": "d*/*", "uplink": "cloud", "topic": "values/{device}"},
            *[
                {"match": "bell/*", "uplink": name, "topic": f"alarm/{name}", "report": {"on": "scan"}}
                for name in ("cloud", "urgent")
            ],
        ],
    }


@pytest.fixture
def line() -> Iterator[PacketLine]:
    require("ip")
    with ExitStack() as stack:
        try:
            device = stack.enter_context(enter_network_namespace())
        except OSError as error:
            if in_ci() and os.geteuid() == 0:
                raise
            pytest.skip(f"no network namespace with a TUN device here: {error}")
        packet_line = PacketLine(device, PORT, bytes_per_s=LTE, delay_s=0.05, queue_bytes=LTE)
        yield stack.enter_context(running(packet_line))


def longest_waits_s(listener: PahoListener, from_s: float) -> dict[str, float]:
    """Return each uplink's maximum alarm latency, from read to subscriber, over the next few seconds."""
    waits: dict[str, list[float]] = {"cloud": [], "urgent": []}
    seen, through = len(listener.heard), set()

    def are_through() -> bool:
        nonlocal seen
        for message in listener.heard[seen:]:
            seen += 1
            name, read_s = message.topic.removeprefix("alarm/"), message.json["t"] / 1_000
            waits[name].append(time.time() - read_s)
            if read_s > from_s + WATCHED_S:
                through.add(name)
        return through == waits.keys()

    until(are_through, "alarms from after the fall", within_s=90)
    return {name: max(latencies) for name, latencies in waits.items()}


def fill(gateway: Gateway, line: PacketLine) -> bool:
    """Raise the rate and wait until the link is saturated. Return False if this machine is too slow."""
    line.bytes_per_s, line.queue_bytes = LTE, LTE
    give_up_s, slowest = time.monotonic() + FILL_S, 1.0
    while (uplink := gateway.uplink("cloud"))["in_flight"] <= UNDER_WAY:
        slowest = max(slowest, slowness())
        if time.monotonic() > give_up_s:
            assert slowest > SLOWNESS_MAX, f"the line does not get full: {uplink}"
            return False
        time.sleep(0.1)
    return True


def fall(line: PacketLine, listener: PahoListener) -> dict[str, float]:
    """Lower the rate and return `longest_waits_s`."""
    line.bytes_per_s, line.queue_bytes = EDGE, MODEM_BYTES
    return longest_waits_s(listener, time.time())


@pytest.mark.interop
@pytest.mark.kills
@pytest.mark.timeout(600)
def test_alarms_on_dedicated_connection_only_wait_for_the_modem(tmp_path: Path, line: PacketLine) -> None:
    require("paho")
    with (
        mosquitto(tmp_path, f"max_inflight_messages 0\nlistener {PORT} {NEAR}") as broker,
        closing(PahoListener(broker.port, "alarm/#", clean=True)) as listener,
        plant(compile_programs(tmp_path), tmp_path, mode=Mode.ALL, units=DEVICES + 1, registers=REGISTERS,
              ports=1, logs_reads=False) as load,
    ):  # fmt: skip
        gateway = Gateway(tmp_path / "gateway", site(load.ports[0]))
        try:
            gateway.start()
            gateway.await_connected("urgent")
            for _ in range(FALLS_MAX):
                is_full = fill(gateway, line)
                waits_s = fall(line, listener)
                print(f"with the values {waits_s['cloud']:.1f} s, by themselves {waits_s['urgent']:.1f} s")
                assert waits_s["urgent"] < TRIPS_MAX * MODEM_BYTES / EDGE + scaled_timeout(2)
                if (
                    waits_s["cloud"] > 3 * waits_s["urgent"] or not is_full
                ):  # an unsaturated link allows no comparison
                    break
            else:
                pytest.fail("too little was under way to tell the two apart")
            assert [gateway.uplink(name)["reconnects_total"] for name in waits_s] == [0, 0]
        finally:
            gateway.kill()
    no_tracebacks([gateway])
