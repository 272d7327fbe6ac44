"""Content of objects in a backup: chunks of the storage platform, each in a file that never changes.

Each is read when its turn comes, and stands in the backup under its SHA-256. A restore adds those that are
missing, and replaces none.
"""

from __future__ import annotations

import hashlib
import os
import re
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup.archive import MEMBERS_MAX, ArchiveReader, ArchiveWriter, BackupError, Member
from gateway.features.backup.root_writes import (
    make_directory,
    owner_of_parent,
    read_file,
    replace_safely,
)

OBJECTS: Final = "objects"  # the top of their names in a backup
# Limit (Backup): Chunks of stored objects in a backup.
# Beyond: The backup fails and names the directory to copy instead.
FILES_MAX: Final = MEMBERS_MAX // 2  # that a backup takes: nearly as many MiB
CHUNK_BYTES_MAX: Final = 1 << 20
UNKNOWN: Final = -1  # bytes, where only the storage platform's user may look
_NEW: Final = ".new"  # as the storage platform calls what is not finished, and removes it
_NAME: Final = re.compile(rf"{OBJECTS}((?:/[a-z]+)?/objects/([0-9a-f]{{2}})/(\2[0-9a-f]{{62}}))")


class Copied(msgspec.Struct, frozen=True, kw_only=True):
    """What came into a backup."""

    size: int = 0
    damaged: int = 0  # left out: the disk gives back other bytes than were written


def chunk_files(home: Path) -> list[tuple[str, Path]]:
    """Names in a backup and files. `home`: what the storage platform keeps."""
    found = []
    for folder in (home / "objects", *sorted(home.glob("*/objects"))):
        for path in sorted(folder.glob("??/*")):
            name = f"{OBJECTS}/{path.relative_to(home)}"
            if _NAME.fullmatch(name):
                found.append((name, path))
    return found


def size_of(home: Path) -> int:
    """Bytes of all chunks; `UNKNOWN` where we may not look."""
    if home.is_dir() and not os.access(home, os.R_OK | os.X_OK):
        return UNKNOWN
    return sum(path.stat().st_size for _, path in chunk_files(home) if path.exists())


def copy_objects(archive: ArchiveWriter, home: Path) -> Copied:
    """All that are there. Raises `BackupError`, `OSError`."""
    if home.is_dir() and not os.access(home, os.R_OK | os.X_OK):
        raise BackupError(f"{home}: only root and the storage platform may read objects: use sudo")
    files = chunk_files(home)
    if len(files) > FILES_MAX:
        raise BackupError(
            f"{home}: found {len(files)} chunks of objects, expected at most {FILES_MAX}: copy this directory"
            " yourself, and make the backup without --with-objects"
        )
    size = damaged = 0
    for name, path in files:
        try:
            data = path.read_bytes()
        except FileNotFoundError:  # nobody has needed it for a day
            continue
        if hashlib.sha256(data).hexdigest() != path.name:
            damaged += 1
            continue
        archive.add(name, len(data), 0o600, (data,))
        size += len(data)
    return Copied(size=size, damaged=damaged)


def is_object(name: str) -> bool:
    """Whether it is the name of a chunk. Raises `BackupError` for one that only looks so."""
    if name.partition("/")[0] != OBJECTS:
        return False
    if _NAME.fullmatch(name) is None:
        raise BackupError(f"{name!r} in the backup is no part of an object: nothing was changed")
    return True


def restore_object(home: Path, member: Member, reader: ArchiveReader) -> None:
    """Have it durable once `sync_objects` was called. Raises `OSError`, `BackupError`."""
    if member.size > CHUNK_BYTES_MAX:
        raise BackupError(f"{member.name}: found {member.size} bytes, expected at most {CHUNK_BYTES_MAX}")
    data = b"".join(reader.checked(member))
    path = home / member.name.partition("/")[2]
    if hashlib.sha256(data).hexdigest() != path.name:
        raise BackupError(f"{member.name}: its SHA-256 is not its name: nothing was changed")
    if path.exists() and not path.is_symlink() and read_file(path) == data:
        return
    for folder in reversed([path.parent, *path.parent.parents]):
        if not folder.exists():
            make_directory(folder, 0o700, owner_of_parent(folder))
    new = path.with_name(f"{secrets.token_hex(8)}{_NEW}")
    replace_safely(path, new, data, mode=0o600, owner=owner_of_parent(new))


def sync_objects(home: Path) -> None:
    """The names, too."""
    for folder in _folders(home):
        RealFileSystem().sync_directory(folder)


def _folders(home: Path) -> Iterator[Path]:
    for folder in (home / "objects", *home.glob("*/objects")):
        if folder.is_dir():
            yield from folder.glob("??")
            yield folder
