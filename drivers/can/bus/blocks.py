"""Delivers frames in blocks: immediately after a pause, and every few milliseconds on a busy bus.

A full bus carries 4,000 frames per second. Waking the event loop for each costs more than reading it.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Sequence
from typing import Final

from drivers.can.bus.interface import GATHER_S, FramesCallback
from drivers.can.wire.frame import Frame


class FrameBlocks:
    """Reads the frames of one open bus and delivers them in blocks."""

    def __init__(
        self, read: Callable[[], Sequence[Frame]], wait: Callable[[], None], *, gather_s: float = GATHER_S
    ) -> None:
        """Create the reader.

        `read()` returns the available frames. `wait()` arranges for `poll` to be called when more arrive.
        `gather_s` is 0 if the frames are already batched before they get here.
        """
        self._gather_s: Final = gather_s
        self._read: Final = read
        self._wait: Final = wait
        self._loop: Final = asyncio.get_running_loop()
        self._ended: Final[asyncio.Future[None]] = self._loop.create_future()
        self._on_frames: FramesCallback = _not_running
        self._is_urgent = False
        self._gathering: asyncio.TimerHandle | None = None

    async def run(self, on_frames: FramesCallback) -> None:
        """Deliver frames until cancelled.

        Raises the error passed to `fail`, and any raised by `read` or `on_frames`.
        """
        self._on_frames = on_frames
        try:
            self._wait()
            await self._ended
        finally:
            self._ended.cancel()

    def poll(self) -> None:
        """Read and deliver the available frames, then schedule the next read."""
        self._gathering = None
        if self._ended.done():
            return
        try:
            frames = self._read()
            if frames:
                self._on_frames(frames)
            if frames and self._gather_s and not self._is_urgent:
                self._gathering = self._loop.call_later(self._gather_s, self.poll)
            else:
                self._wait()
        except Exception as error:  # noqa: BLE001 - re-raised by `run`
            self.fail(error)

    def set_urgent(self, *, is_urgent: bool) -> None:
        """Switch between reading each frame as soon as it arrives and batching frames."""
        self._is_urgent = is_urgent
        if is_urgent and self._gathering is not None and not self._ended.done():
            self._gathering.cancel()
            self._gathering = None
            self._wait()

    def fail(self, error: Exception) -> None:
        """End `run` with `error`, because the bus has failed."""
        if not self._ended.done():
            self._ended.set_exception(error)


def socket_blocks(
    opened: socket.socket, read: Callable[[], Sequence[Frame]], *, gather_s: float
) -> FrameBlocks:
    """Return a `FrameBlocks` for a socket that `read` reads.

    The event loop watches the socket only during pauses. The code that closes it must also remove the reader.
    """
    loop = asyncio.get_running_loop()

    def wake() -> None:
        loop.remove_reader(opened)
        blocks.poll()

    blocks = FrameBlocks(read, lambda: loop.add_reader(opened, wake), gather_s=gather_s)
    return blocks


def _not_running(_frames: Sequence[Frame]) -> None:
    raise AssertionError("`run` must be called first")
