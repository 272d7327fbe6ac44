"""Runs a story on a simulated machine, and lets the oracle check the trace."""

from __future__ import annotations

import asyncio
import traceback
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.simulation.gateway.catalogue import ALWAYS, PARTS
from tests.simulation.gateway.oracle import laws
from tests.simulation.gateway.oracle.timeline import Violation
from tests.simulation.gateway.pair import life
from tests.simulation.gateway.story import Story
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World
from tests.support import virtual_time

SAMPLE_S = 17
SETTLING_S = (6, 6, 8, 10, 15, 20, 25, 30, 60)  # the manual promises recovery within 3 min


def run(story: Story) -> tuple[Trace, list[Violation]]:
    """Return the trace of a story and its violations. An exception that ends the story is one too."""
    trace = Trace(story.site)
    try:
        with TemporaryDirectory() as folder:
            live = life.live if "pair" in story.site else _live
            virtual_time.run(live(story, trace, Path(folder)), limit_ns=86_400 * 10**9)
        return trace, laws.check(trace)
    except Exception as error:  # noqa: BLE001 - reported and shrunk like any other violation
        cause = error
        while isinstance(cause, ExceptionGroup):
            cause = cause.exceptions[0]
        where = "".join(f" in {frame.name}" for frame in traceback.extract_tb(cause.__traceback__)[-1:])
        detail = "".join(traceback.format_exception(cause, limit=-6))
        return trace, [Violation(f"{type(cause).__name__}{where}", detail)]


async def _live(story: Story, trace: Trace, folder: Path) -> None:
    async with World(story.seed, trace, folder) as world:
        await start_parts(world)
        await world.start()
        for step in story.steps:
            await perform(world, step)
        await _settle(world)
        await world.stop()


async def start_parts(world: World) -> None:
    """Create and start the parts of the site, but not the gateway."""
    for name, part in PARTS.items():
        if name in world.trace.site or name in ALWAYS:
            world.parts[name] = part(world, world.trace.site.get(name, {}))
            await world.parts[name].start()


async def perform(world: World, step: str) -> None:
    """Perform one step of a story."""
    world.trace.steps.append((world.now_s(), step))
    name, verb, *arguments = step.split()
    if name == "wait":
        await _wait(world, float(verb))
    else:
        await getattr(world.parts[name], f"do_{verb}")(*arguments)


async def _wait(world: World, seconds: float) -> None:
    while seconds > 0:
        await asyncio.sleep(min(seconds, SAMPLE_S))
        await world.observe()
        seconds -= SAMPLE_S


async def _settle(world: World) -> None:
    for part in world.parts.values():
        await part.heal()
    world.trace.healed_s = world.now_s()
    for seconds in SETTLING_S:
        await _wait(world, seconds)
        if laws.is_settled(world.trace) and all(part.is_settled() for part in world.parts.values()):
            break
    for part in reversed(world.parts.values()):
        await part.finish()
