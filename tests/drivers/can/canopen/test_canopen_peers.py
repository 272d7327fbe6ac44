"""Interoperability with the `canopen` package in a subprocess: as a node, and as the master of our node."""

from __future__ import annotations

import asyncio
import json
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import pytest

from drivers.can.assemble import compile_link
from drivers.can.canopen.simulated_node import CONTROL_WORD, TARGET_VELOCITY, SimulatedNode, simulated_drive
from drivers.can.wire.frame import Frame
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.canopen_data_sheet import data_sheet_of
from tests.drivers.can.rig import Received, SystemClock, command, until
from tests.drivers.can.slcan_wire import slcan_wire
from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import require
from tests.support.timeouts import Deadline

pytestmark = pytest.mark.interop

SITE = """
version: 1
gateway: {{name: gw}}
links:
  bus: {{driver: can, interface: slcan, channel: {channel}, options: {{sleep_after_open: 0}}}}
scan: {{fast: 50ms}}
devices:
  drive:
    link: bus
    node: 5
    eds: drive.eds
    heartbeat: 3s
    sdo_timeout: 10s
    tags:
      name: {{at: eds:Manufacturer device name, type: string, scan: fast}}
      status: {{at: eds:Statusword, scan: fast}}
      target: {{at: eds:Target velocity, scan: fast, write: {{verify: readback}}}}
      temperature: {{at: eds:Motor temperature, scan: fast}}
      state: {{at: nmt, scan: fast, write: {{}}}}
      fault: {{at: "emcy:code", scan: fast}}
"""


class CanopenPeer(LinePeer):
    """See `canopen_peer.py`."""

    def do(self, *order: object) -> Any:
        """Send a command and return the response. Fail if the package raises an exception."""
        response = self.send_request(json.dumps(order))
        assert not isinstance(response, dict) or "error" not in response, response
        return response


@contextmanager
def peer(role: str, channel: str, folder: Path) -> Iterator[CanopenPeer]:
    require("canopen")
    sheet = folder / "drive.eds"
    sheet.write_text(data_sheet_of(simulated_drive(5), "Simulated drive"))
    program = Path(__file__).parents[1] / "canopen_peer.py"
    with line_peer(CanopenPeer, [sys.executable, str(program), role, channel, str(sheet), "5"]) as process:
        yield process


# The peer as a node


def test_a_node_of_another_stack_is_read_and_written(tmp_path: Path) -> None:
    with slcan_wire() as (local_channel, peer_channel), peer("node", peer_channel, tmp_path) as node:
        asyncio.run(_read_and_write(local_channel, node, tmp_path))


async def _read_and_write(channel: str, node: CanopenPeer, folder: Path) -> None:
    node.do("heartbeat", 100)
    node.do("set", "Statusword", 0x1234)
    node.do("set", "Object 2000.Motor temperature", 41.5)
    (folder / "gateway.yaml").write_text(SITE.format(channel=channel))
    site = load(folder / "gateway.yaml", kinds())
    parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    assert not parts.problems
    sink = Received()
    driver = parts.make_driver(sink=sink, clock=SystemClock())
    task = asyncio.create_task(driver.run())
    try:
        await until(lambda: sink.last("status") == (0x1234, "good"))
        await until(lambda: sink.last("name") == ("Simulated drive", "good"))
        assert sink.last("temperature") == (41.5, "good")
        result = await driver.execute(command("drive", "target", -70000), lambda: None)
        assert result.outcome.value == "verified"
        assert await asyncio.to_thread(node.do, "get", "Target velocity") == -70000
        await driver.execute(command("drive", "state", "start"), lambda: None)
        await until(lambda: sink.last("state") == ("operational", "good"))
        assert await asyncio.to_thread(node.do, "state") == "OPERATIONAL"
        await asyncio.to_thread(node.do, "emergency", 0x4210, 9)
        await until(lambda: sink.last("fault") == (0x4210, "good"))
        await asyncio.to_thread(node.do, "heartbeat", 0)  # field case: a stopped node went unnoticed
        await until(lambda: (None, "bad/comm-lost") in sink.history("status"))
        await asyncio.to_thread(node.do, "heartbeat", 100)
        await until(lambda: sink.last("status") == (0x1234, "good"))
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


# The peer as the master


class _NodeOnBus:
    """A simulated node that runs on a real bus in its own thread."""

    def __init__(self, node: SimulatedNode, channel: str) -> None:
        import can

        self.node = node
        self._bus = can.Bus(interface="slcan", channel=channel, sleep_after_open=0)
        self._is_closed = False
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def send(self, frames: list[Frame]) -> None:
        import can

        for identifier, data, _ in frames:
            self._bus.send(can.Message(arbitration_id=identifier, is_extended_id=False, data=data))

    def close(self) -> None:
        self._is_closed = True
        self._thread.join()
        self._bus.shutdown()

    def _run(self) -> None:
        self.send(self.node.start(time.monotonic_ns()))
        while not self._is_closed:
            wait_s = max(0, (self.node.deadline_ns() - time.monotonic_ns()) / 1e9)
            message = self._bus.recv(min(wait_s, 0.05))
            now_ns = time.monotonic_ns()
            if message is not None:
                self.send(self.node.receive((message.arbitration_id, bytes(message.data), 0), now_ns))
            if now_ns >= self.node.deadline_ns():
                self.send(self.node.on_deadline(now_ns))


def test_a_master_of_another_stack_works_with_our_node(tmp_path: Path) -> None:
    with slcan_wire() as (local_channel, peer_channel), peer("master", peer_channel, tmp_path) as master:
        running = _NodeOnBus(simulated_drive(5, heartbeat_ms=50), local_channel)
        try:
            assert master.do("read", 0x1008, 0) == "Simulated drive"
            assert master.do("read", 0x1018, 2) == 402
            assert master.do("read", 0x2000, 1) == pytest.approx(25, abs=1)
            master.do("write", 0x60FF, -1500)
            assert running.node[TARGET_VELOCITY] == -1500
            rejected = master.send_request(json.dumps(["write", 0x6041, 1]))
            assert "0x06010002" in rejected["error"]
            assert master.do("order", "OPERATIONAL") == "OPERATIONAL"
            master.do("listen")
            master.do("set_by_pdo", 1, "Controlword", 15)
            limit = Deadline(10)
            while running.node[CONTROL_WORD] != 15:
                assert not limit.has_expired()
            while master.do("pdo", 1)["Statusword"] != 0x0237:
                assert not limit.has_expired()
            running.send(running.node.emergency(0x8130, 0x11, b"\x01\x02\x03\x04\x05"))
            while not (emergencies := master.do("emergencies")):
                assert not limit.has_expired()
            assert emergencies == [[0x8130, 0x11, "0102030405"]]
            assert master.do("order", "STOPPED") == "STOPPED"
        finally:
            running.close()
