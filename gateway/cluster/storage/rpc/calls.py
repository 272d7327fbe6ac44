"""The layer between gRPC and a service: authentication, authorisation and mapping of errors to statuses."""

from __future__ import annotations

import asyncio
import inspect
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, Final, Protocol, TypeAlias

import grpc
from google.protobuf.descriptor import Descriptor, MethodDescriptor, ServiceDescriptor
from google.protobuf.message_factory import GetMessageClass

from gateway.cluster.keyvalue.rejections import InvalidWriteError, WriteDeniedError, silent_site
from gateway.cluster.storage.engine import NoAnswer, SessionEndedError
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import (
    REASON_DENIED,
    REASON_INVALID,
    REASON_UNAVAILABLE,
    REASON_UNKNOWN,
)
from gateway.cluster.storage.parsing import RequestParser
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

Context: TypeAlias = "grpc.aio.ServicerContext[Any, Any]"


class Application(Protocol):
    """The authenticated application that makes a call."""

    @property
    def name(self) -> str:
        """The name used in the audit log, the metrics and `Details.application`."""
        ...

    @property
    def quota_bytes(self) -> int:
        """The number of bytes that the application may store; 0 means no limit."""
        ...

    def may_read(self, key: str) -> bool:
        """Return whether lists, queries and watches may include `key`.

        Calls that name a key are authorised earlier.
        """
        ...

    def may_read_tag(self, tag: str) -> bool:
        """Return whether lists and subscriptions may include `tag`, given as DEVICE/TAG."""
        ...


class ProvisionalRejectionError(Failure):
    """A rejection based on usage figures that may be outdated."""

    def __init__(self, rejection: Failure, recheck: Callable[[], Awaitable[Application]]) -> None:
        """Wrap a rejection.

        `recheck` repeats the check with fresh figures, and returns the caller or raises `Failure`.
        """
        super().__init__(rejection.reason, str(rejection))
        self.recheck: Final = recheck


class CallAuthoriser(Protocol):
    """Authorises every call before the service sees it. All methods return immediately, without I/O.

    `admit` and `authorise` can raise `ProvisionalRejectionError` for a write.
    """

    def admit(self, method: str, request: Any, context: Context) -> Application:
        """Authenticate and authorise a call, and return the caller. Raise `Failure` if it is not allowed.

        `method` has the form `edgegateway.v1.StorageService/Read`. `request` is None for a client stream.
        """
        ...

    def authorise(self, method: str, request: Any, application: Any, context: Context) -> None:
        """Authorise a further request from an admitted application. Raise `Failure` if it is not allowed."""
        ...

    def readmit(self, method: str, request: Any, application: Any, response: Any) -> float:
        """Check access before each response is sent, and return the seconds to wait before a stream's next
        one.

        Raise `Failure` if the token has expired or been revoked, or the application may no longer receive the
        response. `application` is the result of `admit`.
        """
        ...

    def record(
        self, application: Any, context: Context, error: BaseException | None, seconds: float | None
    ) -> None:
        """Record the outcome of a call. `application` is None if the call was not admitted.

        `seconds` is its duration, or None for a stream or a part of a call.
        """
        ...


class Call:
    """The call context that a service method receives in addition to the request."""

    __slots__ = ("_authoriser", "application", "context")

    def __init__(self, application: Application, context: Context, authoriser: CallAuthoriser) -> None:
        self.application: Final = application
        self.context: Final = context
        self._authoriser: Final = authoriser

    def authorise(self, method: str, part: Any) -> None:
        """Authorise one part of the request as if it were a separate call.

        Raise `Failure` if it is not allowed.
        """
        self._authoriser.authorise(method, part, self.application, self.context)

    def record_failure(self, failure: Failure) -> None:
        """Record that one part of the request failed, although the call succeeds."""
        self._authoriser.record(self.application, self.context, failure, None)

    def time_remaining_s(self) -> float | None:
        """Return the seconds until the client's deadline, or None if there is none."""
        return self.context.time_remaining()


class RpcService(Protocol):
    """A service whose methods are named as in the schema: `async def Read(self, request, call: Call) ->
    ReadResponse`.

    Server-streaming methods are asynchronous generators. Several objects with the same descriptor can share
    the methods of a service. A method that none implements returns UNIMPLEMENTED.
    """

    @property
    def descriptor(self) -> ServiceDescriptor:
        """The descriptor of the service in the schema."""
        ...


def build_handler(
    services: Iterable[RpcService],
    descriptor: ServiceDescriptor,
    authoriser: CallAuthoriser,
    parser_of: Callable[[Descriptor], RequestParser] | None = None,
) -> grpc.GenericRpcHandler[Any, Any]:
    """Return a handler for all methods of one service, for `grpc.aio.Server.add_generic_rpc_handlers`.

    With `parser_of` the handlers take requests as bytes, without it as parsed messages.
    """
    handlers: dict[str, Any] = {}
    for method in descriptor.methods:
        for service in services:
            behaviour = getattr(service, method.name, None)
            if behaviour is not None and service.descriptor is descriptor:
                parser = None if parser_of is None else parser_of(method.input_type)
                handlers[method.name] = method_handler(method, behaviour, authoriser, parser)
    return grpc.method_handlers_generic_handler(descriptor.full_name, handlers)


