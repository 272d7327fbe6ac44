"""Append write requests to the log.

Requests that arrive while a message is in flight are batched into the next one.
"""

from __future__ import annotations

import asyncio
import secrets
from collections import deque
from collections.abc import Iterable
from itertools import count
from typing import Final

import msgspec

from gateway.cluster.storage.engine import NoAnswer, WriteIdentity
from gateway.cluster.storage.engines.nats_link import TIMEOUT_S, NatsLink
from gateway.cluster.storage.engines.nats_log import JetStream
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_INVALID
from gateway.cluster.wire.commands import Operation, Outcome, Request, encode_request
from gateway.core.errors import GatewayError

_HEADER_BYTES: Final = 1024  # reserved in each message for its headers
BATCH_BYTES: Final = 1 << 20  # a slow line must carry a message before its server seems unresponsive
NO_IDENTITY: Final = WriteIdentity(0, 0)


class LogWriter:
    """The writer of the log.

    Start `run`, and call `complete` with the outcome of each request that is read from the log.
    """

    def __init__(self, link: NatsLink, log: JetStream, subject: str) -> None:
        self._link: Final = link
        self._log: Final = log
        self._subject: Final = subject
        # random start, to avoid other gateways' request IDs
        self._numbers: Final = count(secrets.randbits(62))
        self._waiting: Final[dict[int, asyncio.Future[Outcome]]] = {}
        self._queue: Final[deque[tuple[int, bytes]]] = deque()
        self._has_requests: Final = asyncio.Event()

    async def write(self, operation: Operation, identity: WriteIdentity = NO_IDENTITY) -> Outcome:
        """Append an operation to the log and return its outcome.

        Raises `GatewayError`, or `NoAnswer` if the outcome is unknown.
        """
        number = next(self._numbers)
        request = Request(number, operation, identity.session, identity.serial, identity.settled)
        future: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        self._waiting[number] = future
        self._queue.append((number, encode_request(request)))
        self._has_requests.set()
        try:
            async with asyncio.timeout(2 * TIMEOUT_S):
                return await future
        except TimeoutError:
            raise NoAnswer("timed out waiting for the result of a write to NATS") from None
        finally:
            del self._waiting[number]

    def complete(self, number: int, outcome: Outcome) -> bool:
        """Complete the pending write with this request ID.

        Return whether the request came from this writer.
        """
        future = self._waiting.get(number)
        if future is not None and not future.done():
            future.set_result(outcome)
        return future is not None

    def fail_all(self, reason: str) -> None:
        """Fail all pending writes with `reason`."""
        self._fail(self._waiting, NoAnswer(reason))

    async def run(self) -> None:
        """Append queued requests to the log until cancelled."""
        while True:
            await self._has_requests.wait()
            numbers, data = self._next_batch(self._link.payload_bytes_max - _HEADER_BYTES)
            try:
                if numbers:
                    await self._log.append(self._subject, data)
            except GatewayError as error:
                self._fail(numbers, error)
            if not self._queue:
                self._has_requests.clear()

    def _next_batch(self, bytes_max: int) -> tuple[list[int], bytes]:
        """Dequeue as many requests as fit in one message. Return their IDs and the encoded message."""
        numbers: list[int] = []
        requests: list[msgspec.Raw] = []
        size = 0
        while self._queue:
            number, data = self._queue[0]
            if len(data) > bytes_max:
                self._queue.popleft()
                self._fail([number], _too_large(len(data), bytes_max))
                continue
            size += len(data)
            if requests and size > min(bytes_max, BATCH_BYTES):
                break
            self._queue.popleft()
            numbers.append(number)
            requests.append(msgspec.Raw(data))
        return numbers, msgspec.msgpack.encode(requests)

    def _fail(self, numbers: Iterable[int], error: GatewayError) -> None:
        for number in numbers:
            future = self._waiting.get(number)
            if future is not None and not future.done():
                future.set_exception(error)


def _too_large(size: int, bytes_max: int) -> Failure:
    return Failure(
        REASON_INVALID,
        f"found a call of {size} bytes, expected at most {bytes_max}, or NATS servers with max_payload: 4MB",
        field="request",
        found=f"{size} bytes",
        expected=f"at most {bytes_max} bytes",
    )
