"""What stands between gRPC and a service: who calls, whether they may, and errors as statuses."""

from __future__ import annotations

import asyncio
import inspect
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from typing import Any, Final, Protocol, TypeAlias

import grpc
from google.protobuf.descriptor import Descriptor, MethodDescriptor, ServiceDescriptor
from google.protobuf.message_factory import GetMessageClass

from gateway.cluster.refusals import WriteDenied, WriteInvalid
from gateway.cluster.storage.engine import NoAnswer, SessionEnded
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
    """Who calls."""

    @property
    def name(self) -> str:
        """As audit, metrics and `Details.application` have it."""
        ...

    @property
    def quota_bytes(self) -> int:
        """How many bytes it may store; 0 is no limit."""
        ...

    def may_read(self, key: str) -> bool:
        """Whether lists, queries and watches show it this key. Calls that name a key are judged before."""
        ...

    def may_read_tag(self, tag: str) -> bool:
        """Whether lists and subscriptions show it this tag, DEVICE/TAG."""
        ...


class ProvisionalRefusal(Failure):
    """A judge's refusal that rests on figures that may be outdated."""

    def __init__(self, refusal: Failure, recheck: Callable[[], Awaitable[Application]]) -> None:
        """`recheck`: judges again with fresh figures. Returns the caller, or raises the final `Failure`."""
        super().__init__(refusal.reason, str(refusal))
        self.recheck: Final = recheck


class Judge(Protocol):
    """Decides about every call, before the service sees it. All methods answer at once, from memory.

    `admit` and `judge` can raise `ProvisionalRefusal` for a write.
    """

    def admit(self, method: str, request: Any, context: Context) -> Application:
        """Who it is. Raises `Failure` where they may not.

        `method`: as `edgegateway.v1.StorageService/Read`. `request`: None where the client sends a stream.
        """
        ...

    def judge(self, method: str, request: Any, application: Any, context: Context) -> None:
        """Whether somebody who was admitted may do this too. Raises `Failure`."""
        ...

    def readmit(self, method: str, request: Any, application: Any, answer: Any) -> float:
        """Asked before each answer leaves: how many seconds the next one of a stream has to wait.

        Raises `Failure` where the token has ended meanwhile, or the right to hear this. `application`: as
        `admit` returned it.
        """
        ...


class Call:
    """What a method of a service gets besides the request."""

    __slots__ = ("_judge", "application", "context")

    def __init__(self, application: Application, context: Context, judge: Judge) -> None:
        self.application: Final = application
        self.context: Final = context
        self._judge: Final = judge

    def judge(self, method: str, part: Any) -> None:
        """A part of the request, as if it were a call of its own. Raises `Failure`."""
        self._judge.judge(method, part, self.application, self.context)

    def left_s(self) -> float | None:
        """Until the client gives up; None: it does not."""
        return self.context.time_remaining()


class RpcService(Protocol):
    """Methods called as in the schema: `async def Read(self, request, call: Call) -> ReadResponse`.

    Those that answer a stream are asynchronous generators. What one lacks, another one with the same
    descriptor can have; what none has is answered with UNIMPLEMENTED.
    """

    @property
    def descriptor(self) -> ServiceDescriptor:
        """Of the service in the schema."""
        ...


def handler_of(
    services: Iterable[RpcService],
    descriptor: ServiceDescriptor,
    judge: Judge,
    parser_of: Callable[[Descriptor], RequestParser] | None = None,
) -> grpc.GenericRpcHandler[Any, Any]:
    """For `grpc.aio.Server.add_generic_rpc_handlers`: all methods of one service of the schema.

    With `parser_of` the handlers take requests as bytes, without it as parsed messages.
    """
    found: dict[str, Any] = {}
    for method in descriptor.methods:
        for service in services:
            behaviour = getattr(service, method.name, None)
            if behaviour is not None and service.descriptor is descriptor:
                parser = None if parser_of is None else parser_of(method.input_type)
                found[method.name] = method_handler(method, behaviour, judge, parser)
    return grpc.method_handlers_generic_handler(descriptor.full_name, found)


