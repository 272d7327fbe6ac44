"""A device with `match` discovers its tags on the server and remembers them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.drivers.opcua.asyncua_server import Machine, machine
from tests.support.peers import LOOPBACK
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = pytest.mark.interop


def site(url: str) -> dict[str, Any]:
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:0"},
        "links": {"press": {"driver": "opcua", "url": url, "security": "none"}},
        "devices": {"press": {"link": "press", "match": ["/Press/S*", "/New"]}},
    }


def test_discovered_tags_are_remembered_across_restarts(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    async def change(press: Machine) -> None:
        from asyncua import ua

        names = ua.QualifiedName("New", press.space)
        await press.server.nodes.objects.add_variable_with_id(
            ua.NodeId("New", press.space), names, ua.Variant.int64(7)
        )
        await press.node("Setpoint").delete()

    async def main() -> None:
        async with machine() as press:
            gateway = make_gateway(site(press.url))

            def qualities() -> dict[str, str]:
                return {name: point["quality"] for name, point in gateway.points().items()}

            def steps(expected: dict[str, str]) -> None:
                gateway.start()
                until(lambda: qualities() == expected, f"the tags are {expected}")

            await asyncio.to_thread(steps, {"press/Press.Setpoint": "good"})
            await asyncio.to_thread(gateway.stop)
            await change(press)
            after_change = {"press/New": "good", "press/Press.Setpoint": "bad/no-such-address"}
            await asyncio.to_thread(steps, after_change)
            await asyncio.to_thread(gateway.stop)
        await asyncio.to_thread(steps, dict.fromkeys(after_change, "bad/comm-lost"))
        await asyncio.to_thread(gateway.stop)

    asyncio.run(main())
