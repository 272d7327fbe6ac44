"""Users as they are now, and changes of them: written down first, then made."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, TypeVar

from gateway.aio.threads import Worker
from gateway.api.management.access_log import AccessLog
from gateway.api.request import Caller, Refused
from gateway.api.users.store import Account, Conflict, UnfitText, UnknownUser, UsersError, UserStore
from gateway.core.role import Role

T = TypeVar("T")


class Accounts:
    """What the store says, read again when its file is another one: also `gateway user` changes it."""

    def __init__(self, store: UserStore, *, worker: Worker, log: AccessLog) -> None:
        self.store: Final = store
        self._worker: Final = worker
        self._log: Final = log
        self._found: Mapping[str, Account] = {}
        self._stamp: tuple[int, int, int] | None = None  # of the file that was read

    async def now(self) -> Mapping[str, Account]:
        """By name. Raises `Refused` where the file cannot be used: nobody is let in by mistake."""
        stamp = _stamp(self.store.path)
        if stamp != self._stamp or stamp is None:
            self._found = await self._run(self.store.accounts)
            self._stamp = stamp
        return self._found

    async def has_administrator(self) -> bool:
        """One who can log in."""
        accounts = (await self.now()).values()
        return any(one.role is Role.ADMINISTRATOR and one.has_password for one in accounts)

    async def change(self, caller: Caller, did: str, whom: str, work: Callable[[], T]) -> T:
        """`work()` on the thread. Holds at once."""
        await self._log.change(caller, did, whom)
        try:
            return await self._run(work)
        except Refused as refused:
            await self._log.note(caller.issuer, caller.peer, did, whom=whom, why_not=str(refused))
            raise

    async def _run(self, work: Callable[[], T]) -> T:
        try:
            return await self._worker.run(work)
        except UsersError as error:
            raise refused_for(error) from error


def _stamp(path: Path) -> tuple[int, int, int] | None:
    """What is another with each change. It is in memory: no disk is asked."""
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns, found.st_size


def refused_for(error: UsersError) -> Refused:
    """As people and programs are told."""
    codes = {UnfitText: 400, UnknownUser: 404, Conflict: 409}
    return Refused(codes.get(type(error), 503), str(error))
