"""Large and vendor-specific HL7 input, and receivers that record it."""

from __future__ import annotations

import asyncio
import csv
import re
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

from drivers.hl7.inbound import InboundConnection
from drivers.hl7.receiver import Hl7Receiver
from drivers.hl7.wire.mllp import frame_message
from gateway.aio.transport.pump import Pump, Traffic
from tests.aio.memory import Wire
from tests.drivers.hl7.receivers import message
from tests.support.outside_data import SHARED

FOLDER = SHARED / "medical" / "hl7"


def read_index() -> list[dict[str, str]]:
    if not SHARED.is_dir():
        return []
    with (FOLDER / "index.tsv").open(newline="") as file:
        return list(csv.DictReader(file, delimiter="\t"))


STOPPED = SimpleNamespace(monotonic_ns=lambda: 0)  # a frozen clock


class Store:
    """A fake intake whose disk writes can be paused."""

    def __init__(self) -> None:
        self.is_running = asyncio.Event()
        self.arrived = 0
        self.stored: list[bytes] = []

    def accept_short(self, data: bytes, *, then: Callable[[None], None], **_more: object) -> bool:
        if self.is_running.is_set():  # as for a repeated message, which is on disk already
            self.stored.append(data)
            then(None)
        return self.is_running.is_set()

    async def accept(self, chunks: bytes, **_more: object) -> None:
        self.arrived += 1
        await self.is_running.wait()
        self.stored.append(chunks[:100])


class Line:
    """An in-memory connection, as the listener passes it to `InboundConnection`."""

    peer, is_valid = SimpleNamespace(host="10.0.0.1"), True

    def __init__(self, source: Hl7Receiver, store: Store, tasks: asyncio.TaskGroup) -> None:
        self.is_read = True
        self.sender = InboundConnection(source, self, store, tasks)
        self.pump = Pump(self.sender, clock=STOPPED, loop=asyncio.get_running_loop(), traffic=Traffic())
        self.wire = Wire(self.pump, lambda _wire, _data: None)
        self.pump.connection_made(self.wire)
        self.flush = self.pump.flush

    def pause_reading(self) -> None:
        self.is_read = False

    def resume_reading(self) -> None:
        self.is_read = True

    def offer(self, data: bytes, step: int = 1 << 16) -> bytes:
        """Send until the connection is no longer read, and return the rest."""
        at = 0
        while at < len(data) and self.is_read:
            self.pump.data_received(data[at : at + step])
            at += step
        return data[at:]

    async def send(self, data: bytes) -> None:
        while data := self.offer(data):
            await until(lambda: self.is_read)

    def acknowledged_ids(self, code: bytes = b"AA") -> list[bytes]:
        return re.findall(rb"\rMSA\|%s\|(\w*)" % code, b"".join(self.wire.sent))


async def until(condition: Callable[[], Any]) -> None:
    while not condition():  # noqa: ASYNC110 - there is nothing to wait on
        await asyncio.sleep(0.001)


def large(number: int, size: int) -> bytes:
    return frame_message(message(number, rest="NTE|" + "x" * size))


class Intake:
    def __init__(self) -> None:
        self.taken: list[bytes] = []

    async def accept(self, chunks: bytes, **_more: object) -> None:
        self.taken.append(chunks)

    def accept_short(self, _data: bytes, **_more: object) -> bool:
        return False  # declining the fast path is always allowed
