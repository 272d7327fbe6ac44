"""The gateway is killed while it reads a node-opcua server, and recovers the missed values
from its history.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from gateway.core.batch import BatchCause
from tests.drivers.opcua.broken_cable import proxy_to
from tests.drivers.opcua.node_server import node_server
from tests.support.peers import LOOPBACK, require
from tests.system.process import Gateway, dump_journal
from tests.system.waiting import until

pytestmark = [pytest.mark.interop, pytest.mark.kills]
MISSED = 3000  # values: the server keeps 5000


def site(port: int) -> dict[str, Any]:
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": f"{LOOPBACK}:0"},
        "journal": {"commit": "5ms", "history": {}},
        "scan": {"fast": "100ms"},
        "links": {"press": {"driver": "opcua", "url": f"opc.tcp://{LOOPBACK}:{port}", "security": "none"}},
        "devices": {
            "press": {
                "link": "press",
                "defaults": {"scan": "fast"},
                "tags": {"ramp": {"at": "/Press/Ramp", "sampling": "0s"}, "level": {"at": "/Press/Level"}},
            }
        },
    }


def test_restart_resumes_where_the_journal_ends(tmp_path: Path, make_gateway: Callable[..., Gateway]) -> None:
    require("asyncua")

    def steps(port: int) -> Path:
        gateway = make_gateway(site(port))

        def ramp() -> float:
            point = gateway.points()["press/ramp"]
            return float(point["value"]) if point["quality"] == "good" else 0.0

        last = 0.0
        for is_last in (False, False, True):
            gateway.start()
            until(lambda: ramp() > last + 40, "it reads on")  # noqa: B023 - called at once
            last = ramp()
            if is_last:
                await_backfill(gateway, last)
            gateway.kill()
        return gateway.state

    async def main() -> Path:
        async with node_server(tmp_path) as port:
            return await asyncio.to_thread(steps, port)

    rows = ramp_in(asyncio.run(main()))
    values = [value for value, _ in rows]
    assert values == [values[0] + step for step in range(len(values))]
    assert sum(cause is BatchCause.HISTORY for _, cause in rows) > 10


def await_backfill(gateway: Gateway, newest: float) -> None:
    """Wait until the journal has every value of the ramp up to `newest`."""

    def is_complete() -> bool:
        values = {value for value, _ in ramp_in(gateway.state)}
        return bool(values) and max(values) >= newest and len(values) > max(values) - min(values)

    until(is_complete, "a ramp without gaps")


def ramp_in(state: Path) -> list[tuple[float, BatchCause]]:
    """Return the journalled ramp values in order of arrival."""
    return [
        (float(value), record.batch.cause)
        for record in dump_journal(state)
        for point, value, quality, _ in record.batch.rows()
        if point.tag == "ramp" and not quality
    ]


@pytest.mark.never_repeated
@pytest.mark.long  # repeats test_interrupted_backfill_resumes_after_restart with real processes
def test_history_backfill_completes_despite_a_kill(
    tmp_path: Path, make_gateway: Callable[..., Gateway]
) -> None:
    """On a slow network, live values overtake a long history read."""
    require("asyncua")

    def ramp(gateway: Gateway) -> float:
        point = gateway.points()["press/ramp"]
        return float(point["value"]) if point["quality"] == "good" else 0.0

    async def main() -> Path:
        async with AsyncExitStack() as stack:
            server = await stack.enter_async_context(AsyncExitStack())
            cable = await stack.enter_async_context(
                proxy_to(await server.enter_async_context(node_server(tmp_path)))
            )
            gateway = make_gateway(site(int(cable.url.rpartition(":")[2])))
            await asyncio.to_thread(gateway.start)
            await asyncio.to_thread(until, lambda: ramp(gateway) > 20, "it reads")
            await server.aclose()
            count = record_more(tmp_path / "node-ramp.jsonl", MISSED)
            cable.delay_s = 1.0
            cable.port = await server.enter_async_context(node_server(tmp_path))
            await asyncio.to_thread(until, lambda: ramp(gateway) > count, "live values go first")
            await asyncio.to_thread(gateway.kill)
            read = {value for value, _ in ramp_in(gateway.state)}
            assert len(read) < MISSED, "it was killed before it had read everything"
            cable.delay_s = 0.0
            await asyncio.to_thread(gateway.start)
            last = await asyncio.to_thread(ramp, gateway)
            await asyncio.to_thread(until, lambda: ramp(gateway) > last + 100, "it reads on")
            await asyncio.to_thread(await_backfill, gateway, await asyncio.to_thread(ramp, gateway))
            await asyncio.to_thread(gateway.kill)
            return gateway.state

    rows = ramp_in(asyncio.run(main()))
    values = sorted(value for value, _ in rows)
    assert values == [values[0] + step for step in range(len(values))]
    assert sum(cause is BatchCause.HISTORY for _, cause in rows) >= MISSED


def record_more(file: Path, count: int) -> float:
    """Append one value per millisecond, as if the server had run offline, and return the last value."""
    time_ms, value = json.loads(file.read_text().splitlines()[-1])
    time.sleep(max(0.0, (time_ms + count) / 1000 - time.time()))
    with file.open("a") as more:
        more.writelines(f"[{time_ms + step}, {value + step}]\n" for step in range(1, count + 1))
    return float(value + count)
