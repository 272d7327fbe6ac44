"""The fleet server's process setup: logging, signals and the file descriptor limit."""

from __future__ import annotations

import gc
from pathlib import Path
from typing import NoReturn

from gateway.aio.clock import SystemClock
from gateway.aio.host.open_files import raise_open_files_limit
from gateway.aio.host.process import on_stop_signal, run_process
from gateway.fleet.locations import Locations


def serve_fleet(state: Path) -> NoReturn:
    """Serve until SIGTERM or SIGINT, then exit. Raises `FleetError`."""
    from gateway.fleet.server.process import ServerProcess

    raise_open_files_limit()  # a connection has its socket and the file that it downloads
    gc.freeze()

    async def serve() -> None:
        process = ServerProcess(Locations.from_state_dir(state), clock=SystemClock())
        on_stop_signal(process.stop)
        await process.run()

    run_process(serve)
