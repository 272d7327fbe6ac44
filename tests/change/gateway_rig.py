"""A gateway and a clock for configuration transactions."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from gateway.change.startup import prepare_start
from gateway.change.transaction_record import TransactionState
from tests.aio.memory import LoopClock
from tests.change.fake_gateway import FakeGateway

OLD, NEW = b"version: 1\n", b"version: 1\n# new\n"


class Clock(LoopClock):
    def wall_ns(self) -> int:  # also called in threads
        return 1_700_000_000_000_000_000


class Gateway(FakeGateway):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder / "config", folder / "state", Clock())
        self.main = self.home / "gateway.yaml"
        if not self.home.exists():
            self.home.mkdir()
            self.main.write_bytes(OLD)

    async def start_change(self, by: str = "erik", **options: Any) -> None:
        await self.transaction.begin({"gateway.yaml": NEW}, by=by, why="a try", **options)

    async def restart_with_pending_change(self) -> tuple[Gateway, TransactionState]:
        """Wait for the restart, and return the next process and the pending change before startup has
        succeeded.
        """
        await asyncio.sleep(3)
        assert self.restarts == 1
        pending = prepare_start(self.state).trial
        assert pending is not None
        assert self.main.read_bytes() == NEW
        return Gateway(self.home.parent), pending

    def outcome(self) -> str:
        """Return "open", "kept", or the reason for the rollback."""
        if self.transaction.is_open:
            return "open"
        reverted = self.transaction.last_rollback()
        assert self.main.read_bytes() == (NEW if reverted is None else OLD)
        return "kept" if reverted is None else reverted.why
