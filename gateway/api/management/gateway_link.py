"""The connection from the console or the storage platform to its gateway, with automatic reconnection."""

from __future__ import annotations

import asyncio
import logging
import math
import socket
import time
from collections import deque
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

from gateway.aio.control_socket import socket_address
from gateway.api.management.wire import (
    VERSION,
    AccessEvent,
    AlarmCounts,
    CancelRequest,
    Changes,
    ConsoleState,
    FrameReader,
    Message,
    Reply,
    Settings,
    StorageSettings,
    StorageState,
    Tags,
    TagSubscription,
    Welcome,
    WireRequest,
    encode_frame,
)
from gateway.core.errors import GatewayError, RemoteProtocolError

_log = logging.getLogger("gateway.link")

_STARTING: Final = b'{"status": 503, "title": "Service Unavailable", "detail": "still starting: try again"}'
RECONNECT_DELAY_S: Final = 1.0
# The gateway may open its socket this long after this program has started, or after it closed the connection.
GATEWAY_START_S: Final = 60.0
RESPONSE_TIMEOUT_S: Final = 60.0
BACKUP_TIMEOUT_S: Final = 1800.0  # time for the gateway to read a backup of several gigabytes
NOTES_MAX: Final = 1000  # maximum audit entries that are queued while the gateway is unavailable


class GatewayUnavailableError(GatewayError):
    """The gateway is not connected or did not respond in time."""


