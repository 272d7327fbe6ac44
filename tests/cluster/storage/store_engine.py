"""A storage engine without a cluster, which applies operations directly to a member's store."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import suppress

from gateway.cluster.client import RangeResult
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX, look_up, read_changes
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.storage.embedded_engine import error_from_text
from gateway.cluster.storage.engine import Gather, NoAnswer, WriteIdentity
from gateway.cluster.wire.changes import Change, Follow
from gateway.cluster.wire.commands import Open, Operation, Outcome, Request, operation_error
from gateway.cluster.wire.frames import RangeRequest, Reply
from gateway.cluster.wire.watch import Update, WatchCursor
from gateway.core.errors import GatewayError


class StoreEngine:
    """An in-memory `Engine`. Set `failure` to an error message to make all requests fail."""

    word_s = 1.0  # heartbeat interval of a watch

    def __init__(self) -> None:
        self.store = Store()
        self.failure = ""
        self.is_silent = False  # suppresses heartbeats, as if the machine had frozen
        self.confirmations = 0
        self.on_changes: Callable[[Sequence[Change]], None] | None = None  # called for each write
        self._changed = asyncio.Event()

    def _check(self) -> None:
        if self.failure:
            raise NoAnswer(self.failure, may_have_happened=False)

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = RESULT_KEYS_MAX) -> RangeResult:
        await asyncio.sleep(0)
        self._check()
        items, is_all = look_up(self.store, RangeRequest(first, end, limit))
        return RangeResult(self.store.revision, items, is_all, self.store.last_change_revision)

    async def confirm(self) -> int:
        self.confirmations += 1
        return (await self.look(b"\x00")).changed

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        await asyncio.sleep(0)
        self._check()
        if problem := operation_error(operation):
            raise GatewayError(problem)
        request = Request(0, operation)
        if identity is not None:
            request = Request(0, operation, identity.session, identity.serial, identity.settled)
        revision = self.store.revision
        outcome = self.store.apply(self.store.applied_index + 1, request)
        if self.on_changes is not None:
            self.on_changes(self.store.changes_after(revision) or ())
        self._changed.set()
        self._changed = asyncio.Event()
        if outcome.error:
            raise error_from_text(outcome.error)
        return outcome

    async def probe(self) -> None:
        self._check()

    async def close(self) -> None:
        """Do nothing: the engine holds no resources."""

    async def open_session(self) -> int:
        return (await self.change(Open())).revision

    async def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        course = WatchCursor(first, end, after=from_revision - 1)
        while True:
            self._check()
            follow_request = course.next_request()
            changed = self._changed
            outcome, changes = read_changes(
                self.store, Follow(first, end, follow_request.after, follow_request.begun)
            )
            if changes or outcome.error or outcome.revision > follow_request.after:
                for update in course.advance(Reply(0, outcome, changes=changes)):
                    yield update
                if gather is not None:
                    await gather()
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(self.word_s):
                    await changed.wait()
            if not changed.is_set() and not self.is_silent:
                yield Update(self.store.revision)
