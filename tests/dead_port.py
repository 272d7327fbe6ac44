"""Reserved ports without a listener, for tests that need a refused connection."""

from __future__ import annotations

import atexit
import socket


def dead_port(*hosts: str) -> int:
    """Return a port that stays bound on 127.0.0.1 and `hosts` until exit, so no other program can listen on
    it.
    """
    reserved = socket.socket()
    atexit.register(reserved.close)
    reserved.bind(("127.0.0.1", 0))
    port = int(reserved.getsockname()[1])
    for host in hosts:
        more = socket.socket()
        atexit.register(more.close)
        more.bind((host, port))
    return port
