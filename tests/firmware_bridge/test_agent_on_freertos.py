"""The agent on the FreeRTOS kernel's POSIX port, in firmware that is written in C++."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from drivers.rtos.address import parse_address
from drivers.rtos.figures import FigureReader
from drivers.rtos.firmware import Firmware
from drivers.rtos.points import BoardPoints
from drivers.rtos.tools.selftest import selftest
from firmware_bridge.interface import TooManyTasksError
from gateway.aio.clock import SystemClock
from gateway.core import quality as q
from gateway.core.errors import GatewayError
from tests.firmware_bridge.agent_board import AGENT, SOURCES, STRICT, running_board
from tests.firmware_bridge.agent_rig import client
from tests.firmware_bridge.scenarios import until
from tests.support.peers import require

pytestmark = [pytest.mark.interop, pytest.mark.long]

BOARD = Path(__file__).with_name("freertos")
CYCLES, PRIORITY, WORKERS, SKIP_S, DELETE_PUMP = range(5)
LEASE_S = 600  # expires only when the test advances the board's clock


@pytest.fixture(scope="module", params=[0, 1], ids=["plain", "xTaskGetHandle"])
def program(request, tmp_path_factory):
    kernel, folder = Path(require("freertos")), tmp_path_factory.mktemp("freertos")
    posix = kernel / "portable/ThirdParty/GCC/Posix"
    options = ["-c", "-DEDGE_FREERTOS_HEAP_STATS", f"-DINCLUDE_xTaskGetHandle={request.param}"]
    options += [f"-I{BOARD}", f"-I{AGENT}", f"-isystem{kernel}/include", f"-isystem{posix}"]
    kernel_sources = [kernel / f"{name}.c" for name in ("tasks", "list", "queue", "timers")]
    kernel_sources += [kernel / "portable/MemMang/heap_4.c", posix / "utils/wait_for_event.c"]
    gcc, cpp = require("gcc"), require("g++")
    for command in (
        [gcc, *options, *kernel_sources],
        [gcc, *options, posix / "port.c", "-o", "posix.o"],
        [gcc, *options, *STRICT, *SOURCES, AGENT / "ports/freertos/port.c"],
        [cpp, *options, "-std=c++11", *STRICT[1:], BOARD / "board.cpp"],
    ):
        subprocess.run(command, cwd=folder, check=True)
    subprocess.run([cpp, "-o", "board", *folder.glob("*.o"), "-lpthread"], cwd=folder, check=True)
    return folder / "board"


def on_board(program, folder, work):
    async def main(port):
        async with client(port) as (board, agent):
            await work(board, agent)

    with running_board(program, folder) as port:
        asyncio.run(main(port))


async def values(agent):
    return {point.number: point.value for point in (await agent.values(0)).values}


async def tasks(agent):
    return {task.name: task for task in await agent.tasks()}


async def ended_leases(agent):
    return sum(event.kind == "lease ended" for event in (await agent.events(0)).events)


def test_tasks_heap_timer_and_job_are_shown(program, tmp_path):
    async def work(board, agent):
        assert (await agent.about()).system == "FreeRTOS V11.2.0"
        listed = await tasks(agent)
        assert list(listed) == ["Tmr Svc", "control", "agent", "pump", "IDLE"]
        assert all(task.stack_free_bytes > 0 and task.runtime is not None for task in listed.values())
        [timer], [before] = await agent.timers(), await agent.heaps()
        assert (timer.name, timer.period_ms) == ("report", 5000)
        [job] = await until(agent.jobs, lambda jobs: jobs[0].runs)
        assert job.task == listed["control"].number
        await agent.set_point(WORKERS, 11)  # 16 tasks, which need several pages
        assert len(await tasks(agent)) == 16
        assert (await agent.heaps())[0].free_bytes < before.free_bytes
        report = " ".join(" ".join(await selftest(board)).split())
        assert "tasks works: 16" in report
        assert "interrupts missing in the firmware" in report

    on_board(program, tmp_path, work)


@pytest.mark.parametrize("workers", [0, 20])
def test_leases_end_however_many_tasks_there_are(program, tmp_path, workers):
    async def work(_board, agent):
        control = (await tasks(agent))["control"]
        await agent.control("priority", control.number, for_ms=LEASE_S * 1000, value=5)
        await agent.control("suspend", control.number, for_ms=LEASE_S * 1000)
        assert (await tasks(agent))["control"].state == "suspended"
        stopped = await values(agent)
        await agent.set_point(WORKERS, workers)
        assert [(await values(agent))[point] for point in (CYCLES, PRIORITY)] == [stopped[CYCLES], 5]
        await agent.set_point(SKIP_S, LEASE_S)
        await until(lambda: values(agent), lambda now: now[CYCLES] > stopped[CYCLES] and now[PRIORITY] == 4)

    on_board(program, tmp_path, work)


def test_leases_of_a_deleted_task_expire_safely(program, tmp_path):
    async def work(_board, agent):
        pump = (await tasks(agent))["pump"]
        await agent.control("priority", pump.number, for_ms=LEASE_S * 1000, value=5)
        await agent.control("suspend", pump.number, for_ms=LEASE_S * 1000)
        await agent.set_point(WORKERS, 15)
        await agent.set_point(DELETE_PUMP, 1)
        await agent.set_point(WORKERS, 20)  # one of them gets the memory of the deleted task
        await agent.set_point(SKIP_S, LEASE_S)
        await agent.set_point(WORKERS, 11)
        await until(lambda: ended_leases(agent), lambda count: count == 2)
        listed = await tasks(agent)
        assert {task.priority for name, task in listed.items() if name.startswith("worker")} == {1}

    on_board(program, tmp_path, work)


def test_too_many_tasks_are_reported_with_the_remedy(program, tmp_path):
    async def work(board, agent):
        clock = SystemClock()
        reader = FigureReader(
            board, agent, Firmware("b", board, agent, clock), BoardPoints(agent, clock), str
        )
        addresses = [parse_address(at) for at in ("task:control.stack_free", "heap:main.free")]
        await agent.set_point(WORKERS, 12)
        with pytest.raises(TooManyTasksError):
            await agent.tasks()
        with pytest.raises(GatewayError, match=r"BROKEN: .* raise EDGE_FREERTOS_TASKS"):
            await selftest(board)
        stack, heap = await reader.read(addresses)
        assert (stack.quality, heap.quality) == (q.BAD | q.CONFIG_FAULT, q.GOOD)
        assert "raise EDGE_FREERTOS_TASKS" in stack.reason
        await agent.set_point(WORKERS, 0)
        assert (await reader.read(addresses))[0].quality == q.GOOD

    on_board(program, tmp_path, work)
