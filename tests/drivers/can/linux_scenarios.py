"""Scenarios that run inside the guest of `linux_guest.py`. The gateway is on can0, its peer on can1."""

from __future__ import annotations

import asyncio
import fcntl
import json
import os
import shlex
import socket
import struct
import subprocess
import threading
import time
import traceback
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from drivers.can.assemble import compile_link
from drivers.can.bus.network_interface import read_interface
from drivers.can.bus.opening import interface_problem
from drivers.can.driver import CanDriver
from drivers.can.models import CanLink
from gateway.config.load import load
from gateway.core.command import CommandResult, Outcome
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.rig import Received, SystemClock, command

MARK = "RESULT "
UNIT = Path(__file__).parents[3] / "systemd" / "edge-gateway-can@.service"
GATEWAY, ENGINE = 0xF9, 0x00
DATABASE = """BO_ 385 Pump: 2 PUMP
 SG_ Speed : 0|16@1+ (1,0) [0|0] "" X
BO_ 513 Wish: 2 X
 SG_ Speed : 0|16@1+ (1,0) [0|0] "" PUMP
"""
PUMP = """
links: {bus: {driver: can, channel: %s, database: site.dbc}}
devices:
  pump: {link: bus, tags: {speed: {at: Pump.Speed, type: int}, wish: {at: Wish.Speed, type: int, write: {}}}}
"""
TRUCK = """
links: {bus: {driver: can, channel: can0, address: 0xF9}}
devices:
  engine:
    link: bus
    source: 0
    tags:
      speed:  {at: "spn:190"}
      faults: {at: "dm1:count"}
      vin:    {at: vin}
      short:  {at: "pgn:65280:0|8@1+", type: int, write: {}}
      long:   {at: "pgn:61184:792|8@1+", type: int, write: {}}
      wide:   {at: "pgn:65281:152|8@1+", type: int, write: {}}
"""


