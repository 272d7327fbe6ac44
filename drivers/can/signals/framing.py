"""Messages that can span several frames: NMEA 2000 fast packets and ISO-TP diagnostic responses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.can.database.model import Message
from drivers.can.protocol import Readings, Receive
from drivers.can.signals.reading import TagSignal
from drivers.can.wire.frame import EXTENDED, FD, Frame
from drivers.can.wire.j1939.fast_packet import FRAME_BYTES, FastPacketAssembler, is_fast_packet
from gateway.core import quality as q

_RESPONSES: Final = range(0x7E8, 0x7F0)  # ISO 15765-4; the 29-bit form is 0x18DA plus two addresses
_PHYSICAL_PGN: Final = 0xDA00
_SINGLE, _FIRST, _CONSECUTIVE = 0, 1, 2  # ISO 15765-2 frame types
_SERVICES: Final = range(0x41, 0x80)  # first byte of a response
_HEADER_BYTES: Final = 3  # length, service and PID


def uses_fast_packets(message: Message) -> bool:
    """Return whether a message's signal positions refer to a reassembled fast-packet message.

    Some databases describe the individual frames instead, with the frame index as a multiplexer.
    """
    if not message.identifier & EXTENDED or message.is_partial or message.is_fd:
        return False
    if message.length <= FRAME_BYTES and any(
        signal.is_multiplexer and signal.end == 1 and signal.length < FRAME_BYTES
        for signal in message.signals
    ):
        return False
    return is_fast_packet(message.pgn, message.length)


class FastPackets:
    """Reassembles fast packets and passes each complete message to `receive`."""

    def __init__(self, receive: Receive) -> None:
        self.assembler: Final = FastPacketAssembler()
        self._receive: Final = receive

    def receive(self, frame: Frame) -> None:
        """Add one frame, and pass on the message if it is complete."""
        identifier, data, time_ns = frame
        message_data = data if identifier & FD else self.assembler.receive(data, time_ns)
        if message_data is not None:
            self._receive((identifier, message_data, time_ns))


def is_diagnostic(message: Message) -> bool:
    """Return whether OBD-II and UDS use the identifier of this message for responses."""
    if message.identifier & EXTENDED:
        return message.pgn == _PHYSICAL_PGN
    return message.identifier in _RESPONSES


def is_ambiguous(tag: TagSignal) -> bool:
    """Return whether a tag reads the data of diagnostic responses without selecting a service and PID."""
    return tag.signal.selection is None and tag.signal.end > _HEADER_BYTES


class DiagnosticResponses:
    """Filters the diagnostic responses to another tester, which the gateway receives passively.

    Only single frames are decoded, without their padding, because the frames of a multi-frame response carry
    other data in the same bits. Frames pass unchanged until one shows that the identifier is used for
    diagnostics.
    """

    def __init__(self, tags: Sequence[TagSignal], readings: Readings, receive: Receive) -> None:
        self._ambiguous: Final = [tag.column for tag in tags if is_ambiguous(tag)]
        self._has_pages: Final = any(tag.signal.selection for tag in tags)
        self._readings: Final = readings
        self._receive: Final = receive
        self._is_confirmed = False

    def receive(self, frame: Frame) -> None:
        """Pass a frame on unless it is part of a multi-frame or other non-decodable diagnostic exchange."""
        identifier, data, time_ns = frame
        kind, length = divmod(data[0], 16) if len(data) >= _HEADER_BYTES else (-1, 0)
        if kind == _SINGLE and 0 < length < len(data) and data[1] in _SERVICES:
            self._is_confirmed = True
            self._receive((identifier, data[: 1 + length], time_ns))
            self._readings.mark(self._ambiguous, q.UNCERTAIN | q.CONFIG_FAULT)
        elif kind == _FIRST and len(data) >= FRAME_BYTES and data[2] in _SERVICES:
            self._is_confirmed = True
        elif not self._is_confirmed and not (self._has_pages and kind == _CONSECUTIVE):
            self._receive(frame)
