"""Formats CAN frames for `gateway frames`: the message name and its values, decoded with the database."""

from __future__ import annotations

from collections.abc import Callable
from functools import cached_property
from typing import Final

from drivers.can.database.model import Database, Message
from drivers.can.signals.decoding import Decoder, compile_decoder
from drivers.can.wire.frame import EXTENDED, FD, MESSAGE_MASK, REMOTE, format_identifier
from gateway.core.frames import FrameDirection


class FrameFormatter:
    """The frame formatter of one link. Frames are decoded only when they are displayed."""

    def __init__(self, describe: Callable[[], Database]) -> None:
        """Create the formatter. `describe()` returns the database of known messages."""
        self._describe: Final = describe
        self._decoders: Final[dict[str, Decoder]] = {}  # by message name

    def __call__(self, way: FrameDirection, identifier: int, data: bytes) -> tuple[str, str]:  # noqa: ARG002 - unused
        """Return a frame as hex and as a decoded description. See `gateway.core.frames.FrameFormatter`."""
        kind = " FD" if identifier & FD else " remote" if identifier & REMOTE else ""
        message = self._find_message(identifier & MESSAGE_MASK)
        if message is None or identifier & REMOTE:
            return data.hex(), f"{format_identifier(identifier)}{kind}  {data.hex(' ')}"
        sender = f" from 0x{identifier & 0xFF:02X}" if message.is_j1939 else ""
        return (
            data.hex(),
            f"{format_identifier(identifier)}{kind}  {message.name}{sender}: {self._values(message, data)}",
        )

    @cached_property
    def _database(self) -> Database:
        return self._describe()

    def _find_message(self, identifier: int) -> Message | None:
        message = self._database.by_identifier.get(identifier)
        if message is None and identifier & EXTENDED:
            message = self._database.j1939_message(identifier)
        return message

    def _values(self, message: Message, data: bytes) -> str:
        decode = self._decoders.get(message.name)
        if decode is None:
            decode = compile_decoder(message, [signal.name for signal in message.signals])
            self._decoders[message.name] = decode
        values, _ = decode(data)
        formatted = [
            f"{signal.name} {value:g}{f' {signal.unit}' if signal.unit else ''}"
            for signal, value in zip(message.signals, values, strict=True)
            if isinstance(value, int | float)
        ]
        return ", ".join(formatted) or data.hex(" ")
