"""Frame capture on links, for diagnosing a running gateway."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from gateway.core.clock import Clock
from gateway.core.formatting import rfc3339
from gateway.core.frames import Frame, FrameLog
from gateway.pipeline.views import source as api

_log = logging.getLogger("gateway.wires")

READ_EVERY_NS: Final = 50_000_000  # minimum interval: formatting frames uses event loop time


class FrameCapture:
    """Starts frame capture on links and returns the captured frames."""

    def __init__(self, log_of: Callable[[str], FrameLog | None], *, clock: Clock) -> None:
        """`log_of(link)` returns a link's frame log, or None if the link is unknown or has none."""
        self._log_of = log_of
        self._clock = clock
        self._next_ns = 0  # rate limit: no frames are returned before this time

    def frames(self, link: str, since: int) -> api.Frames | None:
        """Return the frames numbered above `since`, or None for an unknown link.

        The list is empty if requests come too often.
        """
        log, now_ns = self._log_of(link), self._clock.monotonic_ns()
        if log is None:
            return None
        if now_ns < self._next_ns:
            return self._view(link, log, now_ns, [], missed=0)
        self._next_ns = now_ns + READ_EVERY_NS
        frames, missed = log.read(since)
        return self._view(link, log, now_ns, frames, missed=missed)

    def watch(self, link: str, for_ns: int) -> api.Frames | None:
        """Capture frames for `for_ns` nanoseconds; 0 stops the capture. The response contains no frames."""
        log, now_ns = self._log_of(link), self._clock.monotonic_ns()
        if log is None:
            return None
        log.watch(now_ns, for_ns)
        if for_ns:
            _log.info("frame capture started", extra={"link": link, "for_s": for_ns / 1e9})
        return self._view(link, log, now_ns, [], missed=0)

    def _view(self, link: str, log: FrameLog, now_ns: int, frames: list[Frame], *, missed: int) -> api.Frames:
        wall_ns = self._clock.wall_ns()
        return api.Frames(
            link=link,
            watched_s=round(max(0, log.until_ns - now_ns) / 1e9, 1),
            last=log.last,
            missed=missed,
            frames=[
                api.FrameView(
                    number=frame.number,
                    time=rfc3339(wall_ns - (now_ns - frame.at_ns)),
                    way=frame.way,
                    hex=frame.hex,
                    text=frame.text,
                )
                for frame in frames
            ],
        )
