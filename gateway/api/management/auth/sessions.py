"""Console login sessions. Expiry uses the monotonic clock, so setting the system time has no effect."""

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
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import PlainFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import SESSIONS
from gateway.disk.state_file import AS_BYTES, StateFile

_log = logging.getLogger("gateway.management")

# Limit (Console): Login sessions.
# Beyond: The least recently used session ends.
SESSIONS_MAX: Final = 500  # beyond this, the least recently used session ends
SAVED_EVERY_NS: Final = 10 * 60_000_000_000  # a crash can extend a session by at most this long


class Session(msgspec.Struct, kw_only=True):
    """A login session of one user in one browser."""

    id: str  # public identifier for session lists; cannot be used to log in
    user: str
    key: str  # the user's password key at login; a new password invalidates the session
    peer: str
    agent: str  # the browser's User-Agent
    begun_ns: int  # wall-clock login time, for display
    begun_monotonic_ns: int
    used_monotonic_ns: int  # time of the user's last input
    is_locked: bool = False


class _StoredSession(msgspec.Struct, kw_only=True):
    """A session as stored on disk. It holds ages, because monotonic times are meaningless after a restart."""

    digest: bytes
    session: Session


class _File(msgspec.Struct, kw_only=True):
    version: int = 1
    device_key: bytes
    sessions: list[_StoredSession] = []


class Sessions:
    """Session store, keyed by the digest of each session's secret.

    Sessions are saved in the state directory, so they survive a restart. They are not included in backups.
    """

    def __init__(self, clock: Clock, state: Path) -> None:
        self._clock: Final = clock
        self._path: Final = state / SESSIONS
        self._file: Final = StateFile(
            PlainFile(RealFileSystem(), self._path, mode=0o600),
            AS_BYTES,
            consequence="a restart undoes the latest logins and logouts",
        )
        self._sessions: Final[dict[bytes, Session]] = {}
        self._device_key = secrets.token_bytes(32)
        self._saved_ns = clock.monotonic_ns()
        self.lock_ns = 30 * 60_000_000_000
        self.lifetime_ns = 12 * 3600_000_000_000

    # Session lifecycle

    def create(self, user: str, *, key: str, peer: str, agent: str) -> str:
        """Create a session and return its secret, which is not stored."""
        secret, now_ns = secrets.token_urlsafe(32), self._clock.monotonic_ns()
        while len(self._sessions) >= SESSIONS_MAX:
            del self._sessions[
                min(self._sessions, key=lambda digest: self._sessions[digest].used_monotonic_ns)
            ]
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
        """Return the session with this secret, or None if it has ended."""
        self._expire()
        return self._sessions.get(_digest(secret))

    def by_id(self, identity: str) -> Session | None:
        """Return the session with this ID, or None."""
        return next((session for session in self.active() if session.id == identity), None)

    def touch(self, identity: str) -> None:
        """Record user activity in a session, which resets its idle time."""
        session = self.by_id(identity)
        if session is not None:
            session.used_monotonic_ns = self._clock.monotonic_ns()

    def active(self) -> Iterator[Session]:
        """Yield all sessions that have not expired."""
        self._expire()
        yield from tuple(self._sessions.values())

    def end(self, identity: str) -> bool:
        """End the session with this ID. Return whether it existed."""
        for key, session in list(self._sessions.items()):
            if session.id == identity:
                del self._sessions[key]
                return True
        return False

    def _expire(self) -> None:
        now_ns = self._clock.monotonic_ns()
        for key, session in list(self._sessions.items()):
            if now_ns - session.begun_monotonic_ns > self.lifetime_ns:
                del self._sessions[key]
            elif now_ns - session.used_monotonic_ns > self.lock_ns:
                session.is_locked = True

    # Browsers from which a user has logged in before

    def device_token_for(self, user: str) -> str:
        """Return a signed token that a browser stores so that it is recognised at the user's next login."""
        nonce = secrets.token_urlsafe(12)
        return f"{nonce}.{self._sign(user, nonce)}"

    def is_device_of(self, user: str, device: str) -> bool:
        """Return whether the token `device` proves that `user` has logged in from this browser before."""
        nonce, _, seal = device.partition(".")
        return bool(nonce) and hmac.compare_digest(self._sign(user, nonce), seal)

    def _sign(self, user: str, nonce: str) -> str:
        text = f"{nonce} {user}".encode(errors="replace")
        return hmac.new(self._device_key, text, hashlib.sha256).hexdigest()[:32]

    # Persistence

    @property
    def is_save_due(self) -> bool:
        """Whether the session ages on disk are old enough to be saved again."""
        return bool(self._sessions) and self._clock.monotonic_ns() - self._saved_ns > SAVED_EVERY_NS

    def load(self) -> None:
        """Load the sessions that were saved before the restart. Blocks."""
        try:
            if (data := self._file.load()) is None:
                return
            contents = msgspec.json.decode(data, type=_File)
        except (StorageError, msgspec.MsgspecError, UnicodeError) as error:
            reason = str(error) if isinstance(error, StorageError) else f"{self._path}: is corrupt: {error}"
            _log.warning("cannot load sessions: all users must log in again", extra={"fault": reason})
            return
        now_ns = self._clock.monotonic_ns()
        self._device_key = contents.device_key
        for stored in contents.sessions:
            stored.session.begun_monotonic_ns = now_ns - stored.session.begun_monotonic_ns
            stored.session.used_monotonic_ns = now_ns - stored.session.used_monotonic_ns
            self._sessions[stored.digest] = stored.session

    def serialize(self) -> bytes:
        """Serialise the current sessions for the sessions file."""
        now_ns = self._saved_ns = self._clock.monotonic_ns()
        stored = [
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
        return msgspec.json.encode(_File(device_key=self._device_key, sessions=stored))

    def write(self, data: bytes) -> None:
        """Write the output of `serialize` to disk. If that fails, the gateway retries. Blocks."""
        self._file.save(data)


def _digest(secret: str) -> bytes:
    return hashlib.sha256(secret.encode(errors="replace")).digest()
