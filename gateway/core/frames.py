"""The recent frames of a link, for `gateway frames`. Descriptions are generated only when frames are read."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final, Literal, Protocol, TypeAlias, runtime_checkable

import msgspec

# Limit (Devices): Frames of one link that are kept while its traffic is monitored.
# Beyond: The oldest are dropped and counted.
FRAMES_MAX: Final = 1000  # per link; the response counts the older frames that were dropped
WATCH_MAX_NS: Final = 600_000_000_000  # longest capture time that one request can set
FRAMES_PER_READ_MAX: Final = 200  # frames described in one call, which takes some milliseconds

FrameDirection: TypeAlias = Literal["sent", "received", "fault"]
FrameFormatter: TypeAlias = Callable[..., tuple[str, str]]
"""A function that turns a direction and the arguments of `FrameLog.add` into (hex digits, description)."""


class Frame(msgspec.Struct, frozen=True, kw_only=True):
    """One frame with its description. `number` counts up; `at_ns` is monotonic."""

    number: int
    at_ns: int
    way: FrameDirection
    hex: str
    text: str


class FrameLog:
    """A ring buffer of frames. `add` only stores a tuple; `read` formats at most `FRAMES_PER_READ_MAX`
    frames.
    """

    def __init__(self, formatter: FrameFormatter) -> None:
        self.until_ns = 0  # monotonic time at which capturing ends; 0 while it is off
        self._formatter: Final = formatter
        self._ring: Final[deque[tuple[int, int, FrameDirection, tuple[Any, ...]]]] = deque(maxlen=FRAMES_MAX)
        self.last = 0  # number of the newest frame

    def watch(self, now_ns: int, for_ns: int) -> None:
        """Capture frames for `for_ns`, at most 10 minutes; 0 stops capturing."""
        self.until_ns = now_ns + min(for_ns, WATCH_MAX_NS) if for_ns else 0

    def add(self, now_ns: int, direction: FrameDirection, *details: Any) -> None:
        """Store a frame if capturing is on.

        The extra arguments are later passed unchanged to the formatter.
        """
        if now_ns < self.until_ns:
            self.last += 1
            self._ring.append((self.last, now_ns, direction, details))

    def read(self, since: int) -> tuple[list[Frame], int]:
        """Return the frames numbered above `since`, oldest first, and how many such frames were already
        dropped.
        """
        first = self._ring[0][0] if self._ring else self.last + 1
        frames: list[Frame] = []
        for number, at_ns, direction, details in self._ring:
            if number > since:
                digits, text = self._formatter(direction, *details)
                frames.append(Frame(number=number, at_ns=at_ns, way=direction, hex=digits, text=text))
                if len(frames) == FRAMES_PER_READ_MAX:
                    break
        return frames, max(0, first - 1 - since)


@runtime_checkable
class FrameSource(Protocol):
    """A part of the gateway that has links with frames."""

    def frames_of(self, link: str) -> FrameLog | None:
        """Return a link's frame log, or None if the link is unknown or has none."""
        ...
