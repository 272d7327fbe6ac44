"""Send requests to NATS through any of its addresses, and retry if there is no response."""

from __future__ import annotations

import asyncio
import contextlib
import re
import ssl
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from nats import errors
from nats.aio.client import Client

from gateway.api.management.wire import NatsSettings
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.engines.server_tls import build_tls_context
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 15.0  # NATS takes up to 10 s to elect a new leader
ATTEMPT_TIMEOUT_S: Final = 3.0  # per attempt, unless other messages delay it; then the request is retried
PING_TIMEOUT_S: Final = 1.0
RESPONSE_TIMEOUT_S_MAX: Final = 300  # however many other messages arrive
RETRY_DELAY_S: Final = 0.05
CLOSE_TIMEOUT_S: Final = 1.0  # limits the wait for a server that has stopped reading
# error codes from the server's errors.json
_FULL: Final = frozenset({10002, 10023, 10028, 10047, 10122})
_STORE_FAILED: Final = 10077  # for any reason, which only its text gives
_FULL_REASON: Final = re.compile("maximum (bytes|messages) exceeded|no space left|disk quota exceeded")
_NO_PEERS: Final = 10005  # the servers that should host a new stream are still starting
_UNAVAILABLE: Final = 503
_AUTHORIZATION_VIOLATION: Final = "Authorization Violation"  # matches the server's error message


class NatsError(GatewayError):
    """The NATS server rejected a request. `number` is the error code from the server's errors.json."""

    def __init__(self, number: int, reason: str) -> None:
        super().__init__(f"NATS rejected the request: {reason}")
        self.number: Final = number


class NatsFullError(Failure):
    """A NATS server or account has reached its storage limit, so nothing can be appended to the log."""

    def __init__(self, reason: str) -> None:
        super().__init__(
            REASON_FULL,
            f"NATS is full ({reason}): raise its `max_file_store` or `max_file`, or free its disk",
        )


