"""Stores the messages of one MLLP frame or HTTP request, and builds their acknowledgements."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final

from drivers.hl7.frames import INLINE_BYTES_MAX, Inspected, PendingAcks, inspect
from drivers.hl7.late_acks import is_power_of_ten, rejection_reason_of
from drivers.hl7.wire.acks import Ack, ErrorDetail
from drivers.hl7.wire.header import MessageHeader
from gateway.aio.tasks.pacing import Pacer
from gateway.aio.tasks.waiting import set_result_unless_done
from gateway.core.contracts.document_transport import AcknowledgementIntake, DocumentIntake, ReportingIntake
from gateway.core.errors import StorageError

if TYPE_CHECKING:
    from drivers.hl7.receiver import Hl7Receiver

_log = logging.getLogger("gateway.documents")

INSPECTED_AT_ONCE: Final = 200  # messages of a batch per inspection step
POLL_INTERVAL_S: Final = 1.0


class FrameStore:
    """Stores what one connection receives."""

    def __init__(
        self,
        receiver: Hl7Receiver,
        intake: DocumentIntake,
        host: str,
        *,
        may_retry: Callable[[], bool] | None,
    ) -> None:
        """While storage is full, a message is retried as long as `may_retry` returns True."""
        self._receiver: Final = receiver
        self._intake: Final = intake
        self._reports: Final = intake if isinstance(intake, ReportingIntake) else None
        self._host: Final = host
        self._may_retry: Final = may_retry

    async def store(
        self, received: bytes, acks: PendingAcks, *, convert: Callable[[bytes], bytes] | None = None
    ) -> bool:
        """Store the messages in `received`, each after `convert`, and add their acknowledgements to `acks`.

        Return False if storage failed before all of them were stored or rejected.
        """
        receiver, model, pacer = self._receiver, self._receiver.model, Pacer()
        messages = inspect(
            received,
            accepts_queries=model.queries == "accept",
            character_set=model.character_set,
            convert=convert,
        )
        is_large = len(received) > INLINE_BYTES_MAX
        while batch := await receiver.thread.run(partial(_next, messages)) if is_large else _next(messages):
            stored = await self._store_together(batch, pacer) if len(batch) > 1 else set()
            for number, (message, header, ack, rejection, outcome) in enumerate(batch):
                fault = rejection
                try:
                    if fault is None and number not in stored and not await self._store(message, header, ack):
                        return False
                except ValueError as error:  # counted by the intake
                    fault = ErrorDetail(str(error))
                if fault is None:
                    sent = acks.select(receiver.build_accept_acks(header, message))
                    self.record_acks(message, sent)
                else:
                    receiver.refused += rejection is not None
                    receiver.log_rejection(self._host, fault)
                    sent = acks.select(receiver.build_acks(header, outcome, fault))
                    reason = f"{fault.place}: {fault.text}" if fault.place else fault.text
                    self.record_rejection(reason, message, sent)
                acks.add(sent, fault)
                await pacer.pause()
        return True

    def record_acks(self, message: bytes, acks: Sequence[bytes]) -> None:
        """Store the acknowledgements of an accepted message, for its page."""
        if self._reports is not None:
            self._reports.record_acknowledgement(message, b"".join(acks))

    def record_rejection(self, reason: str, message: bytes = b"", acks: Sequence[bytes] = ()) -> None:
        """Store why a message was rejected. `message` is empty if it was not read."""
        if self._reports is not None:
            self._reports.record_rejection(
                message, sender=self._host, reason=reason, acknowledgement=b"".join(acks)
            )

    async def _store_together(self, batch: Sequence[Inspected], pacer: Pacer) -> set[int]:
        """Store the leading short messages with shared commits, and return their positions."""
        commits: dict[int, asyncio.Future[StorageError | None]] = {}
        for number, (message, header, ack, fault, _) in enumerate(batch):
            if fault is not None:
                continue
            if ack is not None or not header.control_id:
                break
            commit: asyncio.Future[StorageError | None] = asyncio.get_running_loop().create_future()
            sender, on_commit = self._host, partial(set_result_unless_done, commit)
            if not self._intake.accept_short(message, sender=sender, label=label_of(header), then=on_commit):
                break
            commits[number] = commit
            await pacer.pause()
        return {number for number, commit in commits.items() if await commit is None}

    async def _store(self, message: bytes, header: MessageHeader, ack: Ack | None) -> bool:
        """Store a message and return whether it is on disk."""
        intake, sender, label = self._intake, self._host, label_of(header)
        has_id = bool(header.control_id)
        while True:
            try:
                if ack is None or not isinstance(intake, AcknowledgementIntake):
                    await intake.accept(message, sender=sender, is_repetition_possible=has_id, label=label)
                elif not await intake.accept_acknowledgement(
                    message, sender=sender, is_repetition_possible=has_id, label=label
                ):
                    self._report_unmatched(ack)
            except StorageError as error:
                self._receiver.storage_error = str(error)
                if self._may_retry is None:
                    return False
                await asyncio.sleep(POLL_INTERVAL_S)
                if not self._may_retry():
                    return False
            else:
                self._receiver.storage_error = ""
                return True

    def _report_unmatched(self, ack: Ack) -> None:
        if ack.is_positive:
            return
        self._receiver.unmatched_refusals += 1
        if is_power_of_ten(total := self._receiver.unmatched_refusals):
            facts = {"peer": self._host, "reason": rejection_reason_of(ack), "answers": total}
            _log.warning("a rejection received at a source matches no sent message, or several", extra=facts)


def _next(messages: Iterator[Inspected]) -> list[Inspected]:
    return list(islice(messages, INSPECTED_AT_ONCE))


def label_of(header: MessageHeader) -> str:
    """Return the label of a message's document, or an empty string if it depends on the message's character
    set.
    """
    title = header.title("ascii")
    return title if title.isascii() else ""
