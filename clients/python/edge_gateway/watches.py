"""Watches that fail over to another gateway without missing a change."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from typing import Any, Final, Self

import grpc

from edge_gateway.attempts import Attempts
from edge_gateway.entries import Change, entry_of
from edge_gateway.errors import EdgeGatewayError, Silent, Unknown, error_of
from edge_gateway.gateways import Gateway, Gateways
from edge_gateway.generated import storage_service_pb2 as schema
from edge_gateway.liveness import waiting_for

END: Final[Any] = grpc.aio.EOF  # type: ignore[attr-defined]  # missing from the type stubs
HEARTBEAT_S: Final = 2.0  # interval between the messages of an idle watch
SILENCE_S: Final = 6.0  # idle timeout before another gateway is tried


async def messages_of(
    gateway: Gateway, name: str, request: Any, metadata: Any, *, next_timeout_s: Callable[[], float | None]
) -> AsyncGenerator[Any, None]:
    """Yield the messages of one streaming call until it ends. Raises `EdgeGatewayError`.

    `next_timeout_s` returns the seconds to wait for the next message, or None for no limit.
    """
    call = gateway.call(name)(request, metadata=metadata)
    try:
        while True:
            timeout_s = next_timeout_s()
            async with waiting_for(gateway, timeout_s):
                message = await call.read()
            if message is END:
                if await call.code() is not grpc.StatusCode.OK:
                    await call  # raises the stream's error
                return
            yield message
    except TimeoutError:
        raise Silent(f"no message from {gateway.address} for {timeout_s:.1f} s") from None
    except grpc.aio.AioRpcError as failed:
        raise error_of(failed) from None
    finally:
        call.cancel()


class AsyncWatch:
    """A watch on keys.

    Enter it with `async with` to start watching, then iterate over the changes with `async for`.

    After an `Unavailable` error, iteration can be resumed without missing a change.
    """

    def __init__(
        self, gateways: Gateways, within_s: float, prefixes: Sequence[str], from_revision: int | None
    ) -> None:
        """Create the watch without opening it (see `AsyncClient.watch`)."""
        self.revision = 0 if from_revision is None else from_revision - 1
        """The revision up to which all changes have been delivered.

        After a restart, watch from the next one.
        """
        self._gateways: Final = gateways
        self._within_s: Final = within_s
        self._request: Final = schema.WatchRequest(
            ranges=[schema.KeyRange(prefix=prefix) for prefix in prefixes]
        )
        if from_revision is not None:
            self._request.from_revision = from_revision
        self._responses: AsyncGenerator[schema.WatchResponse, None] | None = None
        self._waiting: Final[deque[Change]] = deque()
        self._received_revision = self.revision

    async def __aenter__(self) -> Self:
        await self._receive()
        self.revision = self._received_revision
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._responses is not None:
            await self._responses.aclose()
            self._responses = None

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        if self._responses is None:
            raise RuntimeError("open the watch first: `async with client.watch(…) as changes`")
        while not self._waiting:
            self.revision = self._received_revision
            await self._receive()
        return self._waiting.popleft()

    async def _receive(self) -> None:
        if self._responses is None:
            self._responses = self._stream_responses()
        try:
            response = await anext(self._responses)
        except EdgeGatewayError:
            self._responses = self._stream_responses()
            raise
        self._received_revision = response.revision
        for change in response.changes:
            entry = None if change.is_deleted else entry_of(change.entry)
            self._waiting.append(Change(change.entry.address.key, response.revision, entry))

    async def _stream_responses(self) -> AsyncGenerator[schema.WatchResponse, None]:
        attempts = Attempts(self._gateways, self._within_s)
        # A gateway that has lost the store opens a watch and then fails it, so reopening does not always
        # count as progress.
        opening_counts, is_open = True, False
        is_slow = False  # the last stream timed out, so a large message may be due

        def next_timeout_s() -> float:
            wait_s = attempts.transfer_s() if is_open and is_slow else attempts.patience_s(SILENCE_S)
            return (
                min(SILENCE_S, max(wait_s, 1.0) + HEARTBEAT_S) if is_open and wait_s < SILENCE_S else wait_s
            )

        while True:
            gateway, metadata = await attempts.begin()
            is_open = False
            try:
                stream = messages_of(
                    gateway, "StorageService/Watch", self._request, metadata, next_timeout_s=next_timeout_s
                )
                async with aclosing(stream) as responses:
                    # the changes of a large revision, collected so that it is delivered whole
                    parts: list[schema.Change] = []
                    async for response in responses:
                        is_slow &= not is_open or response.is_part
                        is_progress, is_open = is_open or opening_counts, True
                        if response.is_part:
                            parts += response.changes
                        else:
                            if parts:
                                parts += response.changes
                                response = schema.WatchResponse(revision=response.revision, changes=parts)
                                parts = []
                            self._request.from_revision = response.revision + 1
                            yield response
                        if is_progress:  # after the yield: the caller's time does not count
                            attempts.succeeded(idle_s=HEARTBEAT_S)
                raise Unknown(f"{gateway.address} ended the watch")
            except EdgeGatewayError as error:
                opening_counts = is_slow = isinstance(error, Silent)
                await attempts.failed(error)
