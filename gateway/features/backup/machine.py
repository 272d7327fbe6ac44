"""The machine-specific parts of a gateway: its service user, console certificate and fleet identity."""

from __future__ import annotations

import hashlib
import os
import pwd
import sys
from grp import getgrgid, getgrnam
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.gateway_user import GatewayUser
from gateway.disk.state_directory import (
    CONSOLE_FILES,
    FLEET_SERVER,
    FLEET_UPDATES,
    INSTALLED_STATE,
    INSTALLED_UPDATES,
)

INSTALLED_CONSOLE: Final = Path("/var/lib/edge-gateway-console")
# Below `state`, because earlier releases reject a backup with any other top-level directory.
CONSOLE_MEMBER: Final = "state/console-certificate"
FLEET_MEMBER: Final = f"state/{FLEET_SERVER}"
# a fleet server has one of these
FLEET_RECORDS: Final = (f"{FLEET_MEMBER}/records.sqlite", f"{FLEET_MEMBER}/in-cluster")
_MACHINE_ID: Final = Path("/etc/machine-id")


def console_directory(state: Path) -> Path:
    """Return the directory with the console's certificate and authority."""
    return INSTALLED_CONSOLE if state.absolute() == INSTALLED_STATE else state / CONSOLE_FILES


def console_certificates(directory: Path) -> list[Path]:
    """Return the certificates and keys in the console's directory, or none if this user cannot read it."""
    if directory.is_symlink():  # the gateway's user may have created the link
        return []
    paths = [path for suffix in ("pem", "key") for path in directory.glob(f"*.{suffix}")]
    return sorted(path for path in paths if path.is_file() and not path.is_symlink())


def may_write(directory: Path) -> bool:
    """Return whether this process can write into a directory, which it may have to create first."""
    existing = next(path for path in (directory, *directory.absolute().parents) if os.path.lexists(path))
    return os.access(existing, os.W_OK | os.X_OK)


def origin(state: Path) -> str:
    """Return a digest that identifies this gateway on this machine; "" if the machine has no id."""
    try:
        machine = _MACHINE_ID.read_bytes().strip()
    except OSError:
        return ""
    return hashlib.sha256(machine + os.fsencode(state.resolve())).hexdigest()[:32] if machine else ""


class _Identity(msgspec.Struct, frozen=True):
    """The part of the fleet's `identity.json` that a backup's metadata records."""

    gateway: str
    encryption_key: str = ""


def fleet_key(state: Path) -> str | None:
    """Return the public key of the gateway's fleet identity; None if it has no usable identity.

    The key is part of the backup's format, so it is read even where the fleet feature is missing.
    """
    updates = INSTALLED_UPDATES if state.absolute() == INSTALLED_STATE else state / FLEET_UPDATES
    try:
        return msgspec.json.decode((updates / "identity.json").read_bytes(), type=_Identity).encryption_key
    except (OSError, msgspec.DecodeError):
        return None


def service_user(state: Path) -> GatewayUser:
    """Return the user whose permissions apply to what root reads and checks for a gateway.

    That is the owner of the state directory. If that user cannot access the state or this program, the
    gateway does not run as that user, and the result is the current user. An installed gateway has no such
    fallback, because its user could trigger it by changing the mode of the state directory. Raises `OSError`.
    """
    user = GatewayUser.from_state_dir(state)
    if state.resolve() == INSTALLED_STATE.resolve():
        return user
    needed = ((state.absolute(), os.X_OK), (sys.executable, os.X_OK), (__file__, os.R_OK))
    with user.acting():
        if all(os.access(path, mode, effective_ids=True) for path, mode in needed):
            return user
    return GatewayUser(os.geteuid(), os.getegid())


def owner_name(status: os.stat_result) -> str:
    """Return `user:group`, or "" for ids without names, which mean nothing on another machine."""
    try:
        return f"{pwd.getpwuid(status.st_uid).pw_name}:{getgrgid(status.st_gid).gr_name}"
    except KeyError:
        return ""


def owner_ids(owner: str) -> tuple[int, int] | None:
    """Return the ids of `user:group`; None if this machine lacks one of them."""
    user, _, group = owner.partition(":")
    try:
        return pwd.getpwnam(user).pw_uid, getgrnam(group).gr_gid
    except (KeyError, ValueError):
        return None
