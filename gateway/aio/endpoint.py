"""A link that is kept open: connect, pump, lose, wait, connect again."""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Callable
from typing import Final, Protocol

from gateway.aio.backoff import Backoff
from gateway.aio.link_log import LinkLog
from gateway.aio.pump import Owner, Pump, Traffic, explain, unsent_level
from gateway.aio.waiting import wait_at_most
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.components import ListenerLoad
from gateway.core.driver import LinkState as LinkState  # noqa: PLC0414 - whoever has an endpoint compares its state

STABLE_NS: Final = 5_000_000_000  # a connection that lived this long starts the backoff anew
_CLOSE_TIMEOUT_S: Final = 1.0
STOPPING: Final = "stopping"


class RestoredWhen(enum.Enum):
    """When a lost link counts as back, for people."""

    OPEN = "open"  # as soon as the peer takes the connection
    HEARD = "heard"  # with the first bytes that come in: opening alone proves nothing
    OWNER = "owner"  # when the owner calls `settled`: a peer that only refuses is not back


class Reopen(enum.Enum):
    """When to open a link again whose loss is no fault: some peers close connections as they like."""

    AT_ONCE = "at once"
    ON_DEMAND = "on demand"  # when the owner calls `wake` or `flush`


async def pause(wait_s: float, *, unless: asyncio.Event) -> None:
    """Wait so long, or until the event is set; what was set before counts no more."""
    unless.clear()
    await wait_at_most(wait_s, unless)


class Opener(Protocol):
    """Opens one kind of link, again and again: `TcpOpener`, `UdpOpener`, `SerialOpener`."""

    @property
    def address(self) -> str:
        """Where it leads, for people."""
        ...

    @property
    def awaited(self) -> str:
        """What is missing while `open` waits, as in "no connection within 5 s"."""
        ...

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """A pump with an open transport; each attempt takes a new one, and abandons it where it fails.

        Raises `OSError` with what is wrong. May be cancelled.
        """
        ...

    def release(self) -> None:
        """Nobody opens again for now: what is under way beside the loop is closed when it comes."""
        ...


