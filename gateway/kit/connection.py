"""Keeps a third-party protocol library's connection open, and reconnects when it is lost.

Protocols that the gateway implements itself use a session and an `Endpoint` instead.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager
from typing import Final, Generic, TypeAlias, TypeVar

from gateway.aio.endpoint import STABLE_NS, pause
from gateway.aio.link_log import LinkLog
from gateway.aio.tasks.backoff import DEVICE_LIMIT_S, REJECTED_LIMIT_S, Backoff
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.pump import Traffic
from gateway.core.clock import Clock
from gateway.core.driver import LinkState
from gateway.core.errors import AccessRejectedError, LinkError

_log = logging.getLogger("gateway.link")

# A library may wait forever for the peer's disconnect response. A reload waits 3 s for a link to stop.
CLOSE_TIMEOUT_S: Final = 2.0

ClientT = TypeVar("ClientT")
Work: TypeAlias = Callable[[ClientT], Coroutine[object, object, None]]


class LocalLink:
    """An always-up link for `link_report`, for local devices that need no connection."""

    state: Final = LinkState.UP
    reason_down: Final = ""

    def __init__(self, address: str) -> None:
        self.address: Final = address
        self.traffic: Final = Traffic()


def raise_if_cancelled() -> None:
    """Raise `CancelledError` if the current task is being cancelled. Call it after a call into a library.

    Python 3.11's `wait_for` swallows a cancellation that coincides with the result.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


async def _until_lost(_client: object) -> None:
    await asyncio.get_running_loop().create_future()


class ClientConnection(Generic[ClientT]):
    """The reconnecting connection of one link. `link_report` accepts it like an `Endpoint`."""

    def __init__(
        self,
        name: str,
        address: str,
        connect: Callable[[], AbstractAsyncContextManager[ClientT]],
        *,
        clock: Clock,
        losses: tuple[type[Exception], ...] = (),
        open_timeout_s: float = 5.0,
        backoff: Backoff | None = None,
    ) -> None:
        """`connect()` returns an async context manager that connects on entry and yields the library's
        client.

        `losses` are the library's exceptions for a lost connection, besides `OSError`, `EOFError` and
        `LinkError`.
        """
        self.name: Final = name
        self.address: Final = address
        self.traffic: Final = Traffic()  # only connections are counted; the library hides other traffic
        self.state = LinkState.DOWN
        self._connect: Final = connect
        self._clock: Final = clock
        self._losses: Final[tuple[type[Exception], ...]] = (OSError, EOFError, LinkError, *losses)
        self._open_timeout_s: Final = open_timeout_s
        self._backoff: Final = backoff or Backoff(
            first_s=0.25, limit_s=DEVICE_LIMIT_S, rejected_limit_s=REJECTED_LIMIT_S
        )
        self._log: Final = LinkLog(name, address)
        self._client: ClientT | None = None
        self._dropped: asyncio.Future[str] | None = None  # resolved with the reason by `drop`
        self._last_error = ""
        self._skip_backoff: Final = asyncio.Event()
        self._has_tried: Final = asyncio.Event()

    @property
    def reason_down(self) -> str:
        """The human-readable reason why the link is down. Never empty."""
        return self._last_error or "the link is not open yet"

    @property
    def client(self) -> ClientT:
        """The connected library client. Raises `LinkError` while disconnected."""
        if self._client is None:
            raise LinkError(self.reason_down)
        return self._client

    async def first_attempt(self) -> None:
        """Wait until the first attempt to connect has succeeded or failed.

        Start polling after it: an earlier scan would fail, and report a healthy device as lost.
        """
        await self._has_tried.wait()

    def drop(self, reason: str) -> None:
        """Close the connection and reconnect, for example because the device has stopped responding."""
        if self._dropped is not None and not self._dropped.done():
            self._dropped.set_result(reason)

    def skip_backoff(self) -> None:
        """Skip the wait before the next connection attempt, as `Endpoint.skip_backoff` does."""
        self._skip_backoff.set()

    async def keep_open(
        self, work: Work[ClientT] = _until_lost, *, lost: Callable[[], None] = lambda: None
    ) -> None:
        """Connect and run `work(client)`, reconnecting until cancelled.

        The connection counts as lost when `work` returns or raises one of `losses`, also inside an exception
        group. `lost()` is then called. Any other exception propagates.
        """
        while True:
            self.state = LinkState.CONNECTING
            opened_ns = self._clock.monotonic_ns()
            unexpected: list[Exception] = []
            try:
                self._last_error = await self._connect_and_work(work)
            except asyncio.CancelledError:
                raise_if_cancelled()  # otherwise the library raised it, and it must not stop the link
                self._last_error = "the driver's library cancelled a request"
            except Exception as error:
                unexpected = [leaf for leaf in _leaves(error) if not isinstance(leaf, self._losses)]
                self._last_error = explain(unexpected[0] if unexpected else next(_leaves(error)))
                if unexpected:
                    raise
                if any(isinstance(leaf, AccessRejectedError) for leaf in _leaves(error)):
                    self._backoff.record_rejection()
            finally:
                was_up, self._client, self.state = self.state is LinkState.UP, None, LinkState.DOWN
                if was_up and unexpected:
                    lost()  # not on our own shutdown, which implies nothing about the devices
            raise_if_cancelled()
            if was_up:
                lost()
                if self._clock.monotonic_ns() - opened_ns > STABLE_NS:
                    self._backoff.reset()
            self._log.down(self._last_error)
            self._has_tried.set()
            await pause(self._backoff.wait_s(), unless=self._skip_backoff)

    async def _connect_and_work(self, work: Work[ClientT]) -> str:
        manager = self._connect()
        try:
            async with asyncio.timeout(self._open_timeout_s) as limit:
                client = await manager.__aenter__()
        except TimeoutError:
            if limit.expired():
                return f"no connection within {self._open_timeout_s:g} s"
            raise
        try:
            raise_if_cancelled()
            self.traffic.connects += 1
            self._client, self.state = client, LinkState.UP
            self._log.up()
            return await self._work(work, client)
        finally:
            await self._close(manager)

    async def _work(self, work: Work[ClientT], client: ClientT) -> str:
        self._dropped = asyncio.get_running_loop().create_future()
        task = asyncio.create_task(work(client))
        self._has_tried.set()
        try:
            waits: list[asyncio.Future[object]] = [task, self._dropped]  # type: ignore[list-item]  # only read
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            if not task.done():
                return self._dropped.result()
            await task
            return "the device closed the connection"
        finally:
            task.cancel()
            await asyncio.wait({task})

    async def _close(self, manager: AbstractAsyncContextManager[ClientT]) -> None:
        """Close the client with a timeout. Errors are only logged."""
        try:
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await manager.__aexit__(None, None, None)
        # libraries raise anything here; the real cause is already recorded
        except Exception as error:  # noqa: BLE001
            _log.debug("error while closing the connection", extra={"link": self.name, "reason": str(error)})


def _leaves(error: Exception) -> Iterator[Exception]:
    """Yield the individual exceptions of a possibly nested exception group."""
    if isinstance(error, ExceptionGroup):
        for member in error.exceptions:
            yield from _leaves(member)
    else:
        yield error
