"""One endpoint of the J1939 transport protocols (TP and ETP), combining a receiver and a sender."""

from __future__ import annotations

from typing import Final

from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.control import Kind, parse
from drivers.can.wire.j1939.identifier import (
    EXTENDED_CONTROL,
    EXTENDED_DATA,
    GLOBAL,
    PRIORITY,
    TRANSPORT_CONTROL,
    TRANSPORT_DATA,
    Header,
)
from drivers.can.wire.j1939.receiving import Message, Receiver
from drivers.can.wire.j1939.sending import Outcome, Sender

DATA: Final = frozenset({TRANSPORT_DATA, EXTENDED_DATA})
PGNS: Final = DATA | {TRANSPORT_CONTROL, EXTENDED_CONTROL}
"""The PGNs whose frames must be passed to `Transport.receive`."""


class Transport:
    """Turns transport frames into received messages and send outcomes.

    Without an address, it only listens.
    """

    def __init__(self) -> None:
        self._outbox: list[Frame] = []
        self.receiver = Receiver(self._outbox)
        self.sender = Sender(self._outbox)

    def set_address(self, address: int | None) -> list[Outcome]:
        """Set the gateway's address, or None. If it changes, all transfers in progress fail."""
        if address == self.sender.address:
            return []
        outcomes = self.sender.clear("the gateway's address on the bus has changed")
        self.receiver.clear()
        self.receiver.address = self.sender.address = address
        return outcomes

    def receive(self, header: Header, data: bytes, now_ns: int, received_ns: int) -> list[Message | Outcome]:
        """Handle a transport frame from another node. Return any completed messages and send outcomes."""
        pgn, source, destination = header.pgn, header.source, header.destination
        if source == self.sender.address:
            return []  # echo of our own frame
        is_extended = pgn in (EXTENDED_CONTROL, EXTENDED_DATA)
        if pgn in DATA:
            message = self.receiver.packet(
                source, destination, data, now_ns, received_ns, is_extended=is_extended
            )
            return [] if message is None else [message]
        control = parse(data, is_extended=is_extended)
        if control is None:
            return []
        if control.kind in (Kind.BROADCAST, Kind.REQUEST_TO_SEND):
            self.receiver.on_announcement(control, source, destination, now_ns, is_extended=is_extended)
        elif control.kind is Kind.PACKET_OFFSET:
            self.receiver.offset(control, source, destination, now_ns)
        else:
            if control.kind is Kind.ABORT:
                self.receiver.on_abort(control.pgn, source, destination, is_extended=is_extended)
            if destination == self.sender.address:
                return [*self.sender.control(control, source, now_ns, is_extended=is_extended)]
        return []

    def send(
        self, pgn: int, data: bytes, *, destination: int = GLOBAL, priority: int = PRIORITY, now_ns: int
    ) -> tuple[int, list[Outcome]]:
        """Start sending a message. See `Sender.send`."""
        return self.sender.send(pgn, data, destination=destination, priority=priority, now_ns=now_ns)

    @property
    def has_frames(self) -> bool:
        """Whether any frames are waiting to be sent."""
        return bool(self._outbox)

    def to_send(self) -> list[Frame]:
        """Return and clear the frames that are waiting to be sent, in order."""
        if not self._outbox:
            return []
        frames = [*self._outbox]
        self._outbox.clear()
        return frames

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        receiver, sender = self.receiver.wake_ns, self.sender.deadline_ns()
        if receiver is None or sender is None:
            return receiver if sender is None else sender
        return min(receiver, sender)

    def on_deadline(self, now_ns: int) -> list[Outcome]:
        """Run the timers of the receiver and sender, and return any send outcomes."""
        if self.receiver.wake_ns is not None and now_ns >= self.receiver.wake_ns:
            self.receiver.on_deadline(now_ns)
        return self.sender.on_deadline(now_ns)

    def lost(self) -> list[Outcome]:
        """Fail all transfers because the bus is down."""
        self._outbox.clear()
        self.receiver.clear()
        return self.sender.clear("the bus is down")
