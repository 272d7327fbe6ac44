"""Tokens: programs and wall displays come in with them, without a password."""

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
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import TOKENS
from gateway.disk.whole import give_to_owner, replace_file

PREFIX: Final = "gwt_"  # by which people, and programs that look for secrets in texts, know one
TOKENS_MAX: Final = 500
USED_SAVED_EVERY_NS: Final = 10 * 60_000_000_000


class Token(msgspec.Struct, kw_only=True, omit_defaults=True):
    """One program, or one display."""

    digest: str  # SHA-256; the token itself is kept nowhere
    role: str
    opens_pages: bool = False  # for a display: its address opens the console without a login
    is_guest: bool = False  # with `opens_pages`: no display, but somebody who tries the demo, as a viewer may
    reads_documents: bool = False
    made_ns: int
    made_by: str
    owner: str | None = None  # the user who made it, also through another token; None: not recorded
    ends_ns: int | None = None  # wall clock
    used_ns: int = 0
    used_from: str = ""


class _File(msgspec.Struct, kw_only=True):
    version: int = 1
    tokens: dict[str, Token] = {}


class Tokens:
    """By name. `gateway user` changes the file too."""

    def __init__(self, clock: Clock, state: Path) -> None:
        self._clock: Final = clock
        self._path: Final = state / TOKENS
        self._lock: Final = threading.Lock()
        self._names: dict[str, str] = {}  # by digest
        self._saved_ns = clock.monotonic_ns()
        self._is_unsaved = False
        self._stamp: tuple[int, int, int] | None = None  # of the file that was read
        self.named: dict[str, Token] = {}

    def find(self, text: str) -> tuple[str, Token] | None:
        """Name and token; None where there is none, or not any more."""
        digest = hashlib.sha256(text.encode(errors="replace")).hexdigest()
        name = self._names.get(digest, "")
        token = self.named.get(name)
        if token is None or token.digest != digest or self.has_ended(token):
            return None
        return name, token

    def has_ended(self, token: Token) -> bool:
        """Whether its time is over."""
        return token.ends_ns is not None and self._clock.wall_ns() >= token.ends_ns

    def use(self, token: Token, peer: str) -> None:
        """Somebody came with it."""
        token.used_ns, token.used_from = self._clock.wall_ns(), peer
        self._is_unsaved = True

    @property
    def is_unsaved_long(self) -> bool:
        """Whether the last uses should be written down."""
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
            link = self.named.get(link.made_by)
        return names if link is None or link.owner is None else [*names, link.owner]

    # The file: these block

    def load(self) -> None:
        """Raises `StorageError`: a token is not called wrong when that is unknown."""
        with self._lock:
            self._read()

    def _read(self) -> None:
        stamp = self._stamp_now()
        try:
            found = msgspec.json.decode(self._path.read_bytes(), type=_File)
            for token in found.tokens.values():
                Role.of(token.role)
        except FileNotFoundError:
            found = _File()
        except (OSError, msgspec.MsgspecError, KeyError) as error:
            raise StorageError(f"{self._path}: cannot be used: {error}") from error
        for name, token in found.tokens.items():
            known = self.named.get(name)
            if known is not None and known.digest == token.digest:
                token.used_ns, token.used_from = known.used_ns, known.used_from
        self._use(found.tokens)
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
        """A new one; returns it, to be shown once. Raises `StorageError`."""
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
            self._replace({**self.named, name: token})
        return text

    def remove(self, name: str) -> None:
        """Nobody comes in with it any more. Raises `StorageError`."""
        with self._changing():
            self._replace({known: token for known, token in self.named.items() if known != name})

    def revoke(self, user: str, role: Role | None) -> list[str]:
        """Remove the tokens of `user` that exceed `role`, or all if it is None. Return their names.

        Raises `StorageError`.
        """
        with self._changing():
            revoked = [
                name
                for name, token in self.named.items()
                if user in self.creators(token) and (role is None or Role.of(token.role) > role)
            ]
            if revoked:
                self._replace({name: token for name, token in self.named.items() if name not in revoked})
        return revoked

    def save(self) -> None:
        """When each was used last. Raises `StorageError`."""
        if self._is_unsaved:
            with self._changing():
                self._replace(self.named)

    @contextmanager
    def _changing(self) -> Iterator[None]:
        """Lock the file and read it again, so that a write never restores a revoked token."""
        try:
            with self._lock, locked(self._path.parent):
                self._read()
                yield
        except OSError as error:
            raise StorageError(f"{self._path}: cannot be written: {error.strerror or error}") from error

    def _stamp_now(self) -> tuple[int, int, int] | None:
        try:
            found = self._path.stat()
        except OSError:
            return None
        return found.st_ino, found.st_mtime_ns, found.st_size

    def _replace(self, tokens: dict[str, Token]) -> None:
        self._is_unsaved, self._saved_ns = False, self._clock.monotonic_ns()
        data = msgspec.json.format(msgspec.json.encode(_File(tokens=tokens)), indent=2) + b"\n"
        replace_file(RealFileSystem(), self._path, data, mode=0o600)
        give_to_owner(self._path)
        self._use(tokens)
        self._stamp = self._stamp_now()

    def _use(self, tokens: dict[str, Token]) -> None:
        self.named, self._names = tokens, {token.digest: name for name, token in tokens.items()}
