"""Who is logged in to the console. A session ends by running time: a clock that is set changes nothing."""

from __future__ import annotations

import hashlib
import hmac
import logging
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import SESSIONS
from gateway.disk.whole import replace_file

_log = logging.getLogger("gateway.management")

# Limit (Console): Login sessions.
# Beyond: The least recently used session ends.
SESSIONS_MAX: Final = 500  # the one that was used the longest ago goes
SAVED_EVERY_NS: Final = 10 * 60_000_000_000  # so much running time may be given back by a crash


class Session(msgspec.Struct, kw_only=True):
    """One login of one user in one browser."""

    id: str  # in lists: nobody can log in with it
    user: str
    key: str  # of the user's password at that time
    peer: str
    agent: str  # what the browser calls itself
    begun_ns: int  # wall clock, for people
    begun_monotonic_ns: int
    used_monotonic_ns: int  # the last input of its user
    is_locked: bool = False


class _StoredSession(msgspec.Struct, kw_only=True):
    """A session in the file: ages instead of times, which mean nothing after a restart."""

    digest: bytes
    session: Session


class _File(msgspec.Struct, kw_only=True):
    version: int = 1
    device_key: bytes
    sessions: list[_StoredSession] = []


class Sessions:
    """By the digest of their secrets. Kept in the state, so that a restart ends none; no backup has them."""

    def __init__(self, clock: Clock, state: Path) -> None:
        self._clock: Final = clock
        self._path: Final = state / SESSIONS
        self._sessions: Final[dict[bytes, Session]] = {}
        self._device_key = secrets.token_bytes(32)
        self._saved_ns = clock.monotonic_ns()
        self.lock_ns = 30 * 60_000_000_000
        self.longest_ns = 12 * 3600_000_000_000

    # Life

    def begin(self, user: str, *, key: str, peer: str, agent: str) -> str:
        """A new one; returns its secret, which is kept nowhere."""
        secret, now_ns = secrets.token_urlsafe(32), self._clock.monotonic_ns()
        while len(self._sessions) >= SESSIONS_MAX:
            del self._sessions[min(self._sessions, key=lambda one: self._sessions[one].used_monotonic_ns)]
        self._sessions[_digest(secret)] = Session(
            id=secrets.token_hex(4),
            user=user,
            key=key,
            peer=peer,
            agent=agent[:200],
            begun_ns=self._clock.wall_ns(),
            begun_monotonic_ns=now_ns,
            used_monotonic_ns=now_ns,
        )
        return secret

    def find(self, secret: str) -> Session | None:
        """The session with this secret; None where it has ended."""
        self._expire()
        return self._sessions.get(_digest(secret))

    def named(self, identity: str) -> Session | None:
        """By its id."""
        return next((one for one in self.listed() if one.id == identity), None)

    def use(self, identity: str) -> None:
        """Its user is there."""
        session = self.named(identity)
        if session is not None:
            session.used_monotonic_ns = self._clock.monotonic_ns()

    def listed(self) -> Iterator[Session]:
        """All that go on."""
        self._expire()
        yield from tuple(self._sessions.values())

    def end(self, identity: str) -> bool:
        """Whether there was one of this id."""
        for key, session in list(self._sessions.items()):
            if session.id == identity:
                del self._sessions[key]
                return True
        return False

    def _expire(self) -> None:
        now_ns = self._clock.monotonic_ns()
        for key, session in list(self._sessions.items()):
            if now_ns - session.begun_monotonic_ns > self.longest_ns:
                del self._sessions[key]
            elif now_ns - session.used_monotonic_ns > self.lock_ns:
                session.is_locked = True

    # Browsers that their users have used before

    def device_for(self, user: str) -> str:
        """What a browser keeps to be known again."""
        nonce = secrets.token_urlsafe(12)
        return f"{nonce}.{self._seal(user, nonce)}"

    def is_device_of(self, user: str, device: str) -> bool:
        """Whether this user has come in from this browser before."""
        nonce, _, seal = device.partition(".")
        return bool(nonce) and hmac.compare_digest(self._seal(user, nonce), seal)

    def _seal(self, user: str, nonce: str) -> str:
        text = f"{nonce} {user}".encode(errors="replace")
        return hmac.new(self._device_key, text, hashlib.sha256).hexdigest()[:32]

    # The file

    @property
    def is_unsaved_long(self) -> bool:
        """Whether running times in the file are old."""
        return bool(self._sessions) and self._clock.monotonic_ns() - self._saved_ns > SAVED_EVERY_NS

    def load(self) -> None:
        """What was there before the restart. Blocks."""
        try:
            found = msgspec.json.decode(self._path.read_bytes(), type=_File)
        except FileNotFoundError:
            return
        except (OSError, msgspec.MsgspecError) as error:
            _log.warning("everybody has to log in again", extra={"fault": f"{self._path}: {error}"})
            return
        now_ns = self._clock.monotonic_ns()
        self._device_key = found.device_key
        for one in found.sessions:
            one.session.begun_monotonic_ns = now_ns - one.session.begun_monotonic_ns
            one.session.used_monotonic_ns = now_ns - one.session.used_monotonic_ns
            self._sessions[one.digest] = one.session

    def encoded(self) -> bytes:
        """The file as it is to be now."""
        now_ns = self._saved_ns = self._clock.monotonic_ns()
        kept = [
            _StoredSession(
                digest=digest,
                session=msgspec.structs.replace(
                    session,
                    begun_monotonic_ns=now_ns - session.begun_monotonic_ns,
                    used_monotonic_ns=now_ns - session.used_monotonic_ns,
                ),
            )
            for digest, session in self._sessions.items()
        ]
        return msgspec.json.encode(_File(device_key=self._device_key, sessions=kept))

    def write(self, data: bytes) -> None:
        """What `encoded` gave. Blocks. Where it cannot be, a restart ends sessions, and nothing else."""
        try:
            replace_file(RealFileSystem(), self._path, data, mode=0o600)
        except OSError as error:
            _log.warning("sessions will end with a restart", extra={"fault": f"{self._path}: {error}"})


def _digest(secret: str) -> bytes:
    return hashlib.sha256(secret.encode(errors="replace")).digest()
