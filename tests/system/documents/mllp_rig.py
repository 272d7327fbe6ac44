"""HL7 senders and a laboratory around a real gateway."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from gateway.features.demo.ports import free_port
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import Background


def message(number: int, *, size: int = 0, kind: str = "ORM^O01") -> bytes:
    head = f"MSH|^~\\&|HIS|WARD|LAB|CLINIC|20260101||{kind}|C{number}|P|2.5\rPID|||886420133||DOE^JANE\r"
    return (head + f"NTE|{'x' * size}\r").encode()


def site(port: int, lab: int, **keys: Any) -> dict[str, Any]:
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "documents": {
            "sources": {"his": {"driver": "hl7", "listen": f"127.0.0.1:{port}", "message_max": "2MB"}},
            "destinations": {"lab": {"driver": "hl7", "host": f"127.0.0.1:{lab}", "timeout": "20s", **keys}},
        },
    }


class Laboratory:
    """The server of the `hl7` package. It acknowledges messages and records only their IDs."""

    def __init__(self, background: Background) -> None:
        require("hl7")
        self.background = background
        self.messages: list[str] = []
        self.server: Any = None
        self.port = free_port()

    def start(self) -> None:
        async def start() -> None:
            from hl7.mllp import start_hl7_server

            self.server = await start_hl7_server(
                self.serve, host="127.0.0.1", port=self.port, encoding="latin-1", limit=10_000_000
            )

        self.background.call(start())

    async def serve(self, reader: Any, writer: Any) -> None:
        while True:
            try:
                parsed = await reader.readmessage()
            except (asyncio.IncompleteReadError, ConnectionError):
                writer.close()
                return
            self.messages.append(str(parsed.segment("MSH")[10]))
            writer.writemessage(parsed.create_ack())

    def stop(self) -> None:
        self.background.do(self.server.close)


class Sender:
    """A sender that uses the client of the `hl7` package."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.client: Any = None

    def try_once(self, data: bytes, *, within_s: float = 10.0) -> bytes:
        """Send a message and return the response, or empty bytes if there is none."""
        from hl7.client import MLLPClient, MLLPException

        try:
            if self.client is None:
                self.client = MLLPClient("127.0.0.1", self.port)
            self.client.socket.settimeout(scaled_timeout(within_s))
            response = self.client.send_message(data)
        except (OSError, MLLPException):
            response = b""
        if not response:
            self.close()
        return response

    def close(self) -> None:
        if self.client is not None:
            self.client.close()
            self.client = None


@contextmanager
def sending(port: int) -> Iterator[Sender]:
    sender = Sender(port)
    yield sender
    sender.close()


def exchange(port: int, data: bytes, *, answers: int = 1) -> bytes:
    """Send raw bytes and read until the gateway closes the connection or has sent `answers` responses."""
    with socket.create_connection(("127.0.0.1", port), timeout=scaled_timeout(10)) as sock:
        try:
            sock.sendall(data)
            received = b""
            while received.count(b"\x1c\r") < answers and (more := sock.recv(65_536)):
                received += more
        except ConnectionError:
            return b""
        return received
