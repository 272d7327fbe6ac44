"""The gRPC server. All services share one authoriser, except public ones such as health and reflection."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from types import MappingProxyType
from typing import Any, Final

import grpc
from google.protobuf.descriptor import Descriptor, ServiceDescriptor
from grpc_reflection.v1alpha import reflection, reflection_pb2

from gateway.aio.server.grpc_connections import GrpcConnections, peer_address
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL
from gateway.cluster.storage.limits import MESSAGE_BYTES_MAX, RECEIVED_BYTES
from gateway.cluster.storage.parsing import Authenticate, RequestParser, reject_large
from gateway.cluster.storage.rpc.calls import (
    Application,
    Call,
    CallAuthoriser,
    Context,
    RpcService,
    build_handler,
    method_handler,
)
from gateway.core.errors import GatewayError
from gateway.core.health.admission import ConnectionTable, Phase
from gateway.core.health.components import ListenerLoad
from gateway.core.health.peer_log import PeerLog

_log = logging.getLogger("gateway.storage")

REFLECTION: Final = ("grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection")
# Limit (Storage platform): gRPC calls in progress, including watches.
# Beyond: `RESOURCE_EXHAUSTED`.
CALLS_MAX: Final = 4000
# Limit (Storage platform): gRPC calls in progress that need no token: health, reflection and `GetToken`.
# Beyond: `RESOURCE_EXHAUSTED`.
OPEN_CALLS_MAX: Final = 1000
# Limit (Storage platform): gRPC calls in progress that need no token, from one address.
# Beyond: `RESOURCE_EXHAUSTED`.
PEER_OPEN_CALLS_MAX: Final = 250
# Limit (Storage platform): gRPC connections. The listener is full at seven eighths of this.
# Beyond: New connections are refused. Every 2 s, a full listener closes those that never made a valid call.
CONNECTIONS_MAX: Final = 8192  # half of the service's file descriptors
STOP_S: Final = 2.0  # grace period for calls in progress
OPTIONS: Final = MappingProxyType(
    {
        "grpc.max_receive_message_length": RECEIVED_BYTES,
        "grpc.max_send_message_length": MESSAGE_BYTES_MAX,
        "grpc.so_reuseport": 0,  # otherwise two servers could silently share a port
        "grpc.max_allowed_incoming_connections": CONNECTIONS_MAX,
        "grpc.server_handshake_timeout_ms": 20_000,  # closes connections that send nothing
        "grpc.max_connection_idle_ms": 600_000,  # time without a call; the client reconnects for its next one
        "grpc.keepalive_time_ms": 20_000,  # detects dead clients
        "grpc.keepalive_timeout_ms": 10_000,
        "grpc.http2.min_ping_interval_without_data_ms": 5_000,  # how often clients may ping
        "grpc.keepalive_permit_without_calls": 1,
        "grpc.http2.max_ping_strikes": 0,
    }
)


class _AnonymousAccess:
    """Admits calls that need no token, limited so that they cannot use up `CALLS_MAX`."""

    name: Final = "anybody"
    quota_bytes: Final = 0

    def __init__(self) -> None:
        self._calls: Final = ConnectionTable[object](OPEN_CALLS_MAX, peer_connections_max=PEER_OPEN_CALLS_MAX)

    def may_read(self, _key: str) -> bool:
        """Return False: anonymous callers may read nothing."""
        return False

    may_read_tag = may_read

    def admit(self, _method: str, _request: Any, context: Context) -> _AnonymousAccess:
        """As `CallAuthoriser.admit`."""
        task, now_ns = asyncio.current_task(), time.monotonic_ns()
        assert task is not None
        if rejection := self._calls.admit(task, _host_of(context), now_ns).refusal:
            raise Failure(REASON_FULL, f"too many calls without a token are in progress: {rejection}")
        self._calls.update(task, Phase.ANSWERING, now_ns)
        task.add_done_callback(self._calls.remove)
        return self

    def authorise(self, _method: str, _request: Any, _application: object, _context: Context) -> None:
        """As `CallAuthoriser.authorise`."""

    def record(self, _application: object, _context: Context, _error: object, _seconds: object) -> None:
        """Do nothing: anonymous calls belong to no application."""

    def readmit(self, _method: str, _request: Any, _application: object, _response: Any) -> float:
        """As `CallAuthoriser.readmit`."""
        return 0.0


class _MarkingAuthoriser:
    """Reports the connection of each admitted call to the listener policy."""

    def __init__(self, authoriser: CallAuthoriser, connections: GrpcConnections) -> None:
        self._authoriser: Final = authoriser
        self._connections: Final = connections
        self.authorise: Final = authoriser.authorise
        self.record: Final = authoriser.record
        self.readmit: Final = authoriser.readmit

    def admit(self, method: str, request: Any, context: Context) -> Application:
        """As `CallAuthoriser.admit`."""
        application = self._authoriser.admit(method, request, context)
        self._connections.mark_valid(context.peer())
        return application


class _MarkingHandler:
    """Reports the connection of each successful unary call, for a handler that authenticates
    its own callers.
    """

    def __init__(self, handler: Any, connections: GrpcConnections) -> None:
        self._handler: Final = handler
        self._connections: Final = connections

    def service(self, details: grpc.HandlerCallDetails) -> Any:
        """As `grpc.GenericRpcHandler.service`."""
        method = self._handler.service(details)
        if method is None or method.unary_unary is None:
            return method

        async def handle(request: Any, context: Context) -> Any:
            response = await method.unary_unary(request, context)
            self._connections.mark_valid(context.peer())
            return response

        return grpc.unary_unary_rpc_method_handler(
            handle, method.request_deserializer, method.response_serializer
        )


class RpcServer:
    """The storage platform's gRPC server. Call `start`, and later `stop`."""

    def __init__(
        self,
        services: Sequence[RpcService],
        *,
        judge: CallAuthoriser,
        open_services: Sequence[RpcService] = (),
        handlers: Sequence[Any] = (),
        authenticate: Authenticate | None = None,
    ) -> None:
        """Create the server. `open_services` are public and bypass `judge`.

        `handlers` are raw gRPC handlers for methods outside the schema; they authorise their own callers.
        `authenticate` is called before a large request for one of `services` is parsed.
        """
        self._peer_log: Final = PeerLog()
        options = tuple(OPTIONS.items())
        self._server: Final = grpc.aio.server(options=options, maximum_concurrent_rpcs=CALLS_MAX)
        self._connections: Final = GrpcConnections("storage grpc", CONNECTIONS_MAX)
        self._port = 0
        marking: list[Any] = [_MarkingHandler(handler, self._connections) for handler in handlers]
        self._server.add_generic_rpc_handlers(marking)
        names = [*REFLECTION]
        judge = _MarkingAuthoriser(judge, self._connections)
        anonymous = _MarkingAuthoriser(_AnonymousAccess(), self._connections)
        judged_parser = partial(RequestParser, authenticate=authenticate, malformed=self._log_malformed)
        open_parser = partial(RequestParser, authenticate=reject_large, malformed=self._log_malformed)
        for group, by, parser_of in (
            (services, judge, judged_parser),
            (open_services, anonymous, open_parser),
        ):
            for descriptor in _descriptors(group):
                self._server.add_generic_rpc_handlers((build_handler(group, descriptor, by, parser_of),))
                names.append(descriptor.full_name)
        self._server.add_generic_rpc_handlers(_reflection(names, anonymous, open_parser))

    def _log_malformed(self, context: Context) -> None:
        host = _host_of(context)
        if self._peer_log.is_due(host, "malformed", time.monotonic_ns()):
            _log.warning("a request is not valid protobuf (logged once for this peer)", extra={"peer": host})

    async def start(self, address: str, credentials: grpc.ServerCredentials | None = None) -> int:
        """Listen on `host:port` and return the port. Raise `GatewayError` if it cannot be bound."""
        try:
            if credentials is None:
                port = self._server.add_insecure_port(address)
            else:
                port = self._server.add_secure_port(address, credentials)
        except RuntimeError as error:
            raise GatewayError(f"cannot listen on {address}: is the port in use? ({error})") from error
        await self._server.start()
        self._port = port
        return port

    async def sweep(self) -> ListenerLoad:
        """Apply the listener policy and return the listener's load. Call it every few seconds."""
        await self._connections.sweep(self._port)
        return self._connections.load()

    async def stop(self, within_s: float = STOP_S) -> None:
        """Stop accepting calls, and cancel those still in progress after `within_s` seconds."""
        await self._server.stop(within_s)


