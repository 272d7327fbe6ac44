"""A client session. asyncua provides the secure channel; the gateway's own codec decodes the responses."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final, TypeAlias, TypeVar

from asyncua import Client, ua
from asyncua.client import ua_client
from asyncua.ua.ua_binary import struct_to_binary

from drivers.opcua import structures
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.connection.chunk_guard import guard_chunks
from drivers.opcua.quality import status_to_quality
from drivers.opcua.wire.binary import CODEC_ERRORS
from drivers.opcua.wire.standard_ids import HIERARCHICAL
from drivers.opcua.wire.status_codes import BAD, StatusCode, name_of
from drivers.opcua.wire.values import DataValue, NodeId, QualifiedName
from gateway.aio.host.backports import wait_for
from gateway.aio.tasks.ordered_parsing import OrderedParser
from gateway.aio.transport.device_socket import Attempt
from gateway.aio.transport.error_text import explain
from gateway.core import quality as q
from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.core.frames import FrameDirection

# asyncua's `wait_for` raises a subclass of CancelledError, which `timeout` and `TaskGroup` in Python 3.11 do
# not recognise.
vars(ua_client)["wait_for"] = wait_for

MessageCallback: TypeAlias = Callable[[FrameDirection, Callable[[], bytes], str], None]
"""A callback for each message: `(direction, get_bytes, error)`. The bytes are built only during a capture."""

T = TypeVar("T")
R = TypeVar("R")

CURRENT_TIME: Final = NodeId(0, 2258)
PAGES_MAX: Final = 10_000  # maximum pages of references for one node
BATCH: Final = 1000  # nodes per request if the server states no limit
RENEW_SHARE: Final = 0.75  # fraction of a token's lifetime after which it is renewed (Part 4, 5.5.2.1)
TOKEN_LIFETIME_MS: Final = 3_600_000
SESSION_TIMEOUT_MS: Final = 60_000
SESSION_TIMEOUT_MS_MIN: Final = 1000  # lower bound for the server's revised timeout
IDLE_SHARE: Final = 0.3  # fraction of the session timeout; a session is idle for at most twice this
CONNECTION_ERRORS: Final = (ua.UaError,)
SESSION_ERRORS: Final = (OSError, LinkError, ua.UaError)  # all that a request can raise
_TOO_LARGE_STATUSES: Final = frozenset(
    {
        StatusCode.BadTooManyOperations,
        StatusCode.BadRequestTooLarge,
        StatusCode.BadResponseTooLarge,
        StatusCode.BadEncodingLimitsExceeded,
    }
)

# Silence the library's log: its errors are reported once, as the reason why the link is down.
_library_log = logging.getLogger("asyncua")
_library_log.addHandler(logging.NullHandler())
_library_log.propagate = False


class ServerSession:
    """A client's session with a server.

    `send` raises `ua.UaStatusCodeError` if a whole request is rejected.
    """

    def __init__(self, client: Client, url: str, timeout_s: float, *, is_reactivated: bool = False) -> None:
        """`is_reactivated` is true if this is the session of the lost connection, which keeps its
        subscriptions.
        """
        self.is_reactivated: Final = is_reactivated
        self.on_message: MessageCallback = _ignore_message
        self.url: Final = url
        self.timeout_s: Final = timeout_s
        self.requests = 0
        self.is_unresponsive = False  # the server is unresponsive, so skip CloseSession
        self.timed_out = ""  # the name of the last request that got no response
        self.writes: Final[set[asyncio.Event]] = set()  # each is set when its write or call has ended
        self._client: Final = client
        self._parser: Final = OrderedParser()
        self._batches: dict[str, int] = {}  # reduced batch size per kind of request, after one was too large

    async def send(self, request: Any, *, timeout_s: float | None = None) -> Any:
        """Send an asyncua request and return the decoded response. A `timeout_s` of 0 means no timeout."""
        protocol = self._client.uaclient.protocol
        if protocol is None:
            raise LinkError("the server closed the connection")
        self.requests += 1
        # The library will have filled in the header by the next event loop iteration.
        asyncio.get_running_loop().call_soon(self.on_message, "sent", partial(struct_to_binary, request), "")
        has_ended = asyncio.Event()
        if isinstance(request, ua.WriteRequest | ua.CallRequest):
            self.writes.add(has_ended)
        try:
            data = await _exchange(protocol, request, self.timeout_s if timeout_s is None else timeout_s)
        except CODEC_ERRORS as error:
            raise LinkError(f"cannot decode the server's response: {error}") from error
        except (OSError, ua.UaError) as error:
            if isinstance(error, TimeoutError):
                self.timed_out = type(request).__name__
            self.on_message("fault", bytes, f"{type(request).__name__}: {describe_error(error)}")
            raise
        finally:
            has_ended.set()
            self.writes.discard(has_ended)
        body = bytes(data)
        self.on_message("received", lambda: body, "")
        return await self._parser.parse(lambda: decode_response(request, body), len(body))

    async def send_one(self, request: Any) -> Any:
        """Send a request with one operation and return its result."""
        return (await self.send_all(request, 1))[0]

    async def send_all(self, request: Any, count: int) -> list[Any]:
        """Send a request with `count` operations and return their results."""
        results = (await self.send(request)).results
        if len(results) != count:
            operations = "one operation" if count == 1 else f"{count} operations"
            raise LinkError(f"the server returned {len(results)} results for {operations}")
        return list(results)

    async def send_batched(
        self,
        kind: str,
        operations: Sequence[T],
        send_batch: Callable[[Sequence[T]], Awaitable[Sequence[R]]],
        limit: int,
    ) -> list[R]:
        """Send operations in as few requests as the server accepts, and return all results.

        `limit` is the server's stated maximum per request, or 0 if it states none.
        """
        results: list[R] = []
        while len(results) < len(operations):
            size = min(limit or BATCH, self._batches.get(kind, BATCH))
            part = operations[len(results) : len(results) + size]
            try:
                batch_results = await send_batch(part)
            except ua.UaStatusCodeError as error:
                if error.code not in _TOO_LARGE_STATUSES or len(part) == 1:
                    raise
                self._batches[kind] = len(part) // 2
                continue
            if len(batch_results) != len(part):
                raise LinkError(
                    f"the server returned {len(batch_results)} results for {len(part)} operations ({kind})"
                )
            results += batch_results
        return results

    async def read(self, nodes: Sequence[NodeId], *, attribute: int = 13, limit: int = 0) -> list[DataValue]:
        """Read one attribute of several nodes. Attribute 13 is Value."""

        async def send_batch(part: Sequence[NodeId]) -> Sequence[DataValue]:
            request = ua.ReadRequest()
            request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Source
            request.Parameters.NodesToRead = [
                ua.ReadValueId(NodeId=library_id(node), AttributeId=ua.AttributeIds(attribute))
                for node in part
            ]
            response = await self.send(request)
            results: Sequence[DataValue] = response.results
            return results

        return await self.send_batched("read", nodes, send_batch, limit)

    async def read_numbers(self, nodes: Sequence[NodeId]) -> list[int]:
        """Read integer values such as limits or times, with 0 for each one that the server
        does not provide.
        """
        values = [data.content for data in await self.read(nodes)]
        return [value if isinstance(value, int) else 0 for value in values]

    async def read_number(self, node: NodeId) -> int:
        """Read one integer value, or 0 if the server does not provide it."""
        return (await self.read_numbers([node]))[0]

    async def read_time(self) -> int:
        """Return the server's current time in nanoseconds, or 0 if it does not provide it."""
        return await self.read_number(CURRENT_TIME)

    async def browse(self, node: NodeId, *, reference: int, inverse: bool = False) -> list[Any]:
        """Return a node's references of one type as `ReferenceDescription`s. Raises UnknownNodeError."""
        request: Any = ua.BrowseRequest()
        request.Parameters.NodesToBrowse = [_browse_description(node, reference, inverse=inverse)]
        result = await self.send_one(request)
        if result.status_code >> 31:
            error = UnknownNodeError(name_of(result.status_code))
            if status_to_quality(result.status_code) & q.CONFIG_FAULT:  # the user may not browse it
                error.quality = q.BAD | q.CONFIG_FAULT
            raise error
        references, seen = [*result.references], {b""}
        while len(seen) < PAGES_MAX and (point := result.continuation_point or b"") not in seen:
            seen.add(point)  # stop if the server repeats a continuation point
            result = await self.browse_next(point)
            references += result.references
        return references

    async def browse_first(self, node: NodeId, references_max: int) -> Any:
        """Return the first BrowseResult with a node's hierarchical references."""
        request: Any = ua.BrowseRequest()
        request.Parameters.NodesToBrowse = [_browse_description(node, HIERARCHICAL)]
        request.Parameters.RequestedMaxReferencesPerNode = references_max
        return await self.send_one(request)

    async def release(self, point: bytes) -> None:
        """Release a continuation point that will not be followed."""
        request: Any = ua.BrowseNextRequest()
        request.Parameters.ContinuationPoints = [point]
        request.Parameters.ReleaseContinuationPoints = True
        await self.send(request)

    async def browse_next(self, point: bytes) -> Any:
        """Return the next BrowseResult for a continuation point."""
        request: Any = ua.BrowseNextRequest()
        request.Parameters.ContinuationPoints = [point]
        request.Parameters.ReleaseContinuationPoints = False  # asyncua's default is True
        return await self.send_one(request)

    async def browse_many(self, nodes: Sequence[NodeId]) -> list[Any]:
        """Browse the hierarchical references of several nodes, and return a BrowseResult for each."""

        async def send_batch(part: Sequence[NodeId]) -> Sequence[Any]:
            request: Any = ua.BrowseRequest()
            request.Parameters.NodesToBrowse = [_browse_description(node, HIERARCHICAL) for node in part]
            results: Sequence[Any] = (await self.send(request)).results
            return results

        return await self.send_batched("browse", nodes, send_batch, 0)

    async def translate(self, paths: Sequence[tuple[NodeId, Sequence[QualifiedName]]]) -> list[list[NodeId]]:
        """Return the nodes that each path leads to from its starting node (TranslateBrowsePathsToNodeIds)."""

        async def send_batch(part: Sequence[tuple[NodeId, Sequence[QualifiedName]]]) -> list[list[NodeId]]:
            request: Any = ua.TranslateBrowsePathsToNodeIdsRequest()
            request.Parameters.BrowsePaths = [_browse_path(start, names) for start, names in part]
            return [
                [] if result.status_code & BAD else [target.target_id.node_id for target in result.targets]
                for result in (await self.send(request)).results
            ]

        return await self.send_batched("translate", paths, send_batch, 0)

    async def keep_open(self) -> None:
        """Send a request whenever the session is idle, so that the server does not close it.

        Runs until cancelled.

        Notifications can be further apart than the session timeout, and none are requested while storage is
        full.
        """
        while True:
            before = self.requests
            await asyncio.sleep(max(self._client.session_timeout, SESSION_TIMEOUT_MS_MIN) * IDLE_SHARE / 1000)
            if self.requests == before:
                await self.read_time()

    async def renew(self) -> None:
        """Renew the channel's security token before it expires, until cancelled."""
        while True:
            await asyncio.sleep(self._client.secure_channel_timeout * RENEW_SHARE / 1000)
            await self._client.open_secure_channel(renew=True)
            self._client.uaclient.revolve_security_token()


