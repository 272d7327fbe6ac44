"""Puts long messages together: broadcasts, messages to us, and those that others send each other.

Packets must come in order. A broadcast with a missing one is dropped whole: the next one brings the value. Of
messages to us the missing packets are asked for.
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
    packets_of,
)
from drivers.can.wire.j1939.identifier import (
    ADDRESS_MAX,
    EXTENDED_CONTROL,
    GLOBAL,
    TRANSPORT_CONTROL,
    join,
)
from gateway.core.transfer_time import transfer_ns

CONNECTIONS_MAX: Final = 64
"""Messages between two nodes at once. Broadcasts are one for each sender."""
LONG_CONNECTIONS_MAX: Final = 4  # of them, those by ETP
# Limit (CAN): One J1939 message that is received by ETP.
# Beyond: The transfer is refused.
LONG_MESSAGE_BYTES_MAX: Final = 64 * 1024
"""Longest message that is taken by ETP."""
WINDOW: Final = 16
"""Packets that we let a sender send at once."""
_REPEATS_MAX: Final = 2
_BYTES_MIN: Final = 9


class Message(msgspec.Struct, frozen=True):
    """One message, however many frames it took."""

    pgn: int
    source: int
    destination: int
    data: bytes
    received_ns: int  # wall clock of its last frame


class ReceiverCounts(msgspec.Struct):
    """What happened to long messages since the start."""

    received: int = 0
    incomplete: int = 0  # a packet was missing, or the sender stopped or gave up
    refused: int = 0  # too many at once, or too long


class _Reception(msgspec.Struct, kw_only=True):
    pgn: int
    size: int
    most: int  # packets that the sender lets us ask for at once
    is_to_us: bool
    deadline_ns: int
    began_ns: int
    data: bytearray
    next: int = 1  # number of the next packet
    offset: int = 0  # packets before those with the numbers that come now
    end: int = 0  # last packet of those that we asked for
    repeats: int = 0


class Receiver:
    """All messages that are being received. Appends what it answers to `outbox`."""

    def __init__(self, outbox: list[Frame]) -> None:
        self.address: int | None = None  # ours
        self.counts = ReceiverCounts()
        self.wake_ns: int | None = None  # nothing is due before it
        self._outbox = outbox
        self._receptions: dict[tuple[int, int, bool], _Reception] = {}  # source, destination, is ETP

    def __len__(self) -> int:
        return len(self._receptions)

    @property
    def most(self) -> int:
        """How many there can be at once."""
        return ADDRESS_MAX + 1 + CONNECTIONS_MAX

    def size_bytes(self) -> int:
        """How much is kept of unfinished messages."""
        return sum(len(reception.data) for reception in self._receptions.values())

    def announced(
        self, control: Control, source: int, destination: int, now_ns: int, *, is_extended: bool = False
    ) -> None:
        """A broadcast, or a request to send."""
        if source > ADDRESS_MAX or source == self.address:
            return
        if (control.kind is Kind.BROADCAST) is not (destination == GLOBAL):
            return
        key = (source, destination, is_extended)
        is_to_us = destination == self.address
        before = self._receptions.get(key)
        if before is not None:
            if before.pgn == control.pgn and before.next == 1 and now_ns - before.began_ns < TR_NS:
                return  # heard twice
            self._end(key, is_complete=False)
        refusal = self._refusal(control, destination, is_extended=is_extended)
        if refusal is not None:
            self.counts.refused += 1
            if is_to_us:
                self._answer(
                    source, Control(kind=Kind.ABORT, pgn=control.pgn, reason=refusal), is_extended=is_extended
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
            self._ask(reception, source, now_ns, is_extended=is_extended)

    def offset(self, control: Control, source: int, destination: int, now_ns: int) -> None:
        """ETP: the number of packets before those that follow."""
        key = (source, destination, True)
        reception = self._receptions.get(key)
        if reception is None or control.pgn != reception.pgn:
            return
        if reception.is_to_us and control.first != reception.next - 1:
            self._give_up(key, reception, Reason.BAD_OFFSET)
            return
        if now_ns >= reception.began_ns + TRANSFER_NS_MAX + transfer_ns(reception.size):
            self._give_up(key, reception, Reason.TIMEOUT)
            return
        reception.offset = control.first
        reception.deadline_ns = now_ns + T1_NS

    def packet(
        self, source: int, destination: int, data: bytes, now_ns: int, received_ns: int, *, is_extended: bool
    ) -> Message | None:
        """One packet. Returns the message that it completes."""
        key = (source, destination, is_extended)
        reception = self._receptions.get(key)
        if reception is None or not data:
            return None
        number = reception.offset + data[0]
        missing = min(PACKET_BYTES, reception.size - len(reception.data))
        if number < reception.next:
            return None  # heard twice
        if number > reception.next or len(data) <= missing:
            self._missed(key, reception, number, now_ns)
            return None
        reception.data += data[1 : 1 + missing]
        reception.next += 1
        reception.deadline_ns = now_ns + T1_NS
        if len(reception.data) == reception.size:
            self._end(key, is_complete=True)
            if reception.is_to_us:
                done = Control(kind=Kind.END_OF_MESSAGE, pgn=reception.pgn, size=reception.size)
                self._answer(source, done, is_extended=is_extended)
            return Message(reception.pgn, source, destination, bytes(reception.data), received_ns)
        if reception.is_to_us and reception.next > reception.end:
            self._ask(reception, source, now_ns, is_extended=is_extended)
        return None

    def aborted(self, pgn: int, source: int, destination: int, *, is_extended: bool) -> None:
        """One of both ends has given up."""
        for key in ((source, destination, is_extended), (destination, source, is_extended)):
            reception = self._receptions.get(key)
            if reception is not None and reception.pgn == pgn:
                self._end(key, is_complete=False)

    def on_deadline(self, now_ns: int) -> None:
        """Drop messages whose next packet has not come."""
        for key, reception in [*self._receptions.items()]:
            if now_ns >= reception.deadline_ns:
                self._give_up(key, reception, Reason.TIMEOUT)
        self.wake_ns = min((one.deadline_ns for one in self._receptions.values()), default=None)

    def clear(self) -> None:
        """Forget everything: the bus was lost, or our address."""
        self.counts.incomplete += len(self._receptions)
        self._receptions.clear()
        self.wake_ns = None

    def _refusal(self, control: Control, destination: int, *, is_extended: bool) -> Reason | None:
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

    def _missed(self, key: tuple[int, int, bool], reception: _Reception, number: int, now_ns: int) -> None:
        source, destination, is_extended = key
        if destination == GLOBAL:
            self._end(key, is_complete=False)
        elif reception.is_to_us and number >= reception.end:  # asked before, it would disturb the sender
            reception.repeats += 1
            if reception.repeats > _REPEATS_MAX:
                self._give_up(key, reception, Reason.RETRANSMISSIONS)
            else:
                self._ask(reception, source, now_ns, is_extended=is_extended)

    def _ask(self, reception: _Reception, source: int, now_ns: int, *, is_extended: bool) -> None:
        left = packets_of(reception.size) - reception.next + 1
        packets = min(left, reception.most, WINDOW)
        reception.end = reception.next + packets - 1
        reception.deadline_ns = now_ns + T2_NS
        clear = Control(kind=Kind.CLEAR_TO_SEND, pgn=reception.pgn, packets=packets, first=reception.next)
        self._answer(source, clear, is_extended=is_extended)

    def _give_up(self, key: tuple[int, int, bool], reception: _Reception, reason: Reason) -> None:
        self._end(key, is_complete=False)
        if reception.is_to_us:
            self._answer(
                key[0], Control(kind=Kind.ABORT, pgn=reception.pgn, reason=reason), is_extended=key[2]
            )

    def _end(self, key: tuple[int, int, bool], *, is_complete: bool) -> None:
        del self._receptions[key]
        if is_complete:
            self.counts.received += 1
        else:
            self.counts.incomplete += 1

    def _answer(self, destination: int, control: Control, *, is_extended: bool) -> None:
        if self.address is None:
            return
        pgn = EXTENDED_CONTROL if is_extended else TRANSPORT_CONTROL
        identifier = join(pgn, source=self.address, destination=destination, priority=7)
        self._outbox.append((identifier, encode(control, is_extended=is_extended), 0))

    def _wake(self, deadline_ns: int) -> None:
        if self.wake_ns is None or deadline_ns < self.wake_ns:
            self.wake_ns = deadline_ns
