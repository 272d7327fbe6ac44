"""RTOS benchmarks: the gateway's SMP client compared with `smpclient`, and the agent on a board.

Both clients query the same simulated board over UDP. The agent runs on an emulated Cortex-M3.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import struct
import subprocess
import sys
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from bench.harness.rig import ROOT, RigError, running
from bench.harness.rows import GATEWAY, Figures, Plan
from firmware_bridge import images
from firmware_bridge.agent_client import GROUP, VALUES
from firmware_bridge.agent_entries import Number
from firmware_bridge.board import Board
from firmware_bridge.mcuboot import read_image
from firmware_bridge.simulation.board import SimulatedBoard
from firmware_bridge.simulation.firmware import Firmware, PointPlan
from firmware_bridge.wire.message import READ, Message, write_message
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run as run_loop
from gateway.aio.transport.udp import UdpOpener
from gateway.features.demo.ports import free_port
from tests.firmware_bridge.emulated_board import agent_size, missed_deadlines
from tests.support.peers import LOOPBACK, PEERS

REQUESTS: Final = 1000
REPETITIONS: Final = 5  # the fastest repetition is reported
IMAGE_BYTES: Final = 200_000
POINTS: Final = 100
CHANGED: Final = 5
LOADED: Final = (
    "gateway.runtime.runtime",
    "gateway.aio.transport.udp",
)  # modules that are loaded even without boards
_RSS: Final = """
import sys, importlib
def kb():
    return next(int(line.split()[1]) for line in open("/proc/self/status") if line.startswith("VmRSS"))
before, behind = sys.argv[1].split(","), sys.argv[2].split(",")
for name in filter(None, before): importlib.import_module(name)
empty = kb()
for name in behind: importlib.import_module(name)
print(kb() - empty)
"""


def measure_client(folder: Path, plan: Plan) -> Figures:
    """Measure CPU per request, upload time, memory, and the bytes needed to fetch only changed points."""
    if PEERS["smpclient"].find() is None:
        raise RigError("smpclient is missing: script/setup --test installs it")
    folder.mkdir(exist_ok=True)
    port = free_port()
    command: list[str | Path] = [GATEWAY, "simulate", "rtos", "--listen", f"{LOOPBACK}:{port}"]
    figures = Figures(row="rtos client")
    with running("board", command, folder=folder) as board:
        if not board.first_line.wait(30):
            raise RigError(f"the simulated board did not start: {board.errors}")
        _measure_both_clients(port, figures, REQUESTS if plan.window_s > 10 else REQUESTS // 4)
    ours_kb = _measure_import_memory_kb(
        LOADED, ("drivers.rtos.driver", "drivers.rtos.config", "drivers.rtos.assemble")
    )
    theirs_kb = _measure_import_memory_kb(
        (), ("smpclient", "smpclient.transport.udp", "smpclient.requests.os_management")
    )
    changed, all_points = _measure_fetch_bytes()
    figures.extra |= {"memory x": ours_kb / theirs_kb, "octets x": changed / all_points}
    figures.lines += [
        f"memory added: {ours_kb:,} kB, smpclient {theirs_kb:,} kB ({ours_kb / theirs_kb:.2f} x)",
        (
            f"{POINTS} points, {CHANGED} changed: {changed} bytes, all {all_points} "
            f"({changed / all_points:.2f} x)"
        ),
    ]
    return figures


def measure_agent(folder: Path, plan: Plan) -> Figures:
    """Measure the agent's size, and whether requests make a 10 ms job miss its deadline."""
    for name in ("arm-none-eabi-gcc", "qemu-system-arm"):
        if PEERS[name].find() is None:
            raise RigError(f"{name} is missing: Debian's {PEERS[name].package}")
    folder.mkdir(exist_ok=True)
    size = agent_size(folder)
    flash = max(size.flash_over_a_network, size.flash_on_a_serial_port)
    without_requests, with_requests = asyncio.run(
        missed_deadlines(folder, questions=100 if plan.window_s > 10 else 30)
    )
    figures = Figures(row="rtos agent")
    figures.extra |= {
        "flash kb": flash / 1024,
        "memory kb": size.memory / 1024,
        "late": with_requests - without_requests,
    }
    figures.lines += [
        f"flash memory {flash:,} bytes, RAM {size.memory:,} bytes",
        f"more flash memory for interrupts {size.flash_for_interrupts:,}, updates {size.flash_for_updates:,}",
        f"deadlines missed: {without_requests} without requests, {with_requests} with ten per second",
    ]
    return figures


class ClientTimes(NamedTuple):
    """The request and upload times of one client."""

    request_us: float  # CPU time per request
    upload_s: float


