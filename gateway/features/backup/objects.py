"""Backs up and restores object content: the storage platform's chunks, each in an immutable file.

Chunks are read one at a time and stored under their SHA-256. A restore adds the missing chunks and never
replaces an intact one.
"""

from __future__ import annotations

import hashlib
import re
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.parsing.denials import denied_directories
from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup.archive import MEMBERS_MAX, ArchiveReader, ArchiveWriter, BackupError, Member
from gateway.features.backup.root_writes import (
    make_directory,
    owner_of_parent,
    read_file,
    replace_safely,
)

OBJECTS: Final = "objects"  # top-level directory of the chunks in a backup
# Limit (Backup): Chunks of stored objects in a backup.
# Beyond: The backup fails and names the directory to copy instead.
FILES_MAX: Final = MEMBERS_MAX // 2  # each chunk is at most 1 MiB
CHUNK_BYTES_MAX: Final = 1 << 20
UNKNOWN: Final = -1  # size when only the storage platform's user can read the directory
_NEW: Final = ".new"  # the storage platform's suffix for incomplete files, which it cleans up
_NAME: Final = re.compile(rf"{OBJECTS}((?:/[a-z]+)?/objects/([0-9a-f]{{2}})/(\2[0-9a-f]{{62}}))")


class Copied(msgspec.Struct, frozen=True, kw_only=True):
    """Totals of the object chunks that were copied into a backup."""

    size: int = 0
    damaged: int = 0  # number of chunks omitted because their checksum does not match


def chunk_files(storage_dir: Path) -> list[tuple[str, Path]]:
    """Return the member name and path of each chunk.

    `storage_dir` is the storage platform's data directory.
    """
    chunks = []
    for folder in (storage_dir / "objects", *sorted(storage_dir.glob("*/objects"))):
        for path in sorted(folder.glob("??/*")):
            name = f"{OBJECTS}/{path.relative_to(storage_dir)}"
            if _NAME.fullmatch(name):
                chunks.append((name, path))
    return chunks


def _denied(storage_dir: Path) -> list[Path]:
    """Return the directories that may hold chunks, but cannot be read."""
    patterns = ("objects/??/*", "*/objects/??/*")
    paths = [path for pattern in patterns for path in denied_directories(storage_dir, pattern)]
    return [path for path in paths if path.name != "lost+found"]


def size_of(storage_dir: Path) -> int:
    """Return the total size of all chunks in bytes, or `UNKNOWN` if the directory is unreadable."""
    if _denied(storage_dir):
        return UNKNOWN
    return sum(path.stat().st_size for _, path in chunk_files(storage_dir) if path.exists())


def copy_objects(archive: ArchiveWriter, storage_dir: Path) -> Copied:
    """Add all intact chunks to the archive. Raises `BackupError` and `OSError`."""
    if denied := _denied(storage_dir):
        raise BackupError(f"{denied[0]}: only root and the storage platform may read objects: use sudo")
    files = chunk_files(storage_dir)
    if len(files) > FILES_MAX:
        raise BackupError(
            f"{storage_dir}: found {len(files)} object chunks, expected at most {FILES_MAX}: copy this "
            "directory manually, and make the backup without --with-objects"
        )
    size = damaged = 0
    for name, path in files:
        try:
            data = path.read_bytes()
        except FileNotFoundError:  # garbage-collected after a day without use
            continue
        if hashlib.sha256(data).hexdigest() != path.name:
            damaged += 1
            continue
        archive.add(name, len(data), 0o600, (data,))
        size += len(data)
    return Copied(size=size, damaged=damaged)


def is_object(name: str) -> bool:
    """Return whether `name` is a chunk's member name.

    Raises `BackupError` for a malformed name under `objects/`.
    """
    if name.partition("/")[0] != OBJECTS:
        return False
    if _NAME.fullmatch(name) is None:
        raise BackupError(f"{name!r} in the backup is not a valid object chunk: nothing was changed")
    return True


def restore_object(storage_dir: Path, member: Member, reader: ArchiveReader) -> None:
    """Restore one chunk. It is durable after `sync_objects`. Raises `OSError` and `BackupError`."""
    if member.size > CHUNK_BYTES_MAX:
        raise BackupError(f"{member.name}: found {member.size} bytes, expected at most {CHUNK_BYTES_MAX}")
    data = b"".join(reader.hashed_chunks(member))
    path = storage_dir / member.name.partition("/")[2]
    if hashlib.sha256(data).hexdigest() != path.name:
        raise BackupError(f"{member.name}: the SHA-256 does not match the name: nothing was changed")
    if path.exists() and not path.is_symlink() and read_file(path) == data:
        return
    for folder in reversed([path.parent, *path.parent.parents]):
        if not folder.exists():
            make_directory(folder, 0o700, owner_of_parent(folder))
    new = path.with_name(f"{secrets.token_hex(8)}{_NEW}")
    replace_safely(path, new, data, mode=0o600, owner=owner_of_parent(new))


def sync_objects(storage_dir: Path) -> None:
    """Sync the chunk directories, so that the names of restored chunks are durable."""
    for folder in _folders(storage_dir):
        RealFileSystem().sync_directory(folder)


def _folders(storage_dir: Path) -> Iterator[Path]:
    for folder in (storage_dir / "objects", *storage_dir.glob("*/objects")):
        if folder.is_dir():
            yield from folder.glob("??")
            yield folder
