"""Requests to NATS: by any of its addresses, repeated where nobody answers."""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from nats import errors
from nats.aio.client import Client

from gateway.aio.tls import trusting
from gateway.api.management.wire import NatsSettings
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.core.errors import GatewayError

PATIENCE_S: Final = 15.0  # NATS takes up to 10 s to choose another leader
ATTEMPT_S: Final = 3.0  # then it is asked again
PAUSE_S: Final = 0.05
CLOSE_S: Final = 1.0  # for a server that takes nothing any more
_FULL: Final = frozenset({10002, 10023, 10028, 10047, 10077, 10122})  # of the server's errors.json
_NO_PEERS: Final = 10005  # servers that are to keep a new stream are still coming up
_UNAVAILABLE: Final = 503
_NOT_LET_IN: Final = "Authorization Violation"  # as the server says it


class Refused(GatewayError):
    """By the server. `number`: of the error, as its errors.json has it."""

    def __init__(self, number: int, reason: str) -> None:
        super().__init__(f"NATS refuses it: {reason}")
        self.number: Final = number


class Connection:
    """To one server, until it is `lost`."""

    def __init__(self) -> None:
        self.client: Final = Client()
        self.lost: Final[asyncio.Future[None]] = asyncio.get_running_loop().create_future()
        self.fault = ""  # the last one that the server told, such as a right that is missing

    async def open(self, address: str, settings: NatsSettings, tls: ssl.SSLContext | None) -> None:
        """Raises `GatewayError`, and `Refused` where it does not let us in."""

        async def note(error: Exception) -> None:
            self.fault = str(error) or type(error).__name__

        async def lose() -> None:
            if not self.lost.done():
                self.lost.set_result(None)

        try:
            async with asyncio.timeout(ATTEMPT_S):
                await self.client.connect(
                    f"nats://{address}",
                    name="edge-gateway",
                    error_cb=note,
                    closed_cb=lose,
                    allow_reconnect=False,
                    max_reconnect_attempts=1,
                    reconnect_time_wait=0,
                    tls=tls,
                    user=settings.username or None,
                    password=settings.password or None,
                )
        except (errors.Error, OSError, TimeoutError) as error:
            await self.close()
            reason = f"{address}: {self.fault or str(error) or type(error).__name__}"
            raise Refused(0, reason) if _NOT_LET_IN in reason else GatewayError(reason) from None

    async def answers(self) -> bool:
        """Whether the server itself is there."""
        try:
            await self.client.flush(1)
        except (errors.Error, OSError):
            return False
        return True

    async def close(self) -> None:
        """Also where the server stands still."""
        with contextlib.suppress(TimeoutError, errors.Error, OSError):
            async with asyncio.timeout(CLOSE_S):
                await self.client.close()


class NatsLink:
    """`close` it at the end."""

    def __init__(self, settings: NatsSettings, *, patience_s: float = PATIENCE_S) -> None:
        self._settings: Final = settings
        self._patience_s: Final = patience_s
        self._tls: Final = tls_of(settings)
        self._at = 0  # which address is asked
        self._connection: Connection | None = None
        self._connecting: Final = asyncio.Lock()
        self._closing: Final[set[asyncio.Task[None]]] = set()
        self.payload_bytes_max = (
            1 << 20
        )  # of a message: what NATS takes by default, until a server says otherwise

    async def close(self) -> None:
        """All connections."""
        if self._connection is not None:
            self._leave(self._connection)
        await asyncio.gather(*self._closing)

    async def connection(self) -> Connection:
        """The one that is used now. Raises `GatewayError` where the next address does not answer either."""
        async with self._connecting:
            if self._connection is None or self._connection.lost.done():
                connection = Connection()
                address = self._settings.addresses[self._at]
                try:
                    await connection.open(address, self._settings, self._tls)
                except GatewayError:
                    self._at = (self._at + 1) % len(self._settings.addresses)
                    raise
                self._connection = connection
                self.payload_bytes_max = connection.client.max_payload
            return self._connection

    def _leave(self, connection: Connection) -> None:
        if self._connection is connection:
            self._connection = None
            self._at = (self._at + 1) % len(self._settings.addresses)
            closing = asyncio.create_task(connection.close())
            self._closing.add(closing)
            closing.add_done_callback(self._closing.discard)

    async def ask(
        self,
        subject: str,
        request: object = None,
        *,
        data: bytes = b"",
        headers: Mapping[str, str] | None = None,
    ) -> dict[str, Any]:
        """The answer to a request that may be repeated; `request` goes as JSON.

        Raises `Refused`, `NoAnswer`, and a `Failure` where NATS is full.
        """
        payload = data if request is None else msgspec.json.encode(request)
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + self._patience_s
        was_sent = False
        while True:
            try:
                connection = await self.connection()
            except Refused:
                raise
            except GatewayError as error:
                reason = str(error)
            else:
                was_sent = True
                answer = await self._ask_once(connection, subject, payload, headers)
                if not isinstance(answer, str):
                    return answer
                reason = answer
            if now_s() > until_s:
                raise NoAnswer(f"NATS does not answer: {reason}", may_have_happened=was_sent)
            await asyncio.sleep(PAUSE_S)

    async def _ask_once(
        self, connection: Connection, subject: str, payload: bytes, headers: Mapping[str, str] | None
    ) -> dict[str, Any] | str:
        """The answer, or why there is none."""
        asking = asyncio.ensure_future(
            connection.client.request(subject, payload, ATTEMPT_S, headers=dict(headers or {}))
        )
        try:
            await asyncio.wait((asking, connection.lost), return_when=asyncio.FIRST_COMPLETED)
            if not asking.done():
                self._leave(connection)
                return "the connection was lost"
            answer: dict[str, Any] = msgspec.json.decode(asking.result().data)
        except errors.NoRespondersError:
            return "no server has JetStream, or its leader is being chosen"
        except (errors.Error, OSError) as error:
            if not await connection.answers():
                self._leave(connection)
            return connection.fault or str(error) or type(error).__name__
        finally:
            asking.cancel()
        fault = answer.get("error")
        if fault is None:
            return answer
        number, reason = fault.get("err_code", 0), fault.get("description", "no reason given")
        if number in _FULL:
            raise Failure(REASON_FULL, f"NATS is full: {reason}")
        if fault.get("code") == _UNAVAILABLE or number == _NO_PEERS:
            return str(reason)
        raise Refused(number, reason)


def tls_of(settings: NatsSettings) -> ssl.SSLContext | None:
    """For connections to the servers; None: without TLS."""
    if not settings.ca:
        return None
    context = trusting(pem=settings.ca)
    if settings.certificate:
        with open(os.memfd_create("certificate"), "w+b") as file:  # Python takes it from files alone
            file.write(settings.certificate_key + b"\n" + settings.certificate)
            file.flush()
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password=lambda: b"")
    return context
