"""Batching of concurrent writes into one call, in which each write gets its own result."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, TypeAlias

import grpc

from edge_gateway.errors import EdgeGatewayError, Silent, error_of, error_of_status
from edge_gateway.generated.storage_service_pb2 import WriteEachRequest, WriteRequest, WriteResponse

GATHER_S: Final = 0.02  # longest time that writes are held back while earlier calls are in flight
WRITES_MAX: Final = 100  # per call
BYTES_MAX: Final = 1 << 20
Metadata: TypeAlias = tuple[tuple[str, str], ...]


@dataclass(eq=False, slots=True)
class _PendingWrite:
    request: WriteRequest
    size: int
    metadata: Metadata
    timeout_s: float
    answer: asyncio.Future[WriteResponse]

    def fail(self, error: EdgeGatewayError) -> None:
        if not self.answer.done():
            self.answer.set_exception(error)


class SharedWrites:
    """Batches the concurrent writes to one gateway. A write is not delayed if no other is in flight."""

    def __init__(self, call: Callable[[str], Any]) -> None:
        """Initialise the batcher. `call` returns the callable for an RPC method, like `Gateway.call`."""
        self._call: Final = call
        self._waiting: Final[deque[_PendingWrite]] = deque()
        self._calls: Final[set[asyncio.Task[None]]] = set()
        self._timer: asyncio.Handle | None = None

    async def write(self, request: WriteRequest, metadata: Metadata, timeout_s: float) -> WriteResponse:
        """Queue a write and return its response. Raises `EdgeGatewayError`."""
        loop = asyncio.get_running_loop()
        future: asyncio.Future[WriteResponse] = loop.create_future()
        self._waiting.append(_PendingWrite(request, request.ByteSize(), metadata, timeout_s, future))
        if self._timer is None:
            if not self._calls:  # batch only the writes of this event loop iteration
                self._timer = loop.call_soon(self._send)
            else:
                self._timer = loop.call_later(GATHER_S, self._send)
        return await future

    def _send(self) -> None:
        """Send all queued writes, in batches within the size limits."""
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
            task = asyncio.create_task(self._send_batch(group))
            self._calls.add(task)
            task.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self._calls.discard(task)
        if self._waiting:
            self._send()

    async def _send_batch(self, group: list[_PendingWrite]) -> None:
        timeout_s = max(pending.timeout_s for pending in group)
        loop = asyncio.get_running_loop()
        timers = [
            loop.call_later(pending.timeout_s, _expire, pending)
            for pending in group
            if pending.timeout_s < timeout_s
        ]
        try:
            if len(group) == 1:
                call = self._call("StorageService/Write")
                _resolve(
                    group[0], await call(group[0].request, metadata=group[0].metadata, timeout=timeout_s)
                )
                return
            request = WriteEachRequest(writes=[pending.request for pending in group])
            call = self._call("StorageService/WriteEach")
            response = await call(request, metadata=group[-1].metadata, timeout=timeout_s)
            for pending, result in zip(group, response.results, strict=True):
                if result.HasField("error"):
                    pending.fail(error_of_status(result.error))
                else:
                    _resolve(pending, WriteResponse(revision=result.revision))
        except grpc.aio.AioRpcError as failed:
            for pending in group:
                pending.fail(error_of(failed))
        finally:
            for timer in timers:
                timer.cancel()
            for pending in group:  # only unresolved if the client was closed
                pending.answer.cancel()


def _resolve(waiting: _PendingWrite, response: WriteResponse) -> None:
    if not waiting.answer.done():
        waiting.answer.set_result(response)


def _expire(waiting: _PendingWrite) -> None:
    waiting.fail(Silent(f"no response within {waiting.timeout_s:.1f} s"))
