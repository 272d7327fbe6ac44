"""What readers and writers of recordings share."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import Final, NamedTuple, Protocol

from drivers.can.wire.frame import EXTENDED, EXTENDED_MASK, FD_LENGTHS, STANDARD_MASK, Frame
from gateway.core.figures import shortened

NAMED_MAX: Final = 5
_TEXT_MAX: Final = 60


class Recorded(NamedTuple):
    """A frame of a recording."""

    frame: Frame
    channel: str  # as in the file: `can0` of candump, `1` of others
    is_sent: bool = False  # by the one who recorded


class ReaderNotes:
    """What a reader found in a file besides frames."""

    def __init__(self, file: str) -> None:
        self.file: Final = file
        self.unreadable: int = 0
        self.examples: Final[list[str]] = []
        self.uses_zone: bool = False  # the file has a local time without its zone
        self.has_date: bool = True  # otherwise its times begin at 0

    def skip(self, line: int | str, found: str, expected: str) -> None:
        """Something is no frame and should be one: count it, and name the first ones."""
        self.unreadable += 1
        if len(self.examples) < NAMED_MAX:
            text = shortened(found, _TEXT_MAX)
            self.examples.append(f"{self.file}:{line}: found {text!r}, expected {expected}")


class Writer(Protocol):
    """Writes a recording in one format."""

    def write(self, recorded: Recorded) -> None:
        """Add a frame. It is in the file after the next `flush`."""
        ...

    def flush(self) -> None:
        """What was written so far can be read from now on, whatever happens to this program."""
        ...

    def close(self) -> None:
        """End the file."""
        ...


FrameReader = Iterator[Recorded]

LENGTH_CODES: Final = tuple(
    next(code for code, length in enumerate(FD_LENGTHS) if length >= size) for size in range(65)
)
"""The data length code by the number of bytes."""


def identifier_of(number: int, *, is_extended: bool) -> int:
    """With its flag. Raises ValueError if it has more bits than it can have."""
    if number > (EXTENDED_MASK if is_extended else STANDARD_MASK):
        raise ValueError(number)
    return number | EXTENDED if is_extended else number


def channel_number(name: str) -> int:
    """The channel as formats number it that count from 1: `can0` and `1` are both 1.

    Names of adapters (`PCAN_USBBUS2`) and addresses are 1: a recording of them has one bus.
    """
    if name.isdecimal():
        return int(name)
    word = name.rstrip("0123456789")
    return int(name[len(word) :]) + 1 if word.isalpha() and word != name else 1


def wall_ns(moment: datetime.datetime) -> int:
    """A time with its zone in ns since 1970, without the rounding of floats."""
    since = moment - datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
    return (since.days * 86400 + since.seconds) * 1_000_000_000 + since.microseconds * 1000
