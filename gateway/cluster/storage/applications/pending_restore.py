"""Applies the changes that a restore has left for the store, through the gateway's own member."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from gateway.aio.transport.pump import Pump
from gateway.api.management.wire import StorageSettings
from gateway.cluster.client import ClusterClient
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.peers import MemberAddress
from gateway.cluster.remote.link import Link, handshake
from gateway.cluster.storage.applications.pending_records import read_pending
from gateway.cluster.storage.move.restored_move import PENDING_MOVE, pending_move
from gateway.cluster.store_member import StoreMember
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.core.tasks import RunInThread

RETRY_S: Final = 1.0


class PendingRestore:
    """The changes in `file` and `PENDING_MOVE`. Until `is_done`, the store must not serve applications."""

    def __init__(
        self, file: Path, member: Callable[[], StoreMember | None], settings: StorageSettings, clock: Clock
    ) -> None:
        self._file: Final = file
        self._member: Final = member
        self._settings: Final = settings
        self._clock: Final = clock
        self._is_stopped = False
        self.is_done = False
        self.error = ""

    def stop(self) -> None:
        """Make `run` return after its current attempt."""
        self._is_stopped = True

    async def run(self, run_in_thread: RunInThread) -> None:
        """Apply the changes and remove the files, retrying until that succeeds."""
        members = {self._settings.member: MemberAddress("local", 0)}
        while not self._is_stopped:
            try:
                changes = await run_in_thread(partial(read_pending, self._file))
                moves = await run_in_thread(partial(pending_move, self._file.parent))
                async with ClusterClient(
                    self._settings.cluster, members, clock=self._clock, connect=self._connect
                ) as client:
                    for operation in (*moves, *(change.operation() for change in changes)):
                        await client.change(operation)
                for file in (self._file, self._file.with_name(PENDING_MOVE.name)):
                    await run_in_thread(partial(file.unlink, missing_ok=True))
            except (GatewayError, OSError) as error:
                self.error = f"applications are not served, because the restore cannot be completed: {error}"
                await asyncio.sleep(RETRY_S)
            else:
                self.is_done, self.error = True, ""
                return

    async def _connect(self, _member: NodeId) -> Link | str:
        member = self._member()
        if member is None or (server := member.admit()) is None:
            return "this gateway's cluster member is not running"

        async def open_pair(new_pump: Callable[[], Pump]) -> None:
            loop, (first, second) = asyncio.get_running_loop(), socket.socketpair()
            await loop.create_unix_connection(lambda: server, sock=first)
            await loop.create_unix_connection(new_pump, sock=second)

        return await handshake(Link(self._settings.cluster, self._clock), open_pair)
