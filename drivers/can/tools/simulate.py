"""`gateway simulate can`: simulated control units on a bus."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Sequence
from typing import Final, Protocol

from drivers.can.bus.interface import Bus
from drivers.can.models import CanLink
from drivers.can.tools.bus import listening
from drivers.can.tools.control_unit import ControlUnit
from drivers.can.tools.simulated_truck import Truck
from drivers.can.wire.frame import Frame
from gateway.aio.host.process import run_until_stopped
from gateway.aio.host.stdin_lines import on_lines
from gateway.kit.simulate.screen import print_line

STEP_S: Final = 0.02
HELP: Final = "fault SPN FMI · clear · quit"


class SimulatedDevice(Protocol):
    """The interface of a simulated device. Times are monotonic."""

    def start(self, now_ns: int) -> list[Frame]: ...

    def receive(self, frame: Frame, now_ns: int) -> list[Frame]: ...

    def deadline_ns(self) -> int: ...

    def on_deadline(self, now_ns: int) -> list[Frame]: ...


class Simulation:
    """Runs simulated devices on one bus."""

    def __init__(self, devices: Sequence[SimulatedDevice], move: Callable[[int], None]) -> None:
        """`move` advances the simulated process. It is called with the nanoseconds since the start."""
        self.sent: int = 0
        self.not_sent: int = 0  # frames dropped because the transmit queue was full
        self._devices: Final = devices
        self._move: Final = move
        self._bus: Bus | None = None

    async def run(self, link: CanLink, ready: Callable[[], None]) -> None:
        """Run until cancelled. Raises `LinkError`."""
        async with listening(link, self._on_frames) as self._bus:
            started_ns = time.monotonic_ns()
            for device in self._devices:
                self._send(device.start(started_ns))
            ready()
            while True:
                now_ns = time.monotonic_ns()
                self._move(now_ns - started_ns)
                for device in self._devices:
                    if now_ns >= device.deadline_ns():
                        self._send(device.on_deadline(now_ns))
                next_ns = min(device.deadline_ns() for device in self._devices)
                await asyncio.sleep(min(max(next_ns - time.monotonic_ns(), 0) / 1e9, STEP_S))

    def _on_frames(self, frames: Sequence[Frame]) -> None:
        now_ns = time.monotonic_ns()
        for frame in frames:
            for device in self._devices:
                self._send(device.receive(frame, now_ns))

    def _send(self, frames: Sequence[Frame]) -> None:
        assert self._bus is not None  # only called while the bus is open
        for frame in frames:
            if self._bus.send(frame):
                self.sent += 1
            else:
                self.not_sent += 1


async def simulate(link: CanLink, *, nodes: Sequence[int], seed: int, for_s: float | None) -> int:
    """Simulate until Ctrl-C, `quit` or `for_s` seconds, and return the exit code. Raises `LinkError`.

    `nodes` are the node IDs of CANopen drives to simulate in addition to the truck.
    """
    truck = Truck(seed=seed)
    drives = []
    if nodes:
        from drivers.can.canopen.simulated_node import simulated_drive

        drives = [simulated_drive(node) for node in nodes]
    simulation = Simulation([*truck.units, *drives], truck.move)
    names = ", ".join([*(unit.title for unit in truck.units), *(f"CANopen drive {node}" for node in nodes)])
    work = asyncio.ensure_future(
        simulation.run(link, lambda: print_line(f"simulating on {link.peer()}: {names}"))
    )
    on_lines(lambda line: execute(line, truck.engine, work.cancel))
    await run_until_stopped(work, for_s=for_s)
    print_line(f"{simulation.sent} frames sent")
    if simulation.not_sent:
        print_line(f"{simulation.not_sent} frames dropped: transmit queue full")
    return 0


def execute(line: str, engine: ControlUnit, stop: Callable[[], object]) -> None:
    """Execute one command line from standard input."""
    match line.split():
        case ["quit"]:
            stop()
        case ["clear"]:
            engine.clear()
            print_line("all faults cleared")
        case ["fault", spn, fmi] if (
            spn.isdecimal() and fmi.isdecimal() and int(spn) < 1 << 19 and int(fmi) < 32
        ):
            engine.report(int(spn), int(fmi))
            print_line(f"the engine reports SPN {spn} FMI {fmi}")
        case []:
            pass
        case _:
            print_line(f"found {line!r}, expected {HELP}")
