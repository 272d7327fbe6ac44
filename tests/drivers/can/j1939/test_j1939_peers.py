"""Interoperability of the gateway's driver with `can-j1939` in a subprocess, on a shared bus."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

from drivers.can.assemble import compile_link
from drivers.can.driver import CanDriver
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.driver_rig import running
from tests.drivers.can.rig import Received, SystemClock, command, until
from tests.drivers.can.slcan_wire import slcan_wire
from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import require

PROPRIETARY_A, PROPRIETARY_B = 0xEF00, 0xFF10
GATEWAY, ENGINE = 0xF9, 0x00
SITE = """
version: 1
gateway: {{name: gw}}
links:
  bus: {{driver: can, interface: slcan, channel: {channel}, address: 0xF9, name: {name},
        options: {{sleep_after_open: 0, tty_baudrate: 115200}}}}
scan: {{normal: 20ms}}
devices:
  engine:
    link: bus
    name: engine@0x00
    tags:
      first: {{at: "pgn:0xFF10:0|8@1+", type: int}}
      last: {{at: "pgn:0xFF10:792|8@1+", type: int}}
      direct: {{at: "pgn:0xEF00:792|8@1+", type: int, write: {{}}}}
      broadcast: {{at: "pgn:0xFF11:792|8@1+", type: int, write: {{}}}}
      faults: {{at: dm1}}
      address: {{at: node:address}}
"""
LOW, HIGH = 0x0000000000000001, 0x8000FF0000000001


class Node(LinePeer):
    """One node of can-j1939."""

    def do(self, method: str, *arguments: object) -> Any:
        return self.send_request(json.dumps([method, *arguments]))


@pytest.fixture
def wire() -> Iterator[tuple[Node, str]]:
    """The peer node, and the name of the adapter for the gateway."""
    require("can-j1939")
    program = Path(__file__).parents[1] / "j1939_peer.py"
    with (
        slcan_wire() as (local_channel, peer_channel),
        line_peer(Node, [sys.executable, str(program), peer_channel]) as node,
    ):
        yield node, local_channel


def make_driver(channel: str, sink: Received, *, name: int = HIGH) -> CanDriver:
    with TemporaryDirectory() as folder:
        config = Path(folder) / "gateway.yaml"
        config.write_text(SITE.format(channel=channel, name=name))
        site = load(config, kinds())
    parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    assert not parts.problems
    return parts.make_driver(sink=sink, clock=SystemClock())


@pytest.mark.interop
def test_long_messages_and_faults_are_received(wire: tuple[Node, str]) -> None:
    asyncio.run(_both_ways(*wire))


async def _both_ways(node: Node, channel: str) -> None:
    sink, data = Received(), bytes(range(100))
    async with running(make_driver(channel, sink)) as _:
        await asyncio.to_thread(node.do, "claim", ENGINE, 7)
        await until(lambda: node.do("state") == [ENGINE, 2])
        await until(lambda: sink.last("address") == (0, "good"))
        assert await asyncio.to_thread(node.do, "send", PROPRIETARY_B, 255, data.hex())  # BAM
        await until(lambda: sink.last("last") == (99, "good"))
        assert sink.last("first") == (0, "good")
        assert await asyncio.to_thread(node.do, "send", PROPRIETARY_A, GATEWAY, data.hex())  # RTS/CTS
        await until(lambda: sink.last("direct") == (99, "good"))
        await asyncio.to_thread(node.do, "faults", [{"spn": 100, "fmi": 1, "oc": 3}, {"spn": 110, "fmi": 0}])
        await until(lambda: _faults(sink) == [(100, 1, 3), (110, 0, 0)])


def _faults(sink: Received) -> list[tuple[int, int, int]]:
    value, _ = sink.last("faults") or (None, "")
    return [(fault["spn"], fault["fmi"], fault["count"]) for fault in value or ()]


@pytest.mark.interop
def test_commands_of_100_bytes_arrive(wire: tuple[Node, str]) -> None:
    asyncio.run(_commands(*wire))


async def _commands(node: Node, channel: str) -> None:
    sink = Received()
    driver = make_driver(channel, sink)
    async with running(driver):
        await asyncio.to_thread(node.do, "claim", ENGINE, 7)
        await until(lambda: sink.last("address") == (0, "good"))
        for tag, pgn in (("direct", PROPRIETARY_A), ("broadcast", 0xFF11)):
            result = await driver.execute(command("engine", tag, 42), lambda: None)
            assert (result.outcome.value, result.reason) == ("sent", "")
            received = await asyncio.to_thread(node.do, "receive", pgn)
            assert received == [pgn, GATEWAY, "ff" * 99 + "2a"]


@pytest.mark.interop
@pytest.mark.parametrize(("name", "state"), [(LOW, 3), (HIGH, 2)])
def test_the_lower_name_keeps_an_address(wire: tuple[Node, str], name: int, state: int) -> None:
    asyncio.run(_contention(*wire, name, state))


async def _contention(node: Node, channel: str, name: int, state: int) -> None:
    """Let the peer claim the gateway's address. States: 2 is normal, 3 is cannot claim."""
    sink = Received()
    driver = make_driver(channel, sink, name=name)
    async with running(driver):
        await until(lambda: driver.report(0).is_up)
        await asyncio.to_thread(node.do, "claim", GATEWAY, 7)
        await until(lambda: node.do("state")[1] == state)
