"""Serve the schema's services over HTTP with MessagePack bodies, for example `POST /v1/StorageService/Read`.

The methods and the authorisation are the same as over gRPC. A streamed response is a sequence of concatenated
messages. Where gRPC accepts a stream of requests, an HTTP request carries one message.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from types import MappingProxyType
from typing import Any, Final, NoReturn

import grpc
import msgspec
from google.protobuf.descriptor import Descriptor, MethodDescriptor
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from gateway.api.web.web_connection import mark_authenticated
from gateway.cluster.storage.errors import Failure, fault_from_trailers, invalid
from gateway.cluster.storage.http.message_pack import InvalidMessageError, check_size, decode, encode
from gateway.cluster.storage.limits import MESSAGE_BYTES_MAX
from gateway.cluster.storage.parsing import Authenticate, too_large
from gateway.cluster.storage.rpc.calls import CallAuthoriser, RpcService, as_failure, build_handler
from gateway.core.errors import GatewayError

TYPE: Final = "application/vnd.msgpack"  # the media type registered with IANA
_INLINE_BYTES_MAX: Final = 8 << 10  # a larger request may be slow to decode, so it is decoded in a thread
_STATUS: Final = MappingProxyType(
    {
        grpc.StatusCode.INVALID_ARGUMENT: 400,
        grpc.StatusCode.OUT_OF_RANGE: 400,
        grpc.StatusCode.UNAUTHENTICATED: 401,
        grpc.StatusCode.PERMISSION_DENIED: 403,
        grpc.StatusCode.NOT_FOUND: 404,
        grpc.StatusCode.ABORTED: 409,
        grpc.StatusCode.RESOURCE_EXHAUSTED: 429,
        grpc.StatusCode.UNIMPLEMENTED: 501,
        grpc.StatusCode.UNAVAILABLE: 503,
        grpc.StatusCode.DEADLINE_EXCEEDED: 504,
    }
)


class _CallAbortedError(grpc.aio.AbortError):
    """A call was aborted with a gRPC status code."""

    def __init__(self, code: grpc.StatusCode, text: str, trailers: tuple[tuple[str, bytes], ...]) -> None:
        super().__init__(text)
        self.code: Final = code
        self.fault: Final = fault_from_trailers(trailers)


class _HttpCall:
    """The part of a gRPC context that the services and the authoriser use, implemented for an
    HTTP request.
    """

    def __init__(self, request: Request) -> None:
        self._request: Final = request

    def invocation_metadata(self) -> tuple[tuple[str, str], ...]:
        """Return the request headers."""
        return tuple(self._request.headers.items())

    def peer(self) -> str:
        """Return the client's address in gRPC's format."""
        client = self._request.client
        if client is None:
            return "unknown"
        return (
            f"ipv6:[{client.host}]:{client.port}"
            if ":" in client.host
            else f"ipv4:{client.host}:{client.port}"
        )

    def time_remaining(self) -> None:
        """Return None, because HTTP clients do not send a deadline."""

    async def abort(
        self, code: grpc.StatusCode, text: str = "", trailers: tuple[tuple[str, bytes], ...] = ()
    ) -> NoReturn:
        """Abort the call with a status code."""
        raise _CallAbortedError(code, text, trailers)


class RpcEndpoint:
    """The Starlette routes for the RPC services, one per method."""

    def __init__(
        self,
        services: Iterable[RpcService],
        authorize: CallAuthoriser,
        authenticate: Authenticate | None = None,
    ) -> None:
        """Create the endpoint. `authenticate` is called before a request's body is read."""
        self._authenticate: Final = authenticate
        self._decoding: Final = asyncio.Lock()  # one large request at a time, to bound the memory
        self._services: Final = tuple(services)
        self._authorize: Final = authorize

    def routes(self) -> tuple[Route, ...]:
        """Return the routes of all services."""
        routes: dict[str, Route] = {}
        for descriptor in {
            service.descriptor.full_name: service.descriptor for service in self._services
        }.values():
            handlers = build_handler(self._services, descriptor, self._authorize)
            for method in descriptor.methods:
                details = _Details(f"/{descriptor.full_name}/{method.name}")
                handler = handlers.service(details)  # type: ignore[arg-type]  # only the method name is read
                if handler is not None:
                    path = f"/v1/{descriptor.name}/{method.name}"
                    routes[path] = Route(path, _endpoint(method, handler, self._read), methods=["POST"])
        return tuple(routes.values())

    async def _read(self, request: Request, kind: Descriptor) -> Any:
        """Authenticate the caller, then read and decode the message."""
        if self._authenticate is not None:
            self._authenticate(_HttpCall(request))
        mark_authenticated(request.scope)
        body = await _read_body(request)
        if len(body) <= _INLINE_BYTES_MAX:
            return decode(body, kind)
        async with self._decoding:
            return await asyncio.to_thread(_decode_large, body, kind)


def _decode_large(body: bytes, kind: Descriptor) -> Any:
    check_size(body)
    return decode(body, kind)


class _Details(msgspec.Struct, frozen=True):
    method: str
    invocation_metadata: tuple[()] = ()


def _endpoint(
    method: MethodDescriptor, handler: Any, read: Callable[[Request, Descriptor], Awaitable[Any]]
) -> Any:
    async def endpoint(request: Request) -> Response:
        call = _HttpCall(request)
        try:
            message = await read(request, method.input_type)
            if handler.unary_unary is not None:
                return Response(encode(await handler.unary_unary(message, call)), media_type=TYPE)
            if method.client_streaming:
                responses = handler.stream_stream(_single_message_stream(message), call)
            else:
                responses = handler.unary_stream(message, call)
            # fetched first, so that a rejected call gets an error status
            first = await anext(responses, None)
        except InvalidMessageError as malformed:
            return _failure_response(invalid(malformed.field, malformed.found, malformed.expected))
        except GatewayError as error:
            failure = as_failure(error)
            assert failure is not None
            return _failure_response(failure)
        except _CallAbortedError as aborted:
            return _error_response(aborted)
        return StreamingResponse(_encode_responses(first, responses), media_type=TYPE)

    return endpoint


async def _single_message_stream(message: Any) -> AsyncIterator[Any]:
    yield message


async def _encode_responses(first: Any, responses: AsyncIterator[Any]) -> AsyncIterator[bytes]:
    """Yield the encoded responses.

    An error aborts the HTTP response, so the client can tell that it is incomplete.
    """
    if first is not None:
        yield encode(first)
        async for response in responses:
            yield encode(response)


async def _read_body(request: Request) -> bytes:
    parts, size = [], 0
    async for part in request.stream():
        size += len(part)
        if size > MESSAGE_BYTES_MAX:
            raise too_large("", f"more than {MESSAGE_BYTES_MAX} bytes")
        parts.append(part)
    return b"".join(parts)


def _failure_response(failure: Failure) -> Response:
    return _error_response(_CallAbortedError(failure.code, str(failure), failure.trailers()))


def _error_response(aborted: _CallAbortedError) -> Response:
    """Return the error response: a map with the human-readable message at key 1 and the `Fault` at key 2."""
    fault_field = {} if aborted.fault is None else {2: msgspec.Raw(encode(aborted.fault))}
    body = msgspec.msgpack.encode({1: str(aborted), **fault_field})
    return Response(body, _STATUS.get(aborted.code, 500), media_type=TYPE)
