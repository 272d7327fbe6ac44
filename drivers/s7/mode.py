"""The operating mode of a CPU. In STOP it still responds, with the values that its program wrote last."""

from __future__ import annotations

from typing import Final

from drivers.s7.client import NoResponseError, S7Client
from drivers.s7.errors import ControllerError
from drivers.s7.items import Item
from drivers.s7.variable import Area
from gateway.core.clock import NS_PER_S, Clock

FAILURES: Final = 3  # consecutive failures after which the mode counts as unknown
REFUSED_WAIT_NS: Final = 5 * NS_PER_S  # longest wait after an error response
DROPPED_WAIT_NS: Final = 1000 * NS_PER_S  # longest wait after a request that broke the connection


class ModeWatch:
    """Polls the CPU mode and never stops retrying.

    It backs off if the CPU drops the connection instead of responding.
    """

    def __init__(self, clock: Clock, *, period_ns: int) -> None:
        self.halted = ""  # STOP, HOLD or DEFECT; empty while the CPU runs or the mode is unknown
        self._clock: Final = clock
        self._period_ns: Final = period_ns
        self._due_ns = 0
        self._failures = 0  # consecutive failures
        self._drops = 0  # consecutive requests that broke the connection
        self.is_reported = False  # whether the CPU has reported its mode on this connection
        self._was_reported = False  # on any connection
        self._is_lost = False  # whether this connection has been lost
        self._was_refused = False  # the last request was rejected, and no read has succeeded since

    @property
    def warning(self) -> str:
        """The warning for the link's status; empty while the mode is known."""
        return "the CPU does not report its mode: STOP is not detected" * (self._failures >= FAILURES)

    def on_connect(self) -> None:
        """Reset the state for a new connection, which may be to a different CPU."""
        self.is_reported = self._is_lost = False
        if not self._drops:
            self._due_ns = 0

    async def update(self, client: S7Client) -> None:
        """Request the mode if that is due. Raises `LinkError`."""
        now_ns = self._clock.monotonic_ns()
        if now_ns < self._due_ns:
            return
        self._due_ns = now_ns + self._period_ns * 9 // 10  # a scan with the same period may be early
        try:
            self.halted = await client.halted_mode(reconnects=not self.is_reported)
        except ControllerError:
            self._count_failure()
            self._was_refused = True
            if self._failures >= FAILURES and not self.is_reported:
                self._due_ns = now_ns + REFUSED_WAIT_NS
        except NoResponseError as error:
            self._count_failure()
            self._count_drop()
            if error.reconnect_error is not None:
                self._is_lost = True
                raise error.reconnect_error from None
            if self._was_reported and self._drops == 1:
                # It may have been silent until just now. Its values must not be read without the mode.
                await client.read_items([Item(Area.FLAGS, 0, 0, 1)])
                self._due_ns = 0
                await self.update(client)
        else:
            self._failures = self._drops = 0
            self.is_reported = self._was_reported = True

    def read_succeeded(self) -> None:
        """Record that the connection has survived the last mode request."""
        self._was_refused = False

    def read_failed(self) -> None:
        """Record that a read lost the connection. Further failures on the same connection are ignored."""
        if self._is_lost:
            return
        self._is_lost = True
        if self._was_refused and not self.is_reported:  # the CPU may disconnect after its error response
            self._count_drop()
        else:  # an outage, which also explains a missing response to the mode request
            self._failures = self._drops = self._due_ns = 0
        self._was_refused = False

    def _count_failure(self) -> None:
        self._failures += 1
        if self._failures >= FAILURES and not self.is_reported:
            self.halted = ""  # the cached mode came from an earlier connection

    def _count_drop(self) -> None:
        wait_ns = min(NS_PER_S * 10 ** min(self._drops, 9), DROPPED_WAIT_NS)
        self._drops += 1
        self._due_ns = self._clock.monotonic_ns() + wait_ns
