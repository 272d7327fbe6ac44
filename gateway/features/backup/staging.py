"""Writes the content of a backup next to its targets, with owners and modes, before they are swapped."""

from __future__ import annotations

import os
import shutil
import stat
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.core.errors import StorageError
from gateway.disk.durable import sync_file
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.number import NumberFile
from gateway.disk.segment import HEADER_BYTES, parse_name, read_header
from gateway.disk.skipped_epochs import SkippedEpochs
from gateway.disk.state_directory import DOCUMENTS, JOURNAL, RESTORED_EPOCH, SKIPPED_EPOCHS, storage_dir
from gateway.features.backup.archive import ArchiveReader, BackupError, BackupMetadata, Manifest, Member
from gateway.features.backup.hashing import write_all
from gateway.features.backup.layout import CONFIG, CONSOLE, STATE, Layout
from gateway.features.backup.machine import owner_ids
from gateway.features.backup.objects import is_object, restore_object, sync_objects
from gateway.features.backup.root_writes import (
    make_directories,
    make_directory,
    make_link,
    open_file,
    pinned_path,
    read_file,
    status_and_target,
)
from gateway.features.backup.swap import remove_tree, staged_path
from gateway.pipeline.flow.calculated.counters import FILE as COUNTERS
from gateway.pipeline.flow.calculated.counters import RESTORED, CounterFile

# These files never change, so the replaced state can share them through hard links, which saves disk space.
_SPOOL: Final = f"{JOURNAL}/{DOCUMENTS}/spool/"
_CREATE: Final = os.O_WRONLY | os.O_CREAT | os.O_EXCL

_files = RealFileSystem()


