"""Reports full listeners of the fleet's processes, which run outside the gateway's health model."""

from __future__ import annotations

import logging
from collections import defaultdict
from typing import Final

from gateway.core.health.components import ListenerLoad
from gateway.core.health.fullness import Fullness

_log = logging.getLogger("gateway.fleet")


class FullListeners:
    """Applies the health model's rule to named listeners, and logs each change."""

    def __init__(self) -> None:
        # Warnings by listener. The text has no current count, because each change to it triggers a report to
        # the server.
        self.warnings: Final[dict[str, str]] = {}
        self._fullness: Final[defaultdict[str, Fullness]] = defaultdict(Fullness)

    def observe(self, name: str, load: ListenerLoad, now_ns: int) -> None:
        """Record a sample of the listener `name`."""
        fullness = self._fullness[name]
        fullness.observe(load, now_ns)
        reason = fullness.reason(load, now_ns)
        if reason and name not in self.warnings:
            self.warnings[name] = (
                f"{name}: the listener is or was recently full (limit: {load.limit} connections)"
            )
            _log.warning("listener is full", extra={"listener": name, "reason": reason})
        elif not reason and name in self.warnings:
            del self.warnings[name]
            _log.info("listener is no longer full", extra={"listener": name})
