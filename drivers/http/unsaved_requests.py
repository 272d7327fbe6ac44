"""Marks the webhook requests whose values a full disk has not taken, with one empty file for each.

Only then are such values published, since neither they nor the request's resume position are stored.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final
from zlib import crc32

from drivers.http.retries import SAVED_MAX
from gateway.aio.environment import current_environment
from gateway.core.ports import Receipt
from gateway.disk.marker_files import MarkerFiles
from gateway.disk.state_directory import UNSAVED_REQUESTS

_CHECK_S: Final = 0.05
_STOP_CHECKS: Final = 6  # a working disk commits within this many checks
_log = logging.getLogger("gateway.link")


class UnsavedRequests:
    """The identities of one link's requests that are not on disk."""

    def __init__(self, link: str, state: Path) -> None:
        self._link: Final = link
        self._prefix: Final = f"{UNSAVED_REQUESTS}-{crc32(link.encode()):08x}-"
        self._files: Final = MarkerFiles(current_environment().filesystem, state, prefix=self._prefix)
        self._receipts: dict[str, Receipt | None] = {}  # by file name; None for those of an earlier run
        self._is_due: Final = asyncio.Event()
        self._has_failed = False

    async def load(self) -> list[bytes]:
        """Return the requests of earlier runs. Their marks stay until their retries are stored."""
        await self._attempt(self._files.load)
        self._receipts = dict.fromkeys(sorted(self._files.names)) | self._receipts
        return [bytes.fromhex(name.removeprefix(self._prefix)) for name in self._files.names]

    def add(self, identity: bytes, receipt: Receipt) -> None:
        """Note a batch of a request."""
        name = self._prefix + identity.hex()
        if not receipt.is_committed() or self._receipts.get(name) is None:
            self._receipts[name] = receipt
            self._is_due.set()

    def lacks_marks(self) -> bool:
        """Return whether a crash would leave no trace of some request."""
        names = self._uncommitted()
        return bool(names) and not self._files.has_on_disk(names)

    async def run(self, is_blocked: Callable[[], bool]) -> None:
        """Update the marks while storage is blocked, and when cancelled. A working disk gets none."""
        try:
            while True:
                await self._is_due.wait()
                await asyncio.sleep(_CHECK_S)
                names = self._uncommitted()
                if not any(receipt is not None for receipt in self._receipts.values()):
                    self._is_due.clear()
                await self._mark(names if is_blocked() else names & self._files.names)
        finally:
            for _ in range(_STOP_CHECKS):
                if self._uncommitted() <= self._files.names or is_blocked():
                    break
                await asyncio.sleep(_CHECK_S)
            await self._mark(self._uncommitted())

    def _uncommitted(self) -> set[str]:
        kept = [item for item in self._receipts.items() if item[1] is None or not item[1].is_committed()]
        self._receipts = dict(kept[-SAVED_MAX:])
        return set(self._receipts)

    async def _mark(self, names: set[str]) -> None:
        if names != self._files.names:
            await self._attempt(lambda: self._files.replace(names))

    async def _attempt(self, work: Callable[[], None]) -> None:
        try:
            await asyncio.to_thread(work)
        except OSError as error:
            if not self._has_failed:
                facts = {"link": self._link, "reason": str(error)}
                _log.warning("cannot mark a request that is not on disk", extra=facts)
            self._has_failed = True