class Staging:
    """The staged copies of all targets. Methods raise `OSError` and `BackupError`."""

    def __init__(self, layout: Layout, head: BackupMetadata, manifest: Manifest) -> None:
        self._layout: Final = layout
        self._head: Final = head
        self._manifest: Final = manifest
        self._modes: Final = {
            name: manifest.directories[member] for member, name in layout.directories.items()
        }
        self._owners: Final = {
            **manifest.owners,
            **{layout.files[item.name]: item.owner for item in manifest.files if item.name in layout.files},
        }

    def discard(self) -> None:
        """Remove everything that is staged, including leftovers of an earlier restore."""
        for target in self._layout.targets.values():
            remove_tree(staged_path(target.path))

    def unpack(self, reader: ArchiveReader, epoch: int, *, with_objects: bool) -> None:
        """Stage the members of the backup, and close `reader`. `epoch` is the epoch of the next run."""
        layout, objects = self._layout, storage_dir(self._layout.state)
        try:
            for target in layout.targets.values():
                self._make_parent(target.member)
            for name in sorted(self._modes):
                if layout.top(name) in layout.targets:
                    self._make_directory(name)
            for member in reader.members():
                # unused until a key refers to it; otherwise garbage-collected after a day
                if with_objects and is_object(member.name):
                    restore_object(objects, member, reader)
                elif member.name in layout.files:
                    self._unpack_file(layout.files[member.name], member, reader)
                else:
                    for _chunk in reader.hashed_chunks(member):
                        pass
        finally:
            reader.close()
        if reader.manifest != self._manifest or reader.head != self._head:
            raise BackupError("the backup changed while it was read: nothing was changed")
        sync_objects(objects)
        for log in (JOURNAL, f"{JOURNAL}/{DOCUMENTS}"):
            if JOURNAL in layout.targets and layout.staging_path(log).is_dir():
                self._write_epoch(f"{log}/epoch", epoch - 1)
                if log != JOURNAL:
                    self._write_epoch(f"{log}/{RESTORED_EPOCH}", epoch)
        if JOURNAL in layout.targets and layout.staging_path(JOURNAL).is_dir():
            self._skip_epochs(range(self._head.epoch + 1, epoch))
        if (counters := f"{STATE}/{COUNTERS}") in layout.files:
            self._mark_totals(counters)

    def read(self, name: str) -> bytes:
        """Return the content of a staged file."""
        return read_file(self._layout.staging_path(name))

    def rewrite(self, name: str, data: bytes) -> None:
        """Replace the content of a staged file."""
        mode = next(item.mode for item in self._manifest.files if self._layout.files.get(item.name) == name)
        remove_tree(self._layout.staging_path(name))
        self._write(name, (data,), mode)

    def keep(self, name: str, source: Path) -> None:
        """Stage a file, link or directory of this machine with its owner and mode.

        A directory's entries are not copied.
        """
        path = self._layout.staging_path(name)
        status, target = status_and_target(source)
        if name != self._layout.top(name) and not path.parent.is_dir():
            self.keep(name.rpartition("/")[0], source.parent)
        if stat.S_ISDIR(status.st_mode):
            if not path.is_dir():
                make_directory(path, stat.S_IMODE(status.st_mode) | 0o700, _ids(status))
            return
        remove_tree(path)
        if target:
            make_link(path, target, _ids(status))
        elif not name.startswith(_SPOOL) or not _link(source, path):
            _copy(source, path)

    def sync(self) -> None:
        """Make the names of all staged files durable."""
        for target in self._layout.targets.values():
            for directory, _folders, _names in os.walk(staged_path(target.path)):
                _files.sync_directory(Path(directory))
            _files.sync_directory(target.path.parent)

    def _make_parent(self, top: str) -> None:
        parent = self._layout.targets[top].path.parent
        if parent.is_dir():
            return
        # systemd gives the directory of an installed console to its own user.
        is_users = top != CONFIG and (top == JOURNAL or parent.is_relative_to(self._layout.state))
        owner = _ids(self._layout.state.stat()) if is_users else None
        make_directories(parent, None if top == CONFIG else 0o700, owner)

    def _make_directory(self, name: str) -> None:
        path = self._layout.staging_path(name)
        if path.is_dir():
            return
        if name != self._layout.top(name):
            self._make_directory(name.rpartition("/")[0])
        owner = self._owner(name) if os.geteuid() == 0 else None
        make_directory(path, self._modes.get(name, 0o750) & 0o777 | 0o700, owner)

    def _unpack_file(self, name: str, member: Member, reader: ArchiveReader) -> None:
        if name != self._layout.top(name):
            self._make_directory(name.rpartition("/")[0])
        path = self._write(name, reader.hashed_chunks(member), member.mode)
        if self._layout.top(name) == JOURNAL and parse_name(path.name) is not None:
            with open(open_file(path, os.O_RDONLY), "rb") as file:
                header = file.read(HEADER_BYTES)
            try:
                read_header(header, path)
            except StorageError as error:
                raise BackupError(f"{member.name}: {error}: nothing was changed") from error

    def _write(self, name: str, chunks: Iterable[bytes], mode: int) -> Path:
        path = self._layout.staging_path(name)
        descriptor = open_file(path, _CREATE)
        try:
            for chunk in chunks:
                write_all(descriptor, chunk)
            if os.geteuid() == 0:
                os.fchown(descriptor, *self._owner(name))
            os.fchmod(descriptor, mode)
            sync_file(descriptor)
        finally:
            os.close(descriptor)
        return path

    def _write_epoch(self, name: str, epoch: int) -> None:
        with tempfile.TemporaryDirectory() as private:  # `NumberFile` follows links
            draft = Path(private, "epoch")
            NumberFile(draft, filesystem=_files).write(epoch)
            remove_tree(self._layout.staging_path(name))
            self._write(name, (draft.read_bytes(),), stat.S_IMODE(draft.stat().st_mode))

    def _skip_epochs(self, epochs: range) -> None:
        """Record that this state lacks the original's later runs, so that a later backup can replace it."""
        name = f"{JOURNAL}/{SKIPPED_EPOCHS}"
        with tempfile.TemporaryDirectory() as private:
            draft = Path(private, SKIPPED_EPOCHS)
            if name in self._layout.files.values():
                draft.write_bytes(self.read(name))
            SkippedEpochs(_files, draft.parent).add(epochs)
            if draft.exists():
                remove_tree(self._layout.staging_path(name))
                self._write(name, (draft.read_bytes(),), stat.S_IMODE(draft.stat().st_mode))

    def _mark_totals(self, name: str) -> None:
        """Record that the totals lack what the original has counted since the backup."""
        with tempfile.TemporaryDirectory() as private:
            draft, file = Path(private, COUNTERS), CounterFile(_files, Path(private))
            draft.write_bytes(self.read(name))
            try:
                counts = file.read()
            except StorageError:  # the start reports the damage, and marks the totals for it
                return
            file.write([*counts, RESTORED])
            self.rewrite(name, draft.read_bytes())

    def _owner(self, name: str) -> tuple[int, int]:
        """Return the owner for `name`. Only the configuration has files of several users."""
        layout, root = self._layout, name.partition("/")[0]
        if root != CONFIG:
            return _ids((layout.path(CONSOLE) if root == CONSOLE else layout.state).stat())
        if recorded := owner_ids(self._owners.get(name, "")):
            return recorded
        if name == f"{CONFIG}/{CREDENTIALS}":
            return 0, 0
        # Earlier releases recorded no owners of directories, so infer it from the files inside.
        user = _ids(layout.state.stat())
        inside = {owner for other, owner in self._owners.items() if other.startswith(f"{name}/")}
        if name != CONFIG and any((owner_ids(owner) or (-1,))[0] == user[0] for owner in inside):
            return user
        path = layout.path(name)
        existing = next(
            candidate
            for candidate in (path, *path.parents)
            if candidate.exists() and not candidate.is_symlink()
        )
        if not existing.is_relative_to(layout.config) or (existing != path and existing.stat().st_uid == 0):
            return user
        return _ids(existing.stat())


def _ids(status: os.stat_result) -> tuple[int, int]:
    return status.st_uid, status.st_gid


def _link(source: Path, path: Path) -> bool:
    """Create a hard link.

    Return False if that is impossible: across file systems, or to another user's file.
    """
    try:
        with pinned_path(source) as old, pinned_path(path) as new:
            os.link(old, new, follow_symlinks=False)
    except OSError:
        return False
    return True


def _copy(source: Path, path: Path) -> None:
    """Copy a file's content, with the mode and owner read from its open descriptor."""
    with open(open_file(source, os.O_RDONLY), "rb") as old, open(open_file(path, _CREATE), "wb") as new:
        status = os.fstat(old.fileno())
        shutil.copyfileobj(old, new)
        new.flush()
        if os.geteuid() == 0:
            os.fchown(new.fileno(), *_ids(status))
        os.fchmod(new.fileno(), status.st_mode & 0o777)
        sync_file(new)
