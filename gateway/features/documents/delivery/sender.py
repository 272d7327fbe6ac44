"""Sends the queued documents of one destination, retrying each until the destination responds.

Documents are sent one at a time in order, or concurrently if the destination supports that: see `ordering`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias

from gateway.aio.tasks.backoff import Backoff
from gateway.aio.tasks.cancellation import CancelledAfterStoring
from gateway.aio.tasks.threads import Worker
from gateway.core.contracts.document_transport import (
    ConfirmationFollows,
    HoldQueue,
    OrderKeys,
    WaitsForEarlierVersion,
)
from gateway.core.errors import LinkError, RemoteProtocolError, StorageError, StorageFull
from gateway.core.ports import Receipt
from gateway.disk.record import Position
from gateway.features.documents.delivery.crashes import CrashGuard
from gateway.features.documents.delivery.fatal_attempts import FatalAttempts
from gateway.features.documents.delivery.ordering import BLOCKED_MAX, DeliveryOrder, KeysOf
from gateway.features.documents.records import StoredDocument, id_text
from gateway.features.documents.storage.parts import NO_PARTS, SentParts
from gateway.features.documents.storage.queue import Delivery, DocumentQueue
from gateway.features.documents.storage.responses import ResponseStore
from gateway.features.documents.storage.store import DocumentStore
from gateway.features.documents.trail import DocumentTrail

_log = logging.getLogger("gateway.documents")

REASONS_MAX: Final = 100  # distinct rejection reasons that are logged, each once
AUDIT_RETRY_S: Final = 1.0
UNCONFIRMED_MAX: Final = 10_000  # documents that may be awaiting confirmation at the same time

Send: TypeAlias = Callable[[Delivery], Awaitable[str | None]]
"""A function that sends a document. It returns None if the destination accepted it, or the rejection reason.

The reason is shown to users and must not contain patient data. It raises `LinkError`, `RemoteProtocolError`
or `OSError` if the document should be retried. Any other exception counts against the document: see
`CrashGuard`.
"""


PartsOf: TypeAlias = Callable[[StoredDocument], SentParts]
"""A function that returns which parts of a document in flight have been acknowledged."""


class _DeadLetterRequest:
    """An operator's request to dead-letter the next document."""

    def __init__(self, reason: str, position: Position | None) -> None:
        self.reason: Final = reason
        self.position: Final = position  # the document in question; None for whichever is next
        self.done: Final[asyncio.Future[StoredDocument | None]] = asyncio.get_running_loop().create_future()

    def complete(self, stored: StoredDocument | None) -> None:
        """Complete the request with the dead-lettered document, or None if there was none."""
        if not self.done.done():
            self.done.set_result(stored)