def _reflection(
    names: Sequence[str], authoriser: CallAuthoriser, parser_of: Callable[[Descriptor], RequestParser]
) -> tuple[grpc.GenericRpcHandler[Any, Any], ...]:
    """Return the server reflection handlers.

    Tools use either protocol version; both have the same messages.
    """
    servicer = reflection.aio.ReflectionServicer(names)  # type: ignore[attr-defined]  # not in the stubs

    async def describe(requests: AsyncIterator[Any], call: Call) -> AsyncIterator[Any]:
        async for response in servicer.ServerReflectionInfo(requests, call.context):
            yield response

    (method,) = reflection_pb2.DESCRIPTOR.services_by_name["ServerReflection"].methods
    handler = method_handler(method, describe, authoriser, parser_of(method.input_type))
    return tuple(
        grpc.method_handlers_generic_handler(service, {"ServerReflectionInfo": handler})
        for service in REFLECTION
    )


def _host_of(context: Context) -> str:
    """Return the address of a peer such as `ipv4:10.0.0.7:50412`, without the port."""
    return peer_address(context.peer())[0]


def _descriptors(services: Sequence[RpcService]) -> list[ServiceDescriptor]:
    descriptors: list[ServiceDescriptor] = []
    for service in services:
        if service.descriptor not in descriptors:
            descriptors.append(service.descriptor)
    return descriptors
