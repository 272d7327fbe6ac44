"""Who may log in to the gateway, its console and its servers, and as what."""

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

from gateway.api.users.guessable import folded, why_guessable
from gateway.api.users.passwords import hashed, is_outdated, is_password
from gateway.core.errors import GatewayError
from gateway.core.role import Role
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import give_to_owner, replace_file

__all__ = ["FILE", "Account", "Role", "User", "UserStore", "UsersError", "plain_name"]

_log = logging.getLogger("gateway.users")

FILE: Final = "users.json"
NAME_MAX: Final = 64
PASSWORD_MIN: Final = 8
PASSWORD_MAX: Final = 256
USERS_MAX: Final = 1000


class User(msgspec.Struct, frozen=True, kw_only=True):
    """One person or program."""

    role: str
    password: str = ""  # as `gateway.api.users.passwords` keeps it; empty: none
    certificates: tuple[str, ...] = ()  # SHA-256 of those that log in, in hex
    key: str = ""  # another one with each new password: sessions of the old one end by it
    is_external: bool = False  # logs in at a provider, which says the role
    reads_documents: bool = False  # may look at their content: no role includes that


class _Stored(msgspec.Struct, frozen=True, kw_only=True):
    version: int = 1
    users: dict[str, User] = {}


class UsersError(GatewayError):
    """The file cannot be used, or the change cannot be made."""


class UnfitText(UsersError):
    """A name or a password that nobody can have."""


class UnknownUser(UsersError):
    """Nobody is called so."""


class Conflict(UsersError):
    """What is there already speaks against the change."""


class Account(msgspec.Struct, frozen=True, kw_only=True):
    """What a session needs to know of its user."""

    name: str
    role: Role
    key: str
    has_password: bool
    is_external: bool = False
    reads_documents: bool = False


class UserStore:
    """Its file may change at any time: each answer is of what it says now. Every method blocks."""

    def __init__(self, state: Path) -> None:
        self.path: Final = state / FILE

    def read(self) -> dict[str, User]:
        """All users. Raises UsersError."""
        try:
            data = self.path.read_bytes()
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise UsersError(f"{self.path}: cannot be read: {error.strerror}") from error
        try:
            stored = msgspec.json.decode(data, type=_Stored)
            if stored.version != 1:
                raise UsersError(f"{self.path}: is of version {stored.version}, this gateway knows 1")
            for name, user in stored.users.items():
                _role_of(name, user)
        except (msgspec.MsgspecError, ValueError) as error:
            raise UsersError(f"{self.path}: is damaged: {error}") from error
        return stored.users

    def roles(self) -> dict[str, Role]:
        """What each user may do now. Raises UsersError."""
        return {name: _role_of(name, user) for name, user in self.read().items()}

    def accounts(self) -> dict[str, Account]:
        """All users as sessions know them. Raises UsersError."""
        return {name: _account(name, user) for name, user in self.read().items()}

    # Logging in

    def role_by_password(self, name: str, password: str) -> Role | None:
        """As `log_in`."""
        account = self.log_in(name, password)
        return None if account is None else account.role

    def log_in(self, name: str, password: str) -> Account | None:
        """None for a wrong name or password: both take the same time."""
        users, name = self.read(), plain_name(name)
        user = users.get(name)
        if user is None or not user.password:
            is_password(password, _stand_in(users, name))
            return None
        if not is_password(password, user.password):
            return None
        if is_outdated(user.password):
            self._keep_anew(name, user, password)
        return _account(name, user)

    def _keep_anew(self, name: str, found: User, password: str) -> None:
        """As passwords are kept today. Where that cannot be written, the old way goes on."""
        new = hashed(password)

        def change(users: dict[str, User]) -> None:
            if users.get(name) == found:
                users[name] = msgspec.structs.replace(found, password=new)

        try:
            self._change(change)
        except UsersError as error:
            _log.warning("a password is still kept in the old way", extra={"user": name, "fault": str(error)})

    def user_by_certificate(self, der: bytes) -> tuple[str, Role] | None:
        """Name and role; None where nobody has this certificate."""
        digest = hashlib.sha256(der).hexdigest()
        for name, user in self.read().items():
            if digest in user.certificates:
                return name, _role_of(name, user)
        return None

    # Changes

    def add(self, name: str, role: Role, password: str | None = None) -> None:
        """Somebody new; without a password one who cannot log in yet."""
        plain = plain_name(name)
        if not plain or len(plain) > NAME_MAX or not plain.isprintable():
            raise UnfitText(f"found {name!r:.100} as a name, expected 1 to {NAME_MAX} characters")
        kept = "" if password is None else _checked(password, plain)

        def change(users: dict[str, User]) -> None:
            if plain in users:
                raise Conflict(f"{plain} is there already: gateway user password, role or remove")
            _check_distinct(users, plain)
            if len(users) >= USERS_MAX:
                raise Conflict(f"there are {USERS_MAX} users already")
            users[plain] = User(role=role.word, password=kept, key=_new_key())

        self._change(change)

    def admit(self, name: str, role: Role) -> None:
        """Somebody whom a provider names, with the role that it gives."""
        plain = plain_name(name)
        if not plain or len(plain) > NAME_MAX or not plain.isprintable():
            raise UnfitText(f"found {name!r:.100} as a name, expected 1 to {NAME_MAX} characters")

        def change(users: dict[str, User]) -> None:
            known = users.get(plain)
            if known is not None and not known.is_external:
                raise Conflict(f"{plain} is a user of this gateway already, and has to log in here")
            if known is None:
                _check_distinct(users, plain)
            if known is None and len(users) >= USERS_MAX:
                raise Conflict(f"there are {USERS_MAX} users already")
            user = known or User(role=role.word, key=_new_key(), is_external=True)
            users[plain] = msgspec.structs.replace(user, role=role.word)

        self._change(change)

    def set_role(self, name: str, role: Role, *, keeps_administrator: bool = False) -> None:
        """Holds at once. `keeps_administrator`: refused for the last one who can log in."""

        def change(users: dict[str, User]) -> None:
            users[plain_name(name)] = msgspec.structs.replace(_find(users, name), role=role.word)

        self._change(change, keeps_administrator=keeps_administrator)

    def let_read_documents(self, name: str, *, is_allowed: bool) -> None:
        """Whether the user may look at the content of documents. Holds at once."""

        def change(users: dict[str, User]) -> None:
            user = _find(users, name)
            users[plain_name(name)] = msgspec.structs.replace(user, reads_documents=is_allowed)

        self._change(change)

    def set_password(self, name: str, password: str) -> None:
        """Holds at once: whoever is logged in with the old one is so no more."""
        kept = _checked(password, plain_name(name))

        def change(users: dict[str, User]) -> None:
            user = _find(users, name)
            users[plain_name(name)] = msgspec.structs.replace(user, password=kept, key=_new_key())

        self._change(change)

    def add_certificate(self, name: str, der: bytes) -> None:
        """One more with which the user may log in."""
        digest = hashlib.sha256(der).hexdigest()

        def change(users: dict[str, User]) -> None:
            owner = next((each for each, user in users.items() if digest in user.certificates), None)
            if owner is not None:
                raise Conflict(f"{owner} has this certificate already")
            user = _find(users, name)
            certificates = (*user.certificates, digest)
            users[plain_name(name)] = msgspec.structs.replace(user, certificates=certificates)

        self._change(change)

    def remove(self, name: str, *, keeps_administrator: bool = False) -> None:
        """Nobody is called so any more. `keeps_administrator`: as for `set_role`."""

        def change(users: dict[str, User]) -> None:
            _find(users, name)
            del users[plain_name(name)]

        self._change(change, keeps_administrator=keeps_administrator)

    def _change(
        self, change: Callable[[dict[str, User]], None], *, keeps_administrator: bool = False
    ) -> None:
        """Read, change and write, one program at a time."""
        try:
            self.path.parent.mkdir(parents=True, exist_ok=True)
            with locked(self.path.parent):
                users = self.read()
                change(users)
                if keeps_administrator and not any(map(is_administrator, users.values())):
                    raise Conflict("nobody could administer the gateway any more: add another first")
                data = msgspec.json.format(msgspec.json.encode(_Stored(users=users)), indent=2) + b"\n"
                replace_file(RealFileSystem(), self.path, data, mode=0o600)
                give_to_owner(self.path)
        except OSError as error:
            raise UsersError(f"{self.path}: cannot be changed: {error.strerror}") from error


