"""Describes permission errors: the user and group that need access, and the owner of the path."""

from __future__ import annotations

import errno
import grp
import os
import pwd
import shlex
import stat
from pathlib import Path
from typing import Final, Literal

from gateway.config.credentials import FOLDER, SCHEME

Access = Literal["read", "write"]

_BITS: Final = {"read": stat.S_IROTH, "write": stat.S_IWOTH}


def is_container() -> bool:
    """Return whether this process runs in the gateway's container, whose image sets $GATEWAY_CONTAINER."""
    return bool(os.environ.get("GATEWAY_CONTAINER"))


def describe_os_error(error: OSError, access: Access) -> str:
    """Return the error's message. For "Permission denied", add who needs which access to which path."""
    reason = str(error.strerror or error)
    if not isinstance(error.filename, str | Path):
        return reason
    if error.errno == errno.EACCES:
        return f"{reason}: {describe_denial(Path(error.filename), access)}"
    if error.errno == errno.EROFS and is_container():
        return f"{reason}: a container can write only to volumes that are mounted without :ro"
    return reason


def describe_denial(path: Path, access: Access) -> str:
    """Return which access this process lacks to `path` or to one of its parents."""
    uid, gid = os.geteuid(), os.getegid()
    process = f"user {_label(user_name(uid), uid)} in group {_label(group_name(gid), gid)}"
    if (obstacle := _find_obstacle(path.absolute(), access)) is None:
        advice = "; with SELinux, add :Z to the volume option" if is_container() else ""
        return f"{process} needs {access} access, which the file's mode does not prevent{advice}"
    path, status = obstacle
    text = (
        f"{process} needs {access} access to {path}, which belongs to {user_name(status.st_uid)}:"
        f"{group_name(status.st_gid)} and has mode {stat.S_IMODE(status.st_mode):o}"
    )
    if not is_container() or status.st_uid == uid:
        return text
    text += f"; if it is mounted from the host, run `chown -R {uid}:{gid}` on it there"
    if status.st_uid:  # never advise running as root
        text += f", or start the container with --user {status.st_uid}:{status.st_gid}"
    return text


def read_remedy(path: Path) -> str:
    """Return how to let this process read a file whose mode, or whose directory's mode, denies it."""
    obstacle = None if is_container() else _find_obstacle(path.absolute(), "read")
    if obstacle is None:
        return ""
    blocked, status = obstacle
    if blocked != path.absolute():  # the directory may hold other secrets, so do not advise opening it
        if blocked == path.absolute().parent and blocked.name == FOLDER:
            return f"write {SCHEME}{path.name} instead of the path"
        return "copy the file to a directory that this user can enter"
    quoted = shlex.quote(str(blocked))
    if status.st_uid == os.geteuid():
        return f"run: chmod u+r {quoted}"
    return f"run: sudo chgrp {group_name(os.getegid())} {quoted} && sudo chmod g+r {quoted}"


def user_name(uid: int) -> str:
    """Return a user's name, or the number if it has none."""
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


def group_name(gid: int) -> str:
    """Return a group's name, or the number if it has none."""
    try:
        return grp.getgrgid(gid).gr_name
    except KeyError:
        return str(gid)


def _label(name: str, number: int) -> str:
    return name if name == str(number) else f"{name} ({number})"


def _find_obstacle(path: Path, access: Access) -> tuple[Path, os.stat_result] | None:
    """Return the path whose mode denies the access, and its status."""
    existing = []
    for part in (*reversed(path.parents), path):
        try:
            existing.append((part, part.stat()))
        except OSError:
            break
    if not existing:
        return None
    part, status = existing[-1]
    needed = _BITS[access] | (stat.S_IXOTH if stat.S_ISDIR(status.st_mode) else 0)
    if not _allows(status, needed):
        return part, status
    # replacing or deleting a file needs write access to its directory
    if access == "write" and part == path and len(existing) > 1 and not stat.S_ISDIR(status.st_mode):
        parent, status = existing[-2]
        if not _allows(status, stat.S_IWOTH):
            return parent, status
    return None


def _allows(status: os.stat_result, bits: int) -> bool:
    """Return whether the mode gives this process the permissions `bits`, which are those for "others"."""
    if status.st_uid == os.geteuid():
        bits <<= 6
    elif status.st_gid in {os.getegid(), *os.getgroups()}:
        bits <<= 3
    return status.st_mode & bits == bits
