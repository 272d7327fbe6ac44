"""Opens recordings for reading or writing.

When reading, the format is detected from the content, not the name.
"""

from __future__ import annotations

import datetime
import gzip
import io
import os
import zoneinfo
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import BinaryIO, Final, cast

from drivers.can.recording import asc, blf, candump, trc
from drivers.can.recording.recorded import FrameReader, ReaderNotes, Writer
from gateway.core.encoding.text_files import marked_encoding
from gateway.core.errors import GatewayError

FORMATS: Final = ("log", "asc", "blf", "trc")

_ReadText = Callable[[Iterable[str], ReaderNotes, datetime.tzinfo], FrameReader]
_TEXTS: Final[tuple[tuple[str, Callable[[str], object], _ReadText], ...]] = (
    ("trc", trc.LOOKS_LIKE.match, trc.read),
    ("asc", asc.LOOKS_LIKE.match, asc.read),
    ("log", candump.LOOKS_LIKE.match, candump.read),
)
_HEAD_BYTES: Final = 4096
_LINE_CHARACTERS_MAX: Final = 4096  # a 64-byte frame with all optional fields needs 400
_GZIP: Final = b"\x1f\x8b"
_DETECTION_LINES: Final = 50


def zone_named(name: str | None) -> datetime.tzinfo:
    """Return the time zone for a name such as `Europe/Berlin`, `UTC` or `+02:00`, or the local zone for None.

    Raises ValueError with a user-facing message if the name is invalid.
    """
    if name is None:
        return _LocalZone()
    if name.upper() in {"UTC", "Z"}:
        return datetime.UTC
    try:
        if name[:1] in {"+", "-"}:
            zone = datetime.datetime.fromisoformat(f"2000-01-01T00:00:00{name}").tzinfo
            assert zone is not None
            return zone
        return zoneinfo.ZoneInfo(name)
    except (ValueError, OSError, zoneinfo.ZoneInfoNotFoundError):
        raise ValueError(
            f"found {name!r}, expected a time zone such as UTC, Europe/Berlin or +02:00"
        ) from None


class _LocalZone(datetime.tzinfo):
    """The system's local time zone, with the UTC offset that applies on each date."""

    def utcoffset(self, moment: datetime.datetime | None) -> datetime.timedelta | None:
        return None if moment is None else moment.replace(tzinfo=None).astimezone().utcoffset()

    def dst(self, moment: datetime.datetime | None) -> datetime.timedelta | None:  # noqa: ARG002 - override
        return None

    def tzname(self, moment: datetime.datetime | None) -> str | None:
        return None if moment is None else moment.replace(tzinfo=None).astimezone().tzname()

    def fromutc(self, moment: datetime.datetime) -> datetime.datetime:
        return moment.replace(tzinfo=datetime.UTC).astimezone().replace(tzinfo=self)


class Recording:
    """A recording that can be iterated once, from start to end, in bounded memory."""

    def __init__(self, path: Path, zone: datetime.tzinfo) -> None:
        """Open the file. Raises `GatewayError` if it cannot be read or is not a recording."""
        self.notes: Final = ReaderNotes(str(path))
        file, head = _open(path)
        self._file: io.IOBase | BinaryIO = file
        if head.startswith(blf.SIGNATURE):
            self.format: str = "blf"
            self._frames: FrameReader = blf.read(file, self.notes, zone)
            return
        encoding, head_text = _decode_head(head)
        errors = "surrogateescape" if encoding == "utf-8-sig" else "replace"
        self._file = text = io.TextIOWrapper(file, encoding=encoding, errors=errors, newline=None)
        lines = [line for line in head_text.splitlines() if line.strip()][:_DETECTION_LINES]
        for name, looks_like, read in _TEXTS:
            if any(map(looks_like, lines)):
                self.format = name
                self._frames = read(_lines(text), self.notes, zone)
                return
        self._file.close()
        found = "an empty file" if not lines else repr(lines[0].strip()[:60])
        raise GatewayError(f"{path}: found {found}, expected a recording: asc, blf, trc or candump log")

    def __iter__(self) -> FrameReader:
        """Yield the frames. Raises `GatewayError` if reading or decompressing fails."""
        try:
            yield from self._frames
        except (OSError, EOFError) as error:
            raise GatewayError(f"{self.notes.file}: {error}") from error
        finally:
            self._file.close()


def _open(path: Path) -> tuple[BinaryIO, bytes]:
    """Open the file, decompressing gzip if needed. Return it, rewound, together with its first bytes."""
    try:
        with path.open("rb") as raw:
            is_gzip = raw.read(2) == _GZIP
        # `Recording` closes it.
        file = cast("BinaryIO", gzip.open(path)) if is_gzip else path.open("rb")  # noqa: SIM115
        head = file.read(_HEAD_BYTES)
        file.seek(0)
    except (OSError, EOFError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise GatewayError(f"{path}: {reason}") from error
    return file, head


def _decode_head(head: bytes) -> tuple[str, str]:
    """Return the encoding and the decoded start of the file.

    Frames are ASCII. Bytes that are not valid UTF-8 occur only in dates and names.
    """
    encoding = marked_encoding(head) or "utf-8-sig"
    return encoding, head.decode(encoding, errors="replace")


def _lines(text: io.TextIOWrapper) -> Iterator[str]:
    """Iterate over the lines, limiting their length in case the file has no line breaks."""
    return iter(lambda: text.readline(_LINE_CHARACTERS_MAX), "")


def open_writer(path: Path, zone: datetime.tzinfo) -> Writer:
    """Create a recording in the format given by the file extension.

    Raises `GatewayError` if the extension is unknown, or the file exists or cannot be created.
    """
    extension = path.suffix[1:].lower()
    if extension not in FORMATS:
        raise GatewayError(f"{path}: found {path.suffix or 'no ending'}, expected .{', .'.join(FORMATS)}")
    try:
        file = os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o644), "w+b")
    except FileExistsError:
        raise GatewayError(f"{path}: already exists, expected a new file") from None
    except OSError as error:
        raise GatewayError(f"{path}: {error.strerror}") from error
    if extension == "blf":
        return blf.BlfWriter(file, zone)
    text = io.TextIOWrapper(file, encoding="ascii", errors="replace", newline="")
    if extension == "asc":
        return asc.AscWriter(text, zone)
    return trc.TrcWriter(text, zone) if extension == "trc" else candump.CandumpWriter(text)
