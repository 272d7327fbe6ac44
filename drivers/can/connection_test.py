"""The console's test of a CAN link: open the bus and listen. It sends no frame."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from drivers.can.bus.keys import SOCKETCAN
from drivers.can.bus.opening import open_bus
from drivers.can.models import CanLink
from drivers.can.wire.frame import Frame
from gateway.config.keys.lines import canonical_port
from gateway.config.site import Site
from gateway.core.contracts.connection_test import Claim, ConnectionTest, Tester
from gateway.core.formatting import format_count

LISTEN_S: Final = 2.0
_SHARED: Final = frozenset({SOCKETCAN, "udp_multicast", "virtual"})  # any number of programs can open these


async def _test(test: ConnectionTest) -> None:
    link: CanLink = test.model
    steps, frames = test.steps, 0

    def count(received: Sequence[Frame]) -> None:
        nonlocal frames
        frames += len(received)

    steps.begin("Open")
    async with open_bus(link, None) as bus:
        steps.passed(f"opened {link.peer()}")
        steps.begin("Traffic")
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(LISTEN_S):
                await bus.receive(count)
        warning = bus.report().warning
    if warning:
        steps.failed(warning)
    elif frames:
        steps.passed(f"received {format_count(frames, 'frame')} in {LISTEN_S:g} s")
    else:
        steps.skipped(
            f"no frame arrived in {LISTEN_S:g} s, and the test sends none: check the bit rate and the "
            "wiring, unless the devices send only on request"
        )
    if frames and test.devices:
        steps.begin("Devices")
        steps.skipped("the test does not attribute frames to devices: use Find tags to see their signals")


def _claims(link: CanLink, _site: Site) -> list[Claim]:
    if link.interface in _SHARED:
        return []
    port = link.channel.partition("@")[0]  # slcan: /dev/ttyACM0@115200
    return [Claim(canonical_port(port) if port.startswith("/") else str(link.wire()), is_local=True)]


TESTER: Final = Tester(run=_test, claims=_claims)
