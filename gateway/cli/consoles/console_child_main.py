"""The console process that `gateway run --console` starts, with the arguments STATE PARENT_PID [PROGRAM].

It prints its address, and ends when the gateway's process does.
"""

from __future__ import annotations

import logging
import sys
from pathlib import Path

from gateway.aio.host.process import run_process
from gateway.console.handover import HolderLink
from gateway.console.server import ConsoleServer
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import CONSOLE_FILES, console_socket

_log = logging.getLogger("gateway.console")


async def serve(holder: HolderLink, state: Path, program: str = "") -> int:
    """Serve the console of the gateway in `state`, and return the exit code."""

    def print_address(url: str) -> None:
        # a console that the holder has started again prints nothing, and needs neither users nor `click`
        from gateway.cli.consoles.console_address import invitation
        from gateway.terminal.text import echo

        try:
            # the address that `gateway init` has just printed must keep working
            lines = invitation(state, url, keeps_earlier=True, program=program)
        except GatewayError as error:
            _log.error("cannot create a setup code", extra={"reason": str(error)})
        else:
            echo("\n".join(["", *lines, ""]), err=True)  # not a log record, which the code must not enter

    server = ConsoleServer(console_socket(state), files=state / CONSOLE_FILES, on_listening=print_address)
    try:
        return await server.run(holder)
    except GatewayError as error:
        _log.error("the console cannot start", extra={"reason": str(error)})
        return 1


if __name__ == "__main__":
    logging.getLogger("uvicorn").setLevel("WARNING")
    _holder = HolderLink([sys.executable, *sys.orig_argv[1:]], parent_pid=int(sys.argv[2]))
    run_process(lambda: serve(_holder, Path(sys.argv[1]), *sys.argv[3:]))
