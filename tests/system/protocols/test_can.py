"""CAN values from an inter-process bus to the journal and MQTT, and set-points back."""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import groupby
from pathlib import Path
from typing import Any

import pytest

from tests.drivers.can.slcan_wire import slcan_wire
from tests.support.outside_data import SHARED
from tests.support.peers import mosquitto
from tests.support.seeds import sample
from tests.support.timeouts import scaled_timeout
from tests.system.listeners import PahoListener
from tests.system.plant import ANSWERS_WITHIN, CountingUnits, counting_tags
from tests.system.process import Gateway, dump_journal
from tests.system.protocols.can_site import site
from tests.system.waiting import ROOT, until

CAN_DATA = SHARED / "can"
LAST = {"coolant": 85, "fuel-temperature": 41, "hours": 219.2, "point5": 1566.5}
"""The last values in the tractor recording."""
ADAPTER = ("--interface", "slcan", "--set", "sleep_after_open=0", "--transmit")


def command(*args: object) -> list[str]:
    """Return the command line for `gateway` with these arguments."""
    return [sys.executable, "-m", "gateway.cli.main", *map(str, args)]


def changes(values: list[Any]) -> list[Any]:
    """Remove consecutive duplicates."""
    return [value for value, _ in groupby(values)]


@pytest.mark.interop
@pytest.mark.outside_data(CAN_DATA)
@pytest.mark.parametrize("ending", sample(["log", "asc", "blf"], every=3))
def test_a_tractor_gives_the_same_values_from_each_recording(
    ending: str, tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    tags = {
        "coolant": {"at": "spn:110"},
        "fuel-temperature": {"at": "spn:174"},
        "hours": {"at": "spn:247"},
        "point5": {"at": "EC1.EngineSpeedAtPoint5"},
    }
    lines = (CAN_DATA / "logs" / "tractor.expected.jsonl").read_text().splitlines()
    curve = [json.loads(line)["value"]["EngineSpeedAtPoint5"] for line in lines]
    with mosquitto(tmp_path) as broker, slcan_wire() as (gateway_end, peer_end):
        listener = PahoListener(broker.port, "engine/#")
        devices = {"engine": {"source": 0, "tags": tags}}
        database = [str(CAN_DATA / "dbc" / "css" / "tp_j1939.dbc")]
        gateway = make_gateway(site(gateway_end, devices, broker=broker.port, database=database))
        gateway.start()
        until(lambda: gateway.link("truck")["state"] == "up", "the bus is open")
        replay = command(
            "can", "replay", CAN_DATA / "logs" / f"tractor.{ending}", peer_end, *ADAPTER, "--speed", 60
        )
        done = subprocess.run(
            replay, check=True, capture_output=True, text=True, cwd=ROOT, timeout=scaled_timeout(30)
        )
        assert "1800 frames sent" in done.stdout
        until(lambda: gateway.link("truck")["counters"]["frames received"] == 1800, "all frames")
        assert gateway.link("truck")["counters"]["long messages"] == len(curve)
        # The last values also occur earlier in the recording, so MQTT alone does not show the final scan.
        until(
            lambda: {tag: gateway.points()[f"engine/{tag}"]["value"] for tag in LAST} == LAST, "the last scan"
        )
        until(
            lambda: all(
                any(message.json["v"] == LAST[tag] for message in listener.on(f"engine/{tag}")[-1:])
                for tag in LAST
            ),
            "the last values on MQTT",
        )
        gateway.stop()
        listener.catch_up()
        listener.close()
    stored: dict[str, list[Any]] = {tag: [] for tag in tags}
    for record in dump_journal(gateway.state):
        for point, value, quality, _ in record.batch.rows():
            if not quality:
                stored[point.tag].append(value)
    assert {tag: values[-1] for tag, values in stored.items()} == LAST
    assert set(stored["point5"]) <= set(curve)  # a value that lasted 5 ms may fall between two scans
    for tag, values in stored.items():
        received = [
            message.json["v"] for message in listener.on(f"engine/{tag}") if message.json["q"] == "good"
        ]
        assert changes(received) == changes(values)


@contextmanager
def truck(channel: str) -> Iterator[subprocess.Popen[str]]:
    """Run `gateway simulate can` in a subprocess, which is killed on exit."""
    with subprocess.Popen(
        command("simulate", "can", channel, *ADAPTER),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        cwd=ROOT,
    ) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline().startswith("simulating on slcan")
            yield process
        finally:
            process.kill()


@pytest.mark.interop
def test_set_point_reaches_engine_and_silent_engine_gets_bad_quality(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    write_options = {"write": {"min": 800, "max": 2100, "every": "50ms", "for": "1m"}}
    tags = {
        "speed": {"at": "spn:190"},
        "faults": {"at": "dm1:count"},
        "mode-wanted": {"at": "pgn:0:0|2@1+", "type": "int", "write": {}},
        "speed-wanted": {"at": "pgn:0:8|16@1+ (0.125,0)", **write_options},
    }
    with mosquitto(tmp_path) as broker, slcan_wire() as (gateway_end, peer_end):
        station = PahoListener(broker.port, "engine/#")
        devices = {"engine": {"source": 0, "tags": tags}}
        gateway = make_gateway(site(gateway_end, devices, broker=broker.port, address=0xF9))
        with truck(peer_end) as engine:
            gateway.start()
            gateway.await_connected()
            until(lambda: gateway.points()["engine/speed"]["quality"] == "good", "a speed")
            until(lambda: "address=0xF9" in gateway.log, "an address")
            station.publish("engine/mode-wanted/set", {"v": 1})
            station.wait_for(lambda message: b'"sent"' in message.payload, "the mode is set")
            station.publish("engine/speed-wanted/set", {"v": 1500})
            until(lambda: abs(gateway.points()["engine/speed"]["value"] - 1500) < 5, "1,500 rpm")
            station.publish("engine/speed-wanted/set", {"v": 5000})
            station.wait_for(lambda message: b"rejected" in message.payload, "5,000 rpm are refused")
            assert engine.stdin is not None
            engine.stdin.write("fault 110 0\n")
            engine.stdin.flush()
            until(lambda: gateway.points()["engine/faults"]["value"] == 1, "the fault")
        until(
            lambda: gateway.points()["engine/speed"]["quality"].startswith("bad"), "no speed of a dead engine"
        )
        with truck(peer_end):
            until(lambda: gateway.points()["engine/speed"]["quality"] == "good", "the engine is back")
        station.close()


class BabblingNode:
    """Floods the bus with random frames, mixed with one message that the gateway subscribes to."""

    def __init__(self, channel: str) -> None:
        self.sent = 0
        self._adapter = os.open(channel, os.O_RDWR | os.O_NOCTTY)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._babble)
        self._thread.start()

    def _babble(self) -> None:
        chance = random.Random(1)
        while not self._stop.is_set():
            others = [(chance.getrandbits(29), chance.randbytes(8).hex()) for _ in range(20)]
            frames = ["t12324D01", *(f"T{identifier:08X}8{data}" for identifier, data in others)]
            os.write(self._adapter, "".join(f"{frame}\r" for frame in frames).encode())
            self.sent += len(frames)

    def stop(self) -> None:
        """Stop sending. Frames may still be in transit."""
        self._stop.set()
        self._thread.join()
        os.close(self._adapter)


@pytest.mark.integration
def test_babbling_node_does_not_starve_modbus_polling(
    plant: CountingUnits, make_gateway: Callable[..., Gateway]
) -> None:
    with slcan_wire() as (gateway_end, peer_end):
        config = site(gateway_end, {"pump": {"tags": {"flow": {"at": "0x123:0|8@1+"}}}})
        config["scan"] = {"fast": "50ms"}
        config["links"]["plc"] = {
            "driver": "modbus",
            "host": f"127.0.0.1:{plant.port}",
            "timeout": ANSWERS_WITHIN,
        }
        config["devices"]["d1"] = {"link": "plc", "unit": 1, "tags": counting_tags("fast")}
        gateway = make_gateway(config)
        gateway.start()
        until(lambda: gateway.link("truck")["state"] == "up", "the bus is open")
        node = BabblingNode(peer_end)
        until(lambda: gateway.link("truck")["counters"]["frames received"] > 3000, "many frames")
        until(lambda: gateway.points()["pump/flow"]["value"] == 0x4D, "the message among them")
        before = plant.counts[1]
        until(lambda: plant.counts[1] > before + 40, "scans go on", within_s=6)
        assert gateway.points()["d1/count"]["quality"] == "good"
        node.stop()
        until(lambda: gateway.link("truck")["counters"]["frames received"] == node.sent, "all of it is read")
        gateway.stop()
