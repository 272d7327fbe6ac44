"""The console process that `gateway run --console` starts, with the arguments STATE PARENT_PID [PROGRAM].

It prints its address, and ends when the gateway's process does.
"""

from __future__ import annotations

import asyncio
import logging
import os
import signal
import sys
from pathlib import Path
from typing import Final

from gateway.aio.host.process import run_process
from gateway.cli.consoles.console_address import invitation
from gateway.console.server import ConsoleServer
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import CONSOLE_FILES, console_socket
from gateway.terminal.text import echo

_log = logging.getLogger("gateway.console")

PARENT_CHECK_S: Final = 1.0


async def serve(state: Path, parent_pid: int, program: str = "") -> int:
    """Serve the console of the gateway in `state`, and return the exit code."""

    def print_address(url: str) -> None:
        try:
            # the address that `gateway init` has just printed must keep working
            lines = invitation(state, url, keeps_earlier=True, program=program)
        except GatewayError as error:
            _log.error("cannot create a setup code", extra={"reason": str(error)})
        else:
            echo("\n".join(["", *lines, ""]), err=True)  # not a log record, which the code must not enter

    watcher = asyncio.create_task(_stop_without_parent(parent_pid))
    server = ConsoleServer(console_socket(state), files=state / CONSOLE_FILES, on_listening=print_address)
    try:
        return await server.run()
    except GatewayError as error:
        _log.error("the console cannot start", extra={"reason": str(error)})
        return 1
    finally:
        watcher.cancel()


async def _stop_without_parent(parent_pid: int) -> None:
    while True:
        await asyncio.sleep(PARENT_CHECK_S)
        if os.getppid() != parent_pid:
            os.kill(os.getpid(), signal.SIGTERM)
            return


if __name__ == "__main__":
    logging.getLogger("uvicorn").setLevel("WARNING")
    run_process(lambda: serve(Path(sys.argv[1]), int(sys.argv[2]), *sys.argv[3:]))
