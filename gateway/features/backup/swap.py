"""Replaces directories with staged ones atomically: all or none, even after a crash.

The planned renames are first recorded durably in an intent file. From then on they will be completed, by the
next process that finds the file if the original one is interrupted. Before that, files are only written under
staging names that nothing reads.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.durable import sync_file
from gateway.disk.filesystem import File, RealFileSystem
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.state_directory import LOCK, RESTORE_INTENT, STAGED
from gateway.features.backup.archive import BackupError
from gateway.features.backup.root_writes import (
    descriptor_path,
    open_file,
    owner_of_parent,
    pinned_path,
    real_path,
)

_files = RealFileSystem()


class Swap(msgspec.Struct, frozen=True, kw_only=True):
    """The replacement of one path: the existing entry moves to `aside`, and `staged`, if any, moves to
    `place`.
    """

    place: str
    aside: str | None  # None if the path did not exist
    staged: str | None  # None if nothing replaces it


class Intent(msgspec.Struct, frozen=True, kw_only=True):
    """The renames that a restore is about to perform."""

    backup: str
    swaps: tuple[Swap, ...]


def staged_path(target: Path) -> Path:
    """Return the path at which the replacement for `target` is staged."""
    return target.with_name(target.name + STAGED)


@contextmanager
def locked(state: Path) -> Iterator[None]:
    """Lock a state directory against a gateway and other restores. Raises `BackupError`."""
    try:
        lock = acquire_lock(state / LOCK)
    except StorageError as error:
        raise BackupError(f"{state} is in use: stop the gateway first ({error})") from error
    except OSError as error:
        raise BackupError(f"cannot lock {state}: {error.filename}: {error.strerror}") from error
    try:
        yield
    finally:
        lock.close()


def acquire_lock(path: Path) -> File:
    """Lock a file, which is created if necessary. Raises `OSError`, and `StorageError` if it is locked."""
    real = real_path(path)
    is_new = not real.exists()
    descriptor = open_file(real, os.O_RDWR | os.O_CREAT | (os.O_EXCL if is_new else 0), 0o640)
    try:
        if is_new and os.geteuid() == 0:  # the gateway must be able to open it
            os.fchown(descriptor, *owner_of_parent(real))
        return _files.lock(descriptor_path(descriptor))
    except StorageError as error:
        raise StorageError(f"{path}: another process holds it") from error
    finally:
        os.close(descriptor)


def write_intent(state: Path, intent: Intent) -> None:
    """Write the intent file durably, which commits the restore. Raises `OSError`."""
    path = state / RESTORE_INTENT
    draft = path.with_name(RESTORE_INTENT + STAGED)
    remove_tree(draft)
    with open(open_file(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644), "wb") as file:
        file.write(msgspec.json.encode(intent))
        sync_file(file)
    _rename(draft, path)
    _files.sync_directory(state)


def finish(state: Path) -> Intent | None:
    """Complete the renames in the intent file and return the intent, or None if there is no such file.

    The caller must hold the lock. Raises `OSError`.
    """
    path = state / RESTORE_INTENT
    try:
        with open(open_file(path, os.O_RDONLY), "rb") as file:
            status = os.fstat(file.fileno())
            intent = msgspec.json.decode(file.read(), type=Intent)
    except FileNotFoundError:
        return None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise BackupError(f"{path}: cannot be parsed: {error}; inspect the file, then remove it") from error
    author = GatewayUser.from_state_dir(state)
    if author.uid != status.st_uid:
        author = GatewayUser(status.st_uid, status.st_gid)
    with author.acting():  # the file can name any path, so it gets only the rights of its owner
        for swap in intent.swaps:
            target = Path(swap.place)
            if swap.aside is not None and not os.path.lexists(swap.aside):
                _rename(target, Path(swap.aside))
            if swap.staged is not None and os.path.lexists(swap.staged):
                _rename(Path(swap.staged), target)
            _files.sync_directory(target.parent)
    with pinned_path(path) as alias:
        _files.unlink(alias)
    _files.sync_directory(state)
    return intent


def roll_back(state: Path, intent: Intent) -> None:
    """Undo the renames of a failed `finish`. If this is interrupted, `finish` still completes the renames.

    The caller must hold the lock. Raises `OSError`.
    """
    for swap in reversed(intent.swaps):
        target = Path(swap.place)
        if swap.staged is not None and not os.path.lexists(swap.staged):
            _rename(target, Path(swap.staged))
        if swap.aside is not None and os.path.lexists(swap.aside):
            _rename(Path(swap.aside), target)
        _files.sync_directory(target.parent)
    remove_tree(state / RESTORE_INTENT)
    _files.sync_directory(state)


def finish_interrupted(state: Path) -> Intent | None:
    """Complete an interrupted restore at startup, if there is one. Raises `BackupError`."""
    if not (state / RESTORE_INTENT).exists():
        return None
    with locked(state):
        try:
            return finish(state)
        except OSError as error:
            raise BackupError(
                f"a restore into {state} was interrupted and cannot be finished by this user: {error}; run "
                f"`gateway restore --finish --state {state}` as the user who started it"
            ) from error


def remove_tree(path: Path) -> None:
    """Remove a file, a link, or a directory with everything in it, if it exists."""
    with suppress(FileNotFoundError), pinned_path(path) as alias:
        if alias.is_dir() and not alias.is_symlink():
            shutil.rmtree(alias)  # uses file descriptors and does not follow symbolic links
        else:
            alias.unlink()


def _rename(source: Path, target: Path) -> None:
    with pinned_path(source) as old, pinned_path(target) as new:
        _files.rename(old, new)
