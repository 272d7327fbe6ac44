"""Keeps a link connected, reconnecting with backoff when it is lost."""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Callable
from typing import Final, Protocol

from gateway.aio.link_log import LinkLog
from gateway.aio.tasks.backoff import DEVICE_LIMIT_S, REJECTED_LIMIT_S, Backoff
from gateway.aio.tasks.waiting import wait_at_most
from gateway.aio.transport.close_cause import CloseCause
from gateway.aio.transport.device_socket import Attempt
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.pump import Owner, Pump, Traffic, unsent_level
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.contracts.gated_driver import OWNS_BUS

# re-exported for users of `Endpoint.state`
from gateway.core.driver import LinkState as LinkState  # noqa: PLC0414
from gateway.core.health.components import ListenerLoad

STABLE_NS: Final = 5_000_000_000  # a connection that lasted this long resets the backoff
_BRIEF_NS: Final = 1_000_000_000  # a shorter connection that achieved nothing was futile
_FUTILE_MAX: Final = 3  # consecutive futile connections that may be reopened without the backoff
_CLOSE_TIMEOUT_S: Final = 1.0
STOPPING: Final = "stopping"


class RestoredWhen(enum.Enum):
    """The event after which a lost link is logged as restored."""

    OPEN = "open"  # as soon as the peer accepts the connection
    HEARD = "heard"  # with the first bytes that come in: opening alone proves nothing
    OWNER = "owner"  # when the owner calls `mark_established`, since a peer may connect but reject everything


class Reopen(enum.Enum):
    """When to reconnect after an expected close. Some peers close connections routinely."""

    AT_ONCE = "at once"
    ON_DEMAND = "on demand"  # when the owner calls `wake` or `flush`


async def pause(wait_s: float, *, unless: asyncio.Event) -> None:
    """Clear the event `unless`, then sleep for `wait_s` or until it is set."""
    unless.clear()
    await wait_at_most(wait_s, unless)


