"""The last frames of a link, for `gateway frames`. They are described in words only when they are read."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final, Literal, Protocol, TypeAlias, runtime_checkable

import msgspec

# Limit (Devices): Frames of one link that are kept while its traffic is monitored.
# Beyond: The oldest are dropped and counted.
FRAMES_MAX: Final = 1000  # kept for one link; the reader learns how many older ones were dropped
WATCH_MAX_NS: Final = 600_000_000_000  # longest time for which one request keeps frames
AT_ONCE_MAX: Final = 200  # frames described in one call, which takes some milliseconds

Way: TypeAlias = Literal["sent", "received", "fault"]
Words: TypeAlias = Callable[..., tuple[str, str]]
"""(way, what `add` got) → (hexadecimal digits of the frame, its description)"""


class Frame(msgspec.Struct, frozen=True, kw_only=True):
    """One frame with its description. `number` counts up; `at_ns` is monotonic."""

    number: int
    at_ns: int
    way: Way
    hex: str
    text: str


class FrameLog:
    """A ring of frames. `add` only stores a tuple; `read` makes at most `AT_ONCE_MAX` descriptions."""

    def __init__(self, words: Words) -> None:
        self.until_ns = 0  # monotonic; frames are kept until then; 0 until somebody asks for them
        self._words: Final = words
        self._ring: Final[deque[tuple[int, int, Way, tuple[Any, ...]]]] = deque(maxlen=FRAMES_MAX)
        self.last = 0  # number of the newest frame

    def watch(self, now_ns: int, for_ns: int) -> None:
        """Keep frames for this time, at most 10 minutes; 0 ends it."""
        self.until_ns = now_ns + min(for_ns, WATCH_MAX_NS) if for_ns else 0

    def add(self, now_ns: int, way: Way, *what: Any) -> None:
        """Store a frame if somebody has asked for frames. `words` gets `what` unchanged."""
        if now_ns < self.until_ns:
            self.last += 1
            self._ring.append((self.last, now_ns, way, what))

    def read(self, since: int) -> tuple[list[Frame], int]:
        """Frames with a number above `since`, oldest first, and how many of these were already dropped."""
        first = self._ring[0][0] if self._ring else self.last + 1
        found: list[Frame] = []
        for number, at_ns, way, what in self._ring:
            if number > since:
                digits, text = self._words(way, *what)
                found.append(Frame(number=number, at_ns=at_ns, way=way, hex=digits, text=text))
                if len(found) == AT_ONCE_MAX:
                    break
        return found, max(0, first - 1 - since)


@runtime_checkable
class FrameSource(Protocol):
    """A part of the gateway that has links with frames."""

    def frames_of(self, link: str) -> FrameLog | None:
        """The frames of a link; None if the link is unknown or does not offer them."""
        ...
