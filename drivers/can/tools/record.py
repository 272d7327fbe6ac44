"""The commands `gateway can record` and `gateway can convert`."""

from __future__ import annotations

import asyncio
import datetime
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from drivers.can.models import CanLink
from drivers.can.recording.open import Recording, open_writer
from drivers.can.recording.recorded import ReaderNotes, Recorded, Writer
from drivers.can.tools.bus import listening, lost_frames
from drivers.can.wire.frame import Frame
from gateway.aio.host.process import run_until_stopped
from gateway.core.errors import GatewayError
from gateway.core.formatting import duration
from gateway.disk.durable import sync_file
from gateway.terminal.text import echo

FLUSH_S: Final = 1.0  # at most this much is lost on power failure


async def record(link: CanLink, path: Path, *, zone: datetime.tzinfo, for_s: float | None) -> int:
    """Record all received frames to a new file and return the exit code. Raises `GatewayError`."""
    local = "" if path.suffix.lower() == ".log" else zone_text(zone, datetime.datetime.now(zone))
    recorder = _Recorder(open_writer(path, zone), path, link.channel, local)
    try:
        await run_until_stopped(recorder.run(link, for_s), for_s=for_s)
    finally:
        recorder.finish()
    return 0


class _Recorder:
    def __init__(self, writer: Writer, path: Path, channel: str, zone: str) -> None:
        self.count: int = 0
        self.lost: int = 0
        self._writer: Final = writer
        self._path: Final = path
        self._channel: Final = channel.rpartition("/")[2]
        self._times: Final = f", times in {zone}" if zone else ""
        self._failure: OSError | None = None
        self._started_s: float | None = None  # None until the bus is open

    async def run(self, link: CanLink, for_s: float | None) -> None:
        """Record until cancelled. Raises `LinkError`, or `GatewayError` if writing fails."""
        async with listening(link, self._on_frames) as bus:
            self._started_s = time.monotonic()
            end = "" if for_s is None else f" or {for_s:g} s"
            echo(f"recording {link.peer()} to {self._path}{self._times}, until Ctrl-C{end}")
            while self._failure is None:
                await asyncio.sleep(FLUSH_S)
                await self._flush()
                self.lost = lost_frames(bus.report())
        raise GatewayError(f"{self._path}: {self._failure.strerror or self._failure}")

    def _on_frames(self, frames: Sequence[Frame]) -> None:
        if self._failure is not None:
            return
        write, channel = self._writer.write, self._channel
        try:
            for frame in frames:
                write(Recorded(frame, channel))
        except OSError as error:
            self._failure = error
        self.count += len(frames)

    async def _flush(self) -> None:
        """Flush and sync the file to disk. Frames continue to be received in the meantime."""
        try:
            self._writer.flush()
            await asyncio.to_thread(_sync, self._path)
        except OSError as error:
            self._failure = error

    def finish(self) -> None:
        """Close the file and print a summary. Raises `GatewayError` if the final write fails."""
        try:
            self._writer.close()
        except OSError as error:
            if self._failure is None:
                raise GatewayError(f"{self._path}: {error.strerror or error}") from error
        if self._started_s is None:
            self._path.unlink()
            return
        elapsed = duration(time.monotonic() - self._started_s)
        lost = f"; {self.lost} frames were lost before they could be read" if self.lost else ""
        echo(f"{self._path}: {self.count} frames in {elapsed}{lost}")


def _sync(path: Path) -> None:
    with path.open("rb") as file:
        sync_file(file)


def convert(source: Path, target: Path, *, zone: datetime.tzinfo, to_zone: datetime.tzinfo) -> int:
    """Convert a recording to another format and return the exit code. Raises `GatewayError`."""
    recording = Recording(source, zone)
    writer = open_writer(target, to_zone)
    count = 0
    try:
        for recorded in recording:
            writer.write(recorded)
            count += 1
        writer.close()
    except OSError as error:
        raise GatewayError(f"{target}: {error.strerror or error}") from error
    notes, now = recording.notes, datetime.datetime.now(zone)
    echo(f"{target}: {count} frames")
    if notes.uses_zone:
        echo(f"{source} has local times without a time zone: assuming {zone_text(zone, now)}, see --zone")
    if not notes.has_date:
        echo(f"{source} has no start time: its timestamps begin at 0")
    print_unreadable(notes)
    return 0


def print_unreadable(notes: ReaderNotes) -> None:
    """Print the unreadable entries of a file to standard error."""
    for line in notes.examples:
        echo(line, err=True)
    if notes.unreadable > len(notes.examples):
        echo(f"{notes.file}: {notes.unreadable} lines in total could not be read", err=True)


def zone_text(zone: datetime.tzinfo, moment: datetime.datetime) -> str:
    """Return the display name of a time zone, such as `Europe/Berlin`, `UTC` or the local abbreviation."""
    return getattr(zone, "key", None) or zone.tzname(moment) or "the local time zone"
