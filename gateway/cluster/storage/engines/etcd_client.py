"""A gRPC client for etcd with TLS and authentication.

It retries on the next address if one does not respond.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any, Final, Generic, TypeAlias, TypeVar

import grpc
import msgspec
from google.protobuf.message import Message

from gateway.aio.grpc_channel import open_grpc_channel
from gateway.api.management.wire import EtcdSettings
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL, REASON_INVALID
from gateway.core.errors import GatewayError

Q = TypeVar("Q", bound=Message)
A = TypeVar("A", bound=Message)
Stream: TypeAlias = Any  # a StreamStreamCall; grpc-stubs lacks its method for reading a single message

TIMEOUT_S: Final = 10.0  # long enough for a leader election, plus a margin
ATTEMPT_TIMEOUT_S: Final = 3.0  # per attempt; then the next address is tried
BYTES_PER_S_MIN: Final = 500_000  # an attempt also gets the time that the pending requests need at this rate
RETRY_DELAY_S: Final = 0.05
MESSAGE_BYTES_MAX: Final = 64 << 20  # maximum size of a response
_OPTIONS: Final = (
    ("grpc.max_receive_message_length", MESSAGE_BYTES_MAX),
    ("grpc.max_send_message_length", -1),  # etcd enforces its own limit and reports it in the error
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.enable_retries", 0),
)
_RETRYABLE_CODES: Final = frozenset(
    {
        grpc.StatusCode.UNAVAILABLE,
        grpc.StatusCode.DEADLINE_EXCEEDED,
        grpc.StatusCode.CANCELLED,
        grpc.StatusCode.UNKNOWN,
        grpc.StatusCode.INTERNAL,
    }
)
_FULL: Final = "database space exceeded"  # this and the following constants match etcd's error messages
_BUSY: Final = "too many requests"
_TOO_MANY_OPERATIONS: Final = "too many operations"
_TOO_LARGE: Final = ("request is too large", "grpc: received message larger than max")
_STALE_TOKEN_ERRORS: Final = (
    "invalid auth token",
    "user name is empty",
    "revision of auth store is old",  # the JWT was issued before a user or role was changed
    "revision in header is old",  # the same error in older etcd releases
)
_NOT_SENT: Final = "failed to connect"  # matches gRPC's error message


class EtcdResponseTooLargeError(GatewayError):
    """A response from etcd would exceed `MESSAGE_BYTES_MAX`."""


class EtcdFullError(Failure):
    """etcd has reached its quota, and rejects every request that contains a put."""

    def __init__(self, reason: str) -> None:
        super().__init__(
            REASON_FULL,
            f"etcd is full ({reason}): delete keys or raise --quota-backend-bytes, then run "
            "`etcdctl compact`, `defrag` and `alarm disarm`",
        )


class EtcdError(GatewayError):
    """The etcd server rejected a request. Carries the gRPC status code and the reason."""

    def __init__(self, code: grpc.StatusCode, reason: str) -> None:
        super().__init__(f"etcd rejected the request: {reason}")
        self.code: Final = code
        self.reason: Final = reason


class Method(msgspec.Struct, Generic[Q, A], frozen=True):
    """A method of etcd's gRPC API: its path and its response type."""

    path: str
    answer: type[A]


RANGE: Final = Method[m.RangeRequest, m.RangeResponse]("/etcdserverpb.KV/Range", m.RangeResponse)
TRANSACTION: Final = Method[m.TransactionRequest, m.TransactionResponse](
    "/etcdserverpb.KV/Txn", m.TransactionResponse
)
GRANT: Final = Method[m.GrantRequest, m.GrantResponse]("/etcdserverpb.Lease/LeaseGrant", m.GrantResponse)
REVOKE: Final = Method[m.LeaseRequest, m.LeaseResponse]("/etcdserverpb.Lease/LeaseRevoke", m.LeaseResponse)
KEEP_ALIVE: Final = Method[m.LeaseRequest, m.LeaseResponse](
    "/etcdserverpb.Lease/LeaseKeepAlive", m.LeaseResponse
)
WATCH: Final = Method[m.WatchRequest, m.WatchResponse]("/etcdserverpb.Watch/Watch", m.WatchResponse)
MEMBERS: Final = Method[m.MembersRequest, m.MembersResponse](
    "/etcdserverpb.Cluster/MemberList", m.MembersResponse
)
LOG_IN: Final = Method[m.LogInRequest, m.LogInResponse]("/etcdserverpb.Auth/Authenticate", m.LogInResponse)


