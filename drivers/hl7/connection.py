"""A connection to an HL7 receiver with one message in flight, which is resent until it is acknowledged."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import Final

from drivers.hl7.client import MllpClient
from drivers.hl7.config import Hl7Destination
from drivers.hl7.exchange import Exchange
from drivers.hl7.late_acks import (
    LateAcks,
    as_ambiguous,
    is_not_rejected,
    is_power_of_ten,
    rejection_reason_of,
)
from drivers.hl7.receiver_port import ReceiverPort
from drivers.hl7.sent_ids import IdUses, SentIds, is_addressed_to
from drivers.hl7.wire.acks import Ack
from drivers.hl7.wire.header import MessageHeader
from drivers.hl7.wire.message import prepare_for_sending
from gateway.aio.endpoint import STOPPING
from gateway.aio.tasks.cancellation import CancelledAfterStoring
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.transport.close_cause import CloseCause
from gateway.aio.transport.device_socket import Attempt
from gateway.aio.transport.pump import Pump
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import (
    AcknowledgementMatch,
    ConfirmationFollows,
    HoldQueue,
    OutgoingDocument,
)
from gateway.core.errors import LinkError
from gateway.kit.link_keys import tls_files

_log = logging.getLogger("gateway.documents")

SILENCE_S: Final = 1.0  # how long the next message waits for an acknowledgement that may never arrive
ADMISSION_S: Final = 0.2  # a receiver that rejects a new connection is expected to close it within this time
DRAIN_POLL_S: Final = 0.01  # the longest interval; the first checks follow each other faster


class ReceiverConnection:
    """The connection to a receiver. If it is lost, it is reopened when the next message is sent."""

    def __init__(self, model: Hl7Destination, thread: DetachedWorker, clock: Clock) -> None:
        """Create the connection state. `thread` reads large messages."""
        self.is_busy = False  # a message is in flight
        self.unmatched_acks = 0  # acknowledgements that match no message in flight, such as late ones
        self.unmatched_refusals = 0  # how many of those were negative
        self._model: Final = model
        self._timeout_s: Final = model.timeout_ns / 1e9
        self._accepts_empty_id: Final = model.empty_msa_2 == "accept"
        self._late: Final = LateAcks()
        # copies sent of messages that may get another acknowledgement on this connection
        self._unfinished: Final = SentIds[int]()
        self._uses: Final = SentIds[IdUses]()  # messages that may be acknowledged at a source
        # IDs with no commit acknowledgement outstanding → whether AA is due
        self._committed: Final = SentIds[bool]()
        self._shared: Final = SentIds[bool]()  # IDs shared by several messages that may all still be rejected
        self._has_waited_for_id = False  # a message has had to wait for an open message with the same ID
        self._is_prompt = True  # so far, each AA that was due arrived within SILENCE_S of its CA
        self._is_commit_only = True  # so far, the receiver has sent nothing but CA
        self.port: Final = (
            None if model.listen is None else ReceiverPort(model, take=self._on_ack, clock=clock)
        )
        self._client: Final = self.port or MllpClient(
            model.receiver,
            tls_files(model) if model.transport == "tls" else None,
            on_ack=self._on_ack,
            clock=clock,
        )
        self._exchange: Exchange | None = None
        self._thread: Final = thread

    @property
    def document(self) -> str:
        """The ID of the document whose message is not yet acknowledged, or an empty string."""
        return "" if self._exchange is None else self._exchange.id

    @property
    def open_ids(self) -> list[str]:
        """The control IDs of the messages that may still be rejected, and that a stop would not repeat."""
        exchange = self._exchange
        return self._late.control_ids + (
            [exchange.header.control_id] if exchange and exchange.is_stored else []
        )

    async def send(self, document: OutgoingDocument) -> str | None:
        """Send a document and wait for its acknowledgement. See `DocumentDestination.send`."""
        self.is_busy = True
        try:
            return await self._send(document)
        except asyncio.CancelledError:
            exchange = self._exchange
            if exchange is not None and exchange.is_for(document) and exchange.is_accepted:
                raise CancelledAfterStoring from None
            raise
        finally:
            self.is_busy = False

    def match(self, header: MessageHeader, ack: Ack, sender: str) -> AcknowledgementMatch | None:
        """Return the message that an application acknowledgement received at a source may refer to."""
        uses = self._uses.get(ack.control_id)
        if uses is None:
            return None
        is_due = uses.earlier_index(header) is not None
        if not is_due and not is_addressed_to(header, uses.application):
            return None
        exchange = self._exchange
        is_current = (
            exchange is not None and exchange.was_written and exchange.header.control_id == ack.control_id
        )
        return AcknowledgementMatch(
            is_same_host=sender in self._client.addresses,
            is_open=is_due or uses.is_due or is_current or self._late.is_open(ack.control_id),
            apply=partial(self._on_source_ack, uses, header, ack),
        )

    def close(self) -> None:
        """Fail the open messages and close the connection, if there is one."""
        self._late.close(STOPPING)
        self._client.drop(STOPPING)

    # Helpers

    async def _send(self, document: OutgoingDocument) -> str | None:
        model, exchange = self._model, self._exchange
        if exchange is None or not exchange.is_for(document):
            # the previous document was skipped, or a reload has changed its content
            if exchange is not None and exchange.was_written and model.ack_mode != "none":
                self._unfinished.add(exchange.header.control_id, exchange.copies + exchange.shares_id or 2)
                self._committed.discard(exchange.header.control_id)
            self._exchange = None
            message = await self._read(document)
            if document.file_name or model.line_ends == "cr":  # otherwise it arrived over MLLP
                message = prepare_for_sending(message)
            try:
                exchange = Exchange(
                    document.id,
                    message,
                    digest=document.document.digest,
                    mode=model.ack_mode,
                    accepts_empty_id=self._accepts_empty_id,
                    on_response=document.on_response,
                )
            except ValueError as error:
                return str(error)
            control_id = exchange.header.control_id
            if self._can_share_id(exchange):
                exchange.shares_id = True
                self._shared.add(control_id, True)
                self._unfinished.add(control_id, 2)  # one final acknowledgement does not free the ID
            else:
                await self._free_control_id(control_id)
            self._exchange = exchange
        # An acknowledgement may have arrived during the delay before this attempt.
        if not exchange.outcome.done() and not exchange.is_stored:
            await self._send_and_wait(exchange)
        if not exchange.outcome.done():
            return await self._await_rejection(exchange)
        self._finish(exchange)
        return rejection_reason_of(exchange.outcome.result())

    def _can_share_id(self, exchange: Exchange) -> bool:
        """Return whether to send immediately although earlier messages with this ID may still be rejected.

        They all have their CA, so the next commit acknowledgement is unambiguous. An AA that is due is waited
        for, unless the receiver has shown that it sends none.
        """
        is_aa_due = self._committed.get(exchange.header.control_id)
        if is_aa_due is None or self._late.is_empty or self._accepts_empty_id:
            return False
        sends_no_aa = self._is_commit_only and self._has_waited_for_id
        return exchange.is_committed_first and (sends_no_aa or not is_aa_due)

    async def _free_control_id(self, control_id: str) -> None:
        """Ensure that no acknowledgement of an earlier message with this ID can be matched to
        the next one.
        """
        self._has_waited_for_id |= self._late.is_open(control_id)
        await self._late.wait_until_free(control_id)
        self._committed.discard(control_id)
        self._shared.discard(control_id)
        if self._unfinished.get(control_id):
            if self._client.is_connected:
                await self._late.wait_until_empty()  # their rejections would be lost with the connection
            self._client.drop("a late acknowledgement could be matched to the next message")
            self._unfinished.clear()

    async def _read(self, document: OutgoingDocument) -> bytes:
        if document.document.data is not None:
            return document.document.data
        return await self._thread.run(lambda: b"".join(document.chunks()))

    async def _send_and_wait(self, exchange: Exchange) -> None:
        """Send the message and wait for the first acknowledgement, if one is due.

        Raises LinkError or TimeoutError.
        """
        copies = self._model.copies
        if copies and exchange.copies >= copies:
            exchange.copies = 0  # start counting again once an operator has released the queue
            reason = f"{self._client.peer_name} did not acknowledge {copies} copies of one message"
            raise HoldQueue(reason + _unmatched_hint(exchange))
        was_connected = self._client.is_connected
        trusts_silence = not exchange.is_ack_required and self._model.ack_mode != "none"
        if trusts_silence and not was_connected:
            await self._connect_and_wait()
        with Attempt(self._timeout_s) as attempt:
            pump = await self._client.send(exchange.message, attempt)
            if await self._follow_copy(exchange, pump, attempt):
                if exchange.copies == 1:  # otherwise the acknowledgement may be that of an earlier copy
                    attempt.mark_answered()
                return
        self._check_silence(is_trusted=trusts_silence)
        if exchange.shares_id and not pump.lost.done():  # its own acknowledgement may have been ambiguous
            await self._free_control_id(exchange.header.control_id)
        exchange.shares_id = False  # the next copy gets a new connection
        if exchange.outcome.done() or exchange.is_stored:
            return
        if pump.lost.done() and was_connected:  # some receivers close after each message
            await self._send_and_wait(exchange)
        elif pump.lost.done():
            # A receiver that closes with unread data resets the connection instead.
            has_read = pump.close_cause is CloseCause.PEER_CLOSED and attempt.is_acknowledged()
            if not trusts_silence or not has_read:
                raise LinkError(
                    f"{self._client.peer_name}: {pump.lost.result()} before the acknowledgement arrived"
                )
        elif exchange.is_ack_required:
            self._client.mark_overdue()
            if self._accepts_empty_id or not exchange.header.control_id:
                # a late acknowledgement could be matched to the next message
                pump.drop("acknowledgement timed out")
            raise TimeoutError(
                f"{self._client.peer_name}: no acknowledgement within {self._timeout_s:g} "
                f"s{_unmatched_hint(exchange)}"
            )

    def _check_silence(self, *, is_trusted: bool) -> None:
        """Raise LinkError if silence would mean success, but an unreadable response has arrived."""
        if is_trusted and self._client.take_unreadable():
            key = "host" if self.port is None else "allow"
            raise LinkError(
                f"{self._client.peer_name}: found a response that is not an acknowledgement, expected one or "
                f"silence; check `{key}`, or set `ack_mode: none`"
            )

    def _record_written(self, exchange: Exchange) -> None:
        """Record that the message was written, so that acknowledgements can refer to it."""
        exchange.was_written = True
        header = exchange.header
        uses = self._uses.get(header.control_id)
        if uses is not None or (header.control_id and header.application_answer in {"AL", "SU", "ER"}):
            uses = uses or IdUses()
            uses.add(header)
            self._uses.add(header.control_id, uses)

    async def _connect_and_wait(self) -> None:
        """Connect, and raise LinkError if the receiver closes before anything is sent.

        Otherwise a proxy without a backend would look like a receiver that closes after each message.
        """
        pump = (await self._client.connect()).pump
        assert pump is not None
        await asyncio.wait([pump.lost], timeout=ADMISSION_S)
        if pump.lost.done():
            raise LinkError(f"{self._client.peer_name}: {pump.lost.result()} before the message was sent")

    async def _follow_copy(self, exchange: Exchange, pump: Pump, attempt: Attempt) -> bool:
        """Count a copy that was just sent and wait for it. Return whether it has certainly arrived."""
        self._client.take_unreadable()  # earlier data, such as a banner, is not a response to this message
        exchange.copies += 1
        if not exchange.was_written:
            self._record_written(exchange)
        if self._model.ack_mode == "none":
            if await self._drain(pump, attempt):
                return True
        elif exchange.is_ack_required:
            await self._await_ack(exchange, pump, attempt)
        else:
            await self._drain(pump, attempt)
            await exchange.wait(pump, min(SILENCE_S, self._timeout_s))
        return exchange.outcome.done() or exchange.is_stored

    async def _await_ack(self, exchange: Exchange, pump: Pump, attempt: Attempt) -> None:
        """Wait for an acknowledgement for `timeout`, and again while the message is crossing a slow line."""
        position, is_slow = _acknowledged_bytes(pump), False
        while True:
            await exchange.wait(pump, self._timeout_s)
            if exchange.outcome.done() or exchange.is_stored or pump.lost.done():
                return
            is_slow = is_slow or not attempt.is_acknowledged()
            before, position = position, _acknowledged_bytes(pump)
            if not is_slow or position <= before:
                return

    async def _drain(self, pump: Pump, attempt: Attempt) -> bool:
        """Wait until the receiver's TCP has the whole message or the connection is lost, and return which.

        Raises TimeoutError if the message has not advanced for `timeout`.
        """
        await asyncio.sleep(0)  # a failed write is reported in the next iteration of the loop
        loop = asyncio.get_running_loop()
        deadline, position = loop.time() + self._timeout_s, _acknowledged_bytes(pump)
        is_written, poll_s = False, DRAIN_POLL_S / 16
        while not pump.lost.done():
            is_written = not pump.unsent_bytes
            if is_written and attempt.is_acknowledged():
                return True
            before, position = position, _acknowledged_bytes(pump)
            if position > before:
                deadline = loop.time() + self._timeout_s
            elif loop.time() >= deadline:
                pump.drop("the receiver is not reading")
                raise TimeoutError(
                    f"{self._client.peer_name}: did not read the message within {self._timeout_s:g} s"
                )
            await asyncio.wait([pump.lost], timeout=poll_s)
            poll_s = min(2 * poll_s, DRAIN_POLL_S)
        return is_written and attempt.is_acknowledged()  # some receivers close after each message

    async def _await_rejection(self, exchange: Exchange) -> str | None:
        """Handle CA, or silence that may mean success: the receiver has `timeout` to reject the message.

        Raises `ConfirmationFollows` if the next messages can be sent in the meantime.
        """
        if self._model.ack_mode == "none" or not (exchange.is_stored or exchange.asks_for_errors):
            self._finish(exchange)
            return None
        wait_s = self._blocking_wait_s(exchange)
        pump = self._client.pump
        if wait_s and pump is not None:
            await exchange.wait(pump, wait_s)
        self._finish(exchange)
        if exchange.outcome.done():
            return rejection_reason_of(exchange.outcome.result())
        if exchange.expects_application_ack and self._is_prompt:
            self._is_prompt = False
            _log.warning(
                "a receiver sent CA and no application acknowledgement yet; "
                "set `ack_mode: commit` if it never sends one",
                extra=self._log_fields(),
            )
        if wait_s >= self._timeout_s:
            return None
        result = self._late.expect(exchange.header.control_id, self._timeout_s - wait_s, exchange.on_response)
        is_stored = exchange.is_stored  # the closure must not keep the message in memory
        raise ConfirmationFollows(result, is_stored=lambda: is_stored and is_not_rejected(result))

    def _blocking_wait_s(self, exchange: Exchange) -> float:
        """Return how long the next message waits for the final acknowledgement of this one."""
        if self._accepts_empty_id:  # acknowledgements can be matched to messages only by their order
            return self._timeout_s
        if not exchange.expects_application_ack:
            return 0
        if self._model.refused == "hold":  # no message may overtake one that is rejected
            return self._timeout_s if self._is_prompt or not self._is_commit_only else 0
        return min(SILENCE_S, self._timeout_s) if self._is_prompt else 0

    def _finish(self, exchange: Exchange) -> None:
        self._exchange = None
        is_acknowledged = exchange.is_stored or exchange.outcome.done()
        may_be_answered = is_acknowledged and (not exchange.has_final_answer or exchange.copies > 1)
        if may_be_answered and self._model.ack_mode != "none":  # reconnecting could discard unread messages
            self._unfinished.add(exchange.header.control_id, exchange.copies + exchange.shares_id)
        if exchange.copies != 1:
            self._committed.discard(exchange.header.control_id)
        elif exchange.is_stored and not exchange.has_final_answer:
            self._committed.add(exchange.header.control_id, exchange.expects_application_ack)
        if self._accepts_empty_id and self._model.ack_mode != "none":
            is_complete = exchange.outcome.done() and exchange.outcome.result().is_final
            if not is_complete or exchange.copies > 1:
                self._client.drop("a late acknowledgement could be matched to the next message")

    def _on_ack(self, ack: Ack) -> None:
        """Handle an acknowledgement that arrived on this connection."""
        if ack.is_final:
            if (uses := self._uses.get(ack.control_id)) is not None:
                uses.is_due = False
                if not uses.earlier and not self._shared.get(ack.control_id):
                    self._uses.discard(ack.control_id)
            if self._unfinished.get(ack.control_id) == 1:
                self._unfinished.discard(ack.control_id)
                self._committed.discard(ack.control_id)
        self._assign(ack)

    def _on_source_ack(self, uses: IdUses, header: MessageHeader, ack: Ack) -> None:
        """Handle an application acknowledgement from a source.

        Messages with the same ID are matched oldest first.
        """
        index = uses.earlier_index(header)
        if index is None:
            uses.is_due = False
            self._assign(ack)
            return
        del uses.earlier[index]
        self._is_commit_only = False
        if ack.is_positive or not is_addressed_to(header, uses.application):
            self._ignore(ack)
        else:  # the earlier acknowledgement may have been lost
            self._assign(ack, is_ambiguous=True)

    def _assign(self, ack: Ack, *, is_ambiguous: bool = False) -> None:
        exchange = self._exchange
        if ack.is_final:
            self._is_commit_only = False
        is_shared = bool(self._shared.get(ack.control_id)) and ack.code.startswith("A")
        if (is_ambiguous or is_shared) and not ack.is_positive:
            ack = as_ambiguous(ack)
        is_taken = exchange is not None and exchange.record_ack(ack)
        if is_shared or not is_taken:
            is_taken |= self._late.record_ack(ack, is_shared=is_shared)
        if not is_taken:
            self._ignore(ack)

    def _ignore(self, ack: Ack) -> None:
        exchange = self._exchange
        self.unmatched_acks += 1
        if exchange is not None:
            exchange.unmatched_acks += 1
            exchange.has_empty_ids |= not ack.control_id
        if not ack.is_positive:
            self.unmatched_refusals += 1
            if is_power_of_ten(self.unmatched_refusals):
                facts = {
                    **self._log_fields(),
                    "reason": rejection_reason_of(ack),
                    "answers": self.unmatched_refusals,
                }
                _log.warning(
                    "ignoring a rejection that arrived too late or matches no open message", extra=facts
                )
        elif is_power_of_ten(self.unmatched_acks):
            facts = {**self._log_fields(), "answers": self.unmatched_acks}
            _log.info("ignoring acknowledgements that match no message in flight", extra=facts)

    def _log_fields(self) -> dict[str, str]:
        return {"receiver": self._client.peer_name}


def _acknowledged_bytes(pump: Pump) -> int:
    device_socket = pump.as_device()
    return 0 if device_socket is None else device_socket.acknowledged_bytes()


def _unmatched_hint(exchange: Exchange) -> str:
    """Return a message suffix about unmatched acknowledgements.

    Some receivers acknowledge with an ID of their own.
    """
    count = exchange.unmatched_acks
    hint = "; if the receiver leaves it empty, set `empty_msa_2: accept`" if exchange.has_empty_ids else ""
    return f", but {count} arrived for another control ID (MSA-2){hint}" if count else ""