@contextmanager
def locked(directory: Path) -> Iterator[None]:
    """While another program may want to change something in it. Blocks."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _find(users: dict[str, User], name: str) -> User:
    user = users.get(plain_name(name))
    if user is None:
        known = ", ".join(sorted(users)[:10])
        raise UnknownUser(f"there is no user {name!r:.100}{known and f', but {known}'}")
    return user


def is_administrator(user: User) -> bool:
    """Whether it is one who can log in to the console."""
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
        known = ", ".join(role.name.lower() for role in Role)
        raise ValueError(f"{name} has the role {user.role!r}, expected one of {known}") from None


def plain_name(text: str) -> str:
    """However a keyboard puts its accents together."""
    return unicodedata.normalize("NFC", text).strip()


def _check_distinct(users: Mapping[str, User], name: str) -> None:
    """Reject a new name that readers of the audit would confuse with an existing one."""
    key = folded(name)
    if similar := next((one for one in users if folded(one) == key), None):
        raise Conflict(f"{name} is too similar to the existing user {similar}: choose another name")


def _checked(password: str, name: str) -> str:
    if not PASSWORD_MIN <= len(password) <= PASSWORD_MAX:
        found = f"found a password of {len(password)} characters"
        raise UnfitText(f"{found}, expected {PASSWORD_MIN} to {PASSWORD_MAX}")
    if reason := why_guessable(password, user=name):
        raise UnfitText(
            f"found a password that {reason}, expected one that is hard to guess: use several words"
        )
    return hashed(password)


def _stand_in(users: Mapping[str, User], name: str) -> str:
    """What the password of somebody unknown is compared with: it takes as long as for those who are known."""
    kept = [user.password for user in users.values() if user.password]
    return kept[crc32(name.encode(errors="replace")) % len(kept)] if kept else ""
