"""HL7 senders and a laboratory around a real gateway."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from gateway.features.demo.ports import free_port
from tests.patience import patience
from tests.peers import require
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
    """The server of the package `hl7`: answers, and stores nothing."""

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
                found = await reader.readmessage()
            except (asyncio.IncompleteReadError, ConnectionError):
                writer.close()
                return
            self.messages.append(str(found.segment("MSH")[10]))
            writer.writemessage(found.create_ack())

    def stop(self) -> None:
        self.background.do(self.server.close)


class Sender:
    """Sends with the client of the package `hl7`, and each message until it is acknowledged."""

    def __init__(self, port: int) -> None:
        self.port = port
        self.client: Any = None

    def try_once(self, data: bytes, *, within_s: float = 10.0) -> bytes:
        """The answer; empty where there was none."""
        from hl7.client import MLLPClient

        try:
            if self.client is None:
                self.client = MLLPClient("127.0.0.1", self.port)
            self.client.socket.settimeout(patience(within_s))
            answer = self.client.send_message(data)
        except OSError:
            answer = b""
        if not answer:
            self.close()
        return answer

    def close(self) -> None:
        if self.client is not None:
            self.client.close()
            self.client = None


@contextmanager
def sending(port: int) -> Iterator[Sender]:
    one = Sender(port)
    yield one
    one.close()


def exchange(port: int, data: bytes, *, answers: int = 1) -> bytes:
    """What comes back for these bytes, until the gateway closes or has answered so often."""
    with socket.create_connection(("127.0.0.1", port), timeout=patience(10)) as plain:
        try:
            plain.sendall(data)
            found = b""
            while found.count(b"\x1c\r") < answers and (more := plain.recv(65_536)):
                found += more
        except ConnectionError:
            return b""
        return found
