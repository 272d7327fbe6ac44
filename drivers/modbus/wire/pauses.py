"""Decides what a pause in received RTU data means: the end of a frame, or only the end of a chunk.

Many adapters and converters deliver data when a buffer is full, so a pause inside a frame is normal.
An unfinished frame is therefore kept, unless the data shows that it was noise or truncated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

GLITCH_BYTES: Final = 2  # noise before and after a frame, caused by switching an RS-485 transmitter


class PausedData(NamedTuple):
    """The buffered data at a pause. The callables take a position in it."""

    size: int
    frame_size: Callable[[int], int]  # returns the size of the valid frame that starts there, or 0
    may_continue: Callable[[int], bool]  # whether an unfinished frame that is worth waiting for starts there
    is_certain: Callable[[int], bool]  # whether that frame's header is too specific to be noise

    def split(self, restarts: Iterable[int]) -> tuple[list[range], int]:
        """Return the positions of the frames to accept, and the position from which to keep the data.

        Valid frames inside an unfinished frame are accepted only if they end at the pause. If its header is
        certain, they must also start at one of the earlier pauses in `restarts`. Otherwise they are its data.
        """
        frames, stop = self._frames(0, self.is_certain)
        if not self._end_at_pause(frames):
            frames = self._restarted(position for position in restarts if position > stop)
        more, keep = self._frames(frames[-1].stop if frames else 0, self.may_continue)
        return frames + more, keep

    def _restarted(self, restarts: Iterable[int]) -> list[range]:
        """Return the frames that fill the data between an earlier pause and this one, if there are any."""
        starts = {pause + offset for pause in restarts for offset in range(GLITCH_BYTES + 1)}
        for start in sorted(starts):
            if start < self.size and self.frame_size(start):
                frames, _ = self._frames(start, self.is_certain)
                if self._end_at_pause(frames):
                    return frames
        return []

    def _frames(self, position: int, stops_at: Callable[[int], bool]) -> tuple[list[range], int]:
        """Return the valid frames from `position`, skipping noise, and the position at which they stop."""
        frames = []
        while position < self.size:
            size = self.frame_size(position)
            if size:
                frames.append(range(position, position + size))
            elif stops_at(position):
                break
            position += size or 1
        return frames, position

    def _end_at_pause(self, frames: list[range]) -> bool:
        return bool(frames) and frames[-1].stop >= self.size - GLITCH_BYTES
