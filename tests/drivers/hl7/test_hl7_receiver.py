"""Messages are acknowledged in order, once they are on disk."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from drivers.hl7.config import Hl7Source
from drivers.hl7.receiver import Hl7Receiver
from gateway.core.errors import StorageError
from gateway.features.demo.ports import free_port
from tests.drivers.hl7.receivers import message
from tests.support.timeouts import scaled_timeout

Then = Callable[[StorageError | None], None]


class Disk:
    """A fake intake; the test decides when each message is on disk."""

    def __init__(self) -> None:
        self.short: asyncio.Queue[tuple[bytes, Then]] = asyncio.Queue()
        self.long: list[bytes] = []

    def accept_short(self, data: bytes, *, sender: str, label: str, then: Then) -> bool:
        self.short.put_nowait((data, then))
        return True

    async def accept(self, chunks: bytes, **_more: object) -> None:
        self.long.append(chunks)


@asynccontextmanager
async def connected(disk: Disk) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    port = free_port()
    source = Hl7Receiver(Hl7Source.model_validate({"driver": "hl7", "listen": f"127.0.0.1:{port}"}))
    running = asyncio.create_task(source.run(disk))
    while source.listener is None or source.listener.bound is None:  # noqa: ASYNC110 - soon
        await asyncio.sleep(0)
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    async with asyncio.timeout(scaled_timeout(10)):
        yield reader, writer
    writer.close()
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


def mllp_frames(*numbers: int) -> bytes:
    return b"".join(b"\x0b" + message(number) + b"\x1c\r" for number in numbers)


def test_message_is_acknowledged_once_on_disk_and_the_next_waits() -> None:
    async def work() -> None:
        disk = Disk()
        async with connected(disk) as (reader, writer):
            writer.write(mllp_frames(1, 2))
            stored, on_stored = await disk.short.get()
            assert stored == message(1)
            ack = asyncio.create_task(reader.readuntil(b"\x1c\r"))
            assert disk.short.empty()
            assert not ack.done()
            on_stored(None)
            assert b"MSA|AA" in await ack
            assert (await disk.short.get())[0] == message(2)

    asyncio.run(work())


def test_message_is_retried_after_storage_error() -> None:
    async def work() -> None:
        disk = Disk()
        async with connected(disk) as (reader, writer):
            writer.write(mllp_frames(1))
            _, on_stored = await disk.short.get()
            on_stored(StorageError("no room"))
            assert b"MSA|AA" in await reader.readuntil(b"\x1c\r")
            assert disk.long == [message(1)]

    asyncio.run(work())


def test_half_closed_sender_still_gets_acks() -> None:
    async def work() -> None:
        disk = Disk()
        async with connected(disk) as (reader, writer):
            writer.write(mllp_frames(1, 2))
            writer.write_eof()  # like `nc -N`
            _, on_stored = await disk.short.get()
            _, other = await asyncio.open_connection(*writer.get_extra_info("peername"))
            other.write(mllp_frames(3))
            await disk.short.get()  # by now the EOF of the first connection has arrived too
            on_stored(None)
            (await disk.short.get())[1](None)
            other.close()
            assert (await reader.read()).count(b"MSA|AA") == 2

    asyncio.run(work())
