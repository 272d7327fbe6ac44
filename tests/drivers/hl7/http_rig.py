"""A running source of HL7 over HTTP, a raw client, and a scriptable receiver."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any, NamedTuple

from drivers.hl7.config import Hl7Source
from drivers.hl7.receiver import Hl7Receiver
from drivers.hl7.wire.acks import make_ack
from drivers.hl7.wire.header import read_header
from gateway.core.errors import StorageError
from tests.aio.memory import until
from tests.support.timeouts import scaled_timeout

UTF_8 = "application/hl7-v2; charset=utf-8"


class Message(NamedTuple):
    """An HTTP request or response."""

    head: str
    body: bytes

    @property
    def status(self) -> int:
        return int(self.head.split()[1])


async def read_message(reader: asyncio.StreamReader) -> Message:
    head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
    length = re.search(r"(?i)content-length: (\d+)", head)
    return Message(head, await reader.readexactly(int(length[1])) if length else b"")


def request(body: bytes, *fields: str, content_type: str = UTF_8, start: str = "POST /") -> bytes:
    length = [] if any("chunked" in field for field in fields) else [f"Content-Length: {len(body)}"]
    lines = [f"{start} HTTP/1.1", "Host: localhost", f"Content-Type: {content_type}", *length, *fields]
    return "\r\n".join(lines).encode() + b"\r\n\r\n" + body


class Source:
    """A source with its intake."""

    def __init__(self, keys: dict[str, Any]) -> None:
        config = {"driver": "hl7", "protocol": "http", "listen": "127.0.0.1:0", **keys}
        self.receiver = Hl7Receiver(Hl7Source.model_validate(config))
        self.taken: list[bytes] = []
        self.is_full = False
        self.on_disk = asyncio.Event()
        self.on_disk.set()
        self.writers: list[asyncio.StreamWriter] = []

    @property
    def port(self) -> int:
        return self.receiver.listener.bound[1]

    def accept_short(self, *_arguments: Any, **_options: Any) -> bool:
        return False

    async def accept(self, data: bytes, *, sender: str, **_options: Any) -> None:
        assert sender == "127.0.0.1"
        if self.is_full:
            raise StorageError("the disk is full")
        self.taken.append(data)
        await self.on_disk.wait()

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        self.writers.append(writer)
        return reader, writer

    async def post(self, body: bytes, *fields: str, **options: str) -> Message:
        reader, writer = await self.connect()
        writer.write(request(body, *fields, **options))
        return await read_message(reader)


@asynccontextmanager
async def running_source(**keys: Any) -> AsyncIterator[Source]:
    source = Source(keys)
    task = asyncio.create_task(source.receiver.run(source))
    try:
        async with asyncio.timeout(scaled_timeout(20)):
            await until(lambda: source.receiver.listener and source.receiver.listener.bound)
            yield source
    finally:
        for writer in source.writers:
            writer.transport.abort()
        task.cancel()
        await asyncio.wait([task])
        source.receiver.close()
    assert task.cancelled()


def ack(message: bytes, code: str = "AA", *, to: str | None = None) -> bytes:
    header = read_header(message)
    header = header if to is None else header._replace(control_id=to)
    return make_ack(header, code, control_id="R1", time="20260101")


class Server:
    """Responds with `respond(body)`: a status and a body, or None to close the connection."""

    def __init__(self, respond: Callable[[bytes], tuple[int, bytes] | None]) -> None:
        self.respond = respond
        self.requests: list[Message] = []
        self.served: list[asyncio.Task[None]] = []
        self.url = ""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.served.append(asyncio.current_task())
        try:
            while True:
                self.requests.append(await read_message(reader))
                if (response := self.respond(self.requests[-1].body)) is None:
                    return
                writer.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n" % (response[0], len(response[1])))
                writer.write(response[1])
        except (EOFError, ConnectionError):
            """The gateway closed the connection."""
        finally:
            writer.close()


@asynccontextmanager
async def running_server(respond: Callable[[bytes], tuple[int, bytes] | None]) -> AsyncIterator[Server]:
    server = Server(respond)
    async with await asyncio.start_server(server.serve, "127.0.0.1", 0) as listener:
        server.url = f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}/lab?site=1"
        yield server
        async with asyncio.timeout(scaled_timeout(10)):
            await asyncio.gather(*server.served)
