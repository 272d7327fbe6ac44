"""Scripted destinations for the document sender."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from gateway.aio.tasks.threads import Worker
from gateway.features.documents.delivery.sender import DocumentSender
from tests.disk.faulty import FaultyFileSystem
from tests.features.documents.support import Bench
from tests.support.virtual_time import run


class Peer:
    """A destination with scripted responses."""

    def __init__(self, *answers: object) -> None:
        self.responses = list(answers)  # an exception or a rejection; None or an empty list accepts
        self.received: list[tuple[str, bool]] = []
        self.at_s: list[float] = []

    async def send(self, delivery) -> str | None:
        response = self.responses.pop(0) if self.responses else None
        self.received.append((delivery.stored.document.data.decode(), delivery.may_be_repeated))
        self.at_s.append(asyncio.get_running_loop().time())
        if isinstance(response, Exception):
            raise response
        return response


async def while_sending(bench: Bench, peer: Peer, work, **more: object) -> DocumentSender:
    """Run `work(sender)` while a sender delivers to the lab. The journal is committed every 10 ms."""
    worker = Worker("documents")
    sender = DocumentSender(bench.store, bench.store.queues["lab"], peer.send, worker=worker, **more)

    async def write() -> None:
        while True:
            bench.store.journal.commit()
            await asyncio.sleep(0.01)

    tasks = [asyncio.create_task(write()), asyncio.create_task(sender.run())]
    try:
        await work(sender)
    finally:
        for task in tasks:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
        worker.close()
    return sender


class SlowPeer:
    """A destination that takes an hour per document, unless the test responds earlier."""

    def __init__(self) -> None:
        self.received: list[str] = []
        self.in_flight: dict[str, asyncio.Future[str | None]] = {}
        self.repeated: list[str] = []

    async def send(self, delivery) -> str | None:
        text = delivery.stored.document.data.decode()
        self.received.append(text)
        if delivery.may_be_repeated:
            self.repeated.append(text)
        response = self.in_flight[text] = asyncio.Future()
        try:
            async with asyncio.timeout(3600):
                return await response
        finally:
            del self.in_flight[text]


def sending(texts: str, work, **more: object) -> tuple[Bench, SlowPeer]:
    """Queue one document per character for the lab, and run `work(sender, bench, peer)`.

    The lab gets three documents concurrently.
    """
    bench, peer = Bench(FaultyFileSystem()), SlowPeer()
    for text in texts:
        bench.put(text, "lab")

    async def main() -> None:
        await while_sending(bench, peer, lambda sender: work(sender, bench, peer), at_once=3, **more)

    run(main())
    return bench, peer