class DocumentSender:
    """Delivers the queue of one destination. The owner runs `run` as a task."""

    def __init__(
        self,
        store: DocumentStore,
        queue: DocumentQueue,
        send: Send,
        *,
        worker: Worker,
        backoff: Backoff | None = None,
        parts_of: PartsOf = lambda _stored: NO_PARTS,
        at_once: int = 1,
        keys_of: KeysOf | None = None,
        is_held_when_refused: bool = False,
        trail: DocumentTrail | None = None,
        fatal: FatalAttempts | None = None,
        responses: ResponseStore | None = None,
    ) -> None:
        """`worker` reads from the disk and may be shared between senders.

        `at_once` is the maximum number of concurrent calls of `send`. Above 1, documents may overtake each
        other, unless `keys_of` returns a common key for them. If `is_held_when_refused` is true, a rejection
        holds the queue instead of dead-lettering the document.
        """
        self._responses: Final = responses
        self._trail: Final = trail or DocumentTrail()
        self._is_held_when_refused: Final = is_held_when_refused
        self._parts_of: Final = parts_of
        self.last_error = ""  # why the last attempt failed; empty while delivery works
        self.unconfirmed_reason = ""  # why the last confirmation failed; empty while they succeed
        self.held_back = 0  # documents that are waiting for an earlier version and have not been sent
        self._confirmations: Final[dict[asyncio.Task[None], Delivery]] = {}
        self._store: Final = store
        self._queue: Final = queue
        self._send: Final = send
        self._worker: Final = worker
        self._backoff: Final = backoff or Backoff(first_s=1, limit_s=60)
        self._confirmation_backoff: Final = Backoff(first_s=1, limit_s=60)
        self._resend_at_s = 0.0  # event loop time at which unconfirmed documents are resent
        self._ready: Final = asyncio.Event()
        self._retry_now: Final = asyncio.Event()  # set to skip the retry delay
        self._at_once: Final = at_once
        self._keys_of: Final = keys_of
        self._order: Final = DeliveryOrder()
        self._slots: Final = asyncio.Semaphore(at_once)  # one document may unblock several
        self._deliveries: Final[dict[asyncio.Task[None], Delivery]] = {}  # concurrent deliveries in flight
        # unfinished deliveries → whether an attempt has failed
        self._unfinished: Final[dict[Position, bool]] = {}
        # responses awaiting the audit sync
        self._unaudited: Final[dict[Position, tuple[Delivery, str | None]]] = {}
        self._is_stored: Final[dict[Position, Callable[[], bool]]] = {}  # as in `ConfirmationFollows`
        self._failure = ""  # why a concurrent delivery has to be retried
        self._fatal_error: Exception | None = None  # fatal error, which `run` raises
        self._guard: Final = CrashGuard(queue.name, fatal)
        self._dead_letter_request: _DeadLetterRequest | None = None
        self._logged_reasons: Final[set[str]] = set()  # rejection reasons already logged

    @property
    def awaiting_confirmation(self) -> int:
        """The number of documents that the destination has received and will confirm later."""
        return len(self._confirmations)

    async def run(self) -> None:
        """Deliver documents until cancelled.

        A document in flight then may be resent, flagged as a possible duplicate.

        Raises `StorageError` if the disk has failed, because deliveries could not be recorded and would be
        repeated.
        """
        self._queue.on_ready = self._ready.set
        try:
            await self._run()
        finally:
            for delivery in self._confirmations.values():
                is_stored = self._is_stored.pop(delivery.stored.position, None)
                if is_stored is not None and is_stored():  # sending it again would duplicate it
                    self._record_response(delivery, None)
            in_flight = {**self._deliveries, **self._confirmations}
            for task in in_flight:
                task.cancel()
            try:
                if self._deliveries:
                    await asyncio.sleep(0)  # lets them raise `CancelledAfterStoring`
                await self._complete_unaudited()
            finally:
                is_waiting = self._queue.is_waiting
                self._queue.requeue(
                    delivery for delivery in in_flight.values() if is_waiting(delivery.stored.position)
                )

    async def _complete_unaudited(self) -> None:
        """Complete the deliveries that already have a response, so that a stop or reload does not repeat
        them.
        """
        responses = list(self._unaudited.values())
        self._unaudited.clear()
        if responses:
            with suppress(StorageError, HoldQueue):  # the documents stay in the queue and are resent
                await self._trail.sync()
                for delivery, rejection in sorted(responses, key=lambda response: response[1] is not None):
                    self._complete_delivery(delivery, rejection)

    def _record_response(self, delivery: Delivery, rejection: str | None) -> None:
        self._trail.record_response(delivery.stored, self._queue.name, rejection)
        self._unaudited[delivery.stored.position] = delivery, rejection

    async def _audit(self, delivery: Delivery, rejection: str | None) -> None:
        """Wait until the response is in the audit log on disk.

        Only the write is retried, not the delivery.
        """
        self._record_response(delivery, rejection)
        if self._responses is not None:
            await self._responses.settle(is_rejected=rejection is not None)
        failure = ""
        while True:
            try:
                await self._trail.sync()
                break
            except StorageError as error:
                self.last_error = failure = str(error)
            await asyncio.sleep(AUDIT_RETRY_S)
        if self.last_error == failure:
            self.last_error = ""
        del self._unaudited[delivery.stored.position]

    async def _run(self) -> None:
        while True:
            if len(self._confirmations) >= UNCONFIRMED_MAX:
                await asyncio.wait(self._confirmations, return_when=asyncio.FIRST_COMPLETED)
            if self._at_once > 1:
                await self._wait_for_slot()
            if self._fatal_error is not None:
                raise self._fatal_error
            self._ready.clear()
            dead_letter_request, returned = self._dead_letter_request, self._order.returned
            try:
                delivery = await self._next(though_held=dead_letter_request is not None)
            except StorageError as error:
                await self._pause(str(error))
                continue
            if dead_letter_request is not None:
                await self._handle_dead_letter_request(dead_letter_request, delivery)
            elif delivery is None:
                await self._ready.wait()
            elif self._at_once > 1:
                try:
                    keys = await self._order_keys(delivery)
                except LinkError as error:  # its edit waits, so later documents might depend on it
                    await self._pause(str(error))
                    continue
                if keys and returned != self._order.returned:
                    continue  # an earlier document was requeued in the meantime and goes first
                self._queue.mark_in_flight(delivery)
                self._order.enter(delivery.stored.position, keys)
                self._start_task(self._deliveries, delivery, self._deliver_concurrently(delivery))
            elif failure := await self._deliver(delivery):
                await self._pause(failure)

    async def _order_keys(self, delivery: Delivery) -> OrderKeys:
        if self._keys_of is None:
            return frozenset()
        return await self._guard.order_keys(delivery.stored, partial(self._keys_of, delivery))

    async def _wait_for_slot(self) -> None:
        """Wait until another document may be sent.

        After a failure, wait for those in flight and then the retry delay.
        """
        while self._deliveries and (
            self._failure or self._is_full() or self._is_dead_letter_target_in_flight()
        ):
            await asyncio.wait(self._deliveries, return_when=asyncio.FIRST_COMPLETED)
        if self._fatal_error is None and (failure := self._failure):
            self._failure = ""
            await self._pause(failure)

    def _is_full(self) -> bool:
        blocked = self._order.blocked_count
        return blocked >= BLOCKED_MAX or len(self._deliveries) - blocked >= self._at_once

    def _is_dead_letter_target_in_flight(self) -> bool:
        target = None if self._dead_letter_request is None else self._dead_letter_request.position
        return any(delivery.stored.position == target for delivery in self._deliveries.values())

    def _start_task(
        self,
        tasks: dict[asyncio.Task[None], Delivery],
        delivery: Delivery,
        work: Coroutine[None, None, None],
    ) -> None:
        task = asyncio.create_task(work)
        tasks[task] = delivery
        task.add_done_callback(tasks.pop)

    async def _next(self, *, though_held: bool) -> Delivery | None:
        if self._queue.is_read_ahead:
            return self._queue.read(though_held=though_held)
        return await self._worker.run(lambda: self._queue.read(though_held=though_held))

    async def _deliver_concurrently(self, delivery: Delivery) -> None:
        """Run one of several concurrent deliveries. `_run` handles a failure."""
        try:
            is_settled = await self._deliver_in_order(delivery)
        except Exception as error:  # noqa: BLE001 - a disk error: `run` raises it
            is_settled, self._fatal_error = False, error
        self._order.leave(delivery.stored.position, is_settled=is_settled)
        if not is_settled:
            self._queue.requeue([delivery])
            self._ready.set()

    async def _deliver_in_order(self, delivery: Delivery) -> bool:
        """Send the document after the earlier ones that it depends on.

        Return whether its delivery has finished.
        """
        position = delivery.stored.position
        if not await self._order.wait(position):
            return False
        async with self._slots:
            if not self._queue.is_waiting(position):  # an operator removed it in the meantime
                self._unfinished.pop(position, None)
                return True
            if self._queue.held is not None or self._fatal_error is not None:
                return False
            failure = await self._deliver(delivery)
        self._failure = failure or self._failure
        return position not in self._unfinished

    async def _deliver(self, delivery: Delivery) -> str:
        """Make one delivery attempt. Return the error if it must be retried after a delay.

        Return an empty string if no retry is needed or the queue is now held.
        """
        position = delivery.stored.position
        self._unfinished.setdefault(position, False)
        try:
            rejection = await self._send_guarded(delivery)
            await self._audit(delivery, rejection)
            receipt = self._complete_delivery(delivery, rejection)
            if self._at_once == 1 and self._queue.waiting and not self._queue.is_read_ahead:
                await self._worker.run(self._queue.read_ahead)  # while the disk syncs
            await wait_committed(receipt, self._store)
        except CancelledAfterStoring:
            self._record_response(delivery, None)
            raise
        except ConfirmationFollows as later:
            self._queue.mark_in_flight(delivery)
            self._is_stored[position] = later.is_stored
            self._start_task(self._confirmations, delivery, self._confirm(delivery, later.answer))
        except HoldQueue as error:
            self._hold(str(error))
            return ""
        except (LinkError, RemoteProtocolError, TimeoutError, StorageFull) as error:
            self._unfinished[position] = True
            return str(error) or "timed out waiting for a response"
        else:
            if len(self._confirmations) == self.held_back:  # the retry got a direct response
                self.unconfirmed_reason = ""
                self._confirmation_backoff.reset()
        del self._unfinished[position]
        self._on_recovery()
        return ""

    async def _confirm(self, delivery: Delivery, response: Awaitable[str | None]) -> None:
        """Wait for the confirmation of a document in flight, and requeue the document if it is
        not confirmed.
        """
        try:
            try:
                rejection = await self._guard.await_response(delivery.stored, response)
            finally:
                self._is_stored.pop(delivery.stored.position, None)
                del response  # its exception refers to this frame, and the cycle would keep the document
            await self._audit(delivery, rejection)
            await wait_committed(self._complete_delivery(delivery, rejection), self._store)
        except HoldQueue as error:
            self._hold(str(error))
        except WaitsForEarlierVersion:
            self.held_back += 1
            try:
                await self._pause_unconfirmed()
            finally:
                self.held_back -= 1
        except (LinkError, RemoteProtocolError, TimeoutError, StorageFull) as error:
            if not self.unconfirmed_reason:
                _log.warning(
                    "documents were not confirmed and will be resent",
                    extra={"destination": self._queue.name, "reason": str(error)},
                )
            self.unconfirmed_reason = str(error)
            await self._pause_unconfirmed()
        except StorageError as error:  # the disk failed, which ends `run`
            self.unconfirmed_reason = str(error)
            return
        except Exception as error:  # noqa: BLE001 - not caused by the document: `run` raises it
            self._fatal_error = error
        else:
            self.unconfirmed_reason = ""
            self._confirmation_backoff.reset()
            return
        self._queue.requeue([delivery])
        self._ready.set()

    async def _pause_unconfirmed(self) -> None:
        """Wait for the retry delay, which documents whose confirmations fail together share."""
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._resend_at_s:
            self._resend_at_s = now_s + self._confirmation_backoff.wait_s()
        resend_at_s = self._resend_at_s
        await asyncio.sleep(resend_at_s - now_s)
        if self._resend_at_s == resend_at_s:  # a timer may fire early by the clock's resolution
            self._resend_at_s = now_s

    def _hold(self, reason: str) -> None:
        _log.warning("document queue is held", extra={"destination": self._queue.name, "reason": reason})
        self._store.hold(self._queue.name, reason)

    async def _send_guarded(self, delivery: Delivery) -> str | None:
        if reason := self._guard.unordered.pop(delivery.stored.position, ""):
            return reason
        try:
            return await self._guard.send(delivery.stored, partial(self._send, delivery))
        # its spool object is damaged or missing, which must not block the others
        except StorageError as error:
            return str(error)

    def _complete_delivery(self, delivery: Delivery, rejection: str | None) -> Receipt:
        self._guard.discard(delivery.stored)
        if rejection is None:
            return self._store.settle(self._queue, delivery)
        if self._is_held_when_refused:
            raise HoldQueue(f"a document was rejected: {rejection}")
        if rejection not in self._logged_reasons and len(self._logged_reasons) < REASONS_MAX:
            self._logged_reasons.add(rejection)
            document = id_text(delivery.stored.id)
            _log.warning(
                "document rejected and dead-lettered; further rejections for this reason are only counted",
                extra={"destination": self._queue.name, "document": document, "reason": rejection},
            )
        return self._dead_letter(delivery, rejection)

    def _dead_letter(self, delivery: Delivery, reason: str) -> Receipt:
        self._guard.discard(delivery.stored)
        return self._store.settle(self._queue, delivery, reason, parts=self._parts_of(delivery.stored))

    # Operator actions.

    def try_now(self) -> None:
        """Retry immediately, skipping the retry delay."""
        self._retry_now.set()
        self._ready.set()

    async def dead_letter(self, reason: str) -> StoredDocument | None:
        """Dead-letter the next document as if it had been rejected, and return it, or None if none was
        waiting.

        A document that is being sent is dead-lettered only if that attempt fails.
        """
        self._dead_letter_request = request = _DeadLetterRequest(reason, min(self._unfinished, default=None))
        self.try_now()
        return await request.done

    async def _handle_dead_letter_request(
        self, request: _DeadLetterRequest, delivery: Delivery | None
    ) -> None:
        self._dead_letter_request = (
            None if self._dead_letter_request is request else self._dead_letter_request
        )
        if delivery is None or request.position not in {None, delivery.stored.position}:
            request.complete(None)
            return
        try:
            await wait_committed(self._dead_letter(delivery, request.reason), self._store)
        except StorageFull as error:
            request.complete(None)
            await self._pause(str(error))
        else:
            self._unfinished.pop(delivery.stored.position, None)
            request.complete(delivery.stored)

    async def _pause(self, reason: str) -> None:
        if not self.last_error:
            _log.warning(
                "cannot deliver documents; they remain queued",
                extra={"destination": self._queue.name, "reason": reason},
            )
        self.last_error = reason
        self._retry_now.clear()
        if self._dead_letter_request is None:
            try:
                async with asyncio.timeout(self._backoff.wait_s()):
                    await self._retry_now.wait()
            except TimeoutError:
                pass

    def _on_recovery(self) -> None:
        if any(self._unfinished.values()):  # another failed document is still undelivered
            return
        if self.last_error:
            _log.info("document delivery has resumed", extra={"destination": self._queue.name})
        self.last_error = ""
        self._backoff.reset()


async def wait_committed(receipt: Receipt, store: DocumentStore) -> None:
    """Wait until the receipt is committed. Only then may a document be acknowledged to its remote sender.

    Raises `StorageError` if it can no longer be committed.
    """
    if receipt.is_committed():
        return
    done: asyncio.Future[StorageError | None] = asyncio.get_running_loop().create_future()
    store.when_committed(receipt, lambda error: None if done.done() else done.set_result(error))
    if error := await done:
        raise error
