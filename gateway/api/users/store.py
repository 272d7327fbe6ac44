"""The user store: accounts and roles for the gateway, its console and its servers."""

from __future__ import annotations

import fcntl
import hashlib
import logging
import os
import secrets
import unicodedata
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from zlib import crc32

import msgspec

from gateway.api.users.guessable import fold_text, why_guessable
from gateway.api.users.passwords import hash_password, needs_rehash, verify_password
from gateway.config.permissions import describe_os_error
from gateway.core.errors import GatewayError
from gateway.core.role import Role
from gateway.disk.atomic_file import give_to_owner, replace_file
from gateway.disk.filesystem import RealFileSystem

__all__ = ["FILE", "Account", "Role", "User", "UserStore", "UsersError", "normalise_name"]

_log = logging.getLogger("gateway.users")

FILE: Final = "users.json"
NAME_MAX: Final = 64
PASSWORD_MIN: Final = 8
PASSWORD_MAX: Final = 256
USERS_MAX: Final = 1000


class User(msgspec.Struct, frozen=True, kw_only=True):
    """The stored account of a person or program."""

    role: str
    password: str = ""  # hash from `gateway.api.users.passwords`; empty if there is no password
    certificates: tuple[str, ...] = ()  # hexadecimal SHA-256 digests of the user's client certificates
    key: str = ""  # changes with each new password, which ends the sessions of the old one
    is_external: bool = False  # logs in through an identity provider, which assigns the role
    reads_documents: bool = False  # permission to view document content, which no role includes


class _Stored(msgspec.Struct, frozen=True, kw_only=True):
    version: int = 1
    users: dict[str, User] = {}


class UsersError(GatewayError):
    """The user file cannot be used, or a change to it is not possible."""


class InvalidCredentialError(UsersError):
    """A user name or password does not meet the requirements."""


class UnknownUserError(UsersError):
    """There is no user with the given name."""


class UserConflictError(UsersError):
    """The change conflicts with the existing users."""


class Account(msgspec.Struct, frozen=True, kw_only=True):
    """The details of a user that a session needs."""

    name: str
    role: Role
    key: str
    has_password: bool
    is_external: bool = False
    reads_documents: bool = False