class Opener(Protocol):
    """Opens connections of one kind, repeatedly: `TcpOpener`, `UdpOpener`, `SerialOpener`."""

    @property
    def address(self) -> str:
        """The peer's address, for display."""
        ...

    @property
    def waiting_for(self) -> str:
        """The awaited event of `open`, for timeout messages such as "no connection within 5 s"."""
        ...

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Open a connection and return its pump. Each attempt creates a new pump, and abandons it on failure.

        Raises `OSError`. May be cancelled.
        """
        ...

    def release(self) -> None:
        """Release resources when no further attempt follows.

        A background open still in progress is closed when it completes.
        """
        ...


class Endpoint:
    """Keeps one link open for one owner. Logs once when it is lost and once when it is restored."""

    def __init__(
        self,
        name: str,
        opener: Opener,
        *,
        clock: Clock,
        open_timeout_s: float = 5.0,
        backoff: Backoff | None = None,
        back: RestoredWhen = RestoredWhen.OPEN,
        is_device: bool = True,
    ) -> None:
        """Pass `is_device=False` for an uplink or a cluster's member, which get no attempts and no probes."""
        self.name: Final = name
        self.address: Final = opener.address
        self.traffic: Final = Traffic()
        self.state = LinkState.DOWN
        self.last_error = ""
        self.close_cause = CloseCause.OTHER  # why the last connection or attempt ended
        self._opener: Final = opener
        self._clock = clock
        self._open_timeout_s = open_timeout_s
        self._backoff = backoff or Backoff(
            first_s=0.25, limit_s=DEVICE_LIMIT_S, rejected_limit_s=REJECTED_LIMIT_S
        )
        self._pump: Pump | None = None
        self._owns_bus: Final = OWNS_BUS.get()
        self._restored_when: Final = back
        self._log: Final = LinkLog(name, opener.address)
        self._reopen: Reopen | None = None  # set from an expected close until the next connection
        self._opened_ns = 0
        self._futile = 0
        self._is_device: Final = is_device
        self._is_probing = is_device
        self._demand: Final = asyncio.Event()
        self._skip_backoff: Final = asyncio.Event()
        self._task: asyncio.Task[object] | None = None
        self._failure: Exception | None = None

    def mark_established(self) -> None:
        """Log that the link is up.

        With `RestoredWhen.OWNER`, call this once the peer has accepted the session.
        """
        self._log.up()

    def set_probing(self, *, is_enabled: bool) -> None:
        """Switch TCP keep-alive probes on or off. A connection to a device has them by default."""
        self._is_probing = is_enabled
        if self._pump is not None:
            self._pump.set_probing(is_enabled=is_enabled)

    def attempt(self, timeout_s: float) -> Attempt:
        """Return a context manager for one write, from queueing it on the session until it is given up.

        The session must release the write with its next bytes. If the peer's TCP has not acknowledged them
        at the end, the connection is reset, so that they cannot arrive later.
        """
        attempt = Attempt(timeout_s)
        self.start_attempt(attempt)
        return attempt

    def start_attempt(self, attempt: Attempt, *, is_one_piece: bool = True) -> None:
        """Like `attempt`, for a write that has waited in a queue. The caller ends the attempt.

        Unless `is_one_piece`, all bytes until then belong to the write, such as a reply to a challenge.
        """
        if self._pump is not None:
            self._pump.start_attempt(attempt, is_one_piece=is_one_piece)

    def reset_backoff(self) -> None:
        """Reset the reconnect delay to its minimum. For an owner that knows why the link was lost."""
        self._backoff.reset()

    def record_rejection(self) -> None:
        """Record that the peer has rejected the login, so that the reconnect delays grow further."""
        self._backoff.record_rejection()

    @property
    def reason_down(self) -> str:
        """The human-readable reason why the link is down; never empty."""
        if self.close_cause is CloseCause.STOPPING:
            return "the gateway is closing the link to stop or to apply a new configuration"
        return self.last_error or "the link is not open yet"

    @property
    def ip_bytes(self) -> int:
        """The size of all IP packets in both directions, over all connections."""
        return self.traffic.ip_bytes + (0 if self._pump is None else self._pump.ip_bytes)

    @property
    def local_address(self) -> str:
        """The gateway's IP address on the current connection; empty if there is none."""
        return "" if self._pump is None else self._pump.local_address

    @property
    def unsent_bytes(self) -> int:
        """The number of bytes written to the link that the operating system has not accepted yet."""
        return 0 if self._pump is None else self._pump.unsent_bytes

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of the send buffer."""
        return (unsent_level(self._pump),)

    @property
    def opener(self) -> Opener:
        """The source of the link's connections."""
        return self._opener

    def load(self) -> ListenerLoad | None:
        """Return how full the listener is, or None if the opener does not listen."""
        load: Callable[[], ListenerLoad] | None = getattr(self._opener, "load", None)
        return None if load is None else load()

    def wake(self) -> None:
        """Schedule sending of the session's queued data, reconnecting if the link opens on demand."""
        if self._pump is not None:
            self._pump.wake()
        if self._reopen is not None:
            self._demand.set()

    def flush(self) -> None:
        """Send the session's queued data immediately, reconnecting if the link opens on demand."""
        if self._pump is not None:
            self._pump.flush()
        if self._reopen is not None:
            self._demand.set()

    def skip_backoff(self) -> None:
        """Skip the remaining backoff delay if the link is down."""
        self._skip_backoff.set()

    def acknowledge_now(self) -> None:
        """Send TCP's delayed ACK; see `Pump.acknowledge_now`."""
        if self._pump is not None:
            self._pump.acknowledge_now()

    def expect(self, size_bytes: int, timeout_s: float) -> None:
        """Defer the next read until `size_bytes` have arrived; see `Pump.expect`."""
        if self._pump is not None:
            self._pump.expect(size_bytes, timeout_s)

    def gather(self, for_s: float) -> None:
        """Pause reading for `for_s` seconds; see `Pump.gather`."""
        if self._pump is not None:
            self._pump.gather(for_s)

    def end_turn(self) -> None:
        """Leave the rest of the current read to the next event loop iteration; see `Pump.end_turn`."""
        if self._pump is not None:
            self._pump.end_turn()

    def pause_reading(self) -> None:
        """Stop reading on the current connection until `resume_reading`, to apply backpressure."""
        if self._pump is not None:
            self._pump.pause_reading()

    def resume_reading(self) -> None:
        """Resume reading after `pause_reading`."""
        if self._pump is not None:
            self._pump.resume_reading()

    def drop(self, reason: str, cause: CloseCause = CloseCause.OTHER) -> None:
        """Close the current connection; a new one is made after the backoff."""
        if self._pump is not None:
            self._pump.drop(reason, cause)

    def reopen(self, when: Reopen, *, made_progress: bool = False) -> bool:
        """Mark the close as expected. The owner calls this from its link-down callback.

        The link counts as up, and nothing is logged, until a reconnect attempt fails. Return False,
        and treat the close as a loss, if the peer keeps closing new connections. `made_progress` exempts a
        connection that did useful work, such as answering a request.
        """
        if made_progress:
            self._futile = 0
        elif when is Reopen.AT_ONCE and self._futile > _FUTILE_MAX:
            return False
        self._reopen = when
        self._demand.clear()
        self.state = LinkState.UP
        return True

    def set_loss_reason(self, reason: str) -> None:
        """Replace the reason for the loss with a more precise one.

        The owner calls this from its link-down callback.
        """
        self.last_error = reason

    def fail(self, error: Exception) -> None:
        """Make `keep_connected` raise `error`.

        For errors of the owner outside the pump's callbacks, such as in a timer.
        """
        if self._task is not None and self._failure is None:
            self._failure = error
            self._task.cancel()

    async def keep_connected(
        self, owner: Owner, *, unreachable: Callable[[str], None] = lambda _reason: None
    ) -> None:
        """Connect and reconnect until cancelled. On cancellation, the session's queued data is still sent.

        `unreachable` is called with the reason after each failed attempt. Propagates exceptions from the
        owner or its session, and the one passed to `fail`.
        """
        task = self._register_task()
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
                await pause(self._backoff.wait_s(), unless=self._skip_backoff)
        except asyncio.CancelledError:
            if self._failure is None or task.uncancel():
                raise
            raise self._failure from None
        finally:
            self._task = None
            self._reopen = None
            try:
                if self._pump is not None:
                    await self._pump.close(STOPPING, timeout_s=_CLOSE_TIMEOUT_S, cause=CloseCause.STOPPING)
            finally:
                self._pump = None
                self.state = LinkState.DOWN
                self._opener.release()

    def _register_task(self) -> asyncio.Task[object]:
        task = asyncio.current_task()
        assert task is not None
        self._task = task
        self._failure = None
        return task

    async def _connect_and_pump(self, owner: Owner, unreachable: Callable[[str], None]) -> int | None:
        if self._reopen is None:
            self.state = LinkState.CONNECTING
        try:
            async with asyncio.timeout(self._open_timeout_s):
                pump = await self._opener.open(lambda: self._new_pump(owner))
        except TimeoutError:
            self._record_down(f"no {self._opener.waiting_for} within {self._open_timeout_s:g} s")
            unreachable(self.last_error)
            return None
        except OSError as error:
            self._record_down(explain(error))
            unreachable(self.last_error)
            return None
        self.state = LinkState.UP
        if self._restored_when is RestoredWhen.OPEN:
            self.mark_established()
        opened_ns = self._clock.monotonic_ns()
        reason = await asyncio.shield(pump.lost)
        self._pump = None
        if self._reopen is None:
            self._record_down(self.last_error or reason, pump.close_cause)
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
            on_first_data=self.mark_established if self._restored_when is RestoredWhen.HEARD else None,
            ending=self._on_ending,
            may_send=self._owns_bus,
            is_device=self._is_device,
        )

    def _on_ending(self, reason: str) -> None:
        """Record that the link is down and why, before the owner is notified."""
        is_brief = self._clock.monotonic_ns() - self._opened_ns < _BRIEF_NS
        self._futile = self._futile + 1 if is_brief else 0
        self.state = LinkState.DOWN
        self.last_error = reason
        self.close_cause = CloseCause.OTHER if self._pump is None else self._pump.close_cause

    def _adopt(self, pump: Pump) -> None:
        pump.set_probing(is_enabled=self._is_probing)
        self._pump, self._opened_ns = pump, self._clock.monotonic_ns()
        self._reopen = None

    def _record_down(self, reason: str, cause: CloseCause = CloseCause.OTHER) -> None:
        self._pump = None
        self._reopen = None
        self.state = LinkState.DOWN
        self.last_error, self.close_cause = reason, cause
        self._log.down(reason)
