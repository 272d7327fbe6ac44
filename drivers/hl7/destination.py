"""Sends HL7 v2 messages over MLLP or HTTP, retrying each until the receiver acknowledges it."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from drivers.hl7.config import Hl7Destination as Hl7DestinationModel
from drivers.hl7.connection import ReceiverConnection
from drivers.hl7.late_acks import rejection_reason_of
from drivers.hl7.source_acks import EarlierIds, SeenAcks
from drivers.hl7.wire.acks import Ack, read_application_ack
from drivers.hl7.wire.header import MessageHeader, read_header
from gateway.aio.environment import current_environment
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import DestinationModel
from gateway.core.clock import Clock
from gateway.core.contracts.document_transport import AcknowledgementMatch, OutgoingDocument, PortStatus
from gateway.core.contracts.resume import ResumePositions

if TYPE_CHECKING:  # a site with only MLLP does not load the HTTP stack
    from drivers.hl7.over_http.destination import HttpReceiverConnection

_log = logging.getLogger("gateway.documents")


def _create_connection(
    model: Hl7DestinationModel, thread: DetachedWorker, clock: Clock
) -> ReceiverConnection | HttpReceiverConnection:
    if not model.url:
        return ReceiverConnection(model, thread, clock)
    from drivers.hl7.over_http.destination import HttpReceiverConnection

    return HttpReceiverConnection(model, thread, clock)


class Hl7Destination:
    """Destination for an HL7 receiver, with one message in flight per connection.

    Implements `DocumentDestination`.
    """

    def __init__(self, model: DestinationModel, clock: Clock | None = None) -> None:
        assert isinstance(model, Hl7DestinationModel)
        self._thread: Final = DetachedWorker("documents-hl7")  # reads large messages
        self._model: Final = model
        self._clock: Final = clock or current_environment().clock
        self._connections: Final = [
            _create_connection(model, self._thread, self._clock) for _ in range(model.connections)
        ]
        self._seen: Final = SeenAcks()
        self._earlier: EarlierIds | None = None
        self._earlier_until_ns: Final = self._clock.monotonic_ns() + model.timeout_ns
        self._on_lost: Callable[[], None] = lambda: None

    def follow_rejections(self, name: str, positions: ResumePositions, on_lost: Callable[[], None]) -> None:
        """As `AcknowledgedAtSource.follow_rejections`."""
        self._earlier, self._on_lost = EarlierIds(positions, name), on_lost

    @property
    def unmatched_acks(self) -> int:
        """The number of acknowledgements that matched no message in flight, such as late ones."""
        return sum(connection.unmatched_acks for connection in self._connections)

    @property
    def counters(self) -> Mapping[str, int]:
        """The count of unmatched rejections. See `CountingTransport.counters`."""
        count = self._unmatched_refusals()
        return {"refusals that came too late or name no open message": count} if count else {}

    def _unmatched_refusals(self) -> int:
        return sum(connection.unmatched_refusals for connection in self._connections)

    def match_acknowledgement(self, data: bytes, *, sender: str) -> AcknowledgementMatch | None:
        """Find the sent message for an acknowledgement received at a source.

        See `AcknowledgedAtSource.match_acknowledgement`.
        """
        ack = read_application_ack(data)
        if ack is None:
            return None
        header = read_header(data)
        matches = [
            match for connection in self._connections if (match := connection.match(header, ack, sender))
        ]
        if sum(match.is_open for match in matches) > 1:  # the same control ID is open on several connections
            return None
        match = max(matches, key=lambda match: match.is_open, default=None)
        if match is None and self._earlier is not None and ack.control_id in self._earlier:
            is_same_host = sender == self._model.receiver.host
            return AcknowledgementMatch(is_same_host, False, partial(self._apply_earlier, self._earlier, ack))
        return match and match._replace(apply=partial(self._apply, match, header, ack, data))

    def _apply(self, match: AcknowledgementMatch, header: MessageHeader, ack: Ack, data: bytes) -> None:
        is_repeat, ignored = self._seen.is_repeat(header, data), self._unmatched_refusals()
        if is_repeat and ack.is_positive:  # it would count for the next message with this control ID
            return
        self._seen.add(header, data)
        match.apply()
        if self._unmatched_refusals() > ignored and not is_repeat and self._model.ack_mode == "auto":
            self._report_lost(ack)

    def _apply_earlier(self, earlier: EarlierIds, ack: Ack) -> None:
        earlier.discard(ack.control_id)
        if not ack.is_positive:
            self._report_lost(ack)

    def _report_lost(self, ack: Ack) -> None:
        facts = {"control_id": ack.control_id, "reason": rejection_reason_of(ack)}
        _log.warning("a message that counts as delivered was rejected: correct or resend it", extra=facts)
        self._on_lost()

    async def send(self, document: OutgoingDocument) -> str | None:
        """Send a document on a free connection.

        A retry uses the connection on which its acknowledgement may still arrive.
        """
        free = [connection for connection in self._connections if not connection.is_busy]
        previous = next((connection for connection in free if connection.document == document.id), None)
        return await (previous or min(free, key=lambda connection: connection.document)).send(document)

    def close(self) -> None:
        """Stop the worker thread and close all connections."""
        self._thread.close()
        if self._earlier is not None:
            open_ids = [item for connection in self._connections for item in connection.open_ids]
            self._earlier.save(open_ids, keeps_earlier=self._clock.monotonic_ns() < self._earlier_until_ns)
        for connection in self._connections:
            connection.close()


class ListeningHl7Destination(Hl7Destination):
    """Destination for an HL7 receiver that connects to the gateway. Implements `ListeningDestination`."""

    def __init__(self, model: DestinationModel, clock: Clock | None = None) -> None:
        super().__init__(model, clock)
        (connection,) = self._connections
        assert isinstance(connection, ReceiverConnection)
        assert connection.port is not None
        self._port: Final = connection.port

    async def serve(self, on_connected: Callable[[], None]) -> None:
        """Listen until cancelled. See `ListeningDestination.serve`."""
        await self._port.serve(on_connected)

    def port_status(self) -> PortStatus:
        """Return the state of the port."""
        return self._port.status()


def create_destination(model: DestinationModel, clock: Clock | None = None) -> Hl7Destination:
    """Create a destination that connects or listens, as configured."""
    assert isinstance(model, Hl7DestinationModel)
    return Hl7Destination(model, clock) if model.listen is None else ListeningHl7Destination(model, clock)
