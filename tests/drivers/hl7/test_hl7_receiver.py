"""When the sender of a message gets its answer: once the message is on disk, and in the order of messages."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from drivers.hl7.config import Hl7Source
from drivers.hl7.receiver import Hl7Receiver
from gateway.core.errors import StorageError
from gateway.features.demo.ports import free_port
from tests.drivers.hl7.receivers import message
from tests.patience import patience

Then = Callable[[StorageError | None], None]


class Disk:
    """An intake that is told when a message is on disk."""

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
    async with asyncio.timeout(patience(10)):
        yield reader, writer
    writer.close()
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


def framed(*numbers: int) -> bytes:
    return b"".join(b"\x0b" + message(number) + b"\x1c\r" for number in numbers)


def test_a_message_is_answered_once_it_is_on_disk_and_the_next_one_waits() -> None:
    async def work() -> None:
        disk = Disk()
        async with connected(disk) as (reader, writer):
            writer.write(framed(1, 2))
            stored, then = await disk.short.get()
            assert stored == message(1)
            answer = asyncio.create_task(reader.readuntil(b"\x1c\r"))
            assert disk.short.empty()
            assert not answer.done()
            then(None)
            assert b"MSA|AA" in await answer
            assert (await disk.short.get())[0] == message(2)

    asyncio.run(work())


def test_a_message_that_the_disk_refused_is_tried_again() -> None:
    async def work() -> None:
        disk = Disk()
        async with connected(disk) as (reader, writer):
            writer.write(framed(1))
            _, then = await disk.short.get()
            then(StorageError("no room"))
            assert b"MSA|AA" in await reader.readuntil(b"\x1c\r")
            assert disk.long == [message(1)]

    asyncio.run(work())


def test_a_sender_that_has_closed_its_side_still_gets_its_answers() -> None:
    async def work() -> None:
        disk = Disk()
        async with connected(disk) as (reader, writer):
            writer.write(framed(1, 2))
            writer.write_eof()  # as `nc -N` does it
            _, then = await disk.short.get()
            _, other = await asyncio.open_connection(*writer.get_extra_info("peername"))
            other.write(framed(3))
            await disk.short.get()  # by now the end of the first connection has come, too
            then(None)
            (await disk.short.get())[1](None)
            other.close()
            assert (await reader.read()).count(b"MSA|AA") == 2

    asyncio.run(work())
