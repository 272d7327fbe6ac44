"""Writes down who comes in and what changes of users, tokens and sessions."""

from __future__ import annotations

import logging
from typing import Final

from gateway.aio.threads import Worker
from gateway.api.request import Caller, Refused
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.disk.audit.access import AccessAudit, AccessLine
from gateway.pipeline.translate.payload import rfc3339

_log = logging.getLogger("gateway.management")

WAITING_MAX: Final = 1000  # addresses whose skipped attempts are counted


class AccessLog:
    """The audit, as requests use it."""

    def __init__(self, audit: AccessAudit, *, clock: Clock, worker: Worker) -> None:
        self._audit: Final = audit
        self._clock: Final = clock
        self._worker: Final = worker
        self._skipped: Final[dict[str, int]] = {}  # by address, while it has to wait
        self.fault = ""  # why nothing can be written now

    async def change(self, caller: Caller, did: str, whom: str = "") -> None:
        """Before it is done. What cannot be written down is refused."""
        if not await self._write(caller.issuer, caller.peer, did, whom):
            reason = f"{self.fault}; what cannot be audited is not done"
            raise Refused(503, reason, headers=(("Retry-After", "10"),))

    async def note(self, by: str, peer: str, did: str, *, whom: str = "", why_not: str = "") -> None:
        """What goes on all the same: people must come in to mend a full disk."""
        await self._write(by, peer, did, whom, why_not)

    async def note_wait(self, by: str, peer: str, did: str, wait_s: int) -> None:
        """An attempt that came too soon. The first one has a line, the next line says how many followed."""
        if peer in self._skipped:
            self._skipped[peer] += 1
            return
        await self._write(by, peer, did, why_not=f"too many wrong ones: has to wait {wait_s} s")
        if len(self._skipped) >= WAITING_MAX:
            del self._skipped[next(iter(self._skipped))]
        self._skipped[peer] = 0

    async def _write(self, by: str, peer: str, did: str, whom: str = "", why_not: str = "") -> bool:
        now_ns = self._clock.wall_ns()
        line = AccessLine(
            time=rfc3339(now_ns) or str(now_ns),
            by=by[:200],
            peer=peer,
            did=did,
            whom=whom[:200],
            why_not=why_not,
            skipped=self._skipped.pop(peer, 0),
        )
        try:
            await self._worker.run(lambda: self._audit.write(line))
        except StorageError as error:
            if not self.fault:
                _log.error("who comes in cannot be written to the audit", extra={"fault": str(error)})
            self.fault = str(error)
            return False
        self.fault = ""
        return True
