"""Makes the events of the alarm history follow a renamed tag or device.

A record has the alarm's name at the time, and the identity of its source if that differs from the name.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from gateway.config.resolve.field_points import FieldPoints


class LogNames:
    """Converts between the records of the history and the alarm names of one configuration."""

    def __init__(self, points: FieldPoints | None = None) -> None:
        self._points: Final = points

    def identity(self, name: str) -> str:
        """Return the identity to record for an alarm or source, or "" if it equals the source's name."""
        source = name.partition(":")[0]
        identity = source if self._points is None else self._points.identity(source)
        return "" if identity == source else identity

    def current(self, name: str, identity: str) -> str:
        """Return the present name of a record's alarm. If its source is gone, that is the recorded name."""
        source, _, condition = name.partition(":")
        owner = None if self._points is None else self._points.owner(identity or source)
        return name if owner is None else f"{owner}:{condition}"

    def lines_about(self, files: Iterable[bytes], source: str) -> Iterator[bytes]:
        """Yield the lines of `Series.contents`, newest first. With a `source`, those that may be its own."""
        # A quote in a text is escaped, so only a field can match.
        identity = self.identity(source) or source
        prefixes = {msgspec.json.encode(f"{name}:")[:-1] for name in (source, identity)}
        markers = [field + prefix for field in (b'"name":', b'"alarm":') for prefix in prefixes]
        markers.append(b'"identity":' + msgspec.json.encode(identity))
        for data in files:
            lines = reversed(data.split(b"\n")[:-1])
            if not source:
                yield from lines
            elif present := list(filter(data.__contains__, markers)):
                yield from (line for line in lines if any(map(line.__contains__, present)))
