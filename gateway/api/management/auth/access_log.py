"""Audits logins and changes to users, tokens and sessions."""

from __future__ import annotations

import logging
from typing import Final

from gateway.aio.tasks.threads import Worker
from gateway.api.request import ApiError, Caller
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.disk.audit.access import AccessAudit, AccessRecord
from gateway.pipeline.translate.payload import rfc3339

_log = logging.getLogger("gateway.management")

RATE_LIMITED_MAX: Final = 1000  # maximum addresses whose rate-limited attempts are counted
_LOGINS: Final = frozenset({"log-in", "change-password", "first-administrator", "use-token"})


class AccessLog:
    """Asynchronous access to the access audit log, for request handlers."""

    def __init__(self, audit: AccessAudit, *, clock: Clock, worker: Worker) -> None:
        self._audit: Final = audit
        self._clock: Final = clock
        self._worker: Final = worker
        self._skipped: Final[dict[str, int]] = {}  # address → attempts not audited while it is rate-limited
        self.error = ""  # the current write error, if any
        self.failed_logins = 0

    async def change(self, caller: Caller, action: str, target: str = "") -> None:
        """Audit a change before it is made.

        Raises `ApiError` with status 503 if the record cannot be written.
        """
        if not await self._write(caller.issuer, caller.peer, action, target):
            reason = f"{self.error}; actions that cannot be audited are not performed"
            raise ApiError(503, reason, headers=(("Retry-After", "10"),))

    async def record(
        self,
        by: str,
        peer: str,
        action: str,
        *,
        whom: str = "",
        why_not: str = "",
        is_unknown_user: bool = False,
    ) -> None:
        """Audit an event, ignoring write errors: users must be able to log in to fix a full disk."""
        self.failed_logins += bool(why_not) and action in _LOGINS
        await self._write(by, peer, action, whom, why_not, is_unknown_user=is_unknown_user)

    async def record_rate_limited(
        self, by: str, peer: str, action: str, wait_s: int, *, is_unknown_user: bool = False
    ) -> None:
        """Audit a rate-limited attempt.

        Only the first gets a record; the next record counts those that followed.
        """
        self.failed_logins += action in _LOGINS
        if peer in self._skipped:
            self._skipped[peer] += 1
            return
        why_not = f"too many failed attempts: blocked for {wait_s} s"
        await self._write(by, peer, action, why_not=why_not, is_unknown_user=is_unknown_user)
        if len(self._skipped) >= RATE_LIMITED_MAX:
            del self._skipped[next(iter(self._skipped))]
        self._skipped[peer] = 0

    async def _write(
        self,
        by: str,
        peer: str,
        action: str,
        target: str = "",
        why_not: str = "",
        *,
        is_unknown_user: bool = False,
    ) -> bool:
        now_ns = self._clock.wall_ns()
        line = AccessRecord(
            time=rfc3339(now_ns) or str(now_ns),
            by=by[:200],
            peer=peer,
            did=action,
            whom=target[:200],
            why_not=why_not,
            skipped=self._skipped.pop(peer, 0),
            is_unknown_user=is_unknown_user,
        )
        try:
            await self._worker.run(lambda: self._audit.write(line))
        except StorageError as error:
            if not self.error:
                _log.error("cannot write to the access audit log", extra={"fault": str(error)})
            self.error = str(error)
            return False
        self.error = ""
        return True