def method_handler(
    method: MethodDescriptor, behaviour: Callable[..., Any], judge: Judge, parser: RequestParser | None
) -> Any:
    """Return the gRPC handler of one method."""
    parse = _unchanged if parser is None else parser.parse_each if method.client_streaming else parser.parse
    name = f"{method.containing_service.full_name}/{method.name}"
    is_stream = inspect.isasyncgenfunction(behaviour)
    handle = (_streaming if is_stream else _single)(
        name, behaviour, judge, parse, takes_one=not method.client_streaming
    )
    make = {
        (False, False): grpc.unary_unary_rpc_method_handler,
        (False, True): grpc.unary_stream_rpc_method_handler,
        (True, False): grpc.stream_unary_rpc_method_handler,
        (True, True): grpc.stream_stream_rpc_method_handler,
    }[method.client_streaming, method.server_streaming]
    return make(handle, response_serializer=GetMessageClass(method.output_type).SerializeToString)


def _unchanged(request: Any, _context: Context) -> Any:
    return request


def _single(
    name: str,
    behaviour: Callable[..., Awaitable[Any]],
    judge: Judge,
    parse: Callable[[Any, Context], Any],
    *,
    takes_one: bool,
) -> Callable[[Any, Context], Awaitable[Any]]:
    admit, readmit = judge.admit, judge.readmit

    async def handle(request: Any, context: Context) -> Any:
        try:
            request = parse(request, context)
            judged = request if takes_one else None
            try:
                application = admit(name, judged, context)
            except ProvisionalRefusal as refusal:
                application = await refusal.recheck()
            answer = await behaviour(request, Call(application, context, judge))
            readmit(name, judged, application, answer)
            return answer
        except Exception as error:  # noqa: BLE001 - told to the client; ours are logged whole
            await _abort(name, error, context)

    return handle


def _streaming(
    name: str,
    behaviour: Callable[..., AsyncIterator[Any]],
    judge: Judge,
    parse: Callable[[Any, Context], Any],
    *,
    takes_one: bool,
) -> Callable[[Any, Context], AsyncIterator[Any]]:
    async def handle(request: Any, context: Context) -> AsyncIterator[Any]:
        try:
            request = parse(request, context)
            judged = request if takes_one else None
            try:
                application = judge.admit(name, judged, context)
            except ProvisionalRefusal as refusal:
                application = await refusal.recheck()
            async for message in behaviour(request, Call(application, context, judge)):
                wait_s = judge.readmit(name, judged, application, message)
                yield message
                if wait_s:
                    await asyncio.sleep(wait_s)
        except Exception as error:  # noqa: BLE001 - as above
            await _abort(name, error, context)

    return handle


async def _abort(name: str, error: Exception, context: Context) -> None:
    """Ends the call; always raises."""
    if isinstance(error, grpc.aio.AbortError):
        raise error
    failure = as_failure(error)
    if failure is None:
        _log.error("a call failed by a fault of ours", extra={"method": name}, exc_info=error)
        await context.abort(
            grpc.StatusCode.INTERNAL, "a fault of the gateway itself: its log has the details"
        )
    await context.abort(failure.code, str(failure), failure.trailers())


def as_failure(error: BaseException) -> Failure | None:
    """What a client is told of an error; None for a fault of ours."""
    if isinstance(error, Failure):
        return error
    if isinstance(error, NoAnswer):
        return Failure(REASON_UNKNOWN if error.may_have_happened else REASON_UNAVAILABLE, str(error))
    if isinstance(error, WriteDenied):
        return Failure(REASON_DENIED, str(error))
    if isinstance(error, WriteInvalid):
        return Failure(REASON_INVALID, str(error))
    if isinstance(error, SessionEnded):
        text = "the session has ended: whether this was written before is not known. Open a new one"
        return Failure(REASON_UNKNOWN, text, field="identity.session")
    if isinstance(error, GatewayError):
        return Failure(REASON_UNAVAILABLE, str(error))
    return None
