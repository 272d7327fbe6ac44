"""Recognises the events that a station sends again, so that none counts twice.

A station repeats what was not acknowledged before a kill or a lost connection. Only a proven repeat is
recognised: it has the time and value of one of its tag's last events.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable
from typing import Final

from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.replay.tracks import Change

EVENTS_KEPT: Final = 24  # of each tag: twice the frames that a station usually leaves unacknowledged
_EVENTS: Final = "last events"  # `value` has their digests, and `span_ns` the time of the last one


class LastEvents:
    """The last events of some tags, as records for the file of totals."""

    def __init__(self) -> None:
        self.counts: Final[dict[str, Count]] = {}
        self._unsaved: Final[dict[str, Count]] = {}

    def restore(self, counts: Iterable[Count], names: Iterable[str]) -> None:
        """Continue from the earlier records of these tags."""
        keys = set(map(_key, names))
        self.counts.update(
            {count.tag: count for count in counts if count.of == _EVENTS and count.tag in keys}
        )

    def add(self, name: str, event: Change) -> bool:
        """Remember an event of a tag. Return False if it is a repeat."""
        key, digest = _key(name), f"{zlib.crc32(ascii(event[:2]).encode()):08x} "
        digests, last_ns = (str(old.value), old.span_ns) if (old := self.counts.get(key)) else ("", None)
        # With a coarse clock, an earlier event of the same time can be the start of another pulse.
        if digests.endswith(digest) or (digest in digests and event.time_ns != last_ns):
            return False
        digests = (digests + digest)[-EVENTS_KEPT * len(digest) :]
        self.counts[key] = self._unsaved[key] = Count(key, _EVENTS, digests, span_ns=event.time_ns)
        return True

    def take_unsaved(self) -> list[Count]:
        """Return the records that have changed since the last call."""
        counts = list(self._unsaved.values())
        self._unsaved.clear()
        return counts


def _key(name: str) -> str:
    return name.replace("/", " ")  # a record with a slash would be taken for a total