class UserStore:
    """Access to the user file.

    The file can change at any time, so each call reads it again. Every method blocks.
    """

    def __init__(self, state: Path) -> None:
        self.path: Final = state / FILE

    def read(self) -> dict[str, User]:
        """Return all users by name. Raises `UsersError`."""
        try:
            data = self.path.read_bytes()
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise UsersError(f"cannot read {self.path}: {describe_os_error(error, 'read')}") from error
        try:
            stored = msgspec.json.decode(data, type=_Stored)
            if stored.version != 1:
                raise UsersError(f"{self.path}: unsupported file version {stored.version}, expected 1")
            for name, user in stored.users.items():
                _role_of(name, user)
        except (msgspec.MsgspecError, ValueError) as error:
            raise UsersError(f"{self.path} is damaged: {error}") from error
        return stored.users

    def accounts(self) -> dict[str, Account]:
        """Return the `Account` of each user. Raises `UsersError`."""
        return {name: _account(name, user) for name, user in self.read().items()}

    # Logging in

    def log_in(self, name: str, password: str) -> Account | None:
        """Verify a password and return the user's account.

        Return None for a wrong name or a wrong password; both cases take the same time.
        """
        users, name = self.read(), normalise_name(name)
        user = users.get(name)
        if user is None or not user.password:
            verify_password(password, _decoy_hash(users, name))
            return None
        if not verify_password(password, user.password):
            return None
        if needs_rehash(user.password):
            self._rehash(name, user, password)
        return _account(name, user)

    def _rehash(self, name: str, user: User, password: str) -> None:
        """Hash a password again with the current parameters. If the write fails, the old hash stays valid."""
        new = hash_password(password)

        def change(users: dict[str, User]) -> None:
            if users.get(name) == user:
                users[name] = msgspec.structs.replace(user, password=new)

        try:
            self._change(change)
        except UsersError as error:
            _log.warning("cannot upgrade a password hash", extra={"user": name, "fault": str(error)})

    def user_by_certificate(self, der: bytes) -> tuple[str, Role] | None:
        """Return the name and role of the user who has this certificate, or None."""
        digest = hashlib.sha256(der).hexdigest()
        for name, user in self.read().items():
            if digest in user.certificates:
                return name, _role_of(name, user)
        return None

    # Changes

    def add(self, name: str, role: Role, password: str | None = None) -> None:
        """Add a user. Without a password, the user cannot log in yet."""
        normalised = _validate_name(name)
        password_hash = "" if password is None else _validate_and_hash(password, normalised)

        def change(users: dict[str, User]) -> None:
            if normalised in users:
                raise UserConflictError(
                    f"user {normalised} already exists: use gateway user password, role or remove"
                )
            _check_distinct(users, normalised)
            if len(users) >= USERS_MAX:
                raise UserConflictError(f"too many users: the limit is {USERS_MAX}")
            users[normalised] = User(role=role.word, password=password_hash, key=_new_key())

        self._change(change)

    def upsert_external(self, name: str, role: Role) -> None:
        """Add or update a user whom an identity provider has authenticated, with the role that it assigns."""
        normalised = _validate_name(name)

        def change(users: dict[str, User]) -> None:
            existing = users.get(normalised)
            if existing is not None and not existing.is_external:
                raise UserConflictError(
                    f"{normalised} is already a local user of this gateway and must log in locally"
                )
            if existing is None:
                _check_distinct(users, normalised)
            if existing is None and len(users) >= USERS_MAX:
                raise UserConflictError(f"too many users: the limit is {USERS_MAX}")
            user = existing or User(role=role.word, key=_new_key(), is_external=True)
            users[normalised] = msgspec.structs.replace(user, role=role.word)

        self._change(change)

    def set_role(self, name: str, role: Role, *, keeps_administrator: bool = False) -> None:
        """Change a user's role, with immediate effect.

        With `keeps_administrator`, reject the change if it would leave no administrator who can log in.
        """

        def change(users: dict[str, User]) -> None:
            users[normalise_name(name)] = msgspec.structs.replace(_find(users, name), role=role.word)

        self._change(change, keeps_administrator=keeps_administrator)

    def set_reads_documents(self, name: str, *, is_allowed: bool) -> None:
        """Set whether the user can view document content, with immediate effect."""

        def change(users: dict[str, User]) -> None:
            user = _find(users, name)
            users[normalise_name(name)] = msgspec.structs.replace(user, reads_documents=is_allowed)

        self._change(change)

    def set_password(self, name: str, password: str) -> None:
        """Change a user's password. Sessions that were opened with the old password end immediately."""
        password_hash = _validate_and_hash(password, normalise_name(name))

        def change(users: dict[str, User]) -> None:
            user = _find(users, name)
            users[normalise_name(name)] = msgspec.structs.replace(
                user, password=password_hash, key=_new_key()
            )

        self._change(change)

    def add_certificate(self, name: str, der: bytes) -> None:
        """Add a client certificate with which the user can log in."""
        digest = hashlib.sha256(der).hexdigest()

        def change(users: dict[str, User]) -> None:
            owner = next(
                (user_name for user_name, user in users.items() if digest in user.certificates), None
            )
            if owner is not None:
                raise UserConflictError(f"this certificate already belongs to {owner}")
            user = _find(users, name)
            certificates = (*user.certificates, digest)
            users[normalise_name(name)] = msgspec.structs.replace(user, certificates=certificates)

        self._change(change)

    def remove(self, name: str, *, keeps_administrator: bool = False) -> None:
        """Remove a user. `keeps_administrator` works as in `set_role`."""

        def change(users: dict[str, User]) -> None:
            _find(users, name)
            del users[normalise_name(name)]

        self._change(change, keeps_administrator=keeps_administrator)

    def replace(self, changes: Mapping[str, tuple[User | None, User | None]]) -> list[str]:
        """Apply each (old, new) pair whose user is still `old`, and return their names. None is no user."""
        names: list[str] = []

        def change(users: dict[str, User]) -> None:
            for name, (old, new) in changes.items():
                if users.get(name) != old:
                    continue
                names.append(name)
                if new is None:
                    users.pop(name, None)
                else:
                    _role_of(name, new)
                    users[name] = new

        try:
            self._change(change)
        except ValueError as error:
            raise UsersError(str(error)) from error
        return names

    def _change(
        self, change: Callable[[dict[str, User]], None], *, keeps_administrator: bool = False
    ) -> None:
        """Read the file, apply `change` and write it back, holding a lock against other processes."""
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True)
            with locked(self.path.parent):
                users = self.read()
                change(users)
                if keeps_administrator and not any(map(is_administrator, users.values())):
                    raise UserConflictError(
                        "this would leave the gateway without an administrator: add another one first"
                    )
                data = msgspec.json.format(msgspec.json.encode(_Stored(users=users)), indent=2) + b"\n"
                replace_file(RealFileSystem(), self.path, data, mode=0o600)
                give_to_owner(self.path)
        except OSError as error:
            raise UsersError(f"cannot update {self.path}: {describe_os_error(error, 'write')}") from error


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Hold an exclusive lock on a directory, so that other processes cannot change it concurrently.

    Blocks.
    """
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _find(users: dict[str, User], name: str) -> User:
    user = users.get(normalise_name(name))
    if user is None:
        names = ", ".join(sorted(users)[:10])
        raise UnknownUserError(f"there is no user {name!r:.100}{names and f', but {names}'}")
    return user


def is_administrator(user: User) -> bool:
    """Return whether the user is an administrator who can log in to the console with a password."""
    return user.role == Role.ADMINISTRATOR.word and bool(user.password)


def _account(name: str, user: User) -> Account:
    return Account(
        name=name,
        role=_role_of(name, user),
        key=user.key,
        has_password=bool(user.password),
        is_external=user.is_external,
        reads_documents=user.reads_documents,
    )


def _new_key() -> str:
    return secrets.token_hex(4)


def _role_of(name: str, user: User) -> Role:
    try:
        return Role.of(user.role)
    except KeyError:
        names = ", ".join(role.name.lower() for role in Role)
        raise ValueError(f"{name} has the role {user.role!r}, expected one of {names}") from None


def normalise_name(text: str) -> str:
    """Normalise a user name: convert it to Unicode form NFC and strip surrounding whitespace."""
    return unicodedata.normalize("NFC", text).strip()


def _check_distinct(users: Mapping[str, User], name: str) -> None:
    """Reject a new name that readers of the audit log could confuse with an existing one."""
    key = fold_text(name)
    if similar := next((existing for existing in users if fold_text(existing) == key), None):
        raise UserConflictError(f"{name} is too similar to the existing user {similar}: choose another name")


def _validate_name(name: str) -> str:
    normalised = normalise_name(name)
    if not normalised or len(normalised) > NAME_MAX or not normalised.isprintable():
        raise InvalidCredentialError(f"found {name!r:.100} as a name, expected 1 to {NAME_MAX} characters")
    return normalised


def _validate_and_hash(password: str, name: str) -> str:
    if not PASSWORD_MIN <= len(password) <= PASSWORD_MAX:
        problem = f"found a password of {len(password)} characters"
        raise InvalidCredentialError(f"{problem}, expected {PASSWORD_MIN} to {PASSWORD_MAX}")
    if reason := why_guessable(password, user=name):
        raise InvalidCredentialError(
            f"found a password that {reason}, expected one that is hard to guess: use several words"
        )
    return hash_password(password)


def _decoy_hash(users: Mapping[str, User], name: str) -> str:
    """Return a decoy hash to verify for an unknown user, so that the login takes as long as
    for a real one.
    """
    hashes = [user.password for user in users.values() if user.password]
    return hashes[crc32(name.encode(errors="replace")) % len(hashes)] if hashes else ""