async def _exchange(protocol: Any, request: Any, timeout_s: float) -> Any:
    """Send a request with the library's protocol, and return the encoded response."""
    try:
        if not isinstance(request, ua.WriteRequest | ua.CallRequest):
            return await protocol.send_request(request, timeout_s)
        with Attempt(timeout_s) as attempt:
            attempt.start(protocol.device_socket)
            asyncio.get_running_loop().call_soon(_mark_written, attempt, protocol)
            response = await protocol.send_request(request, timeout_s)
            attempt.mark_answered()
            return response
    except TimeoutError as error:
        if not timeout_s:  # the kernel has ended the connection
            raise
        raise TimeoutError(f"no response within {timeout_s:g} s") from error


def _mark_written(attempt: Attempt, protocol: Any) -> None:
    if protocol.transport is not None and not protocol.transport.get_write_buffer_size():
        attempt.mark_written()


def new_client(url: str, timeout_s: float) -> Client:
    """Return a library client with the gateway's name and lifetimes."""
    client = Client(url, timeout=timeout_s)
    client.name = client.description = "Edge Gateway"
    client.secure_channel_timeout = TOKEN_LIFETIME_MS
    client.session_timeout = SESSION_TIMEOUT_MS
    guard_chunks(client)
    return client


def _ignore_message(_direction: FrameDirection, _octets: Callable[[], bytes], _error: str) -> None:
    """Do nothing. This is the default message callback."""


