"""Changes files as root in directories where another user can create links. `RootReads` is for reading.

Each operation holds a descriptor of the directory, opened one name at a time, so no other user can swap in a
link after the check. Root follows its own links, and another user's only to a directory that this user owns.
Other users follow all links. All functions raise `OSError`.
"""

from __future__ import annotations

import errno
import os
import secrets
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from gateway.disk.durable import sync_file
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.root_reads import LINKS_MAX, STEP, is_root_controlled
from gateway.disk.state_directory import STAGED

UNSAFE_LINK: Final = "root does not follow a link that another user made or can move"
_REPLACED: Final = "another process has replaced this directory"
_DIRECTORY: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC

Owner = tuple[int, int]  # uid and gid


def real_path(path: Path) -> Path:
    """Return `path.resolve()`. Raises `PermissionError` for a link that root must not follow."""
    return _resolve(Path("/"), path.absolute(), []) if os.geteuid() == 0 else path.resolve()


@contextmanager
def pinned_path(path: Path) -> Iterator[Path]:
    """Yield an alias of `path` through an open descriptor of its directory, so that the directory cannot be
    swapped.

    Use the alias only in calls that do not follow a final link.
    """
    if os.geteuid() != 0:
        yield path
        return
    try:
        folder = _open_without_links(path.absolute().parent)
    except NotADirectoryError:
        folder = _open_without_links(real_path(path.parent))
    alias = descriptor_path(folder) / path.name
    try:
        yield alias
    except OSError as error:
        if str(error.filename) == str(alias):
            error.filename = str(path)
        raise
    finally:
        os.close(folder)


def descriptor_path(descriptor: int) -> Path:
    """Return a `/proc` path that refers to an open file, even if the file has been moved."""
    return Path(f"/proc/self/fd/{descriptor}")


def open_file(path: Path, flags: int, mode: int = 0o600) -> int:
    """Open a regular file and return its descriptor. A symbolic link is an error."""
    with pinned_path(path) as alias:
        descriptor = os.open(alias, flags | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, mode)
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError(errno.EINVAL, "expected a regular file", str(path))
    return descriptor


def replace_safely(path: Path, draft: Path, data: bytes, *, mode: int, owner: Owner | None = None) -> None:
    """Replace a file atomically by way of `draft`, an unused name in the same directory.

    Only root applies `owner`.

    Unlike `gateway.disk.atomic_file.replace_file`, it follows no link. The caller syncs the directory.
    """
    with open(open_file(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL), "wb") as file:
        os.fchmod(file.fileno(), mode)
        if owner is not None and os.geteuid() == 0:
            os.fchown(file.fileno(), *owner)
        file.write(data)
        sync_file(file)
    with pinned_path(draft) as alias:
        alias.replace(alias.with_name(path.name))


def read_file(path: Path) -> bytes:
    """Return the content of a regular file. A symbolic link is an error."""
    with open(open_file(path, os.O_RDONLY), "rb") as file:
        return file.read()


def status_and_target(path: Path) -> tuple[os.stat_result, str]:
    """Return the `lstat` result and, for a link, its target. Both are read through the same descriptor."""
    with pinned_path(path) as alias:
        entry = os.open(alias, STEP)
    try:
        status = os.fstat(entry)
        return status, os.readlink("", dir_fd=entry) if stat.S_ISLNK(status.st_mode) else ""
    finally:
        os.close(entry)


def owner_of_parent(path: Path) -> Owner:
    """Return the owner of the directory that contains `path`."""
    with pinned_path(path) as alias:
        status = alias.parent.stat()
    return status.st_uid, status.st_gid


def make_directory(path: Path, mode: int | None = None, owner: Owner | None = None) -> None:
    """Create a new directory. Only root applies `owner`."""
    with _new_directory(path, 0o750 if mode is None else 0o700) as descriptor:
        if owner is not None and os.geteuid() == 0:
            os.fchown(descriptor, *owner)
        if mode is not None:
            os.fchmod(descriptor, mode)


def make_directories(path: Path, mode: int | None = None, owner: Owner | None = None) -> None:
    """Create a directory and its missing parents durably. `mode` and `owner` are for the last one."""
    if not path.parent.is_dir():
        make_directories(path.parent)
    make_directory(path, mode, owner)
    RealFileSystem().sync_directory(path.parent)


def make_link(path: Path, target: str, owner: Owner) -> None:
    """Create a symbolic link for `owner`.

    It is inaccessible while root owns it, because root would trust it later.
    """
    if os.geteuid() != 0:
        path.symlink_to(target)
        return
    private = path.with_name(secrets.token_hex(8) + STAGED)
    with _new_directory(private, 0o700) as folder, pinned_path(path) as alias:
        if not is_root_controlled(folder):
            raise PermissionError(errno.EACCES, _REPLACED, str(private))
        os.symlink(target, "link", dir_fd=folder)
        os.chown("link", *owner, dir_fd=folder, follow_symlinks=False)
        os.rename("link", alias, src_dir_fd=folder)
        alias.with_name(private.name).rmdir()


@contextmanager
def _new_directory(path: Path, mode: int) -> Iterator[int]:
    with pinned_path(path) as alias:
        alias.mkdir(mode=mode)
        descriptor = os.open(alias, _DIRECTORY)
    try:
        if os.geteuid() == 0 and os.listdir(descriptor):  # noqa: PTH208 - a descriptor
            raise PermissionError(errno.EACCES, _REPLACED, str(path))
        yield descriptor
    finally:
        os.close(descriptor)


def _open_without_links(directory: Path) -> int:
    """Open a directory by its absolute path. Raises `NotADirectoryError` if the path contains a link."""
    folder = os.open("/", STEP)
    for name in directory.parts[1:]:
        try:
            below = os.open(name, STEP | os.O_DIRECTORY, dir_fd=folder)
        except OSError as error:
            raise OSError(error.errno, error.strerror, str(directory)) from None
        finally:
            os.close(folder)
        folder = below
    return folder


def _resolve(real: Path, path: Path, links: list[Path]) -> Path:
    """Resolve `path` relative to the link-free directory `real`.

    `links` collects the links that were followed.
    """
    for name in path.parts:
        real = real.parent if name == ".." else _follow(real / name, links)
    return real


def _follow(path: Path, links: list[Path]) -> Path:
    """Resolve `path`, in which only the last component may be a link."""
    try:
        folder = _open_without_links(path.parent)
    except FileNotFoundError:
        return path
    try:
        is_fixed = is_root_controlled(folder)
        entry = os.open(path.name or ".", STEP, dir_fd=folder)
    except FileNotFoundError:
        return path
    finally:
        os.close(folder)
    try:
        link = os.fstat(entry)
        if not stat.S_ISLNK(link.st_mode):
            return path
        target = Path(os.readlink("", dir_fd=entry))
    finally:
        os.close(entry)
    links.append(path)
    if len(links) > LINKS_MAX:
        raise OSError(errno.ELOOP, os.strerror(errno.ELOOP), str(links[0]))
    real = _resolve(path.parent, target, links)
    # A user who moves a link with `..` to another depth changes its target.
    if link.st_uid == 0 and (is_fixed or target.is_absolute() or ".." not in target.parts):
        return real
    owner = real.lstat().st_uid if real.is_dir() else 0
    if owner == 0 or link.st_uid not in {0, owner}:
        raise PermissionError(errno.EACCES, UNSAFE_LINK, str(path))
    return real
