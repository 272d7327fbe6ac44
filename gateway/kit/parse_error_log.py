"""Rate-limited logging of frames that cannot be parsed, with a hex dump."""

from __future__ import annotations

import logging
from collections.abc import Hashable, Mapping
from types import MappingProxyType
from typing import Final

from gateway.core.clock import Clock

LINES_MAX: Final = 10  # log lines per `SPAN_NS`
SPAN_NS: Final = 600_000_000_000
OCTETS_MAX: Final = 256  # octets dumped per log line
KINDS_MAX: Final = 256  # distinct error kinds remembered for logging only once


class ParseErrorLog:
    """Counts and logs the unparsable frames of one link or device."""

    def __init__(self, log: logging.Logger, *, clock: Clock, **facts: str) -> None:
        """`facts` are extra fields for every log line."""
        self.count = 0  # total number of unparsable frames
        self.lost = 0  # those that may have had values
        self.last_loss = ""  # the reason for the last of these
        self._log: Final = log
        self._clock: Final = clock
        self._facts: Final = facts
        self._lines = 0
        self._until_ns = 0  # end of the current rate limit window
        self._kinds: set[Hashable] = set()

    def record(
        self,
        fault: str,
        octets: bytes,
        facts: Mapping[str, str] = MappingProxyType({}),
        *,
        once: Hashable = None,
        is_lost: bool = True,
    ) -> None:
        """Count an unparsable frame and log it, subject to the rate limit.

        `facts` are extra fields for this line. `once` is a key for an error kind that is logged only once.
        `is_lost` indicates whether values may have been lost.
        """
        self.count += 1
        if is_lost:
            self.lost, self.last_loss = self.lost + 1, fault
        if once is not None:
            if once in self._kinds or len(self._kinds) >= KINDS_MAX:
                return
            self._kinds.add(once)
        now_ns = self._clock.monotonic_ns()
        if now_ns >= self._until_ns:
            self._until_ns, self._lines = now_ns + SPAN_NS, 0
        self._lines += 1
        if self._lines > LINES_MAX:
            return
        more = len(octets) - OCTETS_MAX
        hex_dump = octets[:OCTETS_MAX].hex(" ") + (f" and {more} more" if more > 0 else "")
        fields = {**self._facts, **facts, "reason": fault, "octets": hex_dump, "count": self.count}
        if self._lines == LINES_MAX:
            fields["next"] = "further errors are only counted for a few minutes"
        consequence = "its contents are lost" if is_lost else "the rest of it is used"
        self._log.error(f"cannot parse frame: {consequence}", extra=fields)