def shell(line: str) -> None:
    done = subprocess.run(["sh", "-c", line], capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{line}: {done.stderr}"


async def until(condition: Callable[[], object], repeat: Callable[[], object] = lambda: None) -> None:
    async with asyncio.timeout(30):
        while not condition():
            repeat()
            await asyncio.sleep(0.2)


class Gateway:
    """The driver of one link, and the values that it delivered."""

    def __init__(self, driver: CanDriver, sink: Received) -> None:
        self.driver, self.last = driver, sink.last

    def report(self):
        return self.driver.report(time.monotonic_ns())

    async def write(self, target: str, value: int, *, within_s: float = 5) -> CommandResult:
        return await self.driver.execute(command(*target.split("/"), value, within_s=within_s), lambda: None)


def make_gateway(text: str) -> Gateway:
    with TemporaryDirectory() as folder:
        Path(folder, "site.dbc").write_text(DATABASE)
        Path(folder, "gateway.yaml").write_text(f"version: 1\ngateway: {{name: gw}}\n{text}")
        site = load(Path(folder, "gateway.yaml"), kinds())
        parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    assert not parts.problems, parts.problems
    sink = Received()
    return Gateway(parts.make_driver(sink=sink, clock=SystemClock()), sink)


@asynccontextmanager
async def running(text: str) -> AsyncIterator[Gateway]:
    gateway = make_gateway(text)
    task = asyncio.create_task(gateway.driver.run())
    try:
        await until(lambda: gateway.report().is_up)
        yield gateway
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


class RawPeer:
    """A raw CAN socket that acts as the pump."""

    def __init__(self, interface: str = "can1") -> None:
        self._socket = socket.socket(socket.AF_CAN, socket.SOCK_RAW, socket.CAN_RAW)
        self._socket.bind((interface,))
        self._socket.setblocking(False)
        self._setpoints: list[int] = []

    def send_speed(self, speed: int) -> None:
        self._socket.send(struct.pack("=IB3xH6x", 385, 2, speed))

    def setpoints(self) -> list[int]:
        with suppress(BlockingIOError):
            while True:
                self._setpoints.append(struct.unpack("=8xH6x", self._socket.recv(16))[0])
        return self._setpoints


async def values_and_commands_pass_a_controller_and_vcan() -> None:
    shell("ip link add vcan0 up type vcan")
    for near, peer_interface in (("can0", "can1"), ("vcan0", "vcan0")):
        peer = RawPeer(peer_interface)
        async with running(PUMP % near) as gateway:
            peer.send_speed(1500)
            await until(lambda: gateway.last("speed") == (1500, "good"))
            results = [await gateway.write("pump/wish", value) for value in (1, 2, 2)]
            assert [result.outcome for result in results] == [Outcome.SENT] * 3, results
            assert peer.setpoints() == [1, 2, 2]
            # echoes are not counted as received frames
            assert gateway.report().counters["frames received"] == 1


async def a_stuck_frame_is_unknown_and_nothing_is_queued_behind_it() -> None:
    peer = RawPeer()
    async with running(PUMP % "can0") as gateway:
        shell("tc qdisc replace dev can0 root netem delay 8s limit 10")
        results = []
        for value in range(1, 5):
            peer.send_speed(value)  # traffic from other nodes does not prove that the frame was sent
            results.append(await gateway.write("pump/wish", value, within_s=1))
        assert [result.outcome for result in results] == [Outcome.UNKNOWN, *[Outcome.EXPIRED] * 3], results
        assert "not been transmitted" in gateway.report().warning
        await until(lambda: peer.setpoints() and not gateway.report().warning)
        shell("tc -s qdisc show dev can0 | grep 'backlog 0b 0p'")
        shell("tc qdisc del dev can0 root")
        assert (await gateway.write("pump/wish", 5)).outcome is Outcome.SENT
        assert peer.setpoints() == [1, 5]


async def a_frame_that_linux_discards_does_not_block_the_link() -> None:
    peer = RawPeer()
    async with running(PUMP % "can0") as gateway:
        shell("tc qdisc replace dev can0 root netem delay 60s")
        assert (await gateway.write("pump/wish", 1, within_s=1)).outcome is Outcome.UNKNOWN
        shell("tc qdisc del dev can0 root")
        assert (await gateway.write("pump/wish", 2)).outcome is Outcome.SENT
        assert peer.setpoints() == [2]


async def an_interface_that_goes_down_is_reopened() -> None:
    peer = RawPeer()
    async with running(PUMP % "can0") as gateway:
        shell("tc qdisc replace dev can0 root netem delay 60s")
        writing = asyncio.ensure_future(gateway.write("pump/wish", 1, within_s=20))
        await until(lambda: gateway.report().counters["frames sent"])
        shell("ip link set can0 down; tc qdisc del dev can0 root")
        assert (await writing).outcome is Outcome.UNKNOWN
        await until(lambda: gateway.last("speed") == (None, "bad/comm-lost"))
        shell("ip link set can0 up")
        await until(lambda: gateway.last("speed") == (7, "good"), lambda: peer.send_speed(7))
        assert (await gateway.write("pump/wish", 2)).outcome is Outcome.SENT
        assert peer.setpoints() == [2]


async def a_rounded_bit_rate_is_accepted() -> None:
    shell("ip link set can0 down; ip link set can0 up type can bitrate 83300")
    assert read_interface("can0").bitrate == 83_333
    async with running(PUMP % "can0, bitrate: 83300") as gateway:
        assert gateway.report().is_up


def start_unit(interface: str) -> None:
    """Run the unit's commands, with the substitutions of systemd.service(5)."""
    environment = {**os.environ, "BITRATE": "250000", "RESTART_MS": "100", "BUFFER_BYTES": "8000000"}
    for line in UNIT.read_text().splitlines():
        key, _, command_line = line.partition("=")
        if key in {"ExecStartPre", "ExecStart"}:
            command_line = command_line.replace("%i", interface).replace("$OPTIONS", "").replace("$$", "$")
            for name, value in environment.items():
                command_line = command_line.replace(f"${{{name}}}", value)
            subprocess.run(
                shlex.split(command_line.lstrip("-")), env=environment, check=not command_line.startswith("-")
            )


def drain(descriptor: int) -> None:
    """Read a pseudo-terminal until it is closed, because slcan waits for its commands to be read."""
    with suppress(OSError), open(descriptor, "rb", buffering=0) as adapter:
        while adapter.read(1000):
            pass


async def interfaces_come_up_with_and_without_restart_after_bus_off() -> None:
    adapter, line = os.openpty()
    fcntl.ioctl(line, 0x5423, struct.pack("i", 17))  # TIOCSETD, N_SLCAN
    threading.Thread(target=drain, args=(adapter,), daemon=True).start()
    for name, restart_ms in (("can0", 100), ("can2", 0)):
        start_unit(name)
        state = read_interface(name)
        assert (state.is_up, state.bitrate, state.restart_ms) == (True, 250_000, restart_ms), state
        link = CanLink.model_validate({"driver": "can", "channel": name, "bitrate": 125_000})
        shell(interface_problem(link, state).partition(": ")[2])
        assert interface_problem(link, read_interface(name)) == ""
    os.close(line)


async def the_kernels_j1939_exchanges_short_and_long_messages() -> None:
    engine = socket.socket(socket.AF_CAN, socket.SOCK_DGRAM, socket.CAN_J1939)
    engine.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    engine.bind(("can1", socket.J1939_NO_NAME, socket.J1939_NO_PGN, ENGINE))
    engine.setblocking(False)
    received: dict[int, bytes] = {}

    def send(pgn: int, data: bytes, destination: int = socket.J1939_NO_ADDR) -> None:
        engine.sendto(data, ("can1", socket.J1939_NO_NAME, pgn, destination))

    def receive() -> None:
        data, (_, _, pgn, source) = engine.recvfrom(2000)
        if source == GATEWAY:
            received[pgn] = data
        if pgn == 0xEA00 and int.from_bytes(data, "little") == 65260:
            send(65260, b"1FUJGLDR0CLBP8834*")

    def broadcast() -> None:
        send(61444, bytes.fromhex("ffffff 803e ffffff"))

    asyncio.get_running_loop().add_reader(engine, receive)
    async with running(TRUCK) as gateway:
        await until(lambda: gateway.last("speed") == (2000.0, "good"), broadcast)
        await until(lambda: 0xEE00 in received, broadcast)  # the gateway's address claim
        await until(lambda: gateway.last("vin") == ("1FUJGLDR0CLBP8834", "good"), broadcast)
        send(65226, bytes.fromhex("04ff 64000101 6e000001 be000201"))  # DM1 by BAM
        await until(lambda: gateway.last("faults") == (3, "good"), broadcast)
        for tag, pgn, size, at in (("short", 65280, 8, 0), ("long", 61184, 100, 99), ("wide", 65281, 20, 19)):
            broadcast()
            result = await gateway.write(f"engine/{tag}", 42)
            assert result.outcome is Outcome.SENT, result
            await until(lambda pgn=pgn: pgn in received)
            assert received[pgn] == b"\xff" * at + b"\x2a" + b"\xff" * (size - at - 1), received[pgn]
        shell("tc qdisc replace dev can0 root netem delay 60s")
        broadcast()
        result = await gateway.write("engine/wide", 43)  # a BAM has no acknowledgement
        assert result.outcome is Outcome.UNKNOWN, result


SCENARIOS = (
    values_and_commands_pass_a_controller_and_vcan,
    a_stuck_frame_is_unknown_and_nothing_is_queued_behind_it,
    a_frame_that_linux_discards_does_not_block_the_link,
    an_interface_that_goes_down_is_reopened,
    a_rounded_bit_rate_is_accepted,
    interfaces_come_up_with_and_without_restart_after_bus_off,
    the_kernels_j1939_exchanges_short_and_long_messages,
)


def main() -> None:
    """Print a line for each scenario, with its name and its traceback if it failed."""
    for scenario in SCENARIOS:
        failure = ""
        try:
            for name in ("can0", "can1"):
                shell(
                    f"ip link set {name} down; tc qdisc del dev {name} root; "
                    f"ip link set {name} up type can bitrate 250000"
                )
            asyncio.run(scenario())
        except Exception:  # noqa: BLE001 - the traceback fails the test on the host
            failure = traceback.format_exc()
        print(f"\n{MARK}{json.dumps([scenario.__name__, failure])}")


if __name__ == "__main__":
    main()
