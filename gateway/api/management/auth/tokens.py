"""API tokens, with which programs and wall displays authenticate without a password."""

from __future__ import annotations

import hashlib
import secrets
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.users.store import locked
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.atomic_file import give_to_owner, replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import TOKENS

PREFIX: Final = "gwt_"  # lets users and secret scanners recognise a token
TOKENS_MAX: Final = 500
USED_SAVED_EVERY_NS: Final = 10 * 60_000_000_000


class Token(msgspec.Struct, kw_only=True, omit_defaults=True):
    """The stored record of an API token for one program or wall display."""

    digest: str  # SHA-256 of the token; the token itself is not stored
    role: str
    opens_pages: bool = False  # for a wall display: its URL opens the console without a login
    is_guest: bool = False  # with `opens_pages`: a demo guest with the rights of its role, not a display
    reads_documents: bool = False
    made_ns: int
    made_by: str
    # the user who created it, directly or through another token; None if not recorded
    owner: str | None = None
    ends_ns: int | None = None  # wall-clock expiry time; None if it never expires
    used_ns: int = 0
    used_from: str = ""


class _File(msgspec.Struct, kw_only=True):
    version: int = 1
    tokens: dict[str, Token] = {}


class Tokens:
    """Token store, keyed by token name. The `gateway user` command also modifies its file."""

    def __init__(self, clock: Clock, state: Path) -> None:
        self._clock: Final = clock
        self._path: Final = state / TOKENS
        self._lock: Final = threading.Lock()
        self._names: dict[str, str] = {}  # token names by digest
        self._saved_ns = clock.monotonic_ns()
        self._is_unsaved = False
        # inode, mtime and size of the file when it was last read
        self._stamp: tuple[int, int, int] | None = None
        self.by_name: dict[str, Token] = {}

    def find(self, text: str) -> tuple[str, Token] | None:
        """Return the name and record of the token `text`, or None if it is unknown or has expired."""
        digest = hashlib.sha256(text.encode(errors="replace")).hexdigest()
        name = self._names.get(digest, "")
        token = self.by_name.get(name)
        if token is None or token.digest != digest or self.has_expired(token):
            return None
        return name, token

    def has_expired(self, token: Token) -> bool:
        """Return whether the token has expired."""
        return token.ends_ns is not None and self._clock.wall_ns() >= token.ends_ns

    def record_use(self, token: Token, peer: str) -> None:
        """Record that `peer` has just used the token."""
        token.used_ns, token.used_from = self._clock.wall_ns(), peer
        self._is_unsaved = True

    @property
    def is_save_due(self) -> bool:
        """Whether the last-use times are due to be saved."""
        return self._is_unsaved and self._clock.monotonic_ns() - self._saved_ns > USED_SAVED_EVERY_NS

    @property
    def is_stale(self) -> bool:
        """Whether another process has changed the file."""
        return self._stamp_now() != self._stamp

    def creators(self, token: Token) -> list[str]:
        """Return the owner, or if none is recorded, each name in the chain of `made_by`."""
        names: list[str] = []
        link: Token | None = token
        while link is not None and link.owner is None and link.made_by not in names:
            names.append(link.made_by)
            link = self.by_name.get(link.made_by)
        return names if link is None or link.owner is None else [*names, link.owner]

    def by_creator(self) -> dict[str, list[tuple[str, str]]]:
        """Return the name and role of each token, sorted, for each of its `creators`."""
        created: dict[str, list[tuple[str, str]]] = {}
        for name, token in sorted(self.by_name.items()):
            for creator in self.creators(token):
                created.setdefault(creator, []).append((name, token.role))
        return created

    # Persistence: these methods block

    def load(self) -> None:
        """Read the token file.

        Raises `StorageError` if it is unreadable, so that valid tokens are not reported as invalid.
        """
        with self._lock:
            self._read()

    def _read(self) -> None:
        stamp = self._stamp_now()
        try:
            contents = msgspec.json.decode(self._path.read_bytes(), type=_File)
            for token in contents.tokens.values():
                Role.of(token.role)
        except FileNotFoundError:
            contents = _File()
        except (OSError, msgspec.MsgspecError, KeyError) as error:
            raise StorageError(f"cannot load {self._path}: {error}") from error
        for name, token in contents.tokens.items():
            cached = self.by_name.get(name)
            if cached is not None and cached.digest == token.digest:
                token.used_ns, token.used_from = cached.used_ns, cached.used_from
        self._set_tokens(contents.tokens)
        self._stamp = stamp

    def add(
        self,
        name: str,
        role: Role,
        *,
        by: str,
        ends_ns: int | None,
        owner: str | None = None,
        opens_pages: bool = False,
        is_guest: bool = False,
        reads_documents: bool = False,
    ) -> str:
        """Create a token and return its secret, to be shown once. Raises `StorageError`."""
        text = PREFIX + secrets.token_urlsafe(32)
        token = Token(
            digest=hashlib.sha256(text.encode()).hexdigest(),
            role=role.word,
            opens_pages=opens_pages,
            is_guest=is_guest,
            reads_documents=reads_documents,
            made_ns=self._clock.wall_ns(),
            made_by=by,
            owner=owner,
            ends_ns=ends_ns,
        )
        with self._changing():
            self._replace({**self.by_name, name: token})
        return text

    def remove(self, name: str) -> None:
        """Remove a token, so that it no longer authenticates. Raises `StorageError`."""
        with self._changing():
            self._replace({other: token for other, token in self.by_name.items() if other != name})

    def revoke(self, user: str, role: Role | None) -> list[str]:
        """Remove the tokens of `user` that exceed `role`, or all if it is None. Return their names.

        Raises `StorageError`.
        """
        with self._changing():
            revoked = [
                name
                for name, token in self.by_name.items()
                if user in self.creators(token) and (role is None or Role.of(token.role) > role)
            ]
            if revoked:
                self._replace({name: token for name, token in self.by_name.items() if name not in revoked})
        return revoked

    def save(self) -> None:
        """Save the last-use times if they have changed. Raises `StorageError`."""
        if self._is_unsaved:
            with self._changing():
                self._replace(self.by_name)

    @contextmanager
    def _changing(self) -> Iterator[None]:
        """Lock the file and read it again, so that a write never restores a revoked token."""
        try:
            with self._lock, locked(self._path.parent):
                self._read()
                yield
        except OSError as error:
            raise StorageError(f"cannot write {self._path}: {error.strerror or error}") from error

    def _stamp_now(self) -> tuple[int, int, int] | None:
        try:
            status = self._path.stat()
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns, status.st_size

    def _replace(self, tokens: dict[str, Token]) -> None:
        was_unsaved = self._is_unsaved
        self._is_unsaved, self._saved_ns = False, self._clock.monotonic_ns()
        data = msgspec.json.format(msgspec.json.encode(_File(tokens=tokens)), indent=2) + b"\n"
        try:
            replace_file(RealFileSystem(), self._path, data, mode=0o600)
        except OSError:
            self._is_unsaved |= was_unsaved
            raise
        give_to_owner(self._path)
        self._set_tokens(tokens)
        self._stamp = self._stamp_now()

    def _set_tokens(self, tokens: dict[str, Token]) -> None:
        self.by_name, self._names = tokens, {token.digest: name for name, token in tokens.items()}
