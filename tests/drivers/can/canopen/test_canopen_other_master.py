"""Tests for sharing nodes with a PLC that configures and starts them: the gateway does not interfere and
reports no wrong values.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.can.canopen.simulated_node import STATUS_WORD, VELOCITY, simulated_drive, simulated_object
from drivers.can.wire.canopen.other_client import IDLE_TIMEOUT_NS, OtherClient
from tests.drivers.can.canopen_network import Network, good_values

DEVICE = """
devices:
  drive:
    link: bus
    node: 5
    tags: {status: {at: "0x6041/0:uint16", scan: fast}, velocity: {at: "0x606C/0:int32", scan: fast}}
scan: {fast: 100ms}
"""
START = (0, b"\x01\x00", 0)


def frame(text: str) -> bytes:
    return bytes.fromhex(text)


@pytest.mark.parametrize(
    "frames",
    [
        "> 40 41 60 00 00 00 00 00 < 4b 41 60 00 37 02 00 00",
        "> 2b 40 60 00 0f 00 00 00 < 60 40 60 00 00 00 00 00",
        (
            "> 40 08 10 00 00 00 00 00 < 41 08 10 00 08 00 00 00"
            "> 60 00 00 00 00 00 00 00 < 00 50 75 6d 70 20 64 72"
            "> 70 00 00 00 00 00 00 00 < 1d 69 00 00 00 00 00 00"
        ),
        (
            "> 21 00 20 01 08 00 00 00 < 60 00 20 01 00 00 00 00"
            "> 00 73 65 74 70 6f 69 6e < 20 00 00 00 00 00 00 00"
            "> 1d 74 00 00 00 00 00 00 < 30 00 00 00 00 00 00 00"
        ),
        "> 40 42 60 00 00 00 00 00 < 80 42 60 00 00 00 02 06",
        "> 21 00 20 01 08 00 00 00 < 60 00 20 01 00 00 00 00 > 80 00 20 01 00 00 04 05",
    ],
    ids=["read", "write", "read a text", "write a text", "refused", "given up"],
)
def test_sdo_channel_is_free_after_other_client_finishes(frames: str) -> None:
    other, now_ns = OtherClient(), 0
    sides = [
        (part[0], frame(part[1:])) for part in frames.replace(">", "\n>").replace("<", "\n<").split("\n")[1:]
    ]
    for number, (side, data) in enumerate(sides, 1):
        now_ns += 1000
        if side == ">":
            other.on_request(data, now_ns)
        else:
            other.on_response(data, now_ns)
        assert other.free_ns == (now_ns if number == len(sides) else now_ns + IDLE_TIMEOUT_NS)


def test_reconfigured_node_is_read_correctly(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = Network(tmp_path, DEVICE, drive)
    network._queue.append(START)
    network.run(2)
    drive[STATUS_WORD], drive[VELOCITY] = 0x0250, 0
    network._queue.append((0, b"\x80\x05", 0))
    network.run(1)
    # The PLC remaps the PDO so that the velocity comes first, then starts the node.
    for number, entry in ((1, 0x606C_0020), (2, 0x6041_0010)):
        drive.objects[0x1A00, number] = simulated_object("uint32", entry)
    drive._sent = ((VELOCITY, STATUS_WORD), *drive._sent[1:])
    statuses: set[object] = set()
    network._queue.append(START)
    for _ in range(300):
        network.run(0.01)
        statuses.add(network.shown["drive"].now["status"])
    assert statuses == {(0x0250, "good")}
    assert good_values(network.shown["drive"].now, "velocity") == [0]


def test_a_transfer_of_the_plc_is_not_disturbed(tmp_path: Path) -> None:
    network = Network(tmp_path, DEVICE, simulated_drive(5))
    network.run(1)
    plc = frame("21 00 20 01 08 00 00 00")  # the PLC starts a segmented write and then pauses
    network._queue.append((0x605, plc, 0))
    network.run(0)
    network.log.clear()
    network.run(0.9)
    assert network.requests(5) == 0
    network.run(1)  # the PLC's transfer has timed out
    assert network.requests(5) > 10


def test_plc_gets_first_access_to_a_booting_node(tmp_path: Path) -> None:
    drive = simulated_drive(5)
    network = Network(tmp_path, DEVICE, drive)
    network.run(1)
    network._queue += drive.start(network.clock.now_ns)
    network.run(0.01)
    network.log.clear()
    network.run(0.4)
    assert network.requests(5) == 0
    network.run(0.5)
    assert network.requests(5) > 10
