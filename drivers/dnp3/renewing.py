"""New update keys for the outstations of one link, in time, and the file that has them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Final

from drivers.dnp3.keys import KeyFault, UserKey, write_keys
from drivers.dnp3.timestamps import time_ms
from drivers.dnp3.wire.channel import StationEvent
from drivers.dnp3.wire.events import KeysChanged
from drivers.dnp3.wire.secure_master import SecureMasterSession
from drivers.dnp3.wire.update_keys import Authority
from gateway.aio.threads import Worker
from gateway.core.clock import Clock

_log = logging.getLogger("drivers.dnp3")

LOOK_NS: Final = 60_000_000_000  # how often is looked whether a key is old
AGAIN_NS: Final = 3_600_000_000_000  # after one was tried
_S_MS: Final = 1000


class Renewed:
    """One outstation whose authority we speak for."""

    def __init__(self, session: SecureMasterSession, remote: int, key: UserKey, authority: Authority) -> None:
        self.session: Final = session
        self.remote: Final = remote
        self.authority: Final = authority
        self.key = key.credential.keys[-1]  # that is in use
        self.since_ms = key.since_ms
        self.sequence = key.since_ms // _S_MS  # of the last word: higher each time, whatever a clock does
        self.tried_ns: int | None = None


class Renewals:
    """Of all outstations of a link that have an authority."""

    def __init__(
        self, path: Path, outstations: Iterable[Renewed], *, age_ns: int, clock: Clock,
        tell: Callable[[list[StationEvent]], None], wake: Callable[[], None],
    ) -> None:  # fmt: skip
        """`age_ns`: how old a key gets. `tell`: for what sessions say to a key that is kept."""
        self.deadline_ns = 0  # when `on_deadline` wants to be called
        self._path: Final = path
        self._outstations: Final = {one.session: one for one in outstations}
        self._age_ms: Final = time_ms(age_ns)
        self._clock: Final = clock
        self._tell: Final = tell
        self._wake: Final = wake
        self._changes: Final = asyncio.Queue[tuple[Renewed, KeysChanged]]()  # a few for each outstation

    async def run(self) -> None:
        """Put what sessions tell into the file, in the order they told it."""
        worker = Worker("dnp3-keys")  # its thread begins with the first change
        try:
            while True:
                one, changed = await self._changes.get()
                now_ms, fault = time_ms(self._clock.wall_ns()), ""
                write = partial(write_keys, self._path, one.remote, changed.user, changed.credential, now_ms)
                try:
                    await worker.run(write)
                except KeyFault as error:
                    fault = str(error)
                    _log.error("update keys cannot be written", extra={"reason": fault, "remote": one.remote})
                if changed.is_awaited:
                    now_ns = self._clock.monotonic_ns()
                    events = one.session.keys_kept(changed, now_ns, is_kept=not fault)
                    self._tell([StationEvent(one.session, event) for event in events])
                    self._wake()
        finally:
            worker.close()

    def on_deadline(self, now_ns: int) -> None:
        """Bring new keys where they are old, or from a time that is yet to come."""
        if now_ns < self.deadline_ns:
            return
        self.deadline_ns = now_ns + LOOK_NS
        now_ms = time_ms(self._clock.wall_ns())
        for one in self._outstations.values():
            age_ms = now_ms - one.since_ms
            is_old = age_ms >= self._age_ms or (age_ms < 0 and self._clock.is_synchronised())
            is_tried = one.tried_ns is not None and now_ns - one.tried_ns < AGAIN_NS
            if is_old and not is_tried and one.session.has_keys:
                one.tried_ns = now_ns
                one.sequence = max(now_ms // _S_MS, one.sequence + 1)
                one.session.change_update_key(one.authority, one.sequence)
                self._wake()

    def take(self, session: object, changed: KeysChanged) -> None:
        """Something that a session told."""
        one = self._outstations.get(session)  # type: ignore[call-overload]  # others have no authority
        if one is None:
            return
        if not changed.is_awaited and changed.credential.keys[0] != one.key:
            one.key, one.since_ms = changed.credential.keys[0], time_ms(self._clock.wall_ns())
            _log.info("an outstation has a new update key", extra={"remote": one.remote})
        self._changes.put_nowait((one, changed))
