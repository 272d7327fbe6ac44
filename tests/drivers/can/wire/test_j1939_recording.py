"""Test with the shared recording of a real tractor, whose engine configuration is sent as BAM broadcasts."""

from __future__ import annotations

import json

import pytest

from drivers.can.wire.frame import EXTENDED
from tests.drivers.can.j1939_bench import Bench, S
from tests.support.outside_data import SHARED

CAN_DATA = SHARED / "can"
RECORDING = CAN_DATA / "logs" / "tractor.log"
EXPECTED = CAN_DATA / "logs" / "tractor.expected.jsonl"
pytestmark = [
    pytest.mark.integration,
    pytest.mark.outside_data(RECORDING),
]

SITE = """
links: {{bus: {{driver: can, channel: can0, database: [{database}]}}}}
devices:
  engine:
    link: bus
    {node}
    tags:
      point5: {{at: EC1.EngineSpeedAtPoint5}}
      speed: {{at: "spn:190"}}
"""


@pytest.mark.parametrize("node", ["source: 0x00", "name: engine@0x00"])
def test_engine_speed_at_point_5_matches_expected_values(node: str) -> None:
    """The database is not marked as J1939. The protocol follows from the device's address."""
    bench = Bench(SITE.format(database=CAN_DATA / "dbc" / "css" / "tp_j1939.dbc", node=node))
    assert bench.problems == []
    engine, readings = bench.devices["engine"], []
    lines = [line.split() for line in RECORDING.read_text().splitlines()]
    times = [float(time[1:-1]) for time, *_ in lines]
    for time, (_, _, frame, *_) in zip(times, lines, strict=True):
        bench.wait(round((time - times[0]) * S))
        engine.now.pop("point5", None)
        identifier, _, data = frame.partition("#")
        bench.receive_frame((int(identifier, 16) | EXTENDED, bytes.fromhex(data), bench.clock.now_ns))
        if "point5" in engine.now:
            readings.append((time, *engine.now["point5"]))
    expected = [json.loads(line) for line in EXPECTED.read_text().splitlines()]
    assert len(readings) == len(expected) == 13
    assert [(time, value) for time, value, _ in readings] == [
        (entry["t"], entry["value"]["EngineSpeedAtPoint5"]) for entry in expected
    ]
    assert {quality for _, _, quality in readings} == {"good"}
    assert engine.now["speed"][1] == "good"
