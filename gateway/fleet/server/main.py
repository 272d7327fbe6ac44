"""What makes the fleet server a program: logs, signals, and room for its connections."""

from __future__ import annotations

import asyncio
import gc
import resource
import signal
from pathlib import Path
from typing import Final

from gateway.aio.clock import SystemClock
from gateway.aio.loop import run
from gateway.fleet.locations import Locations
from gateway.pipeline.status.logs import set_up_logs

DESCRIPTORS: Final = 16_384  # for each connection one, and one for the file that it gets


def serve_fleet(state: Path) -> None:
    """Until SIGTERM or SIGINT. Raises `FleetError`."""
    from gateway.fleet.server.process import ServerProcess

    set_up_logs(level="INFO")
    allowed, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if allowed < DESCRIPTORS:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(DESCRIPTORS, most), most))
    gc.freeze()

    async def serve() -> None:
        process = ServerProcess(Locations.of(state), clock=SystemClock())
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, process.stop)
        await process.run()

    run(serve())
