"""What a board's system cannot do: the tag says what there is instead and what to do, and the others work."""

import asyncio

from msgspec.structs import replace

from drivers.rtos.address import read_address
from drivers.rtos.figures import FigureReader
from drivers.rtos.firmware import Firmware
from drivers.rtos.health_tags import HealthTagFinder
from drivers.rtos.points import BoardPoints
from firmware_bridge.agent_client import NoAgent
from firmware_bridge.interface import Heap
from firmware_bridge.simulation.board import SimulatedBoard
from firmware_bridge.simulation.firmware import BOILER
from gateway.core import quality as q
from tests.aio.memory import LoopClock
from tests.firmware_bridge.board_rig import asked

HEAP = Heap(name="main", size_bytes=65_536, free_bytes=900, lowest_free_bytes=None, largest_free_bytes=500)
VXWORKS = replace(BOILER, system="VxWorks 7", interrupts=(), heaps=(HEAP,))


def test_it_is_a_fault_of_the_configuration_that_says_what_to_do():
    async def work(board, agent):
        clock = LoopClock()
        firmware = Firmware("boiler", board, agent, clock)
        reader = FigureReader(board, agent, firmware, BoardPoints(agent, clock), lambda: "no update")

        async def read(*addresses):
            return await reader.read([read_address(one) for one in addresses])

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
            "boiler: VxWorks 7 cannot tell heap:main.lowest_free here; it offers free, largest_free, size. "
            "Remove the tag"
        )
        assert count.reason == (
            "boiler: VxWorks 7 cannot show its interrupts here; it offers heap:, point:. "
            'Remove the tag "interrupt:4.count", or declare it in the firmware'
        )
        assert load.quality == q.BAD | q.INVALID, "it is a difference, and comes with the next scan"
        await asyncio.sleep(5)
        (load,) = await read("task:radio.load")
        assert load.quality == q.GOOD

    asked(work, SimulatedBoard(VXWORKS, random_bytes=bytes), key=None)


class WithoutAgent:
    async def about(self):
        raise NoAgent("the firmware has none")


def test_health_has_only_tags_that_the_system_can_fill():
    """With the agent and without it, where Zephyr's own groups tell of tasks and pools."""

    async def names(board, agent):
        finder = HealthTagFinder("boiler", board, agent, Firmware("boiler", board, agent, LoopClock()))
        found = {}
        finder.take_tags = lambda _device, tags: found.update(tags)
        finder.ask()
        task = asyncio.create_task(finder.run())
        await asyncio.sleep(5)
        task.cancel()
        await asyncio.wait([task])
        return {*found}

    async def work(board, agent):
        of_all = {"task.control.stack_free", "task.control.load", "pool.messages.lowest_free"}
        alone, with_agent = await names(board, WithoutAgent()), await names(board, agent)
        assert alone >= of_all
        assert "restarts" not in alone
        assert with_agent >= {*of_all, "restarts", "reset_reason", "heap.main.free", "job.control.missed"}
        assert "heap.main.lowest_free" not in with_agent

    asked(work, SimulatedBoard(VXWORKS, random_bytes=bytes), key=None)
