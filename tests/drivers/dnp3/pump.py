"""Interoperability helpers: a minimal socket pump for a channel, a simple client, and an opendnp3 peer."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

from drivers.dnp3.wire.channel import Channel, StationEvent
from drivers.dnp3.wire.events import Event, Received, ResponseComplete
from drivers.dnp3.wire.master import MasterSession, Request
from tests.support.peers import LOOPBACK
from tests.support.timeouts import scaled_timeout

PEER = Path(__file__).parent / "opendnp3_peer.py"
TIMEOUT_S = 15.0


class Notifier:
    """Change notification that tasks can wait on."""

    def __init__(self) -> None:
        self._changed = asyncio.Event()

    def notify(self) -> None:
        self._changed.set()

    async def until(self, is_so: Callable[[], Any]) -> None:
        """Wait until `is_so` returns true, checking after each notification. Raise TimeoutError otherwise."""
        async with asyncio.timeout(scaled_timeout(TIMEOUT_S)):
            while not is_so():
                self._changed.clear()
                await self._changed.wait()


class Pump(Notifier):
    """Runs a channel over one connection: reads, writes, timers, and events passed to `heard`
    and `answer`.
    """

    def __init__(
        self,
        channel: Channel,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        answer: Callable[[Event], None] = lambda _: None,
    ) -> None:
        super().__init__()
        self.channel = channel
        self.heard: list[Event] = []
        self._reader, self._writer, self._answer = reader, writer, answer
        self._poked = asyncio.Event()

    async def run(self) -> None:
        """Run until the connection closes."""
        self.channel.on_connect(time.monotonic_ns())
        self.notify()
        reading = asyncio.create_task(self._reader.read(65_536))
        try:
            while True:
                self._writer.writelines(self.channel.to_send(time.monotonic_ns()))
                deadline_ns = self.channel.deadline_ns()
                left_s = None if deadline_ns is None else max(0.0, (deadline_ns - time.monotonic_ns()) / 1e9)
                poked = asyncio.create_task(self._poked.wait())
                await asyncio.wait({reading, poked}, timeout=left_s, return_when=asyncio.FIRST_COMPLETED)
                poked.cancel()
                self._poked.clear()
                self._handle_events(self.channel.on_deadline(time.monotonic_ns()))
                if reading.done():
                    data = reading.result()
                    if not data:
                        self._handle_events(self.channel.lost(time.monotonic_ns()))
                        return
                    self._handle_events(self.channel.receive(data, time.monotonic_ns()))
                    reading = asyncio.create_task(self._reader.read(65_536))
        finally:
            reading.cancel()

    def flush(self) -> None:
        """Wake the pump because a session has data to send."""
        self._poked.set()

    async def close(self) -> None:
        """Close the connection."""
        self._writer.close()
        with contextlib.suppress(OSError):
            await self._writer.wait_closed()

    def events_of_type(self, kind: type[Any]) -> list[Any]:
        """Return the events of one type received so far."""
        return [event for event in self.heard if isinstance(event, kind)]

    def _handle_events(self, events: list[StationEvent]) -> None:
        for _, event in events:
            self.heard.append(event)
            self._answer(event)
        self.notify()


class Peer(Notifier):
    """An opendnp3 subprocess and its output."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        super().__init__()
        self._process = process
        self.output: list[dict[str, Any]] = []

    async def listen(self) -> None:
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            self.output.append(json.loads(line))
            self.notify()

    def send_command(self, command: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(f"{command}\n".encode())

    def records_with(self, *names: str) -> list[dict[str, Any]]:
        """Return the output records that have all of these keys."""
        return [record for record in self.output if all(name in record for name in names)]


@contextlib.asynccontextmanager
async def opendnp3(role: str, port: int, *transport: str) -> AsyncIterator[Peer]:
    """Run an opendnp3 `outstation` or `master`, and kill it on exit."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        sys.executable, str(PEER), role, str(port), *transport, stdin=pipe, stdout=pipe
    )
    peer = Peer(process)
    listening = asyncio.create_task(peer.listen())
    try:
        await peer.until(lambda: bool(peer.output))
        yield peer
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()
        await listening


@contextlib.asynccontextmanager
async def running(pump: Pump) -> AsyncIterator[Pump]:
    """Run the pump in a task for the duration of the context."""
    task = asyncio.create_task(pump.run())
    try:
        yield pump
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task
        await pump.close()


async def connect(port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    """Connect with retries, because the peer reports ready shortly before it listens."""
    async with asyncio.timeout(scaled_timeout(10)):
        while True:
            with contextlib.suppress(ConnectionRefusedError):
                return await asyncio.open_connection(LOOPBACK, port)
            await asyncio.sleep(0.02)


class OneShotClient:
    """Client that sends one request at a time through the gateway's master session."""

    def __init__(self, session: MasterSession, pump: Pump) -> None:
        self.session, self.pump = session, pump

    async def request(self, request: Request, token: object = None) -> ResponseComplete:
        """Send a request and return the response. Raise TimeoutError if there is none."""
        token = token or object()
        self.session.submit(request, token=token)
        self.pump.flush()
        await self.pump.until(lambda: self.responses(token))
        return self.responses(token)[0]

    def responses(self, token: object) -> list[ResponseComplete]:
        return [
            response for response in self.pump.events_of_type(ResponseComplete) if response.token is token
        ]

    def values(self, *, unsolicited: bool) -> dict[tuple[int, int], list[tuple[Any, ...]]]:
        """Return all received values, keyed by group and index."""
        values: dict[tuple[int, int], list[tuple[Any, ...]]] = {}
        for received in self.pump.events_of_type(Received):
            if received.unsolicited == unsolicited:
                for header in received.objects:
                    for index, *fields in zip(header.indexes, *header.columns, strict=True):
                        values.setdefault((header.group, index), []).append(tuple(fields))
        return values
