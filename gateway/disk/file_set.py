"""Several files that are changed as one, with a way back until somebody says that the change is to stay.

A record in the state directory has what was there before and what comes. It is durable before the first file
is touched, and goes last. Whoever finds one at a start puts everything back: after a power cut there are the
files of before or, once the change was kept, the new ones, never some of each.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile, give_to_owner, replace_file

BY_HAND: Final = ".by-hand"  # behind the name of a file with what somebody had written into it meanwhile
ON_TRIAL: Final = "on_trial"  # a key of `Change.about`: a running gateway observes the change
_FILE_MODE: Final = 0o644
_SECRET_MODE: Final = 0o600


class ReplacedFile(msgspec.Struct, frozen=True, kw_only=True):
    """One file, by its name below `home`, or where it is elsewhere its whole path. None: it is not there."""

    name: str
    before: bytes | None
    after: bytes | None
    is_secret: bool = False


class Change(msgspec.Struct, frozen=True, kw_only=True):
    """Files that were changed together. `about`: what whoever changed them wants to know later."""

    home: str
    files: tuple[ReplacedFile, ...]
    about: dict[str, str] = {}


class FileSet:
    """Every method blocks and raises `StorageError`."""

    def __init__(self, filesystem: FileSystem, record: Path) -> None:
        """`record`: the file that knows the way back."""
        self._filesystem: Final = filesystem
        self._record: Final = WholeFile(filesystem, record)

    def pending(self) -> Change | None:
        """The change that may still go back."""
        data = self._record.read()
        return None if data is None else msgspec.msgpack.decode(data, type=Change)

    def replace(
        self,
        home: Path,
        files: Mapping[str, bytes | None],
        about: Mapping[str, str] | None = None,
        *,
        secrets: Collection[str] = (),
    ) -> Change:
        """Give files other contents, or take them away. Where one cannot be written all are as before.

        `secrets`: names of those that only their owner may read.

        Refuses while another change may still go back.
        """
        if self.pending() is not None:
            raise StorageError("another change of the configuration is not confirmed yet")
        change = Change(
            home=str(home.absolute()),
            files=tuple(
                [
                    ReplacedFile(name=name, before=_read(home / name), after=data, is_secret=name in secrets)
                    for name, data in files.items()
                ]
            ),
            about=dict(about or {}),
        )
        try:
            self._filesystem.make_directory(self._record.path.parent)
        except OSError as error:
            raise _not_written(self._record.path, error) from error
        self._record.write(msgspec.msgpack.encode(change))
        try:
            for one in change.files:
                self._put(home / one.name, one.after, is_secret=one.is_secret)
        except StorageError:
            self.put_back()
            raise
        return change

    def keep(self) -> None:
        """The files stay as they are now."""
        path = self._record.path
        try:
            self._filesystem.unlink(path)
            self._filesystem.sync_directory(path.parent)
        except FileNotFoundError:
            pass
        except OSError as error:
            raise _not_written(path, error) from error

    def put_back(self) -> tuple[str, ...]:
        """Everything is as before the change. Names of files with what somebody wrote meanwhile."""
        change = self.pending()
        if change is None:
            return ()
        aside: list[str] = []
        home = Path(change.home)
        for one in change.files if home.is_dir() else ():  # else it came here from another machine
            now = _read(home / one.name)
            if now is not None and now not in (one.before, one.after) and not one.is_secret:
                other = _free_name(home / f"{one.name}{BY_HAND}")
                self._put(other, now)
                aside.append(other.relative_to(home).as_posix())
            if now != one.before:
                self._put(home / one.name, one.before, is_secret=one.is_secret)
        self.keep()
        return tuple(aside)

    def _put(self, path: Path, data: bytes | None, *, is_secret: bool = False) -> None:
        try:
            if data is None:
                with contextlib.suppress(FileNotFoundError):
                    self._filesystem.unlink(path)
                self._filesystem.sync_directory(path.parent)
                return
            known = path.stat() if path.exists() else None
            if not path.parent.is_dir():
                self._filesystem.make_directory(path.parent)
                path.parent.chmod(0o700 if is_secret else path.parent.parent.stat().st_mode & 0o777)
            new_mode = _SECRET_MODE if is_secret else _FILE_MODE
            mode = new_mode if known is None else known.st_mode & 0o777
            replace_file(self._filesystem, path, data, mode=mode)
            if known is None:
                give_to_owner(path)
            elif os.geteuid() == 0:
                os.chown(path, known.st_uid, known.st_gid, follow_symlinks=False)
        except OSError as error:
            raise _not_written(path, error) from error


def _read(path: Path) -> bytes | None:
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StorageError(f"{path}: cannot be read: {error.strerror or error}") from error


def _free_name(path: Path) -> Path:
    number, free = 1, path
    while free.exists():
        number += 1
        free = path.with_name(f"{path.name}-{number}")
    return free


def _not_written(path: Path, error: OSError) -> StorageError:
    return StorageError(f"{path}: cannot be written: {error.strerror or error}")
