"""Keeps the last births on disk, so that data which the broker queued during a restart can be resolved."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from drivers.sparkplug.births import Birth
from gateway.aio.environment import current_environment
from gateway.core.errors import StorageError
from gateway.core.ports import Receipt
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_file import StateFile, as_json
from gateway.pipeline.flow.streams.receipts import ManualReceipt

_log = logging.getLogger("gateway.sparkplug")


class BirthStore:
    """The births of one link, by source name.

    A birth is written after the values that preceded it, and before it is acknowledged. So each message that
    the broker delivers again after a crash is either stored already, or matches the births in the file.
    """

    def __init__(self, path: Path) -> None:
        self._file: Final = StateFile(
            AtomicFile(current_environment().filesystem, path),
            as_json(dict[str, Birth]),
            consequence="data that the broker queues during a restart may be lost",
        )
        self._births: dict[str, Birth] = {}
        self._earlier: list[Receipt] = []
        self._next = ManualReceipt()
        self._is_due: Final = asyncio.Event()

    async def load(self, names: Sequence[str]) -> dict[str, Birth]:
        """Return the stored births of these sources. An unreadable file is logged and counts as empty."""
        try:
            stored = await asyncio.to_thread(self._file.load) or {}
        except StorageError as error:
            _log.error("cannot read the stored births: queued data may be lost", extra={"reason": str(error)})
            stored = {}
        self._births = {name: stored[name] for name in names if name in stored} | self._births
        return self._births

    def save(self, births: dict[str, Birth], *, after: Sequence[Receipt]) -> Receipt:
        """Schedule writing these births once `after` is committed."""
        self._births.update(births)
        self._earlier += after
        self._is_due.set()
        return self._next

    async def run(self) -> None:
        """Write the file whenever births have changed."""
        while True:
            await self._is_due.wait()
            self._is_due.clear()
            births, earlier, saved = dict(self._births), self._earlier, self._next
            self._earlier, self._next = [], ManualReceipt()
            for receipt in earlier:
                committed = asyncio.Event()
                receipt.on_commit(committed.set)
                await committed.wait()
            await asyncio.to_thread(self._file.save, births)
            saved.commit()  # even after an error, because waiting would block all later messages
