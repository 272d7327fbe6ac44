"""The current user accounts, and audited changes to them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, TypeVar

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.request import ApiError, Caller
from gateway.api.users.store import (
    Account,
    InvalidCredentialError,
    UnknownUserError,
    UserConflictError,
    UsersError,
    UserStore,
)
from gateway.core.role import Role

T = TypeVar("T")


class Accounts:
    """A cache of the user store that reloads when its file changes, since `gateway user` also writes it."""

    def __init__(self, store: UserStore, *, worker: Worker, log: AccessLog) -> None:
        self.store: Final = store
        self._worker: Final = worker
        self._log: Final = log
        self._accounts: Mapping[str, Account] = {}
        self._stamp: tuple[int, int, int] | None = None  # inode, mtime and size of the file that was read

    async def current(self) -> Mapping[str, Account]:
        """Return the current accounts by name.

        Raises `ApiError` if the file is unusable, so that no login succeeds by mistake.
        """
        stamp = _stamp(self.store.path)
        if stamp != self._stamp or stamp is None:
            self._accounts = await self._run(self.store.accounts)
            self._stamp = stamp
        return self._accounts

    async def has_administrator(self) -> bool:
        """Return whether there is an administrator who can log in with a password."""
        accounts = (await self.current()).values()
        return any(account.role is Role.ADMINISTRATOR and account.has_password for account in accounts)

    async def change(self, caller: Caller, action: str, target: str, work: Callable[[], T]) -> T:
        """Audit a change, then run `work()` in the worker thread. The change takes effect immediately."""
        await self._log.change(caller, action, target)
        try:
            return await self._run(work)
        except ApiError as error:
            await self._log.record(caller.issuer, caller.peer, action, whom=target, why_not=str(error))
            raise

    async def _run(self, work: Callable[[], T]) -> T:
        try:
            return await self._worker.run(work)
        except UsersError as error:
            raise api_error_for(error) from error


def _stamp(path: Path) -> tuple[int, int, int] | None:
    """Return a file's inode, mtime and size, which differ after each change.

    The kernel caches them, so this does no disk I/O.
    """
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns, status.st_size


def api_error_for(error: UsersError) -> ApiError:
    """Convert a user store error to an API error with the matching HTTP status."""
    codes = {InvalidCredentialError: 400, UnknownUserError: 404, UserConflictError: 409}
    return ApiError(codes.get(type(error), 503), str(error))
