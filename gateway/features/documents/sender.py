"""Sends what waits for one destination, each document until it has an answer.

One after the other, in order; or several at once, where the destination can do that: see `ordering`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias

from gateway.aio.backoff import Backoff
from gateway.aio.cancellation import CancelledAfterStoring
from gateway.aio.threads import Worker
from gateway.core.document_transport import ConfirmationFollows, HoldQueue, OrderKeys
from gateway.core.errors import LinkError, RemoteProtocolError, StorageError, StorageFull
from gateway.core.ports import Receipt
from gateway.disk.record import Position
from gateway.features.documents.crashes import CrashGuard
from gateway.features.documents.fatal_attempts import FatalAttempts
from gateway.features.documents.ordering import BLOCKED_MAX, DeliveryOrder, KeysOf
from gateway.features.documents.queue import Delivery, DocumentQueue
from gateway.features.documents.records import StoredDocument, id_text
from gateway.features.documents.store import DocumentStore
from gateway.features.documents.trail import DocumentTrail, NoTrail

_log = logging.getLogger("gateway.documents")

REASONS_MAX: Final = 100  # that are logged, each once
AUDIT_RETRY_S: Final = 1.0
UNCONFIRMED_MAX: Final = 10_000  # documents that are sent without waiting for the confirmation of the first

Send: TypeAlias = Callable[[Delivery], Awaitable[str | None]]
"""Returns once the destination has answered: None where it took the document, else why it never will.

