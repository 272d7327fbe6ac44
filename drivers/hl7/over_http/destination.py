"""An HTTP connection to an HL7 receiver, with one message in flight."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import Final

from drivers.hl7.config import Hl7Destination
from drivers.hl7.exchange import Exchange
from drivers.hl7.frames import INLINE_BYTES_MAX
from drivers.hl7.late_acks import (
    LateAcks,
    as_ambiguous,
    is_not_rejected,
    is_power_of_ten,
    rejection_reason_of,
)
from drivers.hl7.over_http.client import (
    acks_in,
    create_client,
    decoded_body,
    describe_status,
    is_success,
    post,
)
from drivers.hl7.over_http.credentials import load_credentials
from drivers.hl7.over_http.payload import to_utf8
from drivers.hl7.sent_ids import SentIds, is_addressed_to
from drivers.hl7.wire.acks import Ack
from drivers.hl7.wire.header import MessageHeader
from drivers.hl7.wire.message import prepare_for_sending
from drivers.hl7.wire.receipts import is_receipt
from gateway.aio.endpoint import STOPPING
from gateway.aio.tasks.cancellation import CancelledAfterStoring
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.contracts.document_transport import (
    AcknowledgementMatch,
    ConfirmationFollows,
    HoldQueue,
    OutgoingDocument,
)
from gateway.core.errors import LinkError
from gateway.kit.http.web_client import WebClient

_log = logging.getLogger("gateway.documents")

_MESSAGE_REJECTED: Final = frozenset({400, 413, 422})  # statuses that concern the message, not the connection
# error statuses after which the receiver may have the message
_MAYBE_PROCESSED: Final = frozenset({500, 504})


class HttpReceiverConnection:
    """The counterpart of `ReceiverConnection` for a destination with a `url`."""

    def __init__(self, model: Hl7Destination, thread: DetachedWorker, clock: Clock) -> None:
        """Create the connection state. `thread` reads large messages and the credentials."""
        self.is_busy = False
        self.unmatched_acks = 0
        self.unmatched_refusals = 0
        self._model: Final = model
        self._thread: Final = thread
        self._clock: Final = clock
        self._client: WebClient | None = None
        self._exchange: Exchange | None = None
        self._late: Final = LateAcks()
        self._applications: Final = SentIds[str]()  # MSH-3 of messages that may be acknowledged at a source
        self._shared: Final = SentIds[bool]()  # control IDs that several pending messages have

    @property
    def document(self) -> str:
        """The ID of the document whose message is not yet acknowledged, or an empty string."""
        return "" if self._exchange is None else self._exchange.id

    @property
    def open_ids(self) -> list[str]:
        """As `ReceiverConnection.open_ids`."""
        return self._late.control_ids

    async def send(self, document: OutgoingDocument) -> str | None:
        """Post a document and evaluate the response. See `DocumentDestination.send`."""
        self.is_busy = True
        try:
            exchange = self._exchange
            if exchange is None or not exchange.is_for(document):
                self._exchange = None
                try:
                    exchange = self._exchange = await self._prepare(document)
                except ValueError as error:
                    return str(error)
            rejection = None if exchange.outcome.done() else await self._post(exchange)
            self._exchange = None
            if exchange.outcome.done():
                return rejection_reason_of(exchange.outcome.result())
            return await self._await_application_ack(exchange) if exchange.is_stored else rejection
        finally:
            self.is_busy = False

    def match(self, header: MessageHeader, ack: Ack, sender: str) -> AcknowledgementMatch | None:
        """Return the message that an application acknowledgement received at a source may refer to."""
        application = self._applications.get(ack.control_id)
        if application is None or not is_addressed_to(header, application):
            return None
        is_current = self._exchange is not None and self._exchange.header.control_id == ack.control_id
        return AcknowledgementMatch(
            is_same_host=sender == self._model.address.host.host,
            is_open=is_current or self._late.is_open(ack.control_id),
            apply=partial(self._on_source_ack, ack),
        )

    def close(self) -> None:
        """Fail the pending messages and close the connection."""
        self._late.close(STOPPING)
        self._disconnect()

    async def _prepare(self, document: OutgoingDocument) -> Exchange:
        def read() -> bytes:
            message = document.document.data or b"".join(document.chunks())
            needs_cr = document.file_name or self._model.line_ends == "cr"
            return to_utf8(prepare_for_sending(message) if needs_cr else message)

        is_small = document.document.data is not None and document.document.size_bytes <= INLINE_BYTES_MAX
        message = read() if is_small else await self._thread.run(read)
        # The response belongs to the request, so an empty MSA-2 is not ambiguous.
        digest, mode = document.document.digest, self._model.ack_mode
        return Exchange(
            document.id,
            message,
            digest=digest,
            mode=mode,
            accepts_empty_id=True,
            on_response=document.on_response,
        )

    async def _post(self, exchange: Exchange) -> str | None:
        """Post the message and record its acknowledgements.

        Return the reason if the status alone rejects it. Raises `LinkError` or `TimeoutError`.
        """
        model = self._model
        if model.copies and exchange.copies >= model.copies:
            exchange.copies = 0  # start counting again once an operator has released the queue
            raise HoldQueue(f"{model.address} did not acknowledge {model.copies} copies of one message")
        client = await self._connect()
        exchange.copies += 1
        self._record_written(exchange)
        response = await post(client, exchange.message, self._clock)
        acks = list(acks_in(response))
        for ack in acks:
            if not exchange.record_ack(ack):
                self._count_unmatched(ack)
        if exchange.outcome.done() or exchange.is_stored:
            return None
        body = decoded_body(response).decode(errors="backslashreplace")
        exchange.on_response(f"{response.status_text}\n{body}".rstrip())
        if response.status in _MESSAGE_REJECTED:
            return describe_status(response)
        if not is_success(response):
            exchange.copies -= response.status not in _MAYBE_PROCESSED
            self._disconnect()
            raise LinkError(f"{model.address}: {describe_status(response)}")
        if acks and (exchange.is_ack_required or not all(ack.is_positive for ack in acks)):
            raise LinkError(f"{model.address}: the acknowledgement is for another control ID (MSA-2)")
        if exchange.is_ack_required:
            raise LinkError(
                f"{model.address}: found {response.status_text} without an acknowledgement, expected one in "
                "the body; set `ack_mode: none` if the receiver sends none"
            )
        if not acks and model.ack_mode != "none" and not is_receipt(decoded_body(response)):  # a login page
            raise LinkError(
                f"{model.address}: found {response.status_text} with a body that is not an acknowledgement, "
                "expected one, `OK` or an empty body; check `url`, or set `ack_mode: none`"
            )
        return None

    async def _connect(self) -> WebClient:
        if self._client is None:
            credentials = await self._thread.run(partial(load_credentials, self._model))
            self._client = create_client(self._model, credentials, self._clock)
        client = self._client
        try:
            await client.connect()
        except LinkError:
            self._disconnect()
            raise
        return client

    def _disconnect(self) -> None:
        """Close the connection. The next one reads the credentials again, so that renewed ones apply."""
        if self._client is not None:
            self._client.close()
            self._client = None

    def _record_written(self, exchange: Exchange) -> None:
        header = exchange.header
        exchange.was_written = True
        if header.control_id and header.application_answer in {"AL", "SU", "ER"}:
            self._applications.add(
                header.control_id, header.application.split(header.delimiters.component)[0]
            )
            self._shared.add(header.control_id, self._late.is_open(header.control_id))

    async def _await_application_ack(self, exchange: Exchange) -> str | None:
        """Handle CA: the receiver has `timeout` to send its application acknowledgement to a source.

        Raises `ConfirmationFollows` if the next messages can be sent in the meantime.
        """
        if self._model.ack_mode != "auto":
            return None
        result = self._late.expect(
            exchange.header.control_id, self._model.timeout_ns / NS_PER_S, exchange.on_response
        )
        if self._model.refused != "hold" or not exchange.expects_application_ack:
            raise ConfirmationFollows(result, is_stored=partial(is_not_rejected, result))
        try:
            return await asyncio.shield(result)  # no message may overtake one that is rejected
        except asyncio.CancelledError:
            if is_not_rejected(result):
                raise CancelledAfterStoring from None
            raise

    def _on_source_ack(self, ack: Ack) -> None:
        is_shared = bool(self._shared.get(ack.control_id))
        if is_shared and not ack.is_positive:
            ack = as_ambiguous(ack)
        exchange = self._exchange
        is_taken = exchange is not None and not (is_shared and ack.is_positive) and exchange.record_ack(ack)
        if not self._late.record_ack(ack, is_shared=is_shared) and not is_taken:
            self._count_unmatched(ack)

    def _count_unmatched(self, ack: Ack) -> None:
        self.unmatched_acks += 1
        self.unmatched_refusals += not ack.is_positive
        if not ack.is_positive and is_power_of_ten(self.unmatched_refusals):
            facts = {
                "receiver": str(self._model.address),
                "reason": rejection_reason_of(ack),
                "answers": self.unmatched_refusals,
            }
            _log.warning("ignoring a rejection that arrived too late or matches no open message", extra=facts)
