"""Puts prepared directories in the places of others: all of them or none, whatever happens in between.

What shall be renamed is written down first, durably. From then on it will be done: by whoever looks next
where the one who began was stopped. Before, nothing but files under names that nobody reads was written.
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
from gateway.disk.state_directory import INTENT, LOCK, STAGED
from gateway.features.backup.archive import BackupError
from gateway.features.backup.root_writes import descriptor_path, open_file, owner_of_parent, pinned, real_path

_files = RealFileSystem()


class Swap(msgspec.Struct, frozen=True, kw_only=True):
    """One place. What is there goes to `aside`; `staged`, where there is something, comes there."""

    place: str
    aside: str | None  # None: nothing was there
    staged: str | None  # None: nothing comes there


class Intent(msgspec.Struct, frozen=True, kw_only=True):
    """What a restore is about to do."""

    backup: str
    swaps: tuple[Swap, ...]


def staged_path(place: Path) -> Path:
    """Where what shall come to `place` is prepared."""
    return place.with_name(place.name + STAGED)


@contextmanager
def locked(state: Path) -> Iterator[None]:
    """Keep a gateway and another restore out of a state directory. Raises `BackupError`."""
    try:
        lock = take_lock(state / LOCK)
    except StorageError as error:
        raise BackupError(f"{state} is in use: stop the gateway first ({error})") from error
    except OSError as error:
        raise BackupError(f"{state} cannot be locked: {error.filename}: {error.strerror}") from error
    try:
        yield
    finally:
        lock.close()


def take_lock(path: Path) -> File:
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
    """From here on it will be done. Raises `OSError`."""
    path = state / INTENT
    draft = path.with_name(INTENT + STAGED)
    remove_tree(draft)
    with open(open_file(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644), "wb") as file:
        file.write(msgspec.json.encode(intent))
        sync_file(file)
    _rename(draft, path)
    _files.sync_directory(state)


def finish(state: Path) -> Intent | None:
    """Do what a restore was about to do; None where there is nothing. Needs the lock; raises `OSError`."""
    path = state / INTENT
    try:
        with open(open_file(path, os.O_RDONLY), "rb") as file:
            status = os.fstat(file.fileno())
            intent = msgspec.json.decode(file.read(), type=Intent)
    except FileNotFoundError:
        return None
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise BackupError(f"{path}: cannot be understood: {error}; look at it, then remove it") from error
    author = GatewayUser.of(state)
    if author.uid != status.st_uid:
        author = GatewayUser(status.st_uid, status.st_gid)
    with author.acting():  # the file can name any path, so it gets only the rights of its owner
        for swap in intent.swaps:
            place = Path(swap.place)
            if swap.aside is not None and not os.path.lexists(swap.aside):
                _rename(place, Path(swap.aside))
            if swap.staged is not None and os.path.lexists(swap.staged):
                _rename(Path(swap.staged), place)
            _files.sync_directory(place.parent)
    with pinned(path) as alias:
        _files.unlink(alias)
    _files.sync_directory(state)
    return intent


def roll_back(state: Path, intent: Intent) -> None:
    """Undo the renames of a `finish` that failed. After a crash in here, `finish` still completes them.

    Needs the lock. Raises `OSError`.
    """
    for swap in reversed(intent.swaps):
        place = Path(swap.place)
        if swap.staged is not None and not os.path.lexists(swap.staged):
            _rename(place, Path(swap.staged))
        if swap.aside is not None and os.path.lexists(swap.aside):
            _rename(Path(swap.aside), place)
        _files.sync_directory(place.parent)
    remove_tree(state / INTENT)
    _files.sync_directory(state)


def finish_if_begun(state: Path) -> Intent | None:
    """For a start: finish what a restore was stopped in. Raises `BackupError`."""
    if not (state / INTENT).exists():
        return None
    with locked(state):
        try:
            return finish(state)
        except OSError as error:
            raise BackupError(
                f"a restore into {state} was stopped in the middle and cannot be finished by this user:"
                f" {error}; run `gateway restore --finish --state {state}` as the one who began it"
            ) from error


def remove_tree(path: Path) -> None:
    """Remove a file, a link, or a directory with everything in it, if it exists."""
    with suppress(FileNotFoundError), pinned(path) as alias:
        if alias.is_dir() and not alias.is_symlink():
            shutil.rmtree(alias)  # works with descriptors, and follows no link
        else:
            alias.unlink()


def _rename(source: Path, target: Path) -> None:
    with pinned(source) as old, pinned(target) as new:
        _files.rename(old, new)
