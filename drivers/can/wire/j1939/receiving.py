"""Reassembles multi-packet messages: broadcasts, messages to the gateway, and messages between other nodes.

Packets must arrive in order. A broadcast with a missing packet is dropped, since the next one carries the
value again. For messages to the gateway, missing packets are requested again.
"""

from __future__ import annotations

from typing import Final

import msgspec

from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.control import (
    MESSAGE_BYTES_MAX,
    PACKET_BYTES,
    T1_NS,
    T2_NS,
    TR_NS,
    TRANSFER_NS_MAX,
    Control,
    Kind,
    Reason,
    encode,
    packet_count,
)
from drivers.can.wire.j1939.identifier import (
    ADDRESS_MAX,
    EXTENDED_CONTROL,
    GLOBAL,
    TRANSPORT_CONTROL,
    join,
)
from gateway.core.timing.transfer_time import transfer_ns

CONNECTIONS_MAX: Final = 64
"""The maximum number of concurrent node-to-node transfers.

In addition, each sender can have one broadcast.
"""
LONG_CONNECTIONS_MAX: Final = 4  # maximum number of these that use ETP
# Limit (CAN): Size of one J1939 message received by ETP.
# Beyond: The transfer is rejected.
LONG_MESSAGE_BYTES_MAX: Final = 64 * 1024
"""The maximum size of a message received by ETP."""
WINDOW: Final = 16
"""The maximum number of packets granted in one clear-to-send."""
_RETRIES_MAX: Final = 2
_BYTES_MIN: Final = 9


class Message(msgspec.Struct, frozen=True):
    """A reassembled J1939 message."""

    pgn: int
    source: int
    destination: int
    data: bytes
    received_ns: int  # wall-clock time of its last frame


class ReceiverCounts(msgspec.Struct):
    """Counts of multi-packet messages by outcome, since startup."""

    received: int = 0
    incomplete: int = 0  # a packet was missing, or the sender timed out or aborted
    refused: int = 0  # too many concurrent transfers, or too long


class _Reception(msgspec.Struct, kw_only=True):
    pgn: int
    size: int
    most: int  # the sender's maximum packets per clear-to-send
    is_to_us: bool
    deadline_ns: int
    began_ns: int
    data: bytearray
    next: int = 1  # number of the next packet
    offset: int = 0  # ETP offset added to the sequence numbers
    end: int = 0  # last packet number in the current window
    repeats: int = 0


