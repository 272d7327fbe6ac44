"""A process that accepts documents from stdin and delivers them to two destinations.

It prints `ok TEXT` to acknowledge a document, and `lab TEXT` or `archive TEXT` on delivery, followed by ` ?`
for a possible duplicate. It exits once stdin is closed and the queues are empty.
"""

from __future__ import annotations

import asyncio
import os
import sys
import threading
from functools import partial
from pathlib import Path

from gateway.aio.clock import SystemClock
from gateway.core.documents.document import Document
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.routes import Route
from gateway.features.documents.storage.store import Destination, DocumentSettings
from gateway.pipeline.journal.settings import JournalSettings

NAMES = ("lab", "archive")
SMALL = DocumentSettings(
    inline_bytes_max=200,
    release_after_ns=0,
    references_save_ns=0,
    journal=JournalSettings(segment_bytes=20_000, commit_interval_ms=0),
)


def print_line(text: str) -> None:
    os.write(1, text.encode() + b"\n")  # a single write is atomic


async def main(directory: Path) -> None:
    loop = asyncio.get_running_loop()
    service = DocumentService(directory, clock=SystemClock(), settings=SMALL)
    await service.start([Destination(name=name) for name in NAMES], [Route(to=NAMES)])
    lines: asyncio.Queue[str | None] = asyncio.Queue()

    def listen() -> None:
        for line in sys.stdin:
            loop.call_soon_threadsafe(lines.put_nowait, line.rstrip("\n"))
        loop.call_soon_threadsafe(lines.put_nowait, None)

    async def send(name, delivery) -> None:
        text = b"".join(service.store.spool.chunks(delivery.stored.document)).decode()
        print_line(f"{name} {text}{' ?' if delivery.may_be_repeated else ''}")

    async def accept(text: str) -> None:
        await service.accept(Document.of("hl7v2", text.encode()), fields={}, repeated_within_ns=600 * 10**9)
        print_line(f"ok {text}")

    threading.Thread(target=listen, daemon=True).start()
    tasks = [asyncio.create_task(service.run())]
    tasks += [asyncio.create_task(service.deliver(name, partial(send, name))) for name in NAMES]
    async with asyncio.TaskGroup() as group:
        while (line := await lines.get()) is not None:
            group.create_task(accept(line))
    while any(queue.waiting for queue in service.status()):  # noqa: ASYNC110 - test code
        await asyncio.sleep(0.01)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    await service.stop()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1])))
