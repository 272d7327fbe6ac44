"""The fleet server's process setup: logging, signals and the file descriptor limit."""

from __future__ import annotations

import gc
import resource
from pathlib import Path
from typing import Final, NoReturn

from gateway.aio.clock import SystemClock
from gateway.aio.host.process import on_stop_signal, run_process
from gateway.fleet.locations import Locations

DESCRIPTORS: Final = 16_384  # two per connection: its socket and the file that it downloads


def serve_fleet(state: Path) -> NoReturn:
    """Serve until SIGTERM or SIGINT, then exit. Raises `FleetError`."""
    from gateway.fleet.server.process import ServerProcess

    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft_limit < DESCRIPTORS:
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(DESCRIPTORS, hard_limit), hard_limit))
    gc.freeze()

    async def serve() -> None:
        process = ServerProcess(Locations.from_state_dir(state), clock=SystemClock())
        on_stop_signal(process.stop)
        await process.run()

    run_process(serve)
