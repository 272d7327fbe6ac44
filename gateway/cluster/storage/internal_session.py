"""Assigns identities to writes that have none, so that an engine can retry them safely."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from gateway.cluster.storage.engine import NoAnswer, SessionEndedError, WriteIdentity
from gateway.cluster.wire.commands import Operation, Outcome


class InternalSession:
    """An internal write session, opened on the first change."""

    def __init__(
        self,
        open_session: Callable[[], Awaitable[int]],
        execute: Callable[[Operation, WriteIdentity], Awaitable[Outcome]],
    ) -> None:
        self._open_session: Final = open_session
        self._execute: Final = execute
        self._number = 0
        self._serial = 0
        self._pending: Final[dict[int, None]] = {}  # serials awaiting a response, in ascending order
        self._opening: Final = asyncio.Lock()

    def forget(self, session: int) -> None:
        """Open a new session for the next change, if `session` is the current one."""
        if self._number == session:
            self._number = 0

    async def change(self, operation: Operation) -> Outcome:
        """As `Engine.change`."""
        if not self._number:
            async with self._opening:
                if not self._number:
                    self._number = await self._open_session()
        session = self._number
        self._serial += 1
        serial = self._serial
        self._pending[serial] = None
        try:
            acknowledged = next(iter(self._pending)) - 1
            return await self._execute(operation, WriteIdentity(session, serial, acknowledged))
        except SessionEndedError:
            self.forget(session)
            raise NoAnswer(
                "the store was replaced in the meantime: it is unknown whether this was written"
            ) from None
        finally:
            del self._pending[serial]
