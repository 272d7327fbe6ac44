"""CPU time per received value: the gateway's client compared with asyncua's handler, against the same server.

Run `python -m tests.drivers.opcua.client_costs` to measure both, each in its own process.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from gateway.core.batch import Batch
from tests.drivers.opcua.costs import running
from tests.drivers.opcua.reading_client import reading
from tests.kit.recording_sink import FakeReceipt

POINTS = 1000  # each changes every 100 ms
WINDOW_S = 4.0
SETTLE_S = 1.0
REQUEST = 500  # monitored items per request


class Counting:
    """A sink that only counts values."""

    def __init__(self) -> None:
        self.count = 0
        self._receipt = FakeReceipt()
        self._receipt.commit()

    def put(self, batch: Batch) -> FakeReceipt:
        self.count += len(batch.values)
        return self._receipt

    def is_blocked(self) -> bool:
        return False


async def ours(url: str, window_s: float) -> float:
    tags = ", ".join(f't{n}: {{at: "ns=1;s=plant/t{n}"}}' for n in range(POINTS))
    with tempfile.TemporaryDirectory() as folder:
        sink = Counting()
        async with reading(Path(folder), url, tags, sink=sink):
            return await _measure_cpu_per_value(sink, window_s)


async def theirs(url: str, window_s: float) -> float:
    from asyncua import Client, ua

    class Handler(Counting):
        def datachange_notification(self, _node: Any, _value: Any, _data: Any) -> None:
            self.count += 1

    handler = Handler()
    async with Client(url) as client:
        subscription: Any = await client.create_subscription(100, handler)
        nodes = [client.get_node(ua.NodeId(f"plant/t{n}", 1)) for n in range(POINTS)]
        for first in range(0, POINTS, REQUEST):
            await subscription.subscribe_data_change_many(nodes[first : first + REQUEST])
        return await _measure_cpu_per_value(handler, window_s)


async def _measure_cpu_per_value(sink: Counting, window_s: float) -> float:
    """Return this process's CPU time per value, in µs."""
    while sink.count < 5 * POINTS:  # noqa: ASYNC110 - there is nothing to wait on
        await asyncio.sleep(0.05)
    await asyncio.sleep(SETTLE_S)
    before, started_s = sink.count, time.process_time()
    await asyncio.sleep(window_s)
    while sink.count < before + 10 * POINTS:  # noqa: ASYNC110 - as above; on a busy machine
        await asyncio.sleep(0.05)
    return (time.process_time() - started_s) / (sink.count - before) * 1e6


def measure_clients(window_s: float = WINDOW_S) -> tuple[float, float]:
    """Return the CPU time per value in µs for the gateway's client and for asyncua's."""
    with tempfile.TemporaryDirectory() as folder, running("ours", POINTS, folder) as (_, port):

        def measure_client(kind: str) -> float:
            command = [sys.executable, "-m", "tests.drivers.opcua.client_costs", kind]
            command += [f"opc.tcp://127.0.0.1:{port}/", str(window_s)]
            return float(subprocess.run(command, check=True, capture_output=True, text=True).stdout)

        return measure_client("ours"), measure_client("theirs")


if __name__ == "__main__":
    if len(sys.argv) > 1:
        _, kind, url, window = sys.argv
        print(asyncio.run((ours if kind == "ours" else theirs)(url, float(window))))
    else:
        print("ours {:.1f} µs, asyncua {:.1f} µs".format(*measure_clients()))
