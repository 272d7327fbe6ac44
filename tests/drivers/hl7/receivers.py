"""Scriptable HL7 receivers for tests."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from drivers.hl7.config import Hl7Destination as Model
from drivers.hl7.destination import Hl7Destination
from drivers.hl7.wire.acks import make_ack
from drivers.hl7.wire.header import read_header
from drivers.hl7.wire.mllp import MllpSession
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.core.documents.document import Document

Behave = Callable[["Caller", bytes], Awaitable[None]]


class Caller:
    """The receiver's side of one connection."""

    def __init__(self, writer: asyncio.StreamWriter) -> None:
        self.writer = writer

    def acknowledge(self, message: bytes, code: str = "AA", *, to: str | None = None) -> None:
        header = read_header(message)
        if to is not None:
            header = header._replace(control_id=to)
        self.send_message(make_ack(header, code, control_id="R1", time="20260101"))

    def send_message(self, message: bytes) -> None:
        session = MllpSession(size_max=1)
        session.send(message)
        self.writer.write(b"".join(session.to_send(0)))


class Receiver:
    """Listens on loopback. `behave(caller, message)` is awaited for each message, in order."""

    def __init__(self, behave: Behave) -> None:
        self.behave = behave
        self.messages: list[bytes] = []
        self.connections = 0
        self.port = 0
        self.served: set[asyncio.Task[None]] = set()

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        self.served.add(asyncio.current_task())
        session, caller = MllpSession(size_max=100_000_000), Caller(writer)
        try:
            while data := await reader.read(100_000):
                for message in session.receive(data, 0):
                    self.messages.append(message)
                    await self.behave(caller, message)
        except ConnectionError:
            """The gateway closed the connection."""
        finally:
            writer.close()


@asynccontextmanager
async def receiving(behave: Behave) -> AsyncIterator[Receiver]:
    receiver = Receiver(behave)
    server = await asyncio.start_server(receiver.serve, "127.0.0.1", 0)
    receiver.port = server.sockets[0].getsockname()[1]
    async with server:
        yield receiver
        for task in receiver.served:
            task.cancel()
        await asyncio.gather(*receiver.served, return_exceptions=True)
        await asyncio.sleep(0)


@asynccontextmanager
async def destination(port: int, **keys: object) -> AsyncIterator[Hl7Destination]:
    config = {"driver": "hl7", "host": f"127.0.0.1:{port}", "timeout": "5s", **keys}
    sender = Hl7Destination(Model.model_validate(config))
    try:
        yield sender
    finally:
        sender.close()


def message(number: int, *, accept: str = "", application: str = "", rest: str = "") -> bytes:
    head = f"MSH|^~\\&|GW||LAB||20260101||ORM^O01|C{number}|P|2.5|||{accept}|{application}"
    return f"{head}\rPID|||886420133||DOE^JANE\r{rest}".encode()


def outgoing(data: bytes, number: int = 0, *, file_name: str = "") -> OutgoingDocument:
    document = Document.of("hl7v2", data)
    return OutgoingDocument(
        id=f"1-{number or read_header(data).control_id}", document=document, label="", file_name=file_name,
        may_be_repeated=False, chunks=lambda: iter([data]),
    )  # fmt: skip
