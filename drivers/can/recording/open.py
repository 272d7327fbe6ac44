"""Open a recording to read or to write it. Its format is known by its contents, whatever its name."""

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
from gateway.core.errors import GatewayError

FORMATS: Final = ("log", "asc", "blf", "trc")

_ReadText = Callable[[Iterable[str], ReaderNotes, datetime.tzinfo], FrameReader]
_TEXTS: Final[tuple[tuple[str, Callable[[str], object], _ReadText], ...]] = (
    ("trc", trc.LOOKS_LIKE.match, trc.read),
    ("asc", asc.LOOKS_LIKE.match, asc.read),
    ("log", candump.LOOKS_LIKE.match, candump.read),
)
_HEAD_BYTES: Final = 4096
_LINE_CHARACTERS_MAX: Final = 4096  # of a frame of 64 bytes with all its extras: 400
_GZIP: Final = b"\x1f\x8b"
_LINES_LOOKED_AT: Final = 50


def zone_named(name: str | None) -> datetime.tzinfo:
    """`Europe/Berlin`, `UTC`, `+02:00`; None is this computer's. Raises ValueError with what is expected."""
    if name is None:
        return _LocalZone()
    if name.upper() in {"UTC", "Z"}:
        return datetime.UTC
    try:
        if name[:1] in {"+", "-"}:
            found = datetime.datetime.fromisoformat(f"2000-01-01T00:00:00{name}").tzinfo
            assert found is not None
            return found
        return zoneinfo.ZoneInfo(name)
    except (ValueError, OSError, zoneinfo.ZoneInfoNotFoundError):
        raise ValueError(
            f"found {name!r}, expected a time zone such as UTC, Europe/Berlin or +02:00"
        ) from None


class _LocalZone(datetime.tzinfo):
    """The zone of this computer, with its rules for each date."""

    def utcoffset(self, moment: datetime.datetime | None) -> datetime.timedelta | None:
        return None if moment is None else moment.replace(tzinfo=None).astimezone().utcoffset()

    def dst(self, moment: datetime.datetime | None) -> datetime.timedelta | None:  # noqa: ARG002 - as in `tzinfo`
        return None

    def tzname(self, moment: datetime.datetime | None) -> str | None:
        return None if moment is None else moment.replace(tzinfo=None).astimezone().tzname()

    def fromutc(self, moment: datetime.datetime) -> datetime.datetime:
        return moment.replace(tzinfo=datetime.UTC).astimezone().replace(tzinfo=self)


class Recording:
    """A recording that is read once, from its beginning to its end, in bounded memory."""

    def __init__(self, path: Path, zone: datetime.tzinfo) -> None:
        """Raises `GatewayError` if the file cannot be read, or is no recording."""
        self.notes: Final = ReaderNotes(str(path))
        file, head = _open(path)
        self._file: io.IOBase | BinaryIO = file
        if head.startswith(blf.SIGNATURE):
            self.format: str = "blf"
            self._frames: FrameReader = blf.read(file, self.notes, zone)
            return
        encoding, head_text = _decoded(head)
        errors = "replace" if encoding == "utf-16" else "surrogateescape"
        self._file = text = io.TextIOWrapper(file, encoding=encoding, errors=errors, newline=None)
        lines = [line for line in head_text.splitlines() if line.strip()][:_LINES_LOOKED_AT]
        for name, looks_like, read in _TEXTS:
            if any(map(looks_like, lines)):
                self.format = name
                self._frames = read(_lines(text), self.notes, zone)
                return
        self._file.close()
        found = "an empty file" if not lines else repr(lines[0].strip()[:60])
        raise GatewayError(f"{path}: found {found}, expected a recording: asc, blf, trc, or log of candump")

    def __iter__(self) -> FrameReader:
        """Raises `GatewayError` if the disk or the compression fails."""
        try:
            yield from self._frames
        except (OSError, EOFError) as error:
            raise GatewayError(f"{self.notes.file}: {error}") from error
        finally:
            self._file.close()


def _open(path: Path) -> tuple[BinaryIO, bytes]:
    """The file and its beginning, which is still to be read."""
    try:
        with path.open("rb") as raw:
            is_packed = raw.read(2) == _GZIP
        # `Recording` closes it.
        file = cast("BinaryIO", gzip.open(path)) if is_packed else path.open("rb")  # noqa: SIM115
        head = file.read(_HEAD_BYTES)
        file.seek(0)
    except (OSError, EOFError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise GatewayError(f"{path}: {reason}") from error
    return file, head


def _decoded(head: bytes) -> tuple[str, str]:
    """Encoding and beginning. Frames are ASCII; bytes that are no UTF-8 stand in dates and names."""
    if head.startswith((b"\xff\xfe", b"\xfe\xff")):
        return "utf-16", head[: len(head) & ~1].decode("utf-16", errors="replace")
    return "utf-8-sig", head.decode("utf-8-sig", errors="replace")


def _lines(text: io.TextIOWrapper) -> Iterator[str]:
    """Lines of any file, also of one without ends of lines."""
    return iter(lambda: text.readline(_LINE_CHARACTERS_MAX), "")


def open_writer(path: Path, zone: datetime.tzinfo) -> Writer:
    """A new recording in the format of the file's ending. Raises `GatewayError`, also if the file exists."""
    ending = path.suffix[1:].lower()
    if ending not in FORMATS:
        raise GatewayError(f"{path}: found {path.suffix or 'no ending'}, expected .{', .'.join(FORMATS)}")
    try:
        file = os.fdopen(os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o644), "w+b")
    except FileExistsError:
        raise GatewayError(f"{path}: is there already, expected a new file") from None
    except OSError as error:
        raise GatewayError(f"{path}: {error.strerror}") from error
    if ending == "blf":
        return blf.BlfWriter(file, zone)
    text = io.TextIOWrapper(file, encoding="ascii", errors="replace", newline="")
    if ending == "asc":
        return asc.AscWriter(text, zone)
    return trc.TrcWriter(text, zone) if ending == "trc" else candump.CandumpWriter(text)