class GatewayLink(asyncio.Protocol):
    """The client side of the management socket, which sends requests and receives responses
    and tag changes.
    """

    def __init__(
        self,
        path: Path,
        *,
        tags: Callable[[Tags], None] = lambda _: None,
        changed: Callable[[Changes], None] = lambda _: None,
        alarms: Callable[[AlarmCounts], None] = lambda _: None,
        lost: Callable[[], None] = lambda: None,
    ) -> None:
        """`tags` is called with a new catalogue, `changed` once per second with value changes, and `lost`
        when the connection ends.
        """
        self._path: Final = path
        self.on_tags, self.on_changes, self.on_alarms, self.on_lost = tags, changed, alarms, lost
        self._reader = FrameReader()
        self._transport: asyncio.Transport | None = None
        self._waiting: Final[dict[int, asyncio.Future[Reply]]] = {}
        self._number = 0
        self.glances: Final[dict[str, tuple[float, asyncio.Future[Any]]]] = {}  # see `PageRequest.glance`
        self._closed = asyncio.Event()
        self.connected: Final = asyncio.Event()  # set while `is_up`
        self._lost_s = -math.inf
        self._is_subscribed = False
        self.welcome: Welcome | None = None
        self.settings: Settings | None = None  # the settings most recently received from the gateway
        self.on_settings: Callable[[Settings], None] = lambda _: None  # called with new settings
        # called with new storage settings
        self.on_storage_settings: Callable[[StorageSettings], None] = lambda _: None
        # handles requests from the gateway
        self.answer: Callable[[WireRequest], Awaitable[Reply]] | None = None
        self._handler_tasks: Final[set[asyncio.Task[None]]] = set()
        self._state: ConsoleState | StorageState | None = None
        self._notes: Final[deque[AccessEvent]] = deque(maxlen=NOTES_MAX)
        self.reason = "this program has just started"  # why the gateway is not connected
        self._logged_reason = ""
        self._protocol_error = ""  # why this program has aborted the current connection

    @property
    def is_up(self) -> bool:
        """Whether the gateway is connected and has completed the handshake."""
        return self.welcome is not None

    def was_lost_within(self, seconds: float) -> bool:
        """Return whether the gateway is disconnected, and the connection was lost less than `seconds` ago."""
        return not self.is_up and time.monotonic() - self._lost_s < seconds

    def follow(self, *, is_wanted: bool) -> None:
        """Subscribe to tag changes or unsubscribe. The subscription is renewed after reconnecting."""
        if is_wanted != self._is_subscribed:
            self._is_subscribed = is_wanted
            self._send(TagSubscription(is_wanted))

    def quiet_descriptor(self) -> int | None:
        """Return the connection's descriptor if nothing is in progress, for another process to adopt."""
        transport = self._transport
        if transport is None or not self.is_up or transport.get_write_buffer_size():
            return None
        if self._is_subscribed or self._waiting or self._reader.has_partial_frame:
            return None
        return int(transport.get_extra_info("socket").fileno())

    async def adopt(self, connection: socket.socket, welcome: Welcome) -> None:
        """Continue a connection whose handshake another process has received. Call this before `run`."""
        if welcome.version != VERSION:  # the program was replaced: a new handshake reports the mismatch
            connection.close()
            return
        self.welcome = welcome
        self.connected.set()
        await asyncio.get_running_loop().create_unix_connection(lambda: self, sock=connection)

    async def run(self) -> None:
        """Connect to the gateway and keep reconnecting, until cancelled."""
        loop = asyncio.get_running_loop()
        if self._transport is not None:
            await self._closed.wait()
        expected_s = loop.time() + GATEWAY_START_S
        while True:
            self._closed.clear()
            try:
                with socket_address(self._path) as address:
                    await loop.create_unix_connection(lambda: self, address)
            except OSError as error:
                self.reason = f"{self._path}: {error.strerror or error}"
                is_absent = isinstance(error, FileNotFoundError | ConnectionRefusedError)
                if not is_absent or loop.time() >= expected_s:
                    self._log_reason()
            else:
                await self._closed.wait()
                expected_s = loop.time() + GATEWAY_START_S
            await asyncio.sleep(RECONNECT_DELAY_S)

    def report_state(self, state: ConsoleState | StorageState) -> None:
        """Report this program's state to the gateway, now and after each reconnection."""
        self._state = state
        if self.is_up:
            self._send(state)

    def send_audit_entry(self, entry: AccessEvent) -> None:
        """Send an audit entry, queueing it until the gateway is connected."""
        self._notes.append(entry)
        self._send_notes()

    def _send_notes(self) -> None:
        while self.is_up and self._notes:
            self._send(self._notes.popleft())

    async def request(
        self,
        method: str,
        path: str,
        *,
        query: str = "",
        credential: str = "",
        peer: str = "",
        body: bytes = b"",
        content_type: str = "",
        proxy_user: str = "",
        application: str = "",
        if_match: str = "",
        connected_ns: int = 0,
        within_s: float = RESPONSE_TIMEOUT_S,
    ) -> Reply:
        """Send a request and return the gateway's response, whatever its status. Raises
        `GatewayUnavailableError`.
        """
        if self._transport is None or self.welcome is None:
            raise GatewayUnavailableError(f"the gateway is not responding: {self.reason}")
        self._number += 1
        number = self._number
        request = WireRequest(
            number,
            method,
            path,
            query,
            credential,
            peer,
            body,
            content_type,
            proxy_user,
            if_match,
            connected_ns,
            application,
        )
        future: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        self._waiting[number] = future
        self._transport.write(encode_frame(request))
        try:
            async with asyncio.timeout(within_s):
                return await future
        except TimeoutError as error:
            raise GatewayUnavailableError(f"the gateway did not respond within {within_s:g} s") from error
        finally:
            if not future.done() or future.cancelled():
                self._send(CancelRequest(number))
            self._waiting.pop(number, None)

    # asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport  # type: ignore[assignment]  # uvloop's transports only duck-type
        self._reader = FrameReader()
        self._protocol_error = ""

    def data_received(self, data: bytes) -> None:
        try:
            for message in self._reader.receive(data):
                self._dispatch(message)
        except RemoteProtocolError as error:
            self._protocol_error = str(error)
            if self._transport is not None:
                self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        was_up, self._transport, self.welcome = self.is_up, None, None
        error = self._protocol_error or ("" if exc is None else str(exc))
        self.reason = error or "the gateway closed the connection"
        if error or not was_up:
            self._log_reason()
        else:  # a stop or a restart: `run` warns if the gateway stays away
            _log.info("disconnected from the gateway")
        for future in self._waiting.values():
            if not future.done():
                future.set_exception(
                    GatewayUnavailableError(f"lost the connection to the gateway: {self.reason}")
                )
        if was_up:
            self.connected.clear()
            self._lost_s = time.monotonic()
            self.on_lost()
        self._closed.set()

    def _dispatch(self, message: Message) -> None:
        if isinstance(message, Changes):
            self.on_changes(message)
        elif isinstance(message, AlarmCounts):
            self.on_alarms(message)
        elif isinstance(message, Settings):
            self.settings = message
            self.on_settings(message)
        elif isinstance(message, StorageSettings):
            self.on_storage_settings(message)
        elif isinstance(message, WireRequest):
            task = asyncio.get_running_loop().create_task(self._handle_request(message))
            self._handler_tasks.add(task)
            task.add_done_callback(self._handler_tasks.discard)
        elif isinstance(message, Tags):
            self.on_tags(message)
        elif isinstance(message, Reply):
            future = self._waiting.get(message.number)
            if future is not None and not future.done():
                future.set_result(message)
        elif isinstance(message, Welcome):
            if message.version != VERSION:
                raise RemoteProtocolError(
                    f"the gateway uses protocol version {message.version}, this program {VERSION}: "
                    "restart both"
                )
            self.welcome = message
            self._logged_reason = ""
            self.connected.set()
            _log.info("connected to the gateway", extra={"gateway": message.gateway})
            if self._is_subscribed:
                self._send(TagSubscription(is_wanted=True))
            if self._state is not None:
                self._send(self._state)
            self._send_notes()

    async def _handle_request(self, request: WireRequest) -> None:
        if self.answer is None:
            self._send(Reply(request.number, 503, _STARTING))
        else:
            self._send(await self.answer(request))

    def _send(self, message: Message) -> None:
        if self._transport is not None:
            self._transport.write(encode_frame(message))

    def _log_reason(self) -> None:
        if self.reason != self._logged_reason:
            self._logged_reason = self.reason
            _log.warning("gateway unavailable", extra={"reason": self.reason})
