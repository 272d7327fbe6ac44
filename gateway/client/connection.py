"""The connection of a library that speaks the protocol itself: kept open, and opened again when it is lost.

What the gateway speaks itself has a session and an `Endpoint`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterator
from contextlib import AbstractAsyncContextManager
from typing import Final, Generic, TypeAlias, TypeVar

from gateway.aio.backoff import Backoff
from gateway.aio.endpoint import STABLE_NS, pause
from gateway.aio.link_log import LinkLog
from gateway.aio.pump import Traffic, explain
from gateway.core.clock import Clock
from gateway.core.driver import LinkState
from gateway.core.errors import LinkError

_log = logging.getLogger("gateway.link")

CLOSE_TIMEOUT_S: Final = 5.0  # a library may wait for a farewell that never comes

ClientT = TypeVar("ClientT")
Work: TypeAlias = Callable[[ClientT], Coroutine[object, object, None]]


class LocalLink:
    """For `link_report`: devices of this computer, to which nothing has to be opened."""

    state: Final = LinkState.UP
    reason_down: Final = ""

    def __init__(self, address: str) -> None:
        self.address: Final = address
        self.traffic: Final = Traffic()


def raise_if_cancelled() -> None:
    """After a call into a library: Python 3.11's `wait_for` loses a cancellation that meets its result."""
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


async def _until_lost(_client: object) -> None:
    await asyncio.get_running_loop().create_future()


class ClientConnection(Generic[ClientT]):
    """One link. `link_report` takes it, as it takes an `Endpoint`."""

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
        """`connect()`: the library's client, which connects as it is entered and leaves as it is left.

        `losses`: what the library raises for a lost connection, besides `OSError`, `EOFError`, `LinkError`.
        """
        self.name: Final = name
        self.address: Final = address
        self.traffic: Final = Traffic()  # of which a library only shows the connections
        self.state = LinkState.DOWN
        self._connect: Final = connect
        self._clock: Final = clock
        self._losses: Final[tuple[type[Exception], ...]] = (OSError, EOFError, LinkError, *losses)
        self._open_timeout_s: Final = open_timeout_s
        self._backoff: Final = backoff or Backoff(first_s=0.25, limit_s=30.0)
        self._log: Final = LinkLog(name, address)
        self._client: ClientT | None = None
        self._dropped: asyncio.Future[str] | None = None  # with the reason
        self._last_error = ""
        self._hurry: Final = asyncio.Event()
        self._has_tried: Final = asyncio.Event()

    @property
    def reason_down(self) -> str:
        """Why nothing can be asked over it now, for people; never empty."""
        return self._last_error or "its link is not open yet"

    @property
    def client(self) -> ClientT:
        """To ask the device something. Raises `LinkError` while there is no connection."""
        if self._client is None:
            raise LinkError(self.reason_down)
        return self._client

    async def first_attempt(self) -> None:
        """Wait until the first attempt to connect has succeeded or failed.

        Start polling after it: an earlier scan would fail, and report a healthy device as lost.
        """
        await self._has_tried.wait()

    def drop(self, reason: str) -> None:
        """Nothing is answered any more, say: connect anew."""
        if self._dropped is not None and not self._dropped.done():
            self._dropped.set_result(reason)

    def hurry(self) -> None:
        """As `Endpoint.hurry`."""
        self._hurry.set()

    async def keep(
        self, work: Work[ClientT] = _until_lost, *, lost: Callable[[], None] = lambda: None
    ) -> None:
        """Connect and have `work(client)` done, again and again, until cancelled.

        The connection is lost when `work` returns or raises one of `losses`, also in a group of tasks; then
        `lost()` is called. Whatever else it raises comes out of here.
        """
        while True:
            self.state = LinkState.CONNECTING
            opened_ns = self._clock.monotonic_ns()
            faults: list[Exception] = []
            try:
                self._last_error = await self._connect_and_work(work)
            except asyncio.CancelledError:
                raise_if_cancelled()  # else it is the library's, and would end the link for good
                self._last_error = "the driver's library gave up a request"
            except Exception as error:
                faults = [one for one in _leaves(error) if not isinstance(one, self._losses)]
                self._last_error = explain(faults[0] if faults else next(_leaves(error)))
                if faults:
                    raise
            finally:
                was_up, self._client, self.state = self.state is LinkState.UP, None, LinkState.DOWN
                if was_up and faults:
                    lost()  # not where we close it: that says nothing about the devices
            raise_if_cancelled()
            if was_up:
                lost()
                if self._clock.monotonic_ns() - opened_ns > STABLE_NS:
                    self._backoff.reset()
            self._log.down(self._last_error)
            self._has_tried.set()
            await pause(self._backoff.wait_s(), unless=self._hurry)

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
        """How the library takes leave changes nothing any more."""
        try:
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await manager.__aexit__(None, None, None)
        except Exception as error:  # noqa: BLE001 - libraries raise anything here; what counts was said before
            _log.debug("connection was not closed well", extra={"link": self.name, "reason": str(error)})


def _leaves(error: Exception) -> Iterator[Exception]:
    """What tasks of a group raised, each by itself."""
    if isinstance(error, ExceptionGroup):
        for one in error.exceptions:
            yield from _leaves(one)
    else:
        yield error