class Receiver:
    """The receiving side of TP and ETP. Response frames are appended to `outbox`."""

    def __init__(self, outbox: list[Frame]) -> None:
        self.address: int | None = None  # the gateway's address
        self.counts = ReceiverCounts()
        self.wake_ns: int | None = None  # earliest possible deadline
        self._outbox = outbox
        self._receptions: dict[tuple[int, int, bool], _Reception] = {}  # by (source, destination, is ETP)

    def __len__(self) -> int:
        return len(self._receptions)

    @property
    def capacity(self) -> int:
        """The maximum number of concurrent receptions."""
        return ADDRESS_MAX + 1 + CONNECTIONS_MAX

    def size_bytes(self) -> int:
        """Return the number of bytes buffered for incomplete messages."""
        return sum(len(reception.data) for reception in self._receptions.values())

    def on_announcement(
        self, control: Control, source: int, destination: int, now_ns: int, *, is_extended: bool = False
    ) -> None:
        """Handle a broadcast announcement (BAM) or a request-to-send."""
        if source > ADDRESS_MAX or source == self.address:
            return
        if (control.kind is Kind.BROADCAST) is not (destination == GLOBAL):
            return
        key = (source, destination, is_extended)
        is_to_us = destination == self.address
        existing = self._receptions.get(key)
        if existing is not None:
            if existing.pgn == control.pgn and existing.next == 1 and now_ns - existing.began_ns < TR_NS:
                return  # duplicate frame
            self._end(key, is_complete=False)
        rejection = self._rejection_reason(control, destination, is_extended=is_extended)
        if rejection is not None:
            self.counts.refused += 1
            if is_to_us:
                self._send_control(
                    source,
                    Control(kind=Kind.ABORT, pgn=control.pgn, reason=rejection),
                    is_extended=is_extended,
                )
            return
        reception = _Reception(
            pgn=control.pgn,
            size=control.size,
            most=control.packets,
            is_to_us=is_to_us,
            deadline_ns=now_ns + (T1_NS if destination == GLOBAL else T2_NS),
            began_ns=now_ns,
            data=bytearray(),
        )
        self._receptions[key] = reception
        self._wake(reception.deadline_ns)
        if is_to_us:
            self._send_clear_to_send(reception, source, now_ns, is_extended=is_extended)

    def offset(self, control: Control, source: int, destination: int, now_ns: int) -> None:
        """Handle an ETP data packet offset, which gives the number of packets before the following ones."""
        key = (source, destination, True)
        reception = self._receptions.get(key)
        if reception is None or control.pgn != reception.pgn:
            return
        if reception.is_to_us and control.first != reception.next - 1:
            self._abort(key, reception, Reason.BAD_OFFSET)
            return
        if now_ns >= reception.began_ns + TRANSFER_NS_MAX + transfer_ns(reception.size):
            self._abort(key, reception, Reason.TIMEOUT)
            return
        reception.offset = control.first
        reception.deadline_ns = now_ns + T1_NS

    def packet(
        self, source: int, destination: int, data: bytes, now_ns: int, received_ns: int, *, is_extended: bool
    ) -> Message | None:
        """Handle a data packet, and return the message if it is now complete."""
        key = (source, destination, is_extended)
        reception = self._receptions.get(key)
        if reception is None or not data:
            return None
        number = reception.offset + data[0]
        missing = min(PACKET_BYTES, reception.size - len(reception.data))
        if number < reception.next:
            return None  # duplicate frame
        if number > reception.next or len(data) <= missing:
            self._on_missing_packet(key, reception, number, now_ns)
            return None
        reception.data += data[1 : 1 + missing]
        reception.next += 1
        reception.deadline_ns = now_ns + T1_NS
        if len(reception.data) == reception.size:
            self._end(key, is_complete=True)
            if reception.is_to_us:
                done = Control(kind=Kind.END_OF_MESSAGE, pgn=reception.pgn, size=reception.size)
                self._send_control(source, done, is_extended=is_extended)
            return Message(reception.pgn, source, destination, bytes(reception.data), received_ns)
        if reception.is_to_us and reception.next > reception.end:
            self._send_clear_to_send(reception, source, now_ns, is_extended=is_extended)
        return None

    def on_abort(self, pgn: int, source: int, destination: int, *, is_extended: bool) -> None:
        """Drop a transfer that either end has aborted."""
        for key in ((source, destination, is_extended), (destination, source, is_extended)):
            reception = self._receptions.get(key)
            if reception is not None and reception.pgn == pgn:
                self._end(key, is_complete=False)

    def on_deadline(self, now_ns: int) -> None:
        """Drop the transfers whose next packet has timed out."""
        for key, reception in [*self._receptions.items()]:
            if now_ns >= reception.deadline_ns:
                self._abort(key, reception, Reason.TIMEOUT)
        self.wake_ns = min((pending.deadline_ns for pending in self._receptions.values()), default=None)

    def clear(self) -> None:
        """Drop all transfers, because the bus or the gateway's address was lost."""
        self.counts.incomplete += len(self._receptions)
        self._receptions.clear()
        self.wake_ns = None

    def _rejection_reason(self, control: Control, destination: int, *, is_extended: bool) -> Reason | None:
        if control.size < _BYTES_MIN:
            return Reason.OTHER
        if control.size > (LONG_MESSAGE_BYTES_MAX if is_extended else MESSAGE_BYTES_MAX):
            return Reason.RESOURCES
        if destination == GLOBAL:
            return None
        connections = [key for key in self._receptions if key[1] != GLOBAL]
        long = sum(key[2] for key in connections)
        if len(connections) >= CONNECTIONS_MAX or (is_extended and long >= LONG_CONNECTIONS_MAX):
            return Reason.BUSY
        return None

    def _on_missing_packet(
        self, key: tuple[int, int, bool], reception: _Reception, number: int, now_ns: int
    ) -> None:
        source, destination, is_extended = key
        if destination == GLOBAL:
            self._end(key, is_complete=False)
        elif reception.is_to_us and number >= reception.end:  # an earlier request would disturb the sender
            reception.repeats += 1
            if reception.repeats > _RETRIES_MAX:
                self._abort(key, reception, Reason.RETRANSMISSIONS)
            else:
                self._send_clear_to_send(reception, source, now_ns, is_extended=is_extended)

    def _send_clear_to_send(
        self, reception: _Reception, source: int, now_ns: int, *, is_extended: bool
    ) -> None:
        left = packet_count(reception.size) - reception.next + 1
        packets = min(left, reception.most, WINDOW)
        reception.end = reception.next + packets - 1
        reception.deadline_ns = now_ns + T2_NS
        clear = Control(kind=Kind.CLEAR_TO_SEND, pgn=reception.pgn, packets=packets, first=reception.next)
        self._send_control(source, clear, is_extended=is_extended)

    def _abort(self, key: tuple[int, int, bool], reception: _Reception, reason: Reason) -> None:
        self._end(key, is_complete=False)
        if reception.is_to_us:
            self._send_control(
                key[0], Control(kind=Kind.ABORT, pgn=reception.pgn, reason=reason), is_extended=key[2]
            )

    def _end(self, key: tuple[int, int, bool], *, is_complete: bool) -> None:
        del self._receptions[key]
        if is_complete:
            self.counts.received += 1
        else:
            self.counts.incomplete += 1

    def _send_control(self, destination: int, control: Control, *, is_extended: bool) -> None:
        if self.address is None:
            return
        pgn = EXTENDED_CONTROL if is_extended else TRANSPORT_CONTROL
        identifier = join(pgn, source=self.address, destination=destination, priority=7)
        self._outbox.append((identifier, encode(control, is_extended=is_extended), 0))

    def _wake(self, deadline_ns: int) -> None:
        if self.wake_ns is None or deadline_ns < self.wake_ns:
            self.wake_ns = deadline_ns
