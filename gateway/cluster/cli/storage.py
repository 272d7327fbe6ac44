"""`gateway storage`: a separate process that serves the site's store to programs over gRPC."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.config.plugins.installing import missing_library_message
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import find_console_socket, storage_files
from gateway.terminal.control_options import state_option

_BLOCK_BYTES = 8 << 20  # several chunks of an object


@click.command(short_help="Serve the site's store to programs.")
@state_option(default="./state, then the installed service")
def storage(state: Path | None) -> None:
    """Serve the site's store to programs over gRPC.

    It uses the gateway that runs on this machine. `storage: {listen: …}` in that gateway's configuration sets
    the address.
    """
    if advice := missing_library_message("grpc"):
        raise GatewayError(advice)
    from gateway.aio.clock import SystemClock
    from gateway.aio.host.memory import keep_blocks
    from gateway.aio.host.process import run_process
    from gateway.cluster.storage.process import StorageProcess

    keep_blocks(_BLOCK_BYTES)
    socket = find_console_socket(state)
    run_process(lambda: StorageProcess(socket, files=storage_files(socket), clock=SystemClock()).run())