class EtcdClient:
    """A client for one etcd cluster. The caller must `close` it."""

    def __init__(self, settings: EtcdSettings, *, timeout_s: float = TIMEOUT_S) -> None:
        self._settings: Final = settings
        self._timeout_s: Final = timeout_s
        self._channels: Final = [self._open(address) for address in settings.addresses]
        self._channel_index = 0  # index of the channel in use
        self._token = ""
        self._pending_bytes = 0

    def _open(self, address: str) -> grpc.aio.Channel:
        settings = self._settings
        if not settings.ca:
            return open_grpc_channel(address, None, _OPTIONS)
        credentials = grpc.ssl_channel_credentials(
            settings.ca, settings.certificate_key or None, settings.certificate or None
        )
        return open_grpc_channel(address, credentials, _OPTIONS)

    async def close(self) -> None:
        """Close all connections."""
        await asyncio.gather(*[channel.close(None) for channel in self._channels])

    async def request(self, method: Method[Q, A], request: Q, *, may_repeat: bool = True) -> A:
        """Send a request, retrying if necessary, and return the response.

        Without `may_repeat`, it is not retried once etcd may have received it. Raises `EtcdError`,
        `EtcdResponseTooLargeError` or `NoAnswer`, or `Failure` if etcd is full or the request is too large.
        """

        async def attempt(channel: grpc.aio.Channel) -> A:
            call = channel.unary_unary(
                method.path, request_serializer=_to_bytes, response_deserializer=method.answer.FromString
            )
            timeout_s = ATTEMPT_TIMEOUT_S + self._pending_bytes / BYTES_PER_S_MIN
            response: A = await call(request, timeout=timeout_s, metadata=self._metadata())
            return response

        size = request.ByteSize()
        self._pending_bytes += size
        try:
            return await self._retry(attempt, may_repeat=may_repeat)
        finally:
            self._pending_bytes -= size

    async def request_stream(self, method: Method[Q, A], request: Q) -> A:
        """Like `request`, but for a streaming method: send one request and return the first response."""

        async def attempt(channel: grpc.aio.Channel) -> A:
            call = self._stream(channel, method, timeout_s=ATTEMPT_TIMEOUT_S)
            try:
                await call.write(request)
                response: A = await read_response(call)
                return response
            finally:
                call.cancel()

        return await self._retry(attempt)

    async def open_stream(self, method: Method[Q, A]) -> Stream:
        """Open a stream to the current etcd member. The stream ends if that member has no leader."""
        await self._log_in(self._channels[self._channel_index])
        return self._stream(self._channels[self._channel_index], method, timeout_s=None)

    def _stream(self, channel: grpc.aio.Channel, method: Method[Q, A], *, timeout_s: float | None) -> Stream:
        call = channel.stream_stream(
            method.path, request_serializer=_to_bytes, response_deserializer=method.answer.FromString
        )
        return call(None, timeout=timeout_s, metadata=(*self._metadata(), ("hasleader", "true")))

    def switch_address(self) -> None:
        """Switch to the next address and discard the token, so that the next call logs in again."""
        self._channel_index = (self._channel_index + 1) % len(self._channels)
        self._token = ""

    def _metadata(self) -> tuple[tuple[str, str], ...]:
        return (("token", self._token),) if self._token else ()

    async def _log_in(self, channel: grpc.aio.Channel) -> None:
        settings = self._settings
        if settings.username and not self._token:
            call = channel.unary_unary(
                LOG_IN.path, request_serializer=_to_bytes, response_deserializer=LOG_IN.answer.FromString
            )
            request = m.LogInRequest(name=settings.username, password=settings.password)
            self._token = (await call(request, timeout=ATTEMPT_TIMEOUT_S)).token

    async def _retry(
        self, attempt: Callable[[grpc.aio.Channel], Awaitable[A]], *, may_repeat: bool = True
    ) -> A:
        now_s = asyncio.get_running_loop().time
        until_s = now_s() + self._timeout_s
        was_sent = False
        while True:
            at, token = self._channel_index, ""
            try:
                await self._log_in(self._channels[at])
                token = self._token
                return await attempt(self._channels[at])
            except grpc.aio.AioRpcError as error:
                reason = error.details() or error.code().name
                if any(text in reason for text in _STALE_TOKEN_ERRORS) and self._settings.username:
                    if self._token == token:  # otherwise another call has already replaced the token
                        self._token = ""
                    # a script may change many users, and each change invalidates the new token
                    if now_s() > until_s:
                        raise EtcdError(error.code(), reason) from None
                    await asyncio.sleep(RETRY_DELAY_S)
                    continue
                _raise_if_permanent(error.code(), reason)
                was_sent |= _NOT_SENT not in reason
                if self._channel_index == at:
                    self._channel_index = (at + 1) % len(self._channels)
            if now_s() > until_s or (was_sent and not may_repeat):
                raise NoAnswer(f"no response from etcd: {reason}", may_have_happened=was_sent)
            await asyncio.sleep(RETRY_DELAY_S)


def _raise_if_permanent(code: grpc.StatusCode, reason: str) -> None:
    """Raise an exception if the error is permanent, so that retrying on another address would not help."""
    if _FULL in reason:
        raise EtcdFullError(reason)
    if any(text in reason for text in _TOO_LARGE):
        raise Failure(
            REASON_INVALID,
            "found a call that is larger than this etcd allows, expected fewer values and conditions, or an "
            "etcd started with --max-request-bytes=8388608",
            field="request",
        )
    if _TOO_MANY_OPERATIONS in reason:
        raise Failure(
            REASON_INVALID,
            "found more keys and conditions in one call than this etcd allows, expected fewer, or an etcd "
            "started with --max-txn-ops=1024",
            field="request",
        )
    if code is grpc.StatusCode.RESOURCE_EXHAUSTED and "Received message larger" in reason:
        raise EtcdResponseTooLargeError(reason)
    if code not in _RETRYABLE_CODES and _BUSY not in reason:
        raise EtcdError(code, reason)


def _to_bytes(message: Message) -> bytes:
    data: bytes = message.SerializeToString()
    return data


async def read_response(stream: Stream) -> Any:
    """Return the next response on the stream. Raises `AioRpcError` on errors and at the end of the stream."""
    response = await stream.read()
    if response is grpc.aio.EOF:  # type: ignore[attr-defined]  # missing from grpc-stubs
        empty_metadata = grpc.aio.Metadata()
        raise grpc.aio.AioRpcError(
            await stream.code(), empty_metadata, empty_metadata, await stream.details(), ""
        )
    return response
