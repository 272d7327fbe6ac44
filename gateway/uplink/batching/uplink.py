"""The uplink that sends batches to a `Sink`, one request at a time, and retries until each is stored."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from gateway.aio.link_log import LinkLog
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.tasks.cancellation import stray_cancellation_as_error
from gateway.aio.tasks.waiting import wait_at_most
from gateway.aio.transport.error_text import explain
from gateway.config.values import duration_text
from gateway.core.bounded import QueueLevel
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.driver import LinkState
from gateway.core.errors import GatewayError
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage, RejectedStore, Rejection
from gateway.pipeline.flow.uplink import IN_FLIGHT, Counters, UplinkFeed, UplinkReport
from gateway.uplink.batching.collector import Collector
from gateway.uplink.batching.config import BatchingModel
from gateway.uplink.batching.outcomes import JournalOutcomes, shorten
from gateway.uplink.batching.pending import PendingRows
from gateway.uplink.batching.request_size import RequestSize
from gateway.uplink.batching.sink import (
    BatchRejectedError,
    BatchTooLargeError,
    BusyError,
    NotReadyError,
    Row,
    Sink,
)
from gateway.uplink.batching.suspects import Suspects
from gateway.uplink.undeliverable import UndeliverableRecords

_log = logging.getLogger("gateway.uplink")

T = TypeVar("T")

CHECK_EVERY_NS: Final = 15 * NS_PER_S  # idle time after which the sink checks the receiver
DOUBTFUL_ATTEMPTS: Final = 3  # a small batch may be all bad, so it gets time to grow before that is a failure
_GROUP_VALUES: Final = 5000  # small records cost much less CPU time if they are encoded in groups
_BUSY_VALUES: Final = 100  # until a batch has this many, each record is encoded at once
_GATHER_NS: Final = 3 * NS_PER_S // 4  # time to fill a grown batch, so that it meets a flush once a second
CLOSE_TIMEOUT_S: Final = 1.0  # less than the time that an uplink has to stop
# Limit (Databases and HTTP): Pause that a receiver can request with `Retry-After`, in seconds.
# Beyond: The uplink tries again after this time.
RETRY_AFTER_S_MAX: Final = 3_600


class BatchingUplink(Generic[T]):
    """Implements `Uplink` for a sink.

    The current batch stays in memory during an outage, and all later records wait in the journal.
    Rows of refused fields and rows that were set aside are sent between batches, one request at a time.
    """

    def __init__(
        self,
        name: str,
        model: BatchingModel,
        sink: Sink[T],
        *,
        clock: Clock,
        rejected_store: RejectedStore,
        caught_up: Callable[[], bool],
    ) -> None:
        """See `UplinkPorts` for `clock`, `rejected_store` and `caught_up`."""
        self.sink: Final = sink
        self._name: Final = name
        self._model: Final = model
        self._clock: Final = clock
        self._store: Final = rejected_store
        self._caught_up: Final = caught_up
        self._counters: Final = Counters()
        outcomes = JournalOutcomes(sink, rejected_store, self._counters)
        self._resent: Final = PendingRows(sink, outcomes)  # rows that were set aside earlier
        self._collector: Final = Collector(sink, UndeliverableRecords(name, self._counters))
        self._suspects: Final = Suspects(sink, outcomes, clock, self._collector.queue.is_urgent)
        self._pending: Final = self._suspects.live
        self._is_retry_turn = False  # `_resent` and `_suspects` alternate
        self._size: Final = RequestSize(
            size_bytes_max=model.batch.size_bytes,
            timeout_ns=model.timeout_ns,
            scale_max=model.batch_scale_max,
        )
        self._gather_until_ns = 0
        self._backoff: Final = Backoff(
            first_s=model.backoff.min_ns / NS_PER_S, limit_s=model.backoff.max_ns / NS_PER_S
        )
        self._link_log: Final = LinkLog(name, sink.address)
        self._woken: Final = asyncio.Event()
        self._reloaded: Final = asyncio.Event()  # since the current connection attempt began
        self._state = LinkState.CONNECTING
        self._error = ""  # why the last attempt failed
        self._is_refusal = False  # the receiver responded to that attempt, but is not set up for the uplink
        self._is_catching_up = False
        self._doubts = 0  # consecutive attempts in which the receiver refused every row
        self._connects = 0
        self._row_bytes = 0
        self._batch_due_ns = 0  # earliest time for a batch that is not full
        self._check_due_ns = 0
        self._awaited_values = 0  # while a batch is not due, fewer new values do not wake the sender
        self._is_counting = False  # `_count_new_values` is scheduled

    # The `Uplink` interface

    def connect(self, feed: UplinkFeed) -> None:
        """Set what is to be sent."""
        self._collector.connect(feed)
        self._reloaded.set()
        self._woken.set()

    async def run(self) -> None:
        """Send until cancelled. Rows without a response by then remain in the journal."""
        while True:
            self._reloaded.clear()
            try:
                with stray_cancellation_as_error():
                    async with self._deadline():
                        await self.sink.open()
                    await self._send_forever()
            except Exception as error:  # noqa: BLE001 - shown in the status; the values wait
                delay_s = self._on_failure(error)
            finally:
                self._suspects.reset()
                self._release_resent(None)
                self._collector.queue.offline()
                await self._close()
            if self._is_refusal:  # a reload may correct the cause
                await wait_at_most(delay_s, self._reloaded)
            else:
                await asyncio.sleep(delay_s)

    def wake(self) -> None:
        """Signal that there is something new to send."""
        if not self._awaited_values:
            self._woken.set()
        elif not self._is_counting:  # once for all records of this event loop iteration
            self._is_counting = True
            asyncio.get_running_loop().call_soon(self._count_new_values)

    def _count_new_values(self) -> None:
        self._is_counting = False
        if not (self._awaited_values and self._collector.queue.can_wait(self._awaited_values)):
            self._awaited_values = 0
            self._woken.set()

    @property
    def is_idle(self) -> bool:
        """Whether every row that was taken from the journal has an outcome."""
        return not (self._pending or self._suspects or self._resent)

    def report(self) -> UplinkReport:
        """Return the uplink's state and counters."""
        counters, size = self._counters, self._size
        bytes_sent, bytes_received = self.sink.transferred_bytes() or (self._row_bytes, 0)
        in_flight = self._pending.count + self._suspects.count + self._resent.count
        return UplinkReport(
            state=self._state,
            address=self.sink.address,
            reason=self._error,
            refusal=self._error if self._is_refusal else "",
            error=self._error,
            in_flight=in_flight,
            in_flight_max=max(in_flight, self._model.batch.values),
            published=counters.published,
            acknowledged=counters.acknowledged,
            quarantined=counters.quarantined,
            remark=self.sink.remark,
            is_batching=True,
            connects=self._connects,
            bytes_sent=bytes_sent,
            bytes_received=bytes_received,
            carries=size.bytes_per_s,
            line_full_ns=size.saturated_ns,
            is_carries_exact=size.is_saturated,
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the size of the current batch."""
        report = self.report()
        return (IN_FLIGHT.at(report.in_flight, report.in_flight_max),)

    # Sending

    async def _send_forever(self) -> None:
        self._check_due_ns = self._clock.monotonic_ns() + CHECK_EVERY_NS
        self._is_catching_up = True
        if not self._pending:  # otherwise only a stored row shows that the failure is over
            self._on_success()
        while True:
            self._woken.clear()
            if self._collector.is_reloaded:
                self._suspects.recall()
            if self._collector.refresh(self._pending):
                self._doubts = 0
                if not self._pending:
                    self._on_success()
            is_full = self._fill()
            now_ns = self._clock.monotonic_ns()
            if not is_full and self._is_gathering(now_ns):
                await asyncio.sleep(0)
                await wait_at_most((self._gather_until_ns - now_ns) / NS_PER_S, self._woken)
                continue
            if self._pending and (is_full or self._collector.has_alarm or now_ns >= self._batch_due_ns):
                self._batch_due_ns = now_ns + self._model.batch.every_ns
                self._collector.has_alarm = False
                await self._send_batch(is_full=is_full)
                self._gather_until_ns = self._clock.monotonic_ns() + _GATHER_NS
            elif not (is_full or self._suspects or self._resent or self._store.ready):
                await self._wait(now_ns)
                continue
            await self._send_between_batches()
            await asyncio.sleep(0)  # a sink may complete without suspending

    def _fill(self) -> bool:
        """Add records to the batch, and return whether it reached a limit."""
        if self._store.is_full or self._suspects.is_full:
            return False
        queue, pending, step = self._collector.queue, self._pending, self._model.batch.values
        values_max, size_bytes_max = step * self._size.scale, self._size.limit_bytes
        step_max = min(values_max, step + (pending.values if pending else 0))
        is_full = self._collector.fill(pending, values_max=step_max, size_bytes_max=size_bytes_max)
        if is_full and step_max < values_max and pending and pending.size_bytes < size_bytes_max:
            self._woken.set()  # a grown batch is filled in steps, so that the event loop stays responsive
            return False
        if queue.is_behind:
            self._is_catching_up = True
        elif self._is_catching_up and not is_full and self._state is LinkState.UP:
            self._is_catching_up = not self._caught_up()
        return is_full

    def _is_gathering(self, now_ns: int) -> bool:
        """Return whether a grown batch waits for records that have arrived, or are being read from disk."""
        if self._size.scale == 1 or self._collector.has_alarm or now_ns >= self._gather_until_ns:
            return False
        return bool(self._pending) and (self._woken.is_set() or self._collector.queue.is_behind)

    async def _wait(self, now_ns: int) -> None:
        """Wait for records, for the batch to become due, or for the next check of an idle receiver."""
        if pending := self._pending:
            fitting = pending.values * self._size.limit_bytes // max(pending.size_bytes, 1)
            room = min(fitting, self._model.batch.values * self._size.scale) - pending.values
            self._awaited_values = min(_GROUP_VALUES, room) if pending.values >= _BUSY_VALUES else 0
            try:
                await wait_at_most((self._batch_due_ns - now_ns) / NS_PER_S, self._woken)
            finally:
                self._awaited_values = 0
        elif now_ns < self._check_due_ns:
            wait_s = (self._check_due_ns - now_ns) / NS_PER_S
            await wait_at_most(min(wait_s, 1.0) if self._is_catching_up else wait_s, self._woken)
        else:
            self._check_due_ns = now_ns + CHECK_EVERY_NS
            async with self._deadline():
                await self.sink.check()

    async def _send_batch(self, *, is_full: bool) -> None:
        """Send requests until each row is stored or set aside, or until all of them seem to be refused."""
        pending = self._pending
        self._suspects.divert()
        while rows := pending.next_request(self._size.limit_bytes):
            await self._request(pending, rows, is_full=is_full)
            self._suspects.divert_found()
        if not pending:
            self._doubts = 0
            self._on_success()
            return
        reason = pending.give_up()
        self._doubts += 1
        if is_full or self._doubts > DOUBTFUL_ATTEMPTS:
            raise NotReadyError(f"the receiver rejects every row: {reason}")
        self._batch_due_ns = max(self._batch_due_ns, self._clock.monotonic_ns() + NS_PER_S)

    async def _request(self, pending: PendingRows[T], rows: list[Row[T]], *, is_full: bool) -> None:
        size_bytes = sum([row.size_bytes for row in rows])
        self._counters.published += sum([row.count for row in rows])
        self._row_bytes += size_bytes
        started_ns = self._clock.monotonic_ns()
        try:
            async with self._deadline():
                refusals = await self.sink.send(rows) or ()
        except BatchRejectedError as error:
            if isinstance(error, BatchTooLargeError) and len(rows) > 1:
                self._size.on_too_large(size_bytes, started_ns)
            self._suspects.on_refused(pending, error)
            await asyncio.sleep(0)
        except TimeoutError:
            self._size.on_timeout(size_bytes)
            raise
        else:
            now_ns = self._clock.monotonic_ns()
            self._size.rescale(now_ns - started_ns, has_backlog=is_full or self._collector.queue.is_behind)
            self._size.on_response(size_bytes, now_ns - started_ns, now_ns, is_saturated=is_full)
            self._check_due_ns = now_ns + CHECK_EVERY_NS
            pending.on_response(refusals)
            self._suspects.on_stored(pending)
            self._on_success()

    async def _send_between_batches(self) -> None:
        """Send at most one request that is likely to be refused."""
        self._is_retry_turn = not self._is_retry_turn
        if (self._resent or self._store.ready) and (self._is_retry_turn or not self._suspects):
            await self._resend_refused()
        elif self._suspects:
            suspect = self._suspects.take_turn()
            await self._request(suspect, suspect.next_request(self._size.limit_bytes), is_full=False)

    async def _resend_refused(self) -> None:
        """Send one request with rows that were set aside. A missing target affects only them."""
        if not self._resent:
            self._load_refused()
        try:
            if rows := self._resent.next_request(self._size.limit_bytes):
                await self._request(self._resent, rows, is_full=False)
        except NotReadyError as error:
            self._release_resent(Rejection(shorten(str(error))))
            await self._close()
            async with self._deadline():
                await self.sink.open()

    def _load_refused(self) -> None:
        while (message := self._store.take()) is not None:
            try:
                row = self.sink.load(message.topic, message.payload)
            except Exception as error:  # noqa: BLE001 - the payload may come from any other uplink
                self._store.rejected(message, Rejection(shorten(f"this uplink cannot send it: {error}")))
            else:
                self._resent.add([row], message, row.count)
                if message.is_probe:  # probably refused again, so it gets a request of its own
                    break

    def _release_resent(self, rejection: Rejection | None) -> None:
        for _, origin in self._resent.remove_waiting():
            assert isinstance(origin, RejectedMessage)
            self._store.rejected(origin, rejection)

    # The connection

    def _deadline(self) -> asyncio.Timeout:
        return asyncio.timeout(self._model.timeout_ns / NS_PER_S)

    def _on_success(self) -> None:
        if self._state is not LinkState.UP:
            self._state, self._error, self._is_refusal = LinkState.UP, "", False
            self._connects += 1
            self._backoff.reset()
            self._link_log.up()
        if not self._collector.queue.is_online:
            self._collector.queue.online()

    def _on_failure(self, error: Exception) -> float:
        """Record why the receiver is unavailable, and return the delay before the next attempt."""
        reason = shorten(self._describe(error))
        if not isinstance(error, GatewayError | OSError) and reason != self._error:
            _log.error("unexpected error in an uplink", extra={"uplink": self._name}, exc_info=error)
        self._state, self._error = LinkState.DOWN, reason
        self._is_refusal = isinstance(error, NotReadyError | BatchRejectedError)
        self._batch_due_ns = 0
        self._link_log.down(reason)
        requested_s = error.retry_after_s if isinstance(error, BusyError) else 0.0
        return max(self._backoff.wait_s(), min(requested_s, RETRY_AFTER_S_MAX))

    def _describe(self, error: Exception) -> str:
        if isinstance(error, TimeoutError) and not error.args:
            return f"no response within {duration_text(self._model.timeout_ns)}"
        if isinstance(error, GatewayError | OSError):
            return explain(error)
        return f"{type(error).__name__}: {error}"

    async def _close(self) -> None:
        try:
            async with asyncio.timeout(CLOSE_TIMEOUT_S):
                await self.sink.close()
        except (GatewayError, OSError) as error:
            _log.debug("cannot close a connection", extra={"uplink": self._name, "reason": repr(error)})
