"""Combines the reads that follow writes, so that a burst of commands costs a device few requests."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from typing import Final

_log = logging.getLogger("gateway")

GATHER_S: Final = 0.02  # lets the response and the sender's next command go first
INTERVAL_S: Final = 0.1  # minimum time between two requests to a device


class ReadRequests:
    """The tags that wait to be read, by device. Each tag is listed at most once."""

    def __init__(self, read_tags: Callable[[str, Collection[str]], None]) -> None:
        self._read_tags: Final = read_tags
        self._due: Final[dict[str, set[str]]] = {}  # a device is listed while its timer runs

    def add(self, device: str, tag: str) -> None:
        """Read a tag with the device's next request."""
        if device not in self._due:
            self._start_timer(device, GATHER_S)
        self._due[device].add(tag)

    def discard(self, device: str, tag: str) -> None:
        """Cancel the read of a tag, unless the driver already has the request."""
        if device in self._due:
            self._due[device].discard(tag)

    def _start_timer(self, device: str, delay_s: float) -> None:
        self._due[device] = set()
        asyncio.get_running_loop().call_later(delay_s, self._request, device)

    def _request(self, device: str) -> None:
        if tags := self._due.pop(device):
            self._start_timer(device, INTERVAL_S)
            try:
                self._read_tags(device, sorted(tags))
            except Exception:  # noqa: BLE001 - an error in one driver must not stop the gateway
                _log.exception("driver failed to read after a write", extra={"device": device})