def method_handler(
    method: MethodDescriptor,
    behaviour: Callable[..., Any],
    authoriser: CallAuthoriser,
    parser: RequestParser | None,
) -> Any:
    """Return the gRPC handler of one method."""
    parse = (
        _pass_through if parser is None else parser.parse_each if method.client_streaming else parser.parse
    )
    name = f"{method.containing_service.full_name}/{method.name}"
    is_stream = inspect.isasyncgenfunction(behaviour)
    handle = (_streaming if is_stream else _unary)(
        name, behaviour, authoriser, parse, takes_one=not method.client_streaming
    )
    make = {
        (False, False): grpc.unary_unary_rpc_method_handler,
        (False, True): grpc.unary_stream_rpc_method_handler,
        (True, False): grpc.stream_unary_rpc_method_handler,
        (True, True): grpc.stream_stream_rpc_method_handler,
    }[method.client_streaming, method.server_streaming]
    return make(handle, response_serializer=GetMessageClass(method.output_type).SerializeToString)


def _pass_through(request: Any, _context: Context) -> Any:
    return request


def _unary(
    name: str,
    behaviour: Callable[..., Awaitable[Any]],
    authoriser: CallAuthoriser,
    parse: Callable[[Any, Context], Any],
    *,
    takes_one: bool,
) -> Callable[[Any, Context], Awaitable[Any]]:
    admit, readmit, record = authoriser.admit, authoriser.readmit, authoriser.record

    async def handle(request: Any, context: Context) -> Any:
        application, started_s = None, time.perf_counter()
        try:
            request = parse(request, context)
            checked_request = request if takes_one else None
            try:
                application = admit(name, checked_request, context)
            except ProvisionalRejectionError as rejection:
                application = await rejection.recheck()
            response = await behaviour(request, Call(application, context, authoriser))
            readmit(name, checked_request, application, response)
        except asyncio.CancelledError as error:  # for example, at the client's deadline
            record(application, context, error, time.perf_counter() - started_s)
            raise
        except Exception as error:  # noqa: BLE001 - sent to the client; bugs are logged
            record(application, context, error, time.perf_counter() - started_s)
            await _abort(name, error, context)
        else:
            record(application, context, None, time.perf_counter() - started_s)
            return response

    return handle


def _streaming(
    name: str,
    behaviour: Callable[..., AsyncIterator[Any]],
    authoriser: CallAuthoriser,
    parse: Callable[[Any, Context], Any],
    *,
    takes_one: bool,
) -> Callable[[Any, Context], AsyncIterator[Any]]:
    async def handle(request: Any, context: Context) -> AsyncIterator[Any]:
        application = None
        try:
            request = parse(request, context)
            checked_request = request if takes_one else None
            try:
                application = authoriser.admit(name, checked_request, context)
            except ProvisionalRejectionError as rejection:
                application = await rejection.recheck()
            async for message in behaviour(request, Call(application, context, authoriser)):
                wait_s = authoriser.readmit(name, checked_request, application, message)
                yield message
                if wait_s:
                    await asyncio.sleep(wait_s)
        except Exception as error:  # noqa: BLE001 - as above
            authoriser.record(application, context, error, None)
            await _abort(name, error, context)

    return handle


async def _abort(name: str, error: Exception, context: Context) -> None:
    """Abort the call with the status for `error`. Always raises."""
    if isinstance(error, grpc.aio.AbortError):
        raise error
    failure = as_failure(error)
    if failure is None:
        _log.error("call failed with an internal error", extra={"method": name}, exc_info=error)
        await context.abort(grpc.StatusCode.INTERNAL, "internal error: see the gateway's log for details")
    await context.abort(failure.code, str(failure), failure.trailers())


def as_failure(error: BaseException) -> Failure | None:
    """Return the `Failure` to report to the client for `error`, or None for an internal error."""
    if isinstance(error, Failure):
        return error
    if isinstance(error, NoAnswer):
        return Failure(REASON_UNKNOWN if error.may_have_happened else REASON_UNAVAILABLE, str(error))
    if isinstance(error, WriteDeniedError):
        return Failure(REASON_DENIED, str(error))
    if isinstance(error, InvalidWriteError):
        return Failure(REASON_INVALID, str(error))
    if isinstance(error, SessionEndedError):
        text = "the session has ended, and it is unknown whether this was already written. Open a new session"
        return Failure(REASON_UNKNOWN, text, field="identity.session")
    if isinstance(error, GatewayError):
        site = silent_site(error)  # no other member could do better, so the clients do not retry
        return Failure(REASON_UNAVAILABLE, str(error), field="site" if site else "", found=site)
    return None