def _measure_both_clients(port: int, figures: Figures, requests: int) -> None:
    """Measure both clients alternately, so that a busy machine slows both.

    Each runs on its usual event loop.
    """
    gateway_times, smpclient_times = [], []
    for _ in range(REPETITIONS):
        gateway_times.append(run_loop(_measure_gateway(port, requests)))
        smpclient_times.append(asyncio.run(_measure_smpclient(port, requests)))
    our_us, our_s = (min(times) for times in zip(*gateway_times, strict=True))
    their_us, their_s = (min(times) for times in zip(*smpclient_times, strict=True))
    figures.extra |= {"request us": our_us, "request x": our_us / their_us, "upload x": our_s / their_s}
    figures.lines += [
        f"CPU per request: {our_us:.0f} us, smpclient {their_us:.0f} us ({our_us / their_us:.2f} x)",
        f"{IMAGE_BYTES // 1000} kB sent: {our_s:.2f} s, smpclient {their_s:.2f} s ({our_s / their_s:.2f} x)",
    ]


async def _measure_gateway(port: int, requests: int) -> ClientTimes:
    board = Board("bench", UdpOpener(LOOPBACK, port), clock=SystemClock())
    is_open = asyncio.Event()
    connection_task = asyncio.create_task(board.keep(up=is_open.set))
    await is_open.wait()
    await images.erase(board)
    before_s = time.process_time()
    for _ in range(requests):
        await board.request(0, 0, {"d": "x"}, is_write=True)
    request_us = (time.process_time() - before_s) * 1e6 / requests
    before_s = time.perf_counter()
    await images.upload(board, read_image(_build_firmware_image()))
    upload_s = time.perf_counter() - before_s
    await images.erase(board)
    connection_task.cancel()
    await asyncio.wait([connection_task])
    return ClientTimes(request_us, upload_s)


async def _measure_smpclient(port: int, requests: int) -> ClientTimes:
    from smpclient import SMPClient
    from smpclient.requests import os_management as system
    from smpclient.transport.udp import SMPUDPTransport

    transport = SMPUDPTransport()
    transport.connect = partial(transport.connect, port=port)  # type: ignore[method-assign]  # no port option
    async with SMPClient(transport, LOOPBACK) as client:
        await client.request(system.EchoWrite(d="x"))
        before_s = time.process_time()
        for _ in range(requests):
            await client.request(system.EchoWrite(d="x"))
        request_us = (time.process_time() - before_s) * 1e6 / requests
        before_s = time.perf_counter()
        async for _ in client.upload(_build_firmware_image()):
            pass
        return ClientTimes(request_us, time.perf_counter() - before_s)


def _build_firmware_image() -> bytes:
    header = struct.pack("<IIHHIIBBHII", 0x96F3B83D, 0, 32, 0, IMAGE_BYTES, 0, 2, 0, 0, 0, 0)
    program = header + bytes(IMAGE_BYTES)
    return program + struct.pack("<HHHH", 0x6907, 40, 0x10, 32) + hashlib.sha256(program).digest()


def _measure_import_memory_kb(before: Sequence[str], modules: Sequence[str]) -> int:
    """Return how many kB a process grows by importing the second list of modules after the first."""
    command = [sys.executable, "-c", _RSS, ",".join(before), ",".join(modules)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    return int(done.stdout)


class _FewChangesApplication:
    """An `Application` in which only a few points change."""

    def __init__(self) -> None:
        self.round = 0

    def values(self, now_us: int) -> Sequence[Number | None]:  # noqa: ARG002 - required by the interface
        return [1.5 * number + (self.round if number < CHANGED else 0) for number in range(POINTS)]

    def write(self, point: int, value: Number) -> bool:  # noqa: ARG002 - as above
        return False

    def load(self, recipe: bytes) -> bool:  # noqa: ARG002 - as above
        return False


def _measure_fetch_bytes() -> tuple[int, int]:
    """Return the bytes of requests and responses needed to fetch the changed points, and to
    fetch all points.
    """
    application = _FewChangesApplication()
    points = tuple(PointPlan(name=f"point {number}") for number in range(POINTS))
    board = SimulatedBoard(
        Firmware(name="bench", points=points), lambda: application, random_bytes=os.urandom
    )

    def fetch_points(cursor: int) -> tuple[int, int]:
        total, body = 0, {"more": 1}
        while "more" in body:
            request = write_message(Message(READ, GROUP, VALUES, 1, {"from": cursor}), version=1)
            reply = board.handle(request, 1000)
            assert reply is not None
            total += len(request) + len(reply)
            body = _parse_reply_body(reply)
            cursor = body["cursor"]
        return total, cursor

    all_points, cursor = fetch_points(0)
    application.round += 1
    changed, _ = fetch_points(cursor)
    return changed, all_points


def _parse_reply_body(reply: bytes) -> dict[str, Any]:
    from firmware_bridge.wire.message import read_message

    return dict(read_message(reply).body)
