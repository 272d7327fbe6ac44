"""What makes the fleet server a program: logs, signals, and room for its connections."""

from __future__ import annotations

import gc
import resource
from pathlib import Path
from typing import Final, NoReturn

from gateway.aio.clock import SystemClock
from gateway.aio.process import on_stop_signal, run_process
from gateway.fleet.locations import Locations

DESCRIPTORS: Final = 16_384  # for each connection one, and one for the file that it gets


def serve_fleet(state: Path) -> NoReturn:
    """Serve until SIGTERM or SIGINT, then exit. Raises `FleetError`."""
    from gateway.fleet.server.process import ServerProcess

    allowed, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if allowed < DESCRIPTORS:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(DESCRIPTORS, most), most))
    gc.freeze()

    async def serve() -> None:
        process = ServerProcess(Locations.of(state), clock=SystemClock())
        on_stop_signal(process.stop)
        await process.run()

    run_process(serve)
