"""Reserved ports without a listener, for tests that need a refused connection."""

from __future__ import annotations

import atexit
import errno
import socket
from contextlib import ExitStack

ATTEMPTS = 100


def dead_port(*hosts: str) -> int:
    """Return a port that stays bound on 127.0.0.1 and `hosts` until exit, so nothing can listen on it."""
    for _ in range(ATTEMPTS):
        with ExitStack() as sockets:
            first = sockets.enter_context(socket.socket())
            first.bind(("127.0.0.1", 0))
            port = int(first.getsockname()[1])
            try:
                for host in hosts:
                    sockets.enter_context(socket.socket()).bind((host, port))
            except OSError as error:  # the kernel only guarantees that the port is free on 127.0.0.1
                if error.errno != errno.EADDRINUSE:
                    raise
            else:
                atexit.register(sockets.pop_all().close)
                return port
    raise OSError(errno.EADDRINUSE, f"no port is free on all of 127.0.0.1, {', '.join(hosts)}")
