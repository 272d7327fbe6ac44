"""Runs a script against a listener whose sessions echo their input."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import loop_factory
from gateway.aio.server.listener import Connection, Limits, Listener, Medium
from gateway.aio.tls import TlsFiles
from gateway.aio.transport.pump import Owner
from gateway.core.clock import Clock
from tests.aio.memory import until
from tests.aio.scripted_session import RecordingOwner, ScriptedSession
from tests.support.certificates import Authority
from tests.support.timeouts import scaled_timeout

LOOPS = pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()])
Factory = Callable[[], asyncio.AbstractEventLoop]


class EchoSession(ScriptedSession):
    """A session that echoes all data."""

    def receive(self, data: bytes, now_ns: int, source: Any = None) -> list[Any]:
        events = super().receive(data, now_ns, source)
        self.out.append(data)
        return events


class ConnectionRig:
    """Creates an owner for each accepted connection, and keeps track of the test's clients."""

    def __init__(self) -> None:
        self.owners: list[RecordingOwner] = []
        self.connections: list[Connection] = []
        self.refuse = ""
        self._callers: list[asyncio.StreamWriter] = []

    async def connect(
        self, listener: Listener, **options: Any
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Connect a client. It is closed at the end if the script has not closed it."""
        assert listener.bound is not None
        host, port = listener.bound
        reader, writer = await asyncio.open_connection("127.0.0.1" if host == "::" else host, port, **options)
        self._callers.append(writer)
        return reader, writer

    async def close_clients(self) -> None:
        for writer in self._callers:
            writer.close()
            with contextlib.suppress(OSError, ssl.SSLError):
                await writer.wait_closed()

    def accept(self, connection: Connection) -> Owner | str:
        self.connections.append(connection)
        if self.refuse:
            return self.refuse
        self.owners.append(RecordingOwner(EchoSession()))
        return self.owners[-1]


def run_listener(
    script: Callable[[Listener, ConnectionRig], Awaitable[None]],
    *,
    factory: Factory = asyncio.new_event_loop,
    host: str = "127.0.0.1",
    over: Medium = Medium.TCP,
    tls: ssl.SSLContext | None = None,
    limits: Limits | None = None,
    clock: Clock | None = None,
) -> tuple[Listener, ConnectionRig]:
    """Run a script against a listener."""
    rig, clock = ConnectionRig(), clock or SystemClock()

    async def main() -> Listener:
        listener = Listener(
            "scada", host, 0, accept=rig.accept, clock=clock, over=over, tls=tls, limits=limits
        )
        task = asyncio.get_running_loop().create_task(listener.serve())
        await until(lambda: listener.bound is not None)
        try:
            async with asyncio.timeout(scaled_timeout(10)):
                await script(listener, rig)
        finally:
            await rig.close_clients()
            task.cancel()
            await asyncio.wait([task])
        assert task.cancelled()
        assert not listener.connections
        return listener

    with asyncio.Runner(loop_factory=factory) as runner:
        return runner.run(main()), rig


def files(authority: Authority, name: str) -> TlsFiles:
    cert, key = authority.issue(name)
    return TlsFiles(ca=authority.file, cert=cert, key_file=key)