def decode_response(request: Any, data: bytes) -> Any:
    """Decode the response to an asyncua request.

    Raises LinkError if it is malformed or of the wrong type, and `ua.UaStatusCodeError` if its service result
    is bad.
    """
    expected_name = type(request).__name__.replace("Request", "Response")
    try:
        response: Any = structures.decode(data)
    except RemoteProtocolError as error:
        raise LinkError(f"cannot decode the server's response: {error}") from error
    name = type(response).__name__
    if name in {expected_name, "ServiceFault"} and response.response_header.service_result & BAD:
        raise ua.UaStatusCodeError(response.response_header.service_result)
    if name != expected_name:
        raise LinkError(f"the server responded with {name}, expected {expected_name}")
    return response


def _browse_description(node: NodeId, reference: int, *, inverse: bool = False) -> ua.BrowseDescription:
    return ua.BrowseDescription(
        NodeId=library_id(node),
        BrowseDirection=ua.BrowseDirection.Inverse if inverse else ua.BrowseDirection.Forward,
        ReferenceTypeId=ua.NodeId(reference, 0),
        IncludeSubtypes=True,
        NodeClassMask=0,
        ResultMask=63,
    )


def _browse_path(start: NodeId, names: Sequence[QualifiedName]) -> ua.BrowsePath:
    elements = [
        ua.RelativePathElement(
            ReferenceTypeId=ua.NodeId(HIERARCHICAL, 0),
            IsInverse=False,
            IncludeSubtypes=True,
            TargetName=ua.QualifiedName(name.name, name.namespace),
        )
        for name in names
    ]
    return ua.BrowsePath(StartingNode=library_id(start), RelativePath=ua.RelativePath(Elements=elements))


def library_id(node: NodeId) -> ua.NodeId:
    """Convert a NodeId to asyncua's type."""
    return ua.NodeId(node.identifier, node.namespace)


def describe_error(error: BaseException) -> str:
    """Return a short description of an error. A status code error is described by the code's name."""
    code = getattr(error, "code", None)
    return name_of(code) if isinstance(error, ua.UaStatusCodeError) and code else explain(error)
