"""The agent on an emulated Cortex-M3, with a small kernel and the tasks of a mixer."""

import asyncio
import subprocess
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import NamedTuple

from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import Board
from gateway.aio.clock import SystemClock
from gateway.aio.transport.tcp import TcpOpener
from gateway.features.demo.ports import free_port
from tests.firmware_bridge.agent_board import AGENT, SOURCES
from tests.support.peers import LOOPBACK, require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT

HERE = ROOT / "tests" / "firmware_bridge" / "board"
TARGET = [
    "-mcpu=cortex-m3",
    "-mthumb",
    "-Os",
    "-std=gnu11",
    "-ffreestanding",
    "-isystem",
    str(HERE),
    f"-I{AGENT}",
]
BYTE_NS = 86_806  # at 115,200 baud


def build(folder, *options):
    """Build the mixer's firmware and return its path."""
    return _link(folder / "mixer.elf", [HERE / "board.c", HERE / "kernel.c"], options)


def build_with_freertos(folder):
    """Build firmware that counts a timer's interrupts under FreeRTOS, and return its path."""
    kernel, board = Path(require("freertos")), HERE.with_name("freertos")
    port = kernel / "portable/GCC/ARM_CM3"
    sources = [kernel / f"{name}.c" for name in ("tasks", "list", "queue", "timers")]
    sources += [kernel / "portable/MemMang/heap_4.c", port / "port.c"]
    sources += [board / "cortex_m3.c", AGENT / "ports/freertos/port.c"]
    return _link(folder / "counter.elf", sources, [f"-I{board}", f"-I{kernel}/include", f"-I{port}"])


def _link(program, sources, options):
    link = ["-nostdlib", "-Wl,--gc-sections", "-T", str(HERE / "board.ld"), "-o", str(program)]
    sources = [*sources, HERE / "string.c", *SOURCES]
    warnings = ["-Wall", "-Wextra", "-Werror", "-ffunction-sections", "-fdata-sections"]
    command = [require("arm-none-eabi-gcc"), *TARGET, *warnings, *options, *link, *sources, "-lgcc"]
    subprocess.run(command, check=True)
    return program


@contextmanager
def running_board(program, *options):
    port = free_port()
    serial = f"socket,id=serial,host={LOOPBACK},port={port},server=on,wait=off"
    machine = [require("qemu-system-arm"), "-machine", "mps2-an385", "-nographic", "-monitor", "none"]
    board = subprocess.Popen(
        [*machine, *options, "-chardev", serial, "-serial", "chardev:serial", "-kernel", str(program)],
        stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
    )  # fmt: skip
    try:
        yield port
    finally:
        board.kill()
        board.wait(scaled_timeout(10))


@asynccontextmanager
async def client(port):
    board = Board("mixer", TcpOpener(LOOPBACK, port), clock=SystemClock(), line_byte_ns=BYTE_NS)
    is_open = asyncio.Event()
    connection_task = asyncio.create_task(board.keep(up=is_open.set))
    try:
        async with asyncio.timeout(scaled_timeout(60)):
            await is_open.wait()
            yield AgentClient(board)
    finally:
        connection_task.cancel()
        await asyncio.wait([connection_task])


async def missed_deadlines(folder, *, questions=100):
    """Return how often a 10 ms job misses its deadline: without requests, and with ten requests a second."""

    async def missed(agent, *, is_asked):
        (before,) = await agent.jobs()
        for _ in range(questions):
            if is_asked:
                await agent.values(0)
            await asyncio.sleep(0.1)
        (now,) = await agent.jobs()
        assert now.runs > before.runs + questions
        return now.missed - before.missed

    with running_board(build(folder, "-DWITHOUT_FAULTS"), "-icount", "shift=5,sleep=on") as port:
        async with client(port) as agent:
            return await missed(agent, is_asked=False), await missed(agent, is_asked=True)


class AgentSize(NamedTuple):
    """The agent's size in bytes, excluding its task's stack and the firmware's own tables."""

    flash_over_a_network: int
    flash_on_a_serial_port: int
    memory: int  # with all parts
    flash_for_interrupts: int  # this and the next are optional, and come on top
    flash_for_updates: int


def agent_size(folder):
    """Measure the agent's size on a Cortex-M3."""
    sizes = {}
    for source in SOURCES:
        compiled = folder / f"{source.stem}.o"
        subprocess.run([require("arm-none-eabi-gcc"), *TARGET, "-c", source, "-o", compiled], check=True)
        result = subprocess.run(["arm-none-eabi-size", compiled], check=True, capture_output=True, text=True)
        sizes[source.name] = [int(number) for number in result.stdout.splitlines()[1].split()[:3]]
    flash = {name: text + data for name, (text, data, _) in sizes.items()}
    total = sum(flash.values()) - flash["interrupts.c"] - flash["images.c"]
    return AgentSize(
        total - flash["serial.c"],
        total - flash["key.c"] - flash["hmac.c"],
        sum(data + bss for _, data, bss in sizes.values()),
        flash["interrupts.c"],
        flash["images.c"],
    )
