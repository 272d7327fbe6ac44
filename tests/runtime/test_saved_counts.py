"""A running gateway saves a counted event without waiting for the minute."""

import asyncio
from pathlib import Path

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.flow.calculated.counters import CounterFile
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.support.dead_port import dead_port

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
links: {a: {driver: iec104, host: "127.0.0.1:%d"}}
devices:
  relay:
    link: a
    common_address: 1
    tags:
      trip: {at: 1, type: single}
      trips: {expr: prev + (1 if trip and not prev(trip) else 0), start: 0}
"""


def test_a_counted_trip_is_saved_within_seconds(tmp_path: Path) -> None:
    async def main() -> None:
        config, clock = tmp_path / "gateway.yaml", SystemClock()
        config.write_text(SITE % dead_port())
        gateway = Gateway(config, state=tmp_path / "state", clock=clock)
        task = asyncio.create_task(gateway.run(load(config, kinds())))
        await until(lambda: hasattr(gateway, "status") and len(gateway.status.status().links) == 1)
        await asyncio.sleep(2)
        layout, column = gateway.hub.image.place("relay", "trip")
        batch = Batch(
            layout=layout, values=(False, True), columns=(column, column), kind=BatchKind.EVENT,
            cause=BatchCause.EVENT, received_ns=clock.wall_ns(), monotonic_ns=clock.monotonic_ns(),
        )  # fmt: skip
        gateway.hub.put(batch)
        file = CounterFile(RealFileSystem(), tmp_path / "state")
        await until(lambda: any(count.value == 1 for count in file.read() if "trips" in count.tag))
        gateway._stop.set()
        assert await task == 0

    asyncio.run(main())
