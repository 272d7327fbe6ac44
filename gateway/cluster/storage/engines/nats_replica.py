"""The store as the log tells it: every gateway reads the same messages, and so has the same keys."""

from __future__ import annotations

import asyncio
import logging
from contextlib import aclosing
from typing import Final

import msgspec

from gateway.aio.waiting import wait_at_most
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.engines.nats_log import Entry, Gap, JetStream
from gateway.cluster.storage.engines.nats_snapshots import Snapshot, SnapshotList, Snapshots
from gateway.cluster.storage.engines.nats_writer import LogWriter
from gateway.cluster.store import Store
from gateway.cluster.wire.commands import Request
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

AGAIN_S: Final = 0.5  # until the log is read again
LOG_BYTES: Final = 16 << 20  # of messages behind a snapshot, until there is another one
_ENTRY_BYTES: Final = 256  # that a message costs beside its data
_decode: Final = msgspec.msgpack.Decoder(list[Request]).decode


class StoreReplica:
    """`run` it. `store` is as it was when the last message came."""

    def __init__(
        self,
        log: JetStream,
        snapshots: Snapshots,
        writer: LogWriter,
        *,
        log_bytes: int = LOG_BYTES,
    ) -> None:
        """`writer`: is told what became of each request."""
        self._log: Final = log
        self._snapshots: Final = snapshots
        self._writer: Final = writer
        self._log_bytes: Final = log_bytes
        self._bytes = 0  # of the log, since the newest snapshot that is known here
        self._kept = SnapshotList(0, (Snapshot(),))
        self._saving: asyncio.Task[None] | None = None
        self._changed = asyncio.Event()
        self.store = Store()
        self.loads = 0  # how often `store` was built; after a restore its revisions mean other changes
        self.heard_s = asyncio.get_running_loop().time()  # when the log last said something
        self.trouble = "the log has not answered yet"  # why not; empty while it does
        self.is_refused = False  # where that is for people to mend

    async def run(self) -> None:
        """Until it is cancelled."""
        is_begun = False
        try:
            while True:
                try:
                    if not is_begun:
                        await self._begin()
                        is_begun = True
                    await self._follow()
                except Gap as gap:
                    self._note(str(gap))
                    is_begun = False
                except NoAnswer as error:
                    self._note(str(error))
                except GatewayError as error:
                    self._note(str(error))
                    self.is_refused = True
                    self._writer.refuse(self.trouble)
                await asyncio.sleep(AGAIN_S)
        finally:
            if self._saving is not None:
                self._saving.cancel()

    async def changed(self, wait_s: float) -> None:
        """Return with the next message, or after so long."""
        changed = self._changed
        await wait_at_most(wait_s, changed)

    def _note(self, trouble: str) -> None:
        if trouble != self.trouble:
            _log.warning("the log of the store in NATS is not followed", extra={"reason": trouble})
        self.trouble = trouble

    async def _begin(self) -> None:
        """With the older snapshot: there the log begins."""
        self._kept = await self._snapshots.kept()
        snapshot = self._kept.snapshots[0]
        self.store = Store.decode(await self._snapshots.load(snapshot)) if snapshot.applied else Store()
        self._bytes = 0
        self.loads += 1
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def _follow(self) -> None:
        now_s = asyncio.get_running_loop().time
        async with aclosing(self._log.follow(self.store.applied)) as entries:
            async for entry in entries:
                if entry is not None:
                    self._apply(entry)
                self.heard_s, self.trouble, self.is_refused = now_s(), "", False
                self._notify()

    def _apply(self, entry: Entry) -> None:
        try:
            requests = _decode(entry.data)
        except DECODE_ERRORS as error:  # every gateway passes over it
            _log.error(
                "a message of the log is not ours", extra={"number": entry.number, "reason": str(error)}
            )
            self.store.skip(entry.number)
            return
        is_own = False
        for request in requests:
            is_own |= self._writer.answer(request.id, self.store.apply(entry.number, request))
        if entry.number > self._kept.newest.applied:
            self._bytes += len(entry.data) + _ENTRY_BYTES
        if is_own and self._saving is None and self._bytes > max(self._log_bytes, self._kept.newest.size):
            self._saving = asyncio.create_task(self._save())

    async def _save(self) -> None:
        """Whoever wrote the message with which the log became too long makes the snapshot."""
        applied, data = self.store.applied, self.store.encode()
        try:
            kept = await self._snapshots.kept()
            if kept.newest.applied <= self._kept.newest.applied:
                kept = await self._snapshots.add(applied, data, kept) or await self._snapshots.kept()
            self._kept = kept
            if begin := kept.snapshots[0].applied:
                await self._log.remove_before(begin + 1)
        except GatewayError as error:
            _log.warning("no snapshot of the store in NATS", extra={"reason": str(error)})
        self._bytes, self._saving = 0, None
