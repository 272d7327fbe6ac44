"""Types and helpers shared by the readers and writers of recordings."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from typing import Final, NamedTuple, Protocol

from drivers.can.wire.frame import EXTENDED, EXTENDED_MASK, FD_LENGTHS, STANDARD_MASK, Frame
from gateway.core.formatting import truncate

EXAMPLES_MAX: Final = 5
_TEXT_MAX: Final = 60


class Recorded(NamedTuple):
    """A frame of a recording."""

    frame: Frame
    channel: str  # as named in the file: `can0` for candump, `1` for other formats
    is_sent: bool = False  # transmitted by the recording node


class ReaderNotes:
    """What a reader learned about a file besides its frames: unreadable entries and the kind
    of timestamps.
    """

    def __init__(self, file: str) -> None:
        self.file: Final = file
        self.unreadable: int = 0
        self.examples: Final[list[str]] = []
        self.uses_zone: bool = False  # the file has local times without a time zone
        self.has_date: bool = True  # if False, timestamps start at 0

    def skip(self, line: int | str, found: str, expected: str) -> None:
        """Count an unreadable entry, and keep a description of the first few."""
        self.unreadable += 1
        if len(self.examples) < EXAMPLES_MAX:
            text = truncate(found, _TEXT_MAX)
            self.examples.append(f"{self.file}:{line}: found {text!r}, expected {expected}")


class Writer(Protocol):
    """Writes a recording in one format."""

    def write(self, recorded: Recorded) -> None:
        """Add a frame. It is in the file after the next `flush`."""
        ...

    def flush(self) -> None:
        """Write buffered frames, so that the file is readable even if this process crashes."""
        ...

    def close(self) -> None:
        """Finish and close the file."""
        ...


FrameReader = Iterator[Recorded]

LENGTH_CODES: Final = tuple(
    next(code for code, length in enumerate(FD_LENGTHS) if length >= size) for size in range(65)
)
"""The data length code (DLC) for each data length in bytes."""


def make_identifier(number: int, *, is_extended: bool) -> int:
    """Return the identifier, with the `EXTENDED` flag if needed. Raises ValueError if it is out of range."""
    if number > (EXTENDED_MASK if is_extended else STANDARD_MASK):
        raise ValueError(number)
    return number | EXTENDED if is_extended else number


def channel_number(name: str) -> int:
    """Convert a channel name to a 1-based number: `can0` and `1` both give 1.

    Adapter names (`PCAN_USBBUS2`) and addresses give 1, because such a recording has only one bus.
    """
    if name.isdecimal():
        return int(name)
    prefix = name.rstrip("0123456789")
    return int(name[len(prefix) :]) + 1 if prefix.isalpha() and prefix != name else 1


def wall_ns(moment: datetime.datetime) -> int:
    """Convert an aware datetime to ns since 1970 without floating-point rounding."""
    since = moment - datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
    return (since.days * 86400 + since.seconds) * 1_000_000_000 + since.microseconds * 1000
