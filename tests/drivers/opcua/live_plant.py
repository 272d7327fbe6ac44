"""A configured server on a real port, with continuously updated points, for third-party clients."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from drivers.opcua.server import OpcUaServer
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.core.point import Layout, Priority
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.status.history import HistoryService
from tests.config.kinds import kinds
from tests.disk.faulty import FaultyFileSystem
from tests.drivers.opcua.scripted_client import certificate_of, der
from tests.drivers.opcua.served import Commands
from tests.pipeline.journal.support import Bench

PERIOD_S = 0.02
PLANT = """\
version: 1
gateway: {name: g1, site: plant}
scan: {fast: 20ms}
journal: {history: {match: ["plant/Ramp"]}}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  mes:
    driver: opcua
    role: server
    listen: "127.0.0.1:0"
    security: [none, sign_encrypt]
    anonymous: operator
    certificates: pki
devices:
  plant:
    link: plc
    unit: 1
    defaults: {scan: fast}
    tags:
      Ramp: {at: "hr:0", type: float32, range: [0, 1000]}
      Plain: {at: "hr:2", type: float32}
      Name: {at: "hr:10", type: string, length: 8}
      Setpoint: {at: "hr:20", type: float32, write: {}}
expose:
  - link: mes
    points: {"*/*": {}, "*/Setpoint": {write: true}}
    methods: {plant/Multiply: {arguments: {a: float64, b: int32}, returns: {product: a * b}}}
"""


def _journal(layout: Layout, clock: SystemClock) -> Bench:
    """Return a real journal on an in-memory file system."""
    lanes = (Priority.NORMAL, Priority.ALARM)
    bench = Bench(FaultyFileSystem(), clock=clock, lanes=lanes, layouts=(layout,))  # type: ignore[arg-type]  # any clock
    for lane in bench.journal._each_lane:
        lane.keeps_history = True
    return bench


@asynccontextmanager
async def live_plant(
    folder: Path,
    text: str = PLANT,
    values: Callable[[int], tuple[Any, ...]] = lambda count: (float(count), float(count), "pump", 1.0),
    period_s: float = PERIOD_S,
    *,
    has_journal: bool = False,
    commands: Commands | None = None,
) -> AsyncIterator[OpcUaServer]:
    """Run a server whose only layout is updated every `period_s`. It trusts `client` of `scripted_client`."""
    (folder / "pki" / "trusted").mkdir(parents=True)
    (folder / "pki" / "trusted" / "client.der").write_bytes(der(certificate_of("client")))
    (folder / "gateway.yaml").write_text(text)
    compiled = compile_site(load(folder, kinds()))
    (layout,) = compiled.links["plc"].layouts
    image, clock = Image([layout]), SystemClock()
    bench = _journal(layout, clock) if has_journal else None
    async with asyncio.TaskGroup() as tasks:

        def launch(_name: str, work: Coroutine[Any, Any, None]) -> None:
            tasks.create_task(work)

        async def read() -> None:
            count, due_s = 0, time.monotonic()
            while True:
                count += 1
                batch = Batch(
                    layout=layout,
                    values=values(count),
                    received_ns=clock.wall_ns(),
                    monotonic_ns=clock.monotonic_ns(),
                )
                image.update(batch)
                if bench is not None:
                    batch.epoch, batch.seq = bench.journal.epoch, count
                    bench.journal.append(batch, lane=Priority.NORMAL, stream="history")
                    bench.journal.commit()
                due_s += period_s
                await asyncio.sleep(max(0.0, due_s - time.monotonic()))

        server: Any = compiled.servers["mes"].make_server(
            command_service=commands or Commands(), launch=launch, clock=clock
        )
        server.set_state_dir(folder)
        if bench is not None:
            server.recall_from(HistoryService(bench.journal, clock=clock))
        server.bind(image.snapshot)
        running = [tasks.create_task(server.run()), tasks.create_task(read())]
        while server.listener.bound is None and not running[0].done():  # noqa: ASYNC110
            await asyncio.sleep(0.005)  # there is no event to wait on
        yield server
        for task in running:
            task.cancel()