class Connection:
    """A connection to one NATS server. The future `lost` completes when the connection closes."""

    def __init__(self) -> None:
        self.client: Final = Client()
        self.lost: Final[asyncio.Future[None]] = asyncio.get_running_loop().create_future()
        self.last_error = ""  # the last error that the server reported, such as a missing permission

    async def open(self, address: str, settings: NatsSettings, tls: ssl.SSLContext | None) -> None:
        """Connect to a server.

        Raises `NatsError` if authorisation fails and `GatewayError` on other errors.
        """

        async def on_error(error: Exception) -> None:
            self.last_error = str(error) or type(error).__name__

        async def on_closed() -> None:
            if not self.lost.done():
                self.lost.set_result(None)

        try:
            async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
                await self.client.connect(
                    f"nats://{address}",
                    name="edge-gateway",
                    error_cb=on_error,
                    closed_cb=on_closed,
                    allow_reconnect=False,
                    max_reconnect_attempts=1,
                    reconnect_time_wait=0,
                    tls=tls,
                    user=settings.username or None,
                    password=settings.password or None,
                )
        except (errors.Error, OSError, TimeoutError) as error:
            await self.close()
            reason = f"{address}: {self.last_error or str(error) or type(error).__name__}"
            raise (
                NatsError(0, reason) if _AUTHORIZATION_VIOLATION in reason else GatewayError(reason)
            ) from None

    async def wait_for(self, response: asyncio.Future[Any]) -> bool:
        """Wait until a response has arrived or is lost. Return False if the server is unresponsive.

        On a slow line, it may be queued behind many messages. It is lost only once a later ping has returned.
        """

        async def wait(future: asyncio.Future[Any], timeout_s: float) -> bool:
            futures = {future, response, self.lost}
            done, _ = await asyncio.wait(futures, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
            return bool(done)

        received = self.client.stats["in_bytes"]
        if await wait(response, ATTEMPT_TIMEOUT_S):
            return response.done()
        ping, timeout_s = asyncio.ensure_future(self.client.flush(RESPONSE_TIMEOUT_S_MAX)), PING_TIMEOUT_S
        try:
            while not await wait(ping, timeout_s) and received != self.client.stats["in_bytes"]:
                received, timeout_s = self.client.stats["in_bytes"], ATTEMPT_TIMEOUT_S
            if ping.done() and ping.exception() is None:
                await wait(response, PING_TIMEOUT_S)  # the server may have just received the request
                return True
            return response.done()
        finally:
            ping.cancel()

    async def close(self) -> None:
        """Close the connection, without blocking indefinitely if the server is unresponsive."""
        with contextlib.suppress(TimeoutError, errors.Error, OSError):
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await self.client.close()


class NatsLink:
    """A client for a NATS cluster that fails over between its addresses. The caller must `close` it."""

    def __init__(self, settings: NatsSettings, *, timeout_s: float = TIMEOUT_S) -> None:
        self._settings: Final = settings
        self._timeout_s: Final = timeout_s
        self._tls: Final = build_tls_context(settings)
        self._address_index = 0  # index of the address in use
        self._connection: Connection | None = None
        self._earlier_bytes = 0  # received on earlier connections
        self._connecting: Final = asyncio.Lock()
        self._closing: Final[set[asyncio.Task[None]]] = set()
        # maximum message size; the NATS default until a server announces its own
        self.payload_bytes_max = 1 << 20

    async def close(self) -> None:
        """Close all connections."""
        if self._connection is not None:
            self._drop_connection(self._connection)
        await asyncio.gather(*self._closing)

    @property
    def received_bytes(self) -> int:
        """The size of all messages received."""
        return self._earlier_bytes + (self._connection.client.stats["in_bytes"] if self._connection else 0)

    async def connection(self) -> Connection:
        """Return the current connection, connecting if necessary.

        Raises `GatewayError` if the next address does not respond either.
        """
        async with self._connecting:
            if self._connection is None or self._connection.lost.done():
                connection = Connection()
                address = self._settings.addresses[self._address_index]
                try:
                    await connection.open(address, self._settings, self._tls)
                except GatewayError:
                    self._address_index = (self._address_index + 1) % len(self._settings.addresses)
                    raise
                self._earlier_bytes, self._connection = self.received_bytes, connection
                self.payload_bytes_max = connection.client.max_payload
            return self._connection

    def _drop_connection(self, connection: Connection) -> None:
        if self._connection is connection:
            self._earlier_bytes, self._connection = self.received_bytes, None
            self._address_index = (self._address_index + 1) % len(self._settings.addresses)
            closing = asyncio.create_task(connection.close())
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)

    async def request(
        self,
        subject: str,
        request: object = None,
        *,
        data: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> dict[str, Any]:
        """Send an idempotent request, retrying if necessary, and return the response.

        `request` is sent as JSON.

        Raises `NatsError`, `NatsFullError` or `NoAnswer`.
        """
        payload = data if request is None else msgspec.json.encode(request)
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + self._timeout_s
        was_sent = False
        while True:
            try:
                connection = await self.connection()
            except NatsError:
                raise
            except GatewayError as error:
                reason = str(error)
            else:
                was_sent = True
                response = await self._request_once(connection, subject, payload, headers)
                if not isinstance(response, str):
                    return response
                reason = response
            if now_s() > until_s:
                raise NoAnswer(f"no response from NATS: {reason}", may_have_happened=was_sent)
            await asyncio.sleep(RETRY_DELAY_S)

    async def _request_once(
        self, connection: Connection, subject: str, payload: bytes, headers: Mapping[str, str] | None
    ) -> dict[str, Any] | str:
        """Send a request once. Return the response, or a string with the reason why the attempt failed."""
        pending = asyncio.ensure_future(
            connection.client.request(subject, payload, RESPONSE_TIMEOUT_S_MAX, headers=dict(headers or {}))
        )
        try:
            if not await connection.wait_for(pending):
                self._drop_connection(connection)
                return connection.last_error or "connection lost"
            if not pending.done():
                return connection.last_error or "timeout"
            response: dict[str, Any] = msgspec.json.decode(pending.result().data)
        except errors.NoRespondersError:
            return "no server has JetStream enabled, or a leader election is in progress"
        except (errors.Error, OSError) as error:
            self._drop_connection(connection)
            return connection.last_error or str(error) or type(error).__name__
        finally:
            pending.cancel()
        api_error = response.get("error")
        if api_error is None:
            return response
        number, reason = api_error.get("err_code", 0), api_error.get("description", "no reason given")
        if number in _FULL or (number == _STORE_FAILED and _FULL_REASON.search(reason)):
            raise NatsFullError(reason)
        if number == _STORE_FAILED:
            return f"the server cannot store the message: {reason}"
        if api_error.get("code") == _UNAVAILABLE or number == _NO_PEERS:
            return str(reason)
        raise NatsError(number, reason)
