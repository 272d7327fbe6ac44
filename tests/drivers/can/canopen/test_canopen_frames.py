"""Tests for CANopen frames: Wireshark decodes sent frames as intended, and random frames do no harm."""

from __future__ import annotations

import random
import tracemalloc
from pathlib import Path

import pytest

from drivers.can.canopen.emergencies import FAULTS_MAX
from drivers.can.canopen.simulated_node import simulated_drive
from tests.drivers.can.canopen_network import Network, good_values
from tests.drivers.can.wireshark import dissect
from tests.support.seeds import seeds

DEVICE = """
devices:
  drive:
    link: bus
    node: 5
    pdo: {pdo}
    tags:
      name: {{at: "0x1008/0:string", write: {{}}}}
      status: {{at: "0x6041/0:uint16", write: {{}}}}
      state: {{at: nmt, write: {{}}}}
      fault: {{at: emcy}}
"""
FIELDS = (
    "function_code", "node_id", "sdo.main_idx", "sdo.ccs", "sdo.scs", "sdo.toggle", "sdo.c", "sdo.abort_code",
    "nmt_ctrl.cd", "nmt_ctrl.node_id", "em.err_code", "em.err_reg",
)  # fmt: skip


@pytest.mark.interop
def test_wireshark_decodes_sent_frames_as_intended(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    drive.objects[0x1008, 0].is_writable = True
    network = Network(tmp_path, DEVICE.format(pdo="none"), drive)
    network.run(0.1)
    network.log.clear()
    network.write("drive", "name", "Feed pump 7")
    network.write("drive", "status", 5)
    network.write("drive", "state", "start")
    network._queue += drive.emergency(0x4210, 9)
    network.run(0)
    frames = [(identifier, bytes.fromhex(data)) for identifier, data in network.log]
    rows = dissect(tmp_path, frames, [f"canopen.{field}" for field in FIELDS])
    values = [{name: int(text, 0) for name, text in zip(FIELDS, line, strict=True) if text} for line in rows]
    request, response = ({"function_code": code, "node_id": 5} for code in (0xC, 0xB))
    name, status = {"sdo.main_idx": 0x1008}, {"sdo.main_idx": 0x6041}
    assert values == [
        request | name | {"sdo.ccs": 1},  # segmented write, because the text is longer than 4 bytes
        response | name | {"sdo.scs": 3},
        request | {"sdo.ccs": 0, "sdo.toggle": 0, "sdo.c": 0},
        response | {"sdo.scs": 1, "sdo.toggle": 0},
        request | {"sdo.ccs": 0, "sdo.toggle": 1, "sdo.c": 1},
        response | {"sdo.scs": 1, "sdo.toggle": 1},
        request | name | {"sdo.ccs": 2},  # segmented read
        response | name | {"sdo.scs": 2},
        request | {"sdo.ccs": 3, "sdo.toggle": 0},
        response | {"sdo.scs": 0, "sdo.toggle": 0, "sdo.c": 0},
        request | {"sdo.ccs": 3, "sdo.toggle": 1},
        response | {"sdo.scs": 0, "sdo.toggle": 1, "sdo.c": 1},
        request | status | {"sdo.ccs": 1},
        response | status | {"sdo.scs": 4, "sdo.abort_code": 0x0601_0002},
        {"function_code": 0, "node_id": 0, "nmt_ctrl.cd": 1, "nmt_ctrl.node_id": 5},
        {"function_code": 3, "node_id": 5},  # the drive sends its PDOs
        {"function_code": 5, "node_id": 5},
        {"function_code": 1, "node_id": 5, "em.err_code": 0x4210, "em.err_reg": 9},
    ]


@pytest.mark.integration
@pytest.mark.own_process
def test_random_frames_have_no_lasting_effect(tmp_path: Path) -> None:
    network = Network(tmp_path, DEVICE.format(pdo="device"), simulated_drive(5))
    network.run(1)
    chance = random.Random(301)
    identifiers = [0x000, 0x080, 0x085, 0x185, 0x285, 0x385, 0x485, 0x585, 0x585, 0x585, 0x605, 0x705]

    def babble(count: int) -> None:
        for _ in range(count):
            data = chance.randbytes(chance.randrange(9))
            receive = network.protocol.receiver(chance.choice(identifiers))
            if receive is not None:
                receive((0, data, network.clock.wall_ns()))
            network.clock.now_ns += 50_000
            if (network.protocol.deadline_ns() or 1 << 62) <= network.clock.now_ns:
                network.protocol.on_deadline(network.clock.now_ns)
            network._queue.clear()

    babble(2_000)  # warm up until all buffers have reached their final size
    network.shown["drive"].events.clear()
    tracemalloc.start()
    try:
        babble(18_000)
        network.shown["drive"].events.clear()
        assert tracemalloc.get_traced_memory()[0] < 200_000
    finally:
        tracemalloc.stop()
    assert len(network.faults["drive"]) <= FAULTS_MAX
    network.nodes[0].start(network.clock.now_ns)
    network.run(30)
    assert good_values(network.shown["drive"].now, "status", "state") == [0x0250, "pre-operational"]


@seeds(1, of=5)
def test_lost_frames_never_produce_wrong_values(tmp_path: Path, seed: int) -> None:
    chance = random.Random(seed)
    drive = simulated_drive(5)
    drive.objects[0x1008, 0].value = "A name of several segments"
    network = Network(tmp_path, DEVICE.format(pdo="device"), drive)
    network.drops = lambda _identifier, _data: chance.random() < 0.1
    seen: set[object] = set()
    for step in range(400):
        network.run(0.25)
        if step % 40 == 0:
            network._queue += drive.start(network.clock.now_ns) if step % 80 else []
            network._queue.append((0, b"\x01\x05", 0))
        seen.add(network.shown["drive"].now.get("name", (None, ""))[0])
    assert seen == {None, "A name of several segments"}
    network.drops = lambda _identifier, _data: False
    network.run(10)
    assert good_values(network.shown["drive"].now, "name", "status") == ["A name of several segments", 0x0250]
