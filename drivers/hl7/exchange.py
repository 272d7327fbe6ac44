"""One message that was sent, and the acknowledgements that belong to it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, Final

from drivers.hl7.wire.acks import Ack, AckMode
from drivers.hl7.wire.header import read_header
from gateway.aio.transport.pump import Pump
from gateway.core.contracts.document_transport import OutgoingDocument

_ON_SUCCESS: Final = frozenset({"AL", "SU"})  # values of MSH-15 and MSH-16 (table 0155)


class Exchange:
    """A message in flight, and the acknowledgements received for it."""

    def __init__(
        self,
        id_: str,
        message: bytes,
        *,
        digest: str = "",
        mode: AckMode = "auto",
        accepts_empty_id: bool = False,
        on_response: Callable[[str], None] = lambda _text: None,
    ) -> None:
        """Create the exchange. Raises ValueError if `message` is not an HL7 message."""
        self.id: Final = id_
        self.on_response: Final = on_response  # see `OutgoingDocument`
        self._digest: Final = digest  # of the document from which the message was prepared
        self.message: Final = message
        self.header: Final = read_header(message)
        self.copies = 0  # copies sent so far
        self.was_written = False  # unlike `copies`, this is never reset
        # earlier messages with this ID got CA on the connection and may still be rejected
        self.shares_id = False
        self.unmatched_acks = 0  # acknowledgements of other messages that arrived in the meantime
        self.has_empty_ids = False  # some of them had no MSA-2
        self.is_stored = False  # the receiver sent CA, and an application acknowledgement may follow
        # an acknowledgement other than CA arrived, even if CA had decided the outcome
        self.has_final_answer = False
        self.outcome: asyncio.Future[Ack] = asyncio.get_running_loop().create_future()
        self._mode: Final = mode
        self._accepts_empty_id: Final = accepts_empty_id
        self._commit: asyncio.Future[None] | None = None

    def is_for(self, document: OutgoingDocument) -> bool:
        """Return whether this is the message of the document. A reload can change a document's content."""
        return self.id == document.id and self._digest == document.document.digest

    @property
    def is_ack_required(self) -> bool:
        """Whether the receiver acknowledges success, so that silence is a failure."""
        if self._mode != "auto":
            return self._mode != "none"
        header = self.header
        return not header.is_enhanced or header.accept_answer in _ON_SUCCESS or self.expects_application_ack

    @property
    def is_accepted(self) -> bool:
        """Whether the receiver has acknowledged the message and not rejected it so far."""
        return self.outcome.result().is_positive if self.outcome.done() else self.is_stored

    @property
    def expects_application_ack(self) -> bool:
        """Whether MSH-16 requests AA after CA."""
        return self.header.application_answer in _ON_SUCCESS

    @property
    def asks_for_errors(self) -> bool:
        """Whether MSH-15 or MSH-16 requests an acknowledgement only on errors."""
        return "ER" in {self.header.accept_answer, self.header.application_answer}

    @property
    def is_committed_first(self) -> bool:
        """Whether CA precedes any application acknowledgement of this message."""
        return self._mode == "auto" and self.header.accept_answer in _ON_SUCCESS and self._may_follow_commit

    async def wait(self, pump: Pump, wait_s: float) -> None:
        """Wait for the next acknowledgement, the loss of the connection, or the timeout."""
        ends: list[asyncio.Future[Any]] = [self.outcome, pump.lost]
        if not self.is_stored and self._may_follow_commit:
            self._commit = asyncio.get_running_loop().create_future()
            ends.append(self._commit)
        await asyncio.wait(ends, timeout=wait_s, return_when=asyncio.FIRST_COMPLETED)

    def record_ack(self, ack: Ack) -> bool:
        """Record the acknowledgement if it belongs to this message, and return whether it does."""
        if ack.control_id != self.header.control_id and (ack.control_id or not self._accepts_empty_id):
            return False
        if not self.was_written:
            return False
        may_be_for_earlier = self.shares_id and ack.code.startswith("A")
        if may_be_for_earlier and (ack.is_positive or not self.is_stored):
            return False
        if self.outcome.done() and self.is_accepted and not ack.is_positive:
            follows_commit = not self.outcome.result().is_final and ack.code.startswith("A")
            if self._mode == "commit" or (self.copies > 1 and not follows_commit):
                return False  # CA is final, or the receiver may be rejecting a second copy as a duplicate
            self.outcome = asyncio.get_running_loop().create_future()  # the rejection replaces the acceptance
        self.on_response(ack.text)
        self.has_final_answer |= ack.is_final
        if ack.code == "CA" and self._may_follow_commit:
            self.is_stored = True
            if self._commit is not None and not self._commit.done():
                self._commit.set_result(None)
        elif not self.outcome.done():
            self.outcome.set_result(ack)
        return True

    @property
    def _may_follow_commit(self) -> bool:
        return self.header.application_answer in {"AL", "SU", "ER"} and self._mode != "commit"
