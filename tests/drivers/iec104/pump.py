"""A minimal socket transport for a session, and a c104 process as its peer."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

from drivers.iec104.wire.events import Event
from drivers.iec104.wire.session import Session
from tests.support.timeouts import scaled_timeout

PEER = Path(__file__).parent / "c104_peer.py"
PATIENCE_S = 15.0


class Pump:
    """Drives one connection and its timers; events go to `heard` and `answer`."""

    def __init__(
        self,
        session: Session,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        answer: Callable[[Event], None] = lambda _: None,
    ) -> None:
        self.session = session
        self.heard: list[Event] = []
        self._reader, self._writer, self._answer = reader, writer, answer
        self._news = asyncio.Event()
        self.closed = asyncio.Event()

    async def run(self) -> None:
        """Run until the connection ends."""
        self.session.on_connect(time.monotonic_ns())
        self.flush()
        while True:
            deadline_ns = self.session.deadline_ns()
            left_s = None if deadline_ns is None else max(0.0, (deadline_ns - time.monotonic_ns()) / 1e9)
            try:
                async with asyncio.timeout(left_s):
                    data = await self._reader.read(65_536)
            except TimeoutError:
                self._handle_events(self.session.on_deadline(time.monotonic_ns()))
            else:
                if not data:
                    self._handle_events(self.session.lost(time.monotonic_ns()))
                    return
                self._handle_events(self.session.receive(data, time.monotonic_ns()))
            self.flush()

    def flush(self) -> None:
        """Write the pending frames."""
        self._writer.writelines(self.session.to_send(time.monotonic_ns()))

    async def close(self) -> None:
        """Close the connection."""
        self._writer.close()
        with contextlib.suppress(OSError):
            await self._writer.wait_closed()
        self.closed.set()

    async def until(self, is_so: Callable[[], bool]) -> None:
        """Wait until the condition holds, checking after each event. Raises TimeoutError."""
        async with asyncio.timeout(scaled_timeout(PATIENCE_S)):
            while not is_so():
                self._news.clear()
                await self._news.wait()

    def _handle_events(self, events: list[Event]) -> None:
        for event in events:
            self.heard.append(event)
            self._answer(event)
        self._news.set()


class Peer:
    """A c104 subprocess and its output."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self.reports: list[dict[str, Any]] = []
        self._news = asyncio.Event()

    async def listen(self) -> None:
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            self.reports.append(json.loads(line))
            self._news.set()

    def order(self, instruction: str) -> None:
        assert self._process.stdin is not None
        self._process.stdin.write(f"{instruction}\n".encode())

    def freeze(self) -> None:
        """Suspend the process; its connection stays open."""
        self._process.send_signal(signal.SIGSTOP)

    async def until(self, is_so: Callable[[], bool]) -> None:
        """Wait until the condition holds, checking after each output line. Raises TimeoutError."""
        async with asyncio.timeout(scaled_timeout(PATIENCE_S)):
            while not is_so():
                self._news.clear()
                await self._news.wait()

    async def done(self, instruction: str) -> bool:
        """Send a command to a client and return whether it succeeded."""
        self.order(instruction)
        await self.until(lambda: any(record.get("order") == instruction for record in self.reports))
        return bool(
            self.reports.pop(
                next(n for n, record in enumerate(self.reports) if record.get("order") == instruction)
            )["done"]
        )


@contextlib.asynccontextmanager
async def c104(role: str, port: int, *more: Path | int) -> AsyncIterator[Peer]:
    """Run a c104 `server` or `client` and kill it on exit. `more` is its TLS files, or t3."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        str(PEER),
        role,
        str(port),
        *map(str, more),
        stdin=pipe,
        stdout=pipe,
        env={**os.environ, "TZ": "UTC"},
    )
    peer = Peer(process)
    listening = asyncio.create_task(peer.listen())
    try:
        await peer.until(lambda: bool(peer.reports))
        yield peer
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        await process.wait()
        await listening
