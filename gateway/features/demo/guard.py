"""Runs a command and stops it when the parent exits: `python -m gateway.features.demo.guard COMMAND…`.

The parent holds this process's standard input open. When it is closed, by the parent or by the kernel after a
kill -9, the command is sent SIGTERM and then SIGKILL. This leaves no orphan, however the command handles its
own input. The exit code is the command's, or 128 + n if signal n ended it.
"""

from __future__ import annotations

import os
import select
import signal
import subprocess
import sys
import time
from typing import Final

GRACE_S: Final = 15.0  # between SIGTERM and SIGKILL; a gateway may drain for 5 s, and the machine may be slow
_POLL_S: Final = 0.1


def main(command: list[str]) -> int:
    """Run `command` until it exits or standard input is closed."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # Only the parent stops this process, by closing stdin. Use a handler because the command would
        # inherit SIG_IGN.
        signal.signal(number, lambda *_: None)
    try:
        child = subprocess.Popen(command, stdin=subprocess.DEVNULL)  # noqa: S603 - the demo's own command
    except OSError as error:
        sys.stderr.write(f"{command[0]}: {error.strerror}\n")
        return 127
    while child.poll() is None:
        if select.select([0], [], [], _POLL_S)[0] and not os.read(0, 64):
            _terminate(child)
            break
    code = child.wait()
    return code if code >= 0 else 128 - code


def _terminate(child: subprocess.Popen[bytes]) -> None:
    child.terminate()
    deadline = time.monotonic() + GRACE_S
    while child.poll() is None and time.monotonic() < deadline:
        time.sleep(_POLL_S / 5)
    if child.poll() is None:
        child.kill()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
