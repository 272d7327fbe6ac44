"""`gateway can replay`: sends the frames of a recording to a bus with their original timing."""

from __future__ import annotations

import asyncio
import datetime
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from drivers.can.models import CanLink
from drivers.can.recording.open import Recording
from drivers.can.tools.bus import listening, send
from drivers.can.tools.record import print_unreadable, zone_text
from drivers.can.wire.frame import ERROR, Frame
from gateway.aio.host.process import run_until_stopped
from gateway.core.formatting import duration
from gateway.terminal.text import echo

_BATCH_MAX: Final = 64
"""The number of frames sent at full speed before yielding to the event loop."""
_LATE_NS: Final = 1_000_000_000
_DRAIN_POLL_S: Final = 0.02
_LINGER_S: Final = 0.1  # wait for the last frame: adapters do not confirm transmission


class Replay:
    """The replay of one recording on a bus."""

    def __init__(
        self, path: Path, *, zone: datetime.tzinfo, speed: float | None, channel: str | None
    ) -> None:
        """`speed` is a factor (1 is real time), or None for maximum speed.

        `channel` defaults to that of the first frame.
        """
        self.sent: int = 0
        self.left_out: dict[str, int] = {}  # skipped frames, by channel
        self.late_ns: int = 0
        self._recording: Final = Recording(path, zone)
        self._zone: Final = zone
        self._speed: Final = speed
        self._channel: str | None = channel

    async def run(self, link: CanLink) -> None:
        """Send all frames. Raises `GatewayError` or `LinkError`."""
        async with listening(link, _discard_frames) as bus:
            started_ns, first_ns = time.monotonic_ns(), 0
            for frame in self._frames():
                if not self.sent:
                    first_ns = frame[2]
                    self._print_start(link, first_ns)
                if self._speed is not None:
                    await self._wait(started_ns + int((frame[2] - first_ns) / self._speed))
                elif not self.sent % _BATCH_MAX:
                    await asyncio.sleep(0)
                await send(bus, frame)
                self.sent += 1
            while any(level.depth for level in bus.levels()):  # noqa: ASYNC110 - no event to await
                await asyncio.sleep(_DRAIN_POLL_S)
            await asyncio.sleep(_LINGER_S)

    def print_summary(self, elapsed_s: float) -> None:
        """Print a summary of the replay."""
        echo(f"{self._recording.notes.file}: {self.sent} frames sent in {duration(elapsed_s)}")
        if self.late_ns > _LATE_NS:
            echo(f"the bus is too slow: some frames were {duration(self.late_ns / 1e9)} late")
        for channel, count in self.left_out.items():
            echo(f"{count} frames of channel {channel} were skipped: use --channel {channel} to replay them")
        print_unreadable(self._recording.notes)

    def _frames(self) -> Iterator[Frame]:
        for frame, channel, _ in self._recording:
            if self._channel is None:
                self._channel = channel
            if channel != self._channel:
                self.left_out[channel] = self.left_out.get(channel, 0) + 1
            elif not frame[0] & ERROR:  # error frames cannot be sent
                yield frame

    async def _wait(self, due_ns: int) -> None:
        ahead_ns = due_ns - time.monotonic_ns()
        if ahead_ns > 0:
            await asyncio.sleep(ahead_ns / 1e9)
        elif -ahead_ns > self.late_ns:
            self.late_ns = -ahead_ns

    def _print_start(self, link: CanLink, first_ns: int) -> None:
        notes = self._recording.notes
        since = ""
        if notes.has_date:
            zone = self._zone if notes.uses_zone else datetime.UTC
            moment = datetime.datetime.fromtimestamp(first_ns // 1_000_000_000, zone)
            since = f", recorded from {moment:%Y-%m-%d %H:%M:%S} {zone_text(zone, moment)}"
        echo(f"replaying {notes.file} ({self._recording.format}{since}) to {link.peer()}")


async def replay(link: CanLink, player: Replay, *, for_s: float | None) -> int:
    """Replay until the end, Ctrl-C or `for_s` seconds, and return the exit code.

    Raises `GatewayError` or `LinkError`.
    """
    started_s = time.monotonic()
    try:
        await run_until_stopped(player.run(link), for_s=for_s)
    finally:
        player.print_summary(time.monotonic() - started_s)
    return 0


def _discard_frames(_frames: Sequence[Frame]) -> None:
    """Discard received frames. The bus is read only to detect failures."""
