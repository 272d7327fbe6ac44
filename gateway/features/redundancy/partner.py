"""Direct messages between the two gateways. They use the cluster's connections, and need no majority."""

from __future__ import annotations

import asyncio
import enum
import logging
from collections.abc import Awaitable, Callable
from itertools import count
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError, RemoteProtocolError
from gateway.core.tasks import Launch

_log = logging.getLogger("gateway.redundancy")

# Limit (Cluster): One message between the gateways of a pair.
# Beyond: The request fails.
BODY_BYTES_MAX: Final = 4 << 20
# Limit (Cluster): Requests of its partner that a gateway handles at once.
# Beyond: The request fails.
HANDLED_MAX: Final = 256
UNSUPPORTED: Final = "the partner does not support the request"  # the partner compares this text
# The only subject that is exchanged with a partner whose release is too old. Without it, each gateway would
# take the other for dead, and could be forced to be active beside it.
HEARTBEAT: Final = "role/heartbeat"


class PartnerError(GatewayError):
    """A request to the partner has failed."""


class PartnerUnreachableError(PartnerError):
    """The partner has not responded. It may have executed the request, or still do so."""


class Kind(enum.IntEnum):
    """The kinds of messages."""

    NOTIFICATION = 0
    REQUEST = 1
    RESPONSE = 2
    ERROR = 3


class Message(msgspec.Struct, frozen=True, array_like=True):
    """One message. An incompatible change to a body needs a new subject."""

    kind: Kind
    id: int
    subject: str
    body: bytes


def decode_message(data: bytes) -> Message:
    """Decode a message. Raises `RemoteProtocolError`."""
    try:
        return msgspec.msgpack.decode(data, type=Message)
    except DECODE_ERRORS as error:
        raise RemoteProtocolError(f"invalid message from the partner: {error}") from error


class Partner:
    """The other gateway. Messages arrive in order and at most once, but after a partition they may be old."""

    def __init__(self, member: int, *, send: Callable[[bytes], bool], launch: Launch) -> None:
        self.member = member  # changes when the partner is replaced
        self.on_contact: Callable[[], None] = lambda: None
        self.is_too_old: Callable[[], bool] = lambda: False
        self._send: Final = send
        self._launch: Final = launch
        self._ids: Final = count(int.from_bytes(current_environment().random_bytes(7)))
        self._handlers: Final[dict[str, Callable[[bytes], Awaitable[bytes]]]] = {}
        self._subscribers: Final[dict[str, Callable[[bytes], None]]] = {}
        self._responses: Final[dict[int, asyncio.Future[Message]]] = {}
        self._handled = 0

    def serve(self, subject: str, handler: Callable[[bytes], Awaitable[bytes]]) -> None:
        """Handle each request on a subject in a task. A `GatewayError` becomes a `PartnerError`."""
        self._handlers[subject] = handler

    def subscribe(self, subject: str, callback: Callable[[bytes], None]) -> None:
        """Call `callback` with each notification on a subject."""
        self._subscribers[subject] = callback

    def notify(self, subject: str, body: bytes) -> None:
        """Send a notification, which may be lost. Raises `PartnerError` if it is too large."""
        self._post(Message(Kind.NOTIFICATION, 0, subject, body))

    async def request(self, subject: str, body: bytes = b"", *, timeout_s: float = 3.0) -> bytes:
        """Return the partner's response. Raises `PartnerError`."""
        number = next(self._ids)
        future = self._responses[number] = asyncio.get_running_loop().create_future()
        try:
            if not self._post(Message(Kind.REQUEST, number, subject, body)):
                raise PartnerUnreachableError(f"no connection to gateway {self.member}")
            async with asyncio.timeout(timeout_s):
                response: Message = await future
        except TimeoutError:
            reason = f"no response from gateway {self.member} within {timeout_s:g} s"
            raise PartnerUnreachableError(reason) from None
        finally:
            del self._responses[number]
        if response.kind is Kind.ERROR:
            raise PartnerError(response.body.decode(errors="replace"))
        return response.body

    def receive(self, sender: int, data: bytes) -> None:
        """Handle a direct message of an authenticated member. Raises `RemoteProtocolError`."""
        if sender != self.member:
            return
        self.on_contact()
        message = decode_message(data)
        if self._is_withheld(message):
            return
        if message.kind is Kind.NOTIFICATION:
            self._deliver(message)
        elif message.kind is not Kind.REQUEST:
            if (future := self._responses.get(message.id)) is not None and not future.done():
                future.set_result(message)
        elif message.subject not in self._handlers:
            self._reject(message, f"{UNSUPPORTED} {message.subject[:64]!r}")
        elif self._handled >= HANDLED_MAX:
            self._reject(message, f"the partner is already handling {HANDLED_MAX} requests")
        else:
            self._handled += 1
            self._launch(f"partner's request {message.subject}", self._respond(message))

    def _deliver(self, message: Message) -> None:
        try:
            if (callback := self._subscribers.get(message.subject)) is not None:
                callback(message.body)
        except Exception:  # noqa: BLE001 - the connection also carries the consensus
            _log.exception("cannot handle a message of the partner", extra={"subject": message.subject})

    async def _respond(self, request: Message) -> None:
        try:
            body = await self._handlers[request.subject](request.body)
            self._post(Message(Kind.RESPONSE, request.id, request.subject, body))
        except (GatewayError, msgspec.DecodeError) as error:
            self._reject(request, str(error))
        finally:
            self._handled -= 1

    def _reject(self, request: Message, reason: str) -> None:
        self._post(Message(Kind.ERROR, request.id, "", reason.encode(errors="replace")))

    def _post(self, message: Message) -> bool:
        if (size := len(message.body)) > BODY_BYTES_MAX:
            raise PartnerError(f"{message.subject}: found {size} bytes, expected at most {BODY_BYTES_MAX}")
        return not self._is_withheld(message) and self._send(msgspec.msgpack.encode(message))

    def _is_withheld(self, message: Message) -> bool:
        return message.subject != HEARTBEAT and self.is_too_old()
