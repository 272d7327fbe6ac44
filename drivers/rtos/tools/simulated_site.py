"""The boards of a simulated site."""

from __future__ import annotations

import asyncio
import contextlib

from drivers.rtos.assemble import compile_link
from drivers.rtos.config import RtosLink
from drivers.rtos.simulated_board import build_board
from drivers.rtos.tools.simulate import BoardPeer
from gateway.config.site import LinkSpec
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.simulate.stations import address_of


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate the boards of a site's UDP links (a `SiteSimulator`).

    The values of `point:` tags are reported to the witness.
    """
    loop = asyncio.get_running_loop()
    with contextlib.ExitStack() as stack:
        for link, _ in plant.links(RtosLink):
            address, peer = address_of(link), _peer(plant, link)
            transport, _ = await loop.create_datagram_endpoint(
                lambda peer=peer: peer,  # type: ignore[misc]  # binds the loop variable
                (address.host, address.port),
            )
            stack.callback(transport.close)
        await loop.create_future()


def _peer(plant: SimulatedSite, link: LinkSpec) -> BoardPeer:
    parts = compile_link(link, plant.site.devices_of(link.name), plant.site.scans)
    board, started_ns = build_board(parts, shows=plant.witness.shows), plant.clock.monotonic_ns()
    return BoardPeer(board, lambda: (plant.clock.monotonic_ns() - started_ns) // 1000)
