"""A loopback server that runs a script on each connection, for tests of the client policy."""

from __future__ import annotations

import contextlib
import socket
import socketserver
import threading
import time
from collections.abc import Callable, Iterator

Script = Callable[[socket.socket], object]


def endless(head: bytes, chunk: bytes, *, pause_s: float = 0, reads_first: bool = True) -> Script:
    """Return a script that sends `head`, then repeats `chunk` until the client closes the connection."""

    def script(peer: socket.socket) -> None:
        if reads_first:
            peer.recv(65_536)
        peer.sendall(head)
        while True:
            peer.sendall(chunk)
            time.sleep(pause_s)

    return script


@contextlib.contextmanager
def serving(script: Script) -> Iterator[int]:
    """Yield the port of a server on 127.0.0.1. A script ends when its connection fails."""
    peers: list[socket.socket] = []

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            peers.append(self.request)
            with contextlib.suppress(OSError):
                script(self.request)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
            for peer in peers:
                with contextlib.suppress(OSError):
                    peer.shutdown(socket.SHUT_RDWR)
