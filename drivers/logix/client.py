"""A CIP connection to a controller, for the driver and the tools."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Final

from drivers.logix.catalog import Catalog
from drivers.logix.models import LogixLink
from drivers.logix.transport import Monitor, Transport
from drivers.logix.wire import messages
from drivers.logix.wire.messages import ConnectionRequest, Identity, Reply
from drivers.logix.wire.status import PARTIAL, CipError, describe
from drivers.logix.wire.types import split_type
from gateway.aio.transport.tcp import TcpOpener
from gateway.core.errors import LinkError, RemoteProtocolError

# Limit (Logix): The data of one tag. A controller allows no larger tag.
# Beyond: The tag is `bad/config-fault`.
TAG_BYTES_MAX: Final = 2 << 20
_CLOSE_TIMEOUT_S: Final = 0.5


class LogixClient:
    """An open connection. Methods raise `LinkError` if it is lost, and `CipError` for a rejection."""

    def __init__(self, transport: Transport, monitor: Monitor) -> None:
        self.transport: Final = transport
        self.catalog: Final = Catalog(self.send, self.parsing, monitor.clock)
        self.identity = Identity()
        self.identity_error = ""  # why the controller's mode is unknown
        self.size = 0  # the connection size in bytes
        self.has_multiple = True  # whether the controller accepts Multiple Service Packets
        self.is_micro800 = False  # if so, a DWORD is never part of a BOOL array
        self._counts: Final = monitor.counts

    @property
    def message_bytes_max(self) -> int:
        """The size of the largest request or response."""
        return self.size - 2

    @contextlib.contextmanager
    def parsing(self) -> Iterator[None]:
        """Turn a `RemoteProtocolError` into the loss of the connection."""
        try:
            yield
        except RemoteProtocolError as error:
            raise self.transport.violated(error) from None

    async def send(self, request: bytes, sending: Callable[[], None] | None = None) -> Reply:
        """Send a request once, and return the response whatever its status.

        A write has `sending`, which is called just before the request leaves, and may raise to prevent that.
        """

        def make_frame() -> bytes:
            if sending is not None:
                sending()
            return self.transport.session.connected(request)

        return self._reply(request, await self.transport.exchange(make_frame, is_write=sending is not None))

    async def read(self, path: bytes, count: int) -> Reply:
        """Read elements of a tag, in fragments if necessary. The data starts with the type field."""
        reply = await self.send(messages.read(path, count))
        if reply.status != PARTIAL:
            return reply
        field, fragment = split_type(reply.data)
        data = bytearray(fragment)
        while reply.status == PARTIAL:
            if not fragment or len(data) >= TAG_BYTES_MAX:
                return Reply(0x11, None, b"")
            reply = await self.send(messages.read(path, count, len(data)))
            if reply.status not in {0, PARTIAL}:
                return reply
            next_field, fragment = split_type(reply.data)
            if next_field != field:  # a download came between two fragments
                return Reply(0x10, None, b"")
            data += fragment
        return Reply(0, None, field + data)

    async def identify(self) -> Identity:
        """Read the controller's identity and mode. If it refuses, set `identity_error` and keep the last."""
        reply = await self.send(messages.IDENTIFY)
        self.identity_error = describe(reply.status, reply.extended) if reply.status else ""
        if not reply.status:
            with self.parsing():
                identity = messages.parse_identity(reply.data)
            if identity.halted != self.identity.halted:  # every download passes through program mode
                self.catalog.clear()
            self.identity, self.is_micro800 = identity, identity.is_micro800
        return self.identity

    async def open(self, link: LogixLink) -> ConnectionRequest:
        """Register the session and open the largest connection that the route supports."""
        await self.transport.exchange(self.transport.session.register)
        route = link.route()
        if link.path is None and not link.slot:
            reply = await self.unconnected(messages.IDENTIFY)
            if not reply.status and messages.parse_identity(reply.data).is_micro800:
                route, self.has_multiple, self.is_micro800 = b"", False, True
        for size in (messages.LARGE_BYTES, messages.SMALL_BYTES):
            # The modules on the route time out first, so that their status names the cause.
            request = ConnectionRequest(route, secrets.randbits(32), link.timeout_ns * 3 // 4_000_000)
            reply = await self.unconnected(request.open(size))
            if not reply.status:
                self.transport.session.opened(reply.data)
                self.size = size
                return request
            if reply.extended == 0x0204:  # nothing is there, whatever the size
                break
        raise LinkError(f"cannot connect to {link.location()}: {CipError(reply.status, reply.extended)}")

    async def unconnected(self, request: bytes) -> Reply:
        """Send a request to the device at the link's host, outside the connection."""
        return self._reply(
            request, await self.transport.exchange(lambda: self.transport.session.unconnected(request))
        )

    def _reply(self, request: bytes, message: bytes) -> Reply:
        try:
            reply = messages.parse_reply(message, request[0])
        except RemoteProtocolError as error:
            raise self.transport.violated(error) from None
        if reply.status and reply.status != PARTIAL and self.size:
            self._counts["errors"] += 1
            if reply.status in {0x01, 0x07}:  # the route to the controller is broken
                self.transport.abandon(describe(reply.status, reply.extended))
                raise LinkError(self.transport.reason)
        return reply


@contextlib.asynccontextmanager
async def connect(link: LogixLink, monitor: Monitor | None = None) -> AsyncIterator[LogixClient]:
    """Connect to a controller. Raises `OSError` or `LinkError`."""
    monitor, timeout_s = monitor or Monitor(), link.timeout_ns / 1e9
    opener = TcpOpener(link.host.host, link.host.port)
    try:
        async with asyncio.timeout(timeout_s):
            transport = await opener.open(lambda: Transport(timeout_s, monitor))
    except TimeoutError:
        raise LinkError(f"no {opener.waiting_for} within {timeout_s:g} s") from None
    client, request = LogixClient(transport, monitor), None
    try:
        with client.parsing():
            request = await client.open(link)
        await client.identify()
        yield client
    finally:
        try:
            if request is not None and not transport.reason:
                # Controllers have few connections. If this fails, the connection times out there instead.
                with contextlib.suppress(LinkError, TimeoutError):
                    async with asyncio.timeout(_CLOSE_TIMEOUT_S):
                        await client.unconnected(request.close())
        finally:
            transport.close()
