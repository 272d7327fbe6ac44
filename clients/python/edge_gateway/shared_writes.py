"""Lets writes that are on their way at the same time share a call, each with an answer of its own."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

import grpc

from edge_gateway.errors import EdgeGatewayError, Silent, error_of, error_of_status
from edge_gateway.generated.storage_service_pb2 import WriteEachRequest, WriteRequest, WriteResponse

GATHER_S: Final = 0.02  # that writes wait at most for the answer to others
WRITES_MAX: Final = 100  # in a call
BYTES_MAX: Final = 1 << 20
Metadata: TypeAlias = tuple[tuple[str, str], ...]


@dataclass(eq=False, slots=True)
class _Waiting:
    request: WriteRequest
    size: int
    metadata: Metadata
    timeout_s: float
    answer: asyncio.Future[WriteResponse]

    def fail(self, error: EdgeGatewayError) -> None:
        if not self.answer.done():
            self.answer.set_exception(error)


class SharedWrites:
    """Of one gateway. Who writes alone waits for nobody."""

    def __init__(self, call: Callable[[str], Any]) -> None:
        """`call`: as `Gateway.call`."""
        self._call: Final = call
        self._waiting: Final[deque[_Waiting]] = deque()
        self._calls: Final[set[asyncio.Task[None]]] = set()
        self._timer: asyncio.Handle | None = None

    async def write(self, request: WriteRequest, metadata: Metadata, timeout_s: float) -> WriteResponse:
        """Raises `EdgeGatewayError`."""
        loop = asyncio.get_running_loop()
        answer: asyncio.Future[WriteResponse] = loop.create_future()
        self._waiting.append(_Waiting(request, request.ByteSize(), metadata, timeout_s, answer))
        if self._timer is None:
            if not self._calls:  # with all that are written in this turn of the loop
                self._timer = loop.call_soon(self._send)
            else:
                self._timer = loop.call_later(GATHER_S, self._send)
        return await answer

    def _send(self) -> None:
        """All that are here."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        while self._waiting:
            group, size = [self._waiting.popleft()], 0
            while self._waiting and len(group) < WRITES_MAX:
                size += self._waiting[0].size
                if group[0].size + size > BYTES_MAX:
                    break
                group.append(self._waiting.popleft())
            task = asyncio.create_task(self._ask(group))
            self._calls.add(task)
            task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._calls.discard(task)
        if self._waiting:
            self._send()

    async def _ask(self, group: list[_Waiting]) -> None:
        timeout_s = max(one.timeout_s for one in group)
        loop = asyncio.get_running_loop()
        timers = [loop.call_later(one.timeout_s, _expire, one) for one in group if one.timeout_s < timeout_s]
        try:
            if len(group) == 1:
                ask = self._call("StorageService/Write")
                _answer(group[0], await ask(group[0].request, metadata=group[0].metadata, timeout=timeout_s))
                return
            request = WriteEachRequest(writes=[one.request for one in group])
            ask = self._call("StorageService/WriteEach")
            found = await ask(request, metadata=group[-1].metadata, timeout=timeout_s)
            for one, result in zip(group, found.results, strict=True):
                if result.HasField("error"):
                    one.fail(error_of_status(result.error))
                else:
                    _answer(one, WriteResponse(revision=result.revision))
        except grpc.aio.AioRpcError as failed:
            for one in group:
                one.fail(error_of(failed))
        finally:
            for timer in timers:
                timer.cancel()
            for one in group:  # the client is closed
                one.answer.cancel()


def _answer(waiting: _Waiting, response: WriteResponse) -> None:
    if not waiting.answer.done():
        waiting.answer.set_result(response)


def _expire(waiting: _Waiting) -> None:
    waiting.fail(Silent(f"no answer within {waiting.timeout_s:.1f} s"))
