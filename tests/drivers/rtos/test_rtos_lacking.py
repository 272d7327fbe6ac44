"""A tag that the board's operating system cannot supply reports the alternatives and the remedy.

Other tags work.
"""

import asyncio

from msgspec.structs import replace

from drivers.rtos.address import parse_address
from drivers.rtos.figures import FigureReader
from drivers.rtos.firmware import Firmware
from drivers.rtos.health_tags import HealthTagFinder
from drivers.rtos.points import BoardPoints
from firmware_bridge.agent_client import NoAgentError
from firmware_bridge.interface import Heap
from firmware_bridge.simulation.board import SimulatedBoard
from firmware_bridge.simulation.firmware import BOILER
from gateway.core import quality as q
from tests.aio.memory import LoopClock
from tests.firmware_bridge.board_rig import run_with_board

HEAP = Heap(name="main", size_bytes=65_536, free_bytes=900, lowest_free_bytes=None, largest_free_bytes=500)
VXWORKS = replace(BOILER, system="VxWorks 7", interrupts=(), heaps=(HEAP,))


def test_unsupported_figure_is_config_fault_with_remedy():
    async def work(board, agent):
        clock = LoopClock()
        firmware = Firmware("boiler", board, agent, clock)
        reader = FigureReader(board, agent, firmware, BoardPoints(agent, clock), lambda: "no update")

        async def read(*addresses):
            return await reader.read([parse_address(address) for address in addresses])

        temperature, free, lowest, count, load = await read(
            "point:temperature",
            "heap:main.free",
            "heap:main.lowest_free",
            "interrupt:4.count",
            "task:radio.load",
        )
        assert temperature.quality == q.GOOD
        assert 0 <= clock.wall_ns() - temperature.source_time_ns < 1_000_000_000
        assert (free.value, free.quality) == (900, q.GOOD)
        assert lowest.quality == count.quality == q.BAD | q.CONFIG_FAULT
        assert lowest.reason == (
            "boiler: VxWorks 7 cannot report heap:main.lowest_free here; it offers free, largest_free, size. "
            "Remove the tag"
        )
        assert count.reason == (
            "boiler: VxWorks 7 cannot report its interrupts here; it offers heap:, point:. "
            'Remove the tag "interrupt:4.count", or declare it in the firmware'
        )
        assert load.quality == q.BAD | q.INVALID, "it is a difference, and comes with the next scan"
        await asyncio.sleep(5)
        (load,) = await read("task:radio.load")
        assert load.quality == q.GOOD

    run_with_board(work, SimulatedBoard(VXWORKS, random_bytes=bytes), key=None)


class WithoutAgent:
    async def about(self):
        raise NoAgentError("the firmware has none")


def test_health_tags_are_limited_to_supported_figures():
    """Check with the agent, and without it, when Zephyr's own groups report tasks and pools."""

    async def names(board, agent):
        finder = HealthTagFinder("boiler", board, agent, Firmware("boiler", board, agent, LoopClock()))
        discovered = {}
        finder.take_tags = lambda _device, tags: discovered.update(tags)
        finder.request_discovery()
        task = asyncio.create_task(finder.run())
        await asyncio.sleep(5)
        task.cancel()
        await asyncio.wait([task])
        return {*discovered}

    async def work(board, agent):
        of_all = {"task.control.stack_free", "task.control.load", "pool.messages.lowest_free"}
        alone, with_agent = await names(board, WithoutAgent()), await names(board, agent)
        assert alone >= of_all
        assert "restarts" not in alone
        assert with_agent >= {*of_all, "restarts", "reset_reason", "heap.main.free", "job.control.missed"}
        assert "heap.main.lowest_free" not in with_agent

    run_with_board(work, SimulatedBoard(VXWORKS, random_bytes=bytes), key=None)


def test_timer_figures_are_in_milliseconds():
    async def work(board, agent):
        clock = LoopClock()
        firmware = Firmware("boiler", board, agent, clock)
        reader = FigureReader(board, agent, firmware, BoardPoints(agent, clock), lambda: "no update")
        period, left = await reader.read(
            [parse_address(f"timer:control.{name}") for name in ("period", "left")]
        )
        assert 0 <= left.value <= period.value == 10

    run_with_board(work, key=None)


def test_an_undeclared_name_is_no_such_address():
    async def work(board, agent):
        clock = LoopClock()
        firmware = Firmware("boiler", board, agent, clock)
        reader = FigureReader(board, agent, firmware, BoardPoints(agent, clock), lambda: "no update")
        addresses = ("interrupt:other.count", "timer:other.period", "task:other.priority")
        figures = await reader.read([parse_address(text) for text in addresses])
        assert [figure.quality for figure in figures] == [q.BAD | q.NO_SUCH_ADDRESS] * 3

    run_with_board(work, key=None)
