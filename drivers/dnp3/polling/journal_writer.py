"""Writes outstations' data to the journal, and confirms it to them only once it is on disk.

If the journal falls behind, polling and unsolicited responses are paused, because the outstations can buffer
their events more safely than the gateway.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from functools import partial
from typing import Final

import msgspec

from drivers.dnp3.point_address import FAMILY_OF
from drivers.dnp3.polling.device import Device
from drivers.dnp3.polling.intake import QualityMark
from drivers.dnp3.polling.task import Task
from drivers.dnp3.wire.events import AcknowledgementDue, Received
from drivers.dnp3.wire.master import MasterSession
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Indications
from gateway.core.batch import BatchCause
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.ports import Sink
from gateway.kit.backpressure_buffer import BackpressureBuffer
from gateway.kit.commit_acknowledger import CommitAcknowledger
from gateway.kit.event_batcher import select_rows

PAUSE_TIMEOUT_NS: Final = 30_000_000_000
"""The time after which polling resumes even though earlier data is not yet on disk.

If the journal has failed and live values bypass it (`on_failure: live_only`), that data never will be.
"""
# Limit (DNP3): Responses that wait while storage is blocked.
# Beyond: Responses are dropped, and all values are read again.
HELD_MAX: Final = 256
HELD: Final = QueueLimit(
    noun="dnp3_held",
    unit="fragments",
    what="responses waiting for storage",
    beyond="all values are read again",
    lost="dropped",
    labels=("link",),
)


class _BufferedResponse(msgspec.Struct, frozen=True, eq=False):
    remote: Device
    received: Received | QualityMark
    arrived_ns: int  # monotonic


def _without_points(
    held: _BufferedResponse, omitted: Collection[tuple[Device, str, int]]
) -> _BufferedResponse:
    """Return a response of a closed connection, which needs no confirmation, without some points."""
    received = held.received
    if isinstance(received, QualityMark):
        return held
    kept: list[Objects] = []
    for objects in received.objects:
        if (family := FAMILY_OF.get(objects.group)) is None:
            continue
        indexes = objects.indexes
        if rows := [row for row, at in enumerate(indexes) if (held.remote, family.key, at) not in omitted]:
            columns = tuple([select_rows(column, rows) for column in objects.columns])
            kept.append(msgspec.structs.replace(objects, indexes=select_rows(indexes, rows), columns=columns))
    task = received.token
    token = Task(task.name, lambda: None, cause=task.cause) if isinstance(task, Task) else None
    return msgspec.structs.replace(
        held, received=msgspec.structs.replace(received, objects=kept, number=0, token=token)
    )


class JournalWriter:
    """Writes one link's data to the journal. The driver must call `on_deadline` at `deadline_ns`."""

    def __init__(
        self,
        link: str,
        *,
        sink: Sink,
        clock: Clock,
        remotes: Sequence[Device],
        wake: Callable[[], None],
        waits_for_disk: bool,
    ) -> None:
        """`wake()` is called when there is something to send.

        With `waits_for_disk`, events are confirmed once committed.
        """
        self._sink: Final = sink
        self._clock: Final = clock
        self._remotes: Final = tuple(remotes)
        self._wake: Final = wake
        self._waits_for_disk: Final = waits_for_disk
        self._held: Final[BackpressureBuffer[_BufferedResponse]] = BackpressureBuffer(
            link, sink, capacity=HELD_MAX
        )
        self._uncommitted: Final[dict[Device, CommitAcknowledger[list[int]]]] = {
            remote: CommitAcknowledger(partial(self._confirm, remote.session)) for remote in remotes
        }
        self._unwritten: Final[dict[Device, int]] = {}  # number of a buffered or dropped unsolicited response
        self._paused_ns: int | None = None  # when polling was paused

    @property
    def deadline_ns(self) -> int | None:
        """The time of the next check whether storage accepts values again."""
        return self._held.deadline_ns

    def queue_level(self) -> QueueLevel:
        """Return the depth of the queue of buffered responses."""
        return HELD.at(len(self._held), HELD_MAX, self._held.dropped)

    def submit(self, remote: Device, received: Sequence[Received | QualityMark], now_ns: int) -> None:
        """Write or buffer one outstation's values and quality marks, in order."""
        if not self._held.must_wait():
            self._put(remote, received, now_ns)
            return
        for item in received:
            if isinstance(item, Received) and item.unsolicited and item.number:
                self._unwritten[remote] = item.number
        if not self._held.add([_BufferedResponse(remote, item, now_ns) for item in received], now_ns):
            self._pause(now_ns)  # all values are polled again on resume

    def discard_unconfirmed(self, remote: Device, event: AcknowledgementDue, now_ns: int) -> None:
        """Discard a buffered response that was not confirmed in time, and pause.

        The outstation will resend it.
        """
        self._held.keep(
            lambda held: (
                held.remote is not remote
                or isinstance(held.received, QualityMark)
                or held.received.number != event.number
            )
        )
        if self._unwritten.get(remote) == event.number:
            remote.session.discard_unsolicited()  # no commit will acknowledge it
        self._held.log_journal_lagging(event.waited_ns)
        self._pause(now_ns)

    def on_connect(self, now_ns: int) -> None:
        """Pause before the first poll on a new connection if storage is blocked."""
        if self._sink.is_blocked():
            self._pause(now_ns)

    def on_disconnect(self, now_ns: int) -> None:
        """Discard the buffered events after the link has gone down, because outstations resend them.

        Static values are kept, except those that would overtake an event of their point.
        """
        held = self._held.take()
        resent = {
            (item.remote, family.key, index)
            for item in held
            if isinstance(item.received, Received) and item.received.number
            for objects in item.received.objects
            if (family := FAMILY_OF.get(objects.group)) is not None and objects.group == family.events
            for index in objects.indexes
        }
        if held:
            self._held.add([_without_points(item, resent) for item in held], now_ns)

    def write_buffered(self, now_ns: int) -> None:
        """Write the buffered responses unless storage is blocked."""
        if not self._sink.is_blocked():
            self._put_held(now_ns)

    def close(self, now_ns: int) -> None:
        """Write what no outstation resends, even if storage is blocked, so that a loss of it is listed."""
        self.on_disconnect(now_ns)
        self._put_held(now_ns)

    def on_deadline(self, now_ns: int) -> None:
        """Write the buffered responses and resume polling if storage has recovered."""
        if not self._held.is_due(now_ns):
            return
        since_ns = self._paused_ns
        is_behind = (
            since_ns is not None
            and self._has_pending_confirmations()
            and now_ns - since_ns < PAUSE_TIMEOUT_NS
        )
        if self._sink.is_blocked() or is_behind:
            self._held.schedule_storage_check(now_ns)
            return
        self.write_buffered(now_ns)
        if since_ns is not None:
            self._paused_ns = None
            self._report_caught_up()
            for remote in self._remotes:
                remote.resume(now_ns, can_confirm=not self._has_pending_confirmations())

    # --- helpers --------------------------------------------------------------------------------------------

    def _put_held(self, now_ns: int) -> None:
        for held in self._held.take():
            self._put(held.remote, [held.received], held.arrived_ns, now_ns - held.arrived_ns)

    def _put(
        self, remote: Device, received: Sequence[Received | QualityMark], arrived_ns: int, held_ns: int = 0
    ) -> None:
        intake, received_ns = remote.intake, self._clock.wall_ns() - held_ns
        for item in received:
            if isinstance(item, QualityMark):
                intake.mark(item, received_ns=received_ns, monotonic_ns=arrived_ns)
                continue
            has_time = not item.indications & Indications.NEED_TIME
            task = item.token if isinstance(item.token, Task) else None
            cause = BatchCause.INTERROGATION if task is None else task.cause
            if task is not None and task.on_objects is not None:
                task.on_objects(item.objects)
            for objects in item.objects:
                intake.add(
                    objects,
                    cause=cause,
                    has_time=has_time,
                    received_ns=received_ns,
                    monotonic_ns=arrived_ns,
                    dated_from_ns=remote.report.dated_from_ns,
                )
        batches, totals = intake.batches(received_ns=received_ns, monotonic_ns=arrived_ns), intake.totals
        if totals.unsaved and totals.positions is not None:
            receipts, totals.unsaved = [totals.positions.put_all(batches, totals.unsaved)], {}
        else:
            receipts = list(map(self._sink.put, batches))
        numbers = [item.number for item in received if isinstance(item, Received) and item.number]
        if self._unwritten.get(remote) in numbers:
            del self._unwritten[remote]
        if numbers:
            unsafe = self._uncommitted[remote]
            unsafe.enter(numbers, receipts if self._waits_for_disk else [])
            if len(unsafe):
                self._sink.commit_soon()  # the outstation waits for the confirmation

    def _has_pending_confirmations(self) -> bool:
        """Return whether any confirmations are waiting for a commit."""
        return any(map(len, self._uncommitted.values()))

    def _confirm(self, session: MasterSession, committed: Sequence[list[int]]) -> None:
        now_ns = self._clock.monotonic_ns()
        self._report_caught_up()
        for numbers in committed:
            for number in numbers:
                session.acknowledge(number, now_ns)
        self._wake()

    def _pause(self, now_ns: int) -> None:
        self._held.schedule_storage_check(now_ns)
        if self._paused_ns is None:
            self._paused_ns = now_ns
            for remote in self._remotes:
                remote.pause()

    def _report_caught_up(self) -> None:
        if self._paused_ns is None and not self._has_pending_confirmations():
            self._held.log_journal_caught_up()
