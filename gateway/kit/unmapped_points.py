"""Logs, once each, the points that a device reports but that no tag is configured for."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from typing import Final

from gateway.kit.ranges import format_ranges

NAMED_MAX: Final = 100_000  # addresses logged per device
GATHER_NS: Final = 5_000_000_000  # how long addresses are collected for one log line

_log = logging.getLogger("gateway.link")


class UnmappedPoints:
    """The unmapped points of one device."""

    def __init__(self, device: str) -> None:
        self.count = 0  # number of reports of unmapped points
        self._device: Final = device
        self._logged: dict[str, set[int]] = {}  # logged addresses by kind; at most NAMED_MAX including `_new`
        self._new: dict[str, set[int]] = {}
        self._remaining = NAMED_MAX

    @property
    def is_new(self) -> bool:
        """Whether there are addresses that have not been logged yet."""
        return bool(self._new)

    def record(self, addresses: Iterable[int], kind: str = "") -> None:
        """Record reports of unmapped addresses. `kind` is their prefix in the configuration, such as "ai"."""
        reported = list(addresses)
        self.count += len(reported)
        new = set(reported) - self._logged.get(kind, set()) - self._new.get(kind, set())
        if new and self._remaining >= len(new):
            self._remaining -= len(new)
            self._new.setdefault(kind, set()).update(new)

    def log_new(self) -> None:
        """Log all new addresses in one line."""
        if not self._new:
            return
        kinds = [
            (f"{kind}:" if kind else "") + format_ranges(addresses) for kind, addresses in self._new.items()
        ]
        facts = {"device": self._device, "addresses": "; ".join(kinds)}
        _log.info("device reports points that are not mapped to a tag", extra=facts)
        for kind, addresses in self._new.items():
            self._logged.setdefault(kind, set()).update(addresses)
        self._new = {}
