"""One incoming MLLP connection: stores its messages in order, and acknowledges each once it is on disk."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

from drivers.hl7.acceptance import MessageRejectedError, accepted_header
from drivers.hl7.frames import INLINE_BYTES_MAX, PendingAcks, with_default_character_set
from drivers.hl7.storing import FrameStore, label_of
from drivers.hl7.wire.header import MessageHeader
from drivers.hl7.wire.mllp import LARGE_BYTES, MllpSession
from gateway.aio.server.listener import Connection
from gateway.core.contracts.document_transport import DocumentIntake
from gateway.core.errors import StorageError
from gateway.core.health.admission import Phase
from gateway.core.poison import isolated

if TYPE_CHECKING:
    from drivers.hl7.receiver import Hl7Receiver

_log = logging.getLogger("gateway.documents")

# Limit (HL7): Messages that are read ahead on one connection while an earlier one is being stored.
# Beyond: The connection is not read, and further messages wait at the sender.
WAITING_MAX: Final = 32
# Limit (HL7): Data that is read ahead on one connection while an earlier message is being stored.
# Beyond: The connection is not read, and further messages wait at the sender.
WAITING_BYTES_MAX: Final = 1 << 20
# Limit (HL7): Acknowledgements that are queued for a sender that does not read them.
# Beyond: Its next message waits.
UNSENT_BYTES_MAX: Final = 1 << 20
DRAIN_POLL_S: Final = 0.02
# delay between CA and AA: some clients read one acknowledgement at a time and would miss the second
ACK_GAP_S: Final = 0.02


class InboundConnection:
    """Handler for one sender's connection. Its messages are stored and acknowledged one at a time."""

    def __init__(
        self,
        receiver: Hl7Receiver,
        connection: Connection,
        intake: DocumentIntake,
        tasks: asyncio.TaskGroup,
    ) -> None:
        self.session: Final = MllpSession(size_max=receiver.model.message_max, on_growth=self._regulate)
        self._receiver: Final = receiver
        self._accepts_queries: Final = receiver.model.queries == "accept"
        self._connection: Final = connection
        self._intake: Final = intake
        self._tasks: Final = tasks
        self._frames: Final = FrameStore(
            receiver,
            intake,
            connection.peer.host,
            may_retry=lambda: self._is_open and not self._is_half_closed,
        )
        self._waiting: Final[deque[bytes]] = deque()
        self._waiting_bytes = 0
        self._busy_bytes = 0  # size of the frame that is being stored
        self._is_holding = False  # registered with the read-ahead budget
        self._is_looping = False  # `_process_next` is running
        self._is_busy = False  # a message is being stored or acknowledged
        self._is_open = True
        # the sender closed its side and may still be waiting for acknowledgements
        self._is_half_closed = False

    # Owner interface

    def link_up(self) -> None:
        """Do nothing, because the sender transmits first."""

    def link_events(self, events: list[bytes]) -> None:
        """Queue the received frames and start processing them."""
        if not self._connection.is_valid and any(b"MSH" in event[:512] for event in events):
            self._connection.mark_valid()
        self._waiting.extend(events)
        self._waiting_bytes += sum(map(len, events))
        self._process_next()
        self._regulate()

    def link_phase(self) -> Phase:
        """Return whether a message is in progress, for the listener policy."""
        if self._is_busy or self._waiting or not self.session.is_reading:
            return Phase.ANSWERING
        return Phase.RECEIVING if self.session.buffered_bytes else Phase.IDLE

    def link_down(self, reason: str) -> None:
        """Discard the queued messages after the connection has closed.

        The sender repeats unacknowledged messages.
        """
        if self.session.is_broken and self._receiver.is_log_due(self._connection.peer.host, reason):
            facts = {"peer": self._connection.peer.host, "reason": reason}
            _log.warning("an incoming HL7 connection was closed", extra=facts)
        if self.session.is_broken:
            self._frames.record_rejection(f"the connection was closed: {reason}")
        self._is_open = False
        self._waiting.clear()
        self._waiting_bytes = 0
        self._regulate()

    def link_half_closed(self) -> bool:
        """Return whether acknowledgements are pending.

        `nc` and scripts close their side after the last message.
        """
        self._is_half_closed = True
        return self._is_busy

    # Helpers

    def _regulate(self) -> None:
        """Pause or resume reading, according to what this connection and the others hold in memory."""
        session, budget = self.session, self._receiver.read_ahead
        ahead_bytes = self._waiting_bytes + session.buffered_bytes if self._is_open else 0
        may_read = not self._is_busy or (len(self._waiting) < WAITING_MAX and ahead_bytes < WAITING_BYTES_MAX)
        if ahead_bytes + self._busy_bytes >= LARGE_BYTES:
            self._is_holding = True
            budget.hold(self._regulate, ahead_bytes + self._busy_bytes, is_complete=self._is_busy)
            # Always read a little past a complete message, to notice if its sender has disconnected.
            may_read = may_read and (ahead_bytes < LARGE_BYTES or budget.may_read(self._regulate))
        elif self._is_holding:
            self._release()
        if may_read != session.is_reading:
            session.is_reading = may_read
            if may_read:
                self._connection.resume_reading()
            else:
                self._connection.pause_reading()

    def _release(self) -> None:
        self._is_holding = False
        self._receiver.read_ahead.release(self._regulate)

    def _process_next(self) -> None:
        """Start processing the next message. A short one needs no task if it can be stored immediately."""
        if self._is_looping:  # a duplicate message is already on disk, so its callback runs immediately
            return
        self._is_looping, count = True, 0
        try:
            while self._waiting and not self._is_busy:
                self._is_busy = True
                received = self._waiting.popleft()
                self._busy_bytes = len(received)
                self._waiting_bytes -= self._busy_bytes
                count += 1
                is_due = count <= WAITING_MAX and self.session.queued_bytes < UNSENT_BYTES_MAX
                if not (is_due and self._store_short(received)):
                    self._tasks.create_task(self._process_slow_path(received))
        finally:
            self._is_looping = False

    def _store_short(self, received: bytes) -> bool:
        """Try the fast path for a short message, and return whether `_on_stored` will be called.

        Return False if the frame may hold several messages, is too long or is rejected, or if storage is
        full.
        """
        if (
            len(received) > INLINE_BYTES_MAX
            or not received.startswith(b"MSH")
            or received.find(b"MSH", 3) >= 0
        ):
            return False
        if b"MSA" in received:  # it may be an application acknowledgement
            return False
        try:
            with isolated(MessageRejectedError):
                header = accepted_header(received, accepts_queries=self._accepts_queries)
                message = with_default_character_set(received, header, self._receiver.model.character_set)
        except (MessageRejectedError, ValueError):
            return False
        if not header.control_id:  # without a control ID, identical messages may be distinct
            return False
        return self._intake.accept_short(
            message,
            sender=self._connection.peer.host,
            label=label_of(header),
            then=partial(self._on_stored, header, message),
        )

    def _on_stored(self, header: MessageHeader, message: bytes, error: StorageError | None) -> None:
        if not self._is_open:
            self._done()
            return
        if error is not None:
            self._tasks.create_task(self._process_slow_path(message))
            return
        acks = self._receiver.build_accept_acks(header, message)
        self._frames.record_acks(message, acks)
        if len(acks) > 1:
            self._tasks.create_task(self._send_acks(acks))
            return
        for ack in acks:
            self.session.send(ack)
        self._done()

    async def _process_slow_path(self, received: bytes) -> None:
        await self._wait_drained()
        acks = PendingAcks()
        await self._frames.store(received, acks)
        for block in acks.blocks():
            if self._is_open:
                self.session.send_framed(block)
                self._connection.flush()
                await asyncio.sleep(0)
                await self._wait_drained()
        await self._send_acks(acks.last)

    async def _wait_drained(self) -> None:
        """Wait until the sender has read most of its acknowledgements, or has disconnected."""
        while self._is_open and self.session.queued_bytes >= UNSENT_BYTES_MAX:  # noqa: ASYNC110 - rare
            await asyncio.sleep(DRAIN_POLL_S)

    async def _send_acks(self, acks: Sequence[bytes]) -> None:
        if len(acks) == 2:
            self.session.send(acks[0])
            self._connection.flush()
            await asyncio.sleep(ACK_GAP_S)
            acks = acks[1:]
        for ack in acks:
            self.session.send(ack)
        self._done()

    def _done(self) -> None:
        """Finish the current message: flush its acknowledgement and start on the next one."""
        self._is_busy, self._busy_bytes = False, 0
        if self._is_holding:
            self._release()  # its next large message queues behind those of other connections
        self._connection.flush()
        self._process_next()
        if self._is_half_closed and not self._is_busy and not self._waiting:
            self._tasks.create_task(self._connection.close())
        self._regulate()
