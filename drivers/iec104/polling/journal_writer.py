"""Write the stations' reports to the journal, and acknowledge only the frames that are on disk.

If the journal falls behind, data transfer is stopped, because stations buffer their events more safely than
the gateway could.
"""

from __future__ import annotations

from itertools import groupby
from operator import itemgetter
from typing import Final

from drivers.iec104.polling.connection import Connection
from drivers.iec104.polling.reports import Reports
from drivers.iec104.wire.events import AcknowledgementDue, Received
from drivers.iec104.wire.session import State
from drivers.iec104.wire.window import UNACKNOWLEDGED_MAX
from gateway.core.clock import Clock
from gateway.core.ports import Sink
from gateway.kit.backpressure_buffer import STORAGE_CHECK_NS, BackpressureBuffer
from gateway.kit.commit_acknowledger import CommitAcknowledger

GATHER_NS: Final = 1_000_000  # acknowledged frames that arrive within this interval are written together


class JournalWriter:
    """The journal writer of one link. Its owner must call `on_deadline` at `deadline_ns`."""

    def __init__(
        self, link: str, reports: Reports, *, sink: Sink, clock: Clock, waits_for_disk: bool
    ) -> None:
        """With `waits_for_disk`, frames are acknowledged once committed; otherwise on receipt."""
        self._reports: Final = reports
        self._sink: Final = sink
        self._clock: Final = clock
        self._waits_for_disk: Final = waits_for_disk
        # each frame with the monotonic time of its arrival
        self._held: Final[BackpressureBuffer[tuple[int, Received]]] = BackpressureBuffer(
            link, sink, capacity=UNACKNOWLEDGED_MAX
        )
        # uncommitted frames of a closed connection
        self._previous_uncommitted: CommitAcknowledger[int] | None = None
        self._accepted: list[Received] = []  # acknowledged on receipt, to be written at `_put_ns`
        self._accepted_ns = 0  # when the last of them arrived
        self._put_ns = 0

    def __len__(self) -> int:
        """Return the number of buffered frames."""
        return len(self._held) + len(self._accepted)

    @property
    def is_lagging(self) -> bool:
        """Whether data transfer is stopped until the journal catches up."""
        return self._held.is_behind

    @property
    def deadline_ns(self) -> int | None:
        """The next time to write buffered frames or to check whether storage accepts them."""
        check_ns = self._held.deadline_ns
        if not self._accepted:
            return check_ns
        return self._put_ns if check_ns is None else min(check_ns, self._put_ns)

    # Connection events

    def start(self, connection: Connection) -> None:
        """Start data transfer on `connection` as soon as the previous connection's frames are committed."""
        if not self._is_ready():
            self._held.schedule_storage_check(self._clock.monotonic_ns())
        elif connection.session.state is State.STOPPED:
            connection.session.start()

    def on_transfer_start(self) -> None:
        """Record that data transfer has started."""
        self._held.log_journal_caught_up()

    def submit(self, connection: Connection, received: list[Received], now_ns: int) -> None:
        """Write or buffer the received frames, in order."""
        if self._held.must_wait():
            self._held.add([(now_ns, frame) for frame in received], now_ns)
        elif self._waits_for_disk:
            self._put(connection, received, now_ns)
        else:
            connection.uncommitted.enter(received[-1].number, ())
            connection.endpoint.flush()  # let the station continue while these frames are written
            self._accepted += received
            self._accepted_ns = now_ns
            if now_ns >= self._put_ns:
                self.put_accepted(now_ns)

    def stop(self, connection: Connection, event: AcknowledgementDue) -> None:
        """Stop data transfer because t2 expired before the frames were committed.

        The station then buffers further events.
        """
        if connection.session.state is State.STARTED:
            self._held.log_journal_lagging(event.waited_ns)
            connection.session.stop()
            connection.endpoint.wake()
            self._held.schedule_storage_check(self._clock.monotonic_ns())

    def lost(self, connection: Connection) -> None:
        """Handle the loss of the active connection.

        Unacknowledged frames are dropped, because the station resends them.
        """
        self._held.take()
        if len(connection.uncommitted):
            self._previous_uncommitted = connection.uncommitted

    # Writing to the journal

    def put_accepted(self, now_ns: int, *, is_stopping: bool = False) -> None:
        """Write the frames that were acknowledged on receipt.

        They are kept, even across a disconnect, while storage is blocked. A stop writes them anyway, so that
        a loss of them is listed.
        """
        if self._accepted and not is_stopping and self._sink.is_blocked():
            self._put_ns = now_ns + STORAGE_CHECK_NS
        elif self._accepted:
            accepted, self._accepted = self._accepted, []
            self._put_ns = now_ns + GATHER_NS
            held_ns = now_ns - self._accepted_ns
            self._reports.handle(accepted, self._clock.wall_ns() - held_ns, now_ns, held_ns)

    def on_deadline(self, connection: Connection | None, now_ns: int) -> None:
        """Write the buffered frames and resume data transfer if storage accepts values again.

        `connection` is the active connection.
        """
        if now_ns >= self._put_ns:
            self.put_accepted(now_ns)
        if not self._held.is_due(now_ns) or connection is None:
            return
        if not self._is_ready():
            self._held.schedule_storage_check(now_ns)
            return
        self._put_held(connection, now_ns)
        if connection.session.state is State.STOPPED:
            connection.session.start()
            connection.endpoint.wake()
        elif connection.session.state is not State.STARTED:
            self._held.schedule_storage_check(now_ns)

    def _put_held(self, connection: Connection, now_ns: int) -> None:
        self.put_accepted(now_ns)  # these frames arrived first
        for arrived_ns, frames in groupby(self._held.take(), key=itemgetter(0)):
            self._put(connection, [frame for _, frame in frames], now_ns, now_ns - arrived_ns)

    def _is_ready(self) -> bool:
        """Return whether storage accepts values and the previous connection's frames are committed."""
        if self._previous_uncommitted is not None and not len(self._previous_uncommitted):
            self._previous_uncommitted = None
        return self._previous_uncommitted is None and not self._sink.is_blocked()

    def _put(self, connection: Connection, received: list[Received], now_ns: int, held_ns: int = 0) -> None:
        """Write frames to the journal and acknowledge them, after the commit if `waits_for_disk` is set."""
        number, uncommitted = received[-1].number, connection.uncommitted
        receipts = self._reports.handle(received, self._clock.wall_ns() - held_ns, now_ns, held_ns)
        uncommitted.enter(number, receipts if self._waits_for_disk else ())
        if len(uncommitted) and number - connection.last_committed >= connection.session.settings.w:
            self._sink.commit_soon()  # the station sends nothing more until it gets an acknowledgement