class Endpoint:
    """Keeps one link open for one owner. Logs once when lost, once when back."""

    def __init__(
        self,
        name: str,
        opener: Opener,
        *,
        clock: Clock,
        open_timeout_s: float = 5.0,
        backoff: Backoff | None = None,
        back: RestoredWhen = RestoredWhen.OPEN,
    ) -> None:
        self.name: Final = name
        self.address: Final = opener.address
        self.traffic: Final = Traffic()
        self.state = LinkState.DOWN
        self.last_error = ""
        self._opener: Final = opener
        self._clock = clock
        self._open_timeout_s = open_timeout_s
        self._backoff = backoff or Backoff(first_s=0.25, limit_s=30.0)
        self._pump: Pump | None = None
        self._back: Final = back
        self._log: Final = LinkLog(name, opener.address)
        self._reopen: Reopen | None = None  # from a loss that is no fault until there is a connection again
        self._demand: Final = asyncio.Event()
        self._hurry: Final = asyncio.Event()
        self._keeper: asyncio.Task[object] | None = None
        self._failure: Exception | None = None

    def settled(self) -> None:
        """The link does its work: say so. With `RestoredWhen.OWNER`, call it once the peer has taken us."""
        self._log.up()

    def reset_backoff(self) -> None:
        """Wait only the shortest time before the next attempt: the owner knows why the link was lost."""
        self._backoff.reset()

    @property
    def reason_down(self) -> str:
        """Why nothing can be sent over it now, for people; never empty."""
        if self.last_error == STOPPING:
            return "the gateway closes the link, to stop or to take over a new configuration"
        return self.last_error or "its link is not open yet"

    @property
    def ip_bytes(self) -> int:
        """Over all connections: whole IP packets, both ways."""
        return self.traffic.ip_bytes + (0 if self._pump is None else self._pump.ip_bytes)

    @property
    def unsent_bytes(self) -> int:
        """Given to the link, and not even taken by the operating system yet."""
        return 0 if self._pump is None else self._pump.unsent_bytes

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return (unsent_level(self._pump),)

    def load(self) -> ListenerLoad | None:
        """Return how full the listener is, or None if the opener does not listen."""
        load: Callable[[], ListenerLoad] | None = getattr(self._opener, "load", None)
        return None if load is None else load()

    def wake(self) -> None:
        """The session has something to send."""
        if self._pump is not None:
            self._pump.wake()
        if self._reopen is not None:
            self._demand.set()

    def flush(self) -> None:
        """The session has something urgent to send."""
        if self._pump is not None:
            self._pump.flush()
        if self._reopen is not None:
            self._demand.set()

    def hurry(self) -> None:
        """Somebody wants an answer now: where the link is down, do not wait for the next attempt."""
        self._hurry.set()

    def gather(self, for_s: float) -> None:
        """Read nothing for so long; see `Pump.gather`."""
        if self._pump is not None:
            self._pump.gather(for_s)

    def drop(self, reason: str) -> None:
        """Close the current connection; a new one is made after the backoff."""
        if self._pump is not None:
            self._pump.drop(reason)

    def reopen(self, when: Reopen) -> None:
        """For the owner, while it is told that the link is down: that is no fault.

        The link counts as up until an attempt to open it fails, and nothing is logged before.
        """
        self._reopen = when
        self._demand.clear()
        self.state = LinkState.UP

    def blame(self, reason: str) -> None:
        """For the owner, while it is told that the link is down: it knows better why."""
        self.last_error = reason

    def fail(self, error: Exception) -> None:
        """A fault of the owner outside of the pump's calls, a timer's say: `keep` ends and raises it."""
        if self._keeper is not None and self._failure is None:
            self._failure = error
            self._keeper.cancel()

    async def keep(self, owner: Owner, *, unreachable: Callable[[str], None] = lambda _reason: None) -> None:
        """Open and pump until cancelled; on cancellation what the session queued is still sent.

        `unreachable` is called with the reason after each attempt to open that failed. Raises what the owner
        or its session raised, and what `fail` was given.
        """
        keeper = self._begin()
        try:
            while True:
                opened_ns = await self._connect_and_pump(owner, unreachable)
                if self._reopen is not None:
                    self._backoff.reset()
                    if self._reopen is Reopen.ON_DEMAND:
                        await self._demand.wait()
                    continue
                if opened_ns is not None and self._clock.monotonic_ns() - opened_ns > STABLE_NS:
                    self._backoff.reset()
                await pause(self._backoff.wait_s(), unless=self._hurry)
        except asyncio.CancelledError:
            if self._failure is None or keeper.uncancel():
                raise
            raise self._failure from None
        finally:
            self._keeper = None
            self._reopen = None
            try:
                if self._pump is not None:
                    await self._pump.close(STOPPING, timeout_s=_CLOSE_TIMEOUT_S)
            finally:
                self._pump = None
                self.state = LinkState.DOWN
                self._opener.release()

    def _begin(self) -> asyncio.Task[object]:
        keeper = asyncio.current_task()
        assert keeper is not None
        self._keeper = keeper
        self._failure = None
        return keeper

    async def _connect_and_pump(self, owner: Owner, unreachable: Callable[[str], None]) -> int | None:
        if self._reopen is None:
            self.state = LinkState.CONNECTING
        try:
            async with asyncio.timeout(self._open_timeout_s):
                pump = await self._opener.open(lambda: self._new_pump(owner))
        except TimeoutError:
            self._note_down(f"no {self._opener.awaited} within {self._open_timeout_s:g} s")
            unreachable(self.last_error)
            return None
        except OSError as error:
            self._note_down(explain(error))
            unreachable(self.last_error)
            return None
        self.state = LinkState.UP
        if self._back is RestoredWhen.OPEN:
            self.settled()
        opened_ns = self._clock.monotonic_ns()
        reason = await asyncio.shield(pump.lost)
        self._pump = None
        if self._reopen is None:
            self._note_down(self.last_error or reason)
        if pump.error is not None:
            raise pump.error
        return opened_ns

    def _new_pump(self, owner: Owner) -> Pump:
        return Pump(
            owner,
            clock=self._clock,
            loop=asyncio.get_running_loop(),
            traffic=self.traffic,
            made=self._adopt,
            heard=self.settled if self._back is RestoredWhen.HEARD else None,
            ending=self._end,
        )

    def _end(self, reason: str) -> None:
        """From now on who asks why the link is down is told, also by the owner that hears of it next."""
        self.state = LinkState.DOWN
        self.last_error = reason

    def _adopt(self, pump: Pump) -> None:
        self._pump = pump
        self._reopen = None

    def _note_down(self, reason: str) -> None:
        self._pump = None
        self._reopen = None
        self.state = LinkState.DOWN
        self.last_error = reason
        self._log.down(reason)