That reason may be read by people and must not have a patient's data. Raises `LinkError`,
`RemoteProtocolError` or `OSError` where it is to be sent again. Any other exception counts against the
document: see `CrashGuard`.
"""


Left: TypeAlias = Callable[[StoredDocument], tuple[int, ...]]
"""Which parts of a document have not arrived, as `Translation.parts`, where some have."""


def _nothing(_stored: StoredDocument) -> tuple[int, ...]:
    return ()


class _SetAside:
    """Somebody wants the next document out of the way."""

    def __init__(self, reason: str, wanted: Position | None) -> None:
        self.reason: Final = reason
        self.wanted: Final = wanted  # the document that it is about; None: whichever is next
        self.done: Final[asyncio.Future[StoredDocument | None]] = asyncio.get_running_loop().create_future()

    def answer(self, stored: StoredDocument | None) -> None:
        """Which one it was, None where there was none any more."""
        if not self.done.done():
            self.done.set_result(stored)


class DocumentSender:
    """`run` is a task of its owner, one for each destination."""

    def __init__(
        self,
        store: DocumentStore,
        queue: DocumentQueue,
        send: Send,
        *,
        worker: Worker,
        backoff: Backoff | None = None,
        left: Left = _nothing,
        at_once: int = 1,
        keys_of: KeysOf | None = None,
        is_held_when_refused: bool = False,
        trail: DocumentTrail | None = None,
        fatal: FatalAttempts | None = None,
    ) -> None:
        """`worker` reads from the disk; senders may share one.

        `at_once`: so many calls of `send` may be under way. Above 1, documents may overtake each other,
        unless `keys_of` returns a common key for them.
        `is_held_when_refused`: the queue is then held, and the document not put aside.
        """
        self._trail: Final = trail or NoTrail()
        self._is_held_when_refused: Final = is_held_when_refused
        self._left: Final = left
        self.trouble = ""  # why the last attempt failed; empty while documents arrive
        self.unconfirmed_reason = ""  # why the last confirmation failed; empty while they come
        self._confirmations: Final[dict[asyncio.Task[None], Delivery]] = {}
        self._store: Final = store
        self._queue: Final = queue
        self._send: Final = send
        self._worker: Final = worker
        self._backoff: Final = backoff or Backoff(first_s=1, limit_s=60)
        self._confirmation_backoff: Final = Backoff(first_s=1, limit_s=60)
        self._confirm_again_s = 0.0  # on the loop's clock: when those are sent again that were not confirmed
        self._ready: Final = asyncio.Event()
        self._now: Final = asyncio.Event()  # do not wait for the next attempt
        self._at_once: Final = at_once
        self._keys_of: Final = keys_of
        self._order: Final = DeliveryOrder()
        self._slots: Final = asyncio.Semaphore(at_once)  # one document may unblock several
        self._deliveries: Final[dict[asyncio.Task[None], Delivery]] = {}  # where several are under way
        self._begun: Final[dict[Position, bool]] = {}  # sent, and not settled → whether that failed already
        self._unaudited: Final[dict[Position, tuple[Delivery, str | None]]] = {}  # answers before their sync
        self._is_stored: Final[dict[Position, Callable[[], bool]]] = {}  # as in `ConfirmationFollows`
        self._failure = ""  # why one of several has to be sent again
        self._fault: Exception | None = None  # for which `run` ends
        self._guard: Final = CrashGuard(queue.name, fatal)
        self._aside: _SetAside | None = None
        self._said: Final[set[str]] = set()  # reasons for refusing documents

    @property
    def awaiting_confirmation(self) -> int:
        """The number of documents that the destination has received and will confirm later."""
        return len(self._confirmations)

    async def run(self) -> None:
        """Until it is cancelled. A document under way then may come again, and says so.

        Raises `StorageError` where the disk failed: what arrives could not be noted, and would come again.
        """
        self._queue.on_ready = self._ready.set
        try:
            await self._run()
        finally:
            for delivery in self._confirmations.values():
                is_stored = self._is_stored.pop(delivery.stored.position, None)
                if is_stored is not None and is_stored():  # sending it again would duplicate it
                    self._note_answer(delivery, None)
            under_way = {**self._deliveries, **self._confirmations}
            for task in under_way:
                task.cancel()
            try:
                if self._deliveries:
                    await asyncio.sleep(0)  # lets them raise `CancelledAfterStoring`
                await self._settle_unaudited()
            finally:
                is_waiting = self._queue.is_waiting
                self._queue.take_back(one for one in under_way.values() if is_waiting(one.stored.position))

    async def _settle_unaudited(self) -> None:
        """Settle the documents that have their answer, so that a stop or reload does not repeat them."""
        answers = list(self._unaudited.values())
        self._unaudited.clear()
        if answers:
            with suppress(StorageError, HoldQueue):  # the documents stay in the queue, and are sent again
                await self._trail.sync()
                for delivery, refusal in sorted(answers, key=lambda one: one[1] is not None):
                    self._settle(delivery, refusal)

    def _note_answer(self, delivery: Delivery, refusal: str | None) -> None:
        self._trail.answered(delivery.stored, self._queue.name, refusal)
        self._unaudited[delivery.stored.position] = delivery, refusal

    async def _audit(self, delivery: Delivery, refusal: str | None) -> None:
        """Return once the answer is in the audit on disk. Only the write is retried, not the delivery."""
        self._note_answer(delivery, refusal)
        failure = ""
        while True:
            try:
                await self._trail.sync()
                break
            except StorageError as error:
                self.trouble = failure = str(error)
            await asyncio.sleep(AUDIT_RETRY_S)
        if self.trouble == failure:
            self.trouble = ""
        del self._unaudited[delivery.stored.position]

    async def _run(self) -> None:
        while True:
            if len(self._confirmations) >= UNCONFIRMED_MAX:
                await asyncio.wait(self._confirmations, return_when=asyncio.FIRST_COMPLETED)
            if self._at_once > 1:
                await self._have_place()
            if self._fault is not None:
                raise self._fault
            self._ready.clear()
            aside, returned = self._aside, self._order.returned
            try:
                delivery = await self._next(though_held=aside is not None)
            except StorageError as error:
                await self._pause(str(error))
                continue
            if aside is not None:
                await self._set_aside(aside, delivery)
            elif delivery is None:
                await self._ready.wait()
            elif self._at_once > 1:
                keys = await self._order_keys(delivery)
                if keys and returned != self._order.returned:
                    continue  # an earlier document went back to the queue meanwhile, and comes first
                self._queue.pass_over(delivery)
                self._order.enter(delivery.stored.position, keys)
                self._begin(self._deliveries, delivery, self._deliver_beside(delivery))
            elif failure := await self._deliver(delivery):
                await self._pause(failure)

    async def _order_keys(self, delivery: Delivery) -> OrderKeys:
        if self._keys_of is None:
            return frozenset()
        return await self._guard.order_keys(delivery.stored, partial(self._keys_of, delivery))

    async def _have_place(self) -> None:
        """Return once one more may be sent. Where one failed, that is after the others, and after a pause."""
        while self._deliveries and (self._failure or self._is_full() or self._is_one_wanted_aside()):
            await asyncio.wait(self._deliveries, return_when=asyncio.FIRST_COMPLETED)
        if self._fault is None and (failure := self._failure):
            self._failure = ""
            await self._pause(failure)

    def _is_full(self) -> bool:
        blocked = self._order.blocked
        return blocked >= BLOCKED_MAX or len(self._deliveries) - blocked >= self._at_once

    def _is_one_wanted_aside(self) -> bool:
        wanted = None if self._aside is None else self._aside.wanted
        return any(one.stored.position == wanted for one in self._deliveries.values())

    def _begin(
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

    async def _deliver_beside(self, delivery: Delivery) -> None:
        """One of several. `_run` sees what became of it."""
        try:
            is_settled = await self._deliver_in_turn(delivery)
        except Exception as error:  # noqa: BLE001 - of the disk: `run` raises it
            is_settled, self._fault = False, error
        self._order.leave(delivery.stored.position, is_settled=is_settled)
        if not is_settled:
            self._queue.take_back([delivery])
            self._ready.set()

    async def _deliver_in_turn(self, delivery: Delivery) -> bool:
        """Send the document after the earlier ones that it depends on. Return whether it is settled."""
        position = delivery.stored.position
        if not await self._order.wait(position):
            return False
        async with self._slots:
            if not self._queue.is_waiting(position):  # an operator removed it meanwhile
                self._begun.pop(position, None)
                return True
            if self._queue.held is not None or self._fault is not None:
                return False
            failure = await self._deliver(delivery)
        self._failure = failure or self._failure
        return position not in self._begun

    async def _deliver(self, delivery: Delivery) -> str:
        """Why it has to be sent again after a pause; empty where it has not, or where the queue is held."""
        position = delivery.stored.position
        self._begun.setdefault(position, False)
        try:
            refusal = await self._answer(delivery)
            await self._audit(delivery, refusal)
            await committed(self._settle(delivery, refusal), self._store)
        except CancelledAfterStoring:
            self._note_answer(delivery, None)
            raise
        except ConfirmationFollows as later:
            self._queue.pass_over(delivery)
            self._is_stored[position] = later.is_stored
            self._begin(self._confirmations, delivery, self._confirm(delivery, later.answer))
        except HoldQueue as error:
            self._hold(str(error))
            return ""
        except (LinkError, RemoteProtocolError, TimeoutError, StorageFull) as error:
            self._begun[position] = True
            return str(error) or "no answer in time"
        else:
            if self.unconfirmed_reason and not self._confirmations:  # the retry was answered directly
                self.unconfirmed_reason = ""
                self._confirmation_backoff.reset()
        del self._begun[position]
        self._recovered()
        return ""

    async def _confirm(self, delivery: Delivery, answer: Awaitable[str | None]) -> None:
        """Of a document that was passed over. It is sent again where it is not confirmed."""
        try:
            try:
                refusal = await self._guard.answer(delivery.stored, answer)
            finally:
                self._is_stored.pop(delivery.stored.position, None)
            await self._audit(delivery, refusal)
            await committed(self._settle(delivery, refusal), self._store)
        except HoldQueue as error:
            self._hold(str(error))
        except (LinkError, RemoteProtocolError, TimeoutError, StorageFull) as error:
            if not self.unconfirmed_reason:
                _log.warning(
                    "documents are not confirmed: they are sent again",
                    extra={"destination": self._queue.name, "reason": str(error)},
                )
            self.unconfirmed_reason = str(error)
            await self._pause_unconfirmed()
        except StorageError as error:  # the disk failed, which ends `run`
            self.unconfirmed_reason = str(error)
            return
        except Exception as error:  # noqa: BLE001 - not caused by the document: `run` raises it
            self._fault = error
        else:
            self.unconfirmed_reason = ""
            self._confirmation_backoff.reset()
            return
        self._queue.take_back([delivery])
        self._ready.set()

    async def _pause_unconfirmed(self) -> None:
        """Those whose confirmations fail together wait together."""
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._confirm_again_s:
            self._confirm_again_s = now_s + self._confirmation_backoff.wait_s()
        await asyncio.sleep(self._confirm_again_s - now_s)

    def _hold(self, reason: str) -> None:
        _log.warning(
            "a queue of documents is held", extra={"destination": self._queue.name, "reason": reason}
        )
        self._store.hold(self._queue.name, reason)

    async def _answer(self, delivery: Delivery) -> str | None:
        if reason := self._guard.unordered.pop(delivery.stored.position, ""):
            return reason
        try:
            return await self._guard.send(delivery.stored, partial(self._send, delivery))
        except StorageError as error:  # its object is damaged or gone: the others must not wait for it
            return str(error)

    def _settle(self, delivery: Delivery, refusal: str | None) -> Receipt:
        self._guard.forget(delivery.stored)
        if refusal is None:
            return self._queue.acknowledge(delivery)
        if self._is_held_when_refused:
            raise HoldQueue(f"a document was refused: {refusal}")
        if refusal not in self._said and len(self._said) < REASONS_MAX:
            self._said.add(refusal)
            document = id_text(delivery.stored.id)
            _log.warning(
                "a document was refused and is put aside; the next ones for this reason are only counted",
                extra={"destination": self._queue.name, "document": document, "reason": refusal},
            )
        return self._refuse(delivery, refusal)

    def _refuse(self, delivery: Delivery, reason: str) -> Receipt:
        self._guard.forget(delivery.stored)
        return self._store.refuse(self._queue, delivery, reason, parts=self._left(delivery.stored))

    # What people do.

    def try_now(self) -> None:
        """Do not wait for the next attempt."""
        self._now.set()
        self._ready.set()

    async def set_aside(self, reason: str) -> StoredDocument | None:
        """Put the document aside that is next, as if it had been refused. None: nothing waited any more.

        One that is being sent is put aside only if that fails.
        """
        self._aside = asked = _SetAside(reason, min(self._begun, default=None))
        self.try_now()
        return await asked.done

    async def _set_aside(self, asked: _SetAside, delivery: Delivery | None) -> None:
        self._aside = None if self._aside is asked else self._aside
        if delivery is None or asked.wanted not in {None, delivery.stored.position}:
            asked.answer(None)
            return
        try:
            await committed(self._refuse(delivery, asked.reason), self._store)
        except StorageFull as error:
            asked.answer(None)
            await self._pause(str(error))
        else:
            self._begun.pop(delivery.stored.position, None)
            asked.answer(delivery.stored)

    async def _pause(self, reason: str) -> None:
        if not self.trouble:
            _log.warning(
                "documents cannot be delivered: they wait",
                extra={"destination": self._queue.name, "reason": reason},
            )
        self.trouble = reason
        self._now.clear()
        if self._aside is None:
            try:
                async with asyncio.timeout(self._backoff.wait_s()):
                    await self._now.wait()
            except TimeoutError:
                pass

    def _recovered(self) -> None:
        if any(self._begun.values()):  # another one still has to arrive
            return
        if self.trouble:
            _log.info("documents are delivered again", extra={"destination": self._queue.name})
        self.trouble = ""
        self._backoff.reset()


async def committed(receipt: Receipt, store: DocumentStore) -> None:
    """Return once it is on disk: only then may a sender far away be told that its document arrived.

    Raises `StorageError` where that will not happen any more.
    """
    if receipt.is_committed():
        return
    done: asyncio.Future[StorageError | None] = asyncio.get_running_loop().create_future()
    store.tell(receipt, lambda error: None if done.done() else done.set_result(error))
    if error := await done:
        raise error
