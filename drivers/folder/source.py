"""Consumes complete files from a folder, oldest first and each only once."""

from __future__ import annotations

import asyncio
import errno
import logging
import os
import stat
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from drivers.folder.config import FolderSource as FolderSourceModel
from gateway.aio.environment import current_environment
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.config.document_models import SourceModel
from gateway.core.contracts.document_transport import DocumentIntake
from gateway.core.errors import StorageError
from gateway.core.matching.pattern import Where

_log = logging.getLogger("gateway.documents")

CLAIMED_DIR: Final = ".accepting"  # subfolder for the file that is being stored; a crash leaves it there
REJECTED_DIR: Final = "refused"  # subfolder for files that are not valid documents for this source
POLL_INTERVAL_S: Final = 1.0
RETRY_S: Final = 5.0
SCAN_TIMEOUT_S: Final = 30.0  # a network folder that takes longer is reported as not responding
CHUNK_BYTES: Final = 1 << 20
UNFINISHED: Final = (".tmp", ".part", ".filepart")
# Limit (Documents): Attempts to open a file in a source directory.
# Beyond: The file is moved to the subdirectory `refused`, and the next one is processed.
OPEN_ATTEMPTS_MAX: Final = 3
NAME_BYTES_MAX: Final = 255
_ERRORS_OF_ONE_FILE: Final = frozenset({errno.EACCES, errno.EPERM, errno.ENOENT, errno.EISDIR, errno.ELOOP})


class _UnopenableFileError(OSError):
    """A file cannot be opened although its folder is accessible, for lack of permission or because it is a
    broken link.
    """


class _File(NamedTuple):
    changed_ns: int
    name: str
    size: int


class FolderSource:
    """Source that polls a folder. Implements `DocumentSource` and `RejectingSource`."""

    def __init__(self, model: SourceModel) -> None:
        assert isinstance(model, FolderSourceModel)
        self.last_error = ""
        self.refused = 0  # files that could not be opened; the intake counts those that it rejects
        # the last file that failed to open, and its number of failures
        self._open_failures: tuple[Path | None, int] = (None, 0)
        self._path: Final = Path(model.path)
        self._clock: Final = current_environment().clock
        self._is_split: Final = model.split
        self._settled_ns: Final = model.settled_ns
        self._match: Final = Where([("name", model.match)])
        # name → last seen state, and since when it is unchanged (monotonic)
        self._seen: dict[str, tuple[_File, int]] = {}
        self._thread: Final = DetachedWorker("documents-folder")  # a folder may be on a server that hangs
        self._not_accepted: set[Path] = set()  # claimed files that have certainly not been stored yet
        self._link_error = ""  # set if the last scan was denied the target of a link

    async def run(self, intake: DocumentIntake) -> None:
        """Poll the folder and pass its files to the intake until cancelled. See `DocumentSource.run`."""
        while True:
            try:
                if self._thread.waiting:
                    raise TimeoutError
                async with asyncio.timeout(SCAN_TIMEOUT_S):
                    left_over, complete = await self._thread.run(self._scan)
                for path in left_over:
                    await self._accept(intake, path)
                for file in complete:
                    path = await self._thread.run(partial(self._claim, file.name))
                    self._not_accepted.add(path)
                    await self._accept(intake, path)
            except (StorageError, OSError) as error:  # the file stays and is retried
                self._set_error(_reason(error, self._path))
                delay_s = RETRY_S
            else:
                self._set_error(self._link_error)
                delay_s = POLL_INTERVAL_S
            await asyncio.sleep(delay_s)

    def _set_error(self, error: str) -> None:
        if error and not self.last_error:
            _log.warning(
                "cannot read documents from a directory: files remain there", extra={"reason": error}
            )
        elif self.last_error and not error:
            _log.info("reading documents from the directory has resumed", extra={"folder": str(self._path)})
        self.last_error = error

    async def _accept(self, intake: DocumentIntake, path: Path) -> None:
        try:
            await intake.accept(
                _chunks(path),
                file_name=os.fsencode(path.name).decode(errors="replace"),
                is_repetition_possible=path not in self._not_accepted,
                may_be_several=self._is_split,
            )
        except ValueError as error:
            await self._reject(path, str(error))
        except _UnopenableFileError as error:
            failures = self._open_failures[1] + 1 if self._open_failures[0] == path else 1
            self._open_failures = path, failures
            # its writer may still have it open, or be about to change its mode
            if failures < OPEN_ATTEMPTS_MAX:
                raise
            await self._reject(path, f"cannot open the file: {error.strerror}")
            self.refused += 1
        else:
            # if the file cannot be deleted, it is read again as a possible duplicate
            self._not_accepted.discard(path)
            await self._thread.run(path.unlink)
        self._open_failures = None, 0

    async def _reject(self, path: Path, reason: str) -> None:
        self._not_accepted.discard(path)
        await self._thread.run(partial(self._move_to_rejected, path))
        _log.warning(
            "a file was rejected and moved to a subdirectory",
            extra={"folder": str(self._path / REJECTED_DIR), "reason": reason},
        )

    def close(self) -> None:
        """Stop the worker thread."""
        self._thread.close()

    # Methods that run in the worker thread

    def _scan(self) -> tuple[list[Path], list[_File]]:
        return self._left_over(), self._settled_files()

    def _left_over(self) -> list[Path]:
        """Return the claimed files that a crash or a full disk left behind."""
        claimed_dir = self._path / CLAIMED_DIR
        return (
            sorted(path for path in claimed_dir.iterdir() if path.name[0] != ".")
            if claimed_dir.is_dir()
            else []
        )

    def _settled_files(self) -> list[_File]:
        """Return the files that have been unchanged for the settling time, oldest first."""
        now_ns = self._clock.monotonic_ns()
        seen: dict[str, tuple[_File, int]] = {}
        for file in self._files():
            before, since_ns = self._seen.get(file.name, (None, now_ns))
            seen[file.name] = file, since_ns if before == file else now_ns
        self._seen = seen
        return sorted(file for file, since_ns in seen.values() if now_ns - since_ns >= self._settled_ns)

    def _files(self) -> Iterator[_File]:
        self._link_error = ""
        for path in self._path.iterdir():
            name = path.name
            if name.startswith(".") or name.endswith(UNFINISHED) or not self._match.matches({"name": name}):
                continue
            try:
                status = path.stat()
            except FileNotFoundError:  # another process removed it
                continue
            except OSError as error:
                if not path.is_symlink():
                    raise
                if isinstance(error, PermissionError):
                    self._link_error = f"{self._path}: cannot follow a symbolic link: {error.strerror}"
                continue  # the link stays, like one whose target is missing
            if stat.S_ISREG(status.st_mode):
                yield _File(status.st_mtime_ns, name, status.st_size)

    def _claim(self, name: str) -> Path:
        """Move a file into the claim subfolder, which shows after a crash that it may already be stored."""
        claimed_dir = self._path / CLAIMED_DIR
        claimed_dir.mkdir(exist_ok=True)
        return (self._path / name).rename(claimed_dir / name)

    def _move_to_rejected(self, path: Path) -> None:
        rejected_dir = self._path / REJECTED_DIR
        if not rejected_dir.is_dir():
            rejected_dir.mkdir()
            rejected_dir.chmod(self._path.stat().st_mode & 0o777)  # so that users of the folder can read it
        target, number = rejected_dir / path.name, 1
        while os.path.lexists(target):
            number += 1
            target = rejected_dir / os.fsdecode(os.fsencode(f"{number}-{path.name}")[:NAME_BYTES_MAX])
        path.rename(target)


def _chunks(path: Path) -> Iterator[bytes]:
    try:
        file = path.open("rb")
    except OSError as error:
        if error.errno in _ERRORS_OF_ONE_FILE:
            raise _UnopenableFileError(error.errno, error.strerror) from None
        raise
    with file:
        while chunk := file.read(CHUNK_BYTES):
            yield chunk


def _reason(error: StorageError | OSError, folder: Path) -> str:
    """Describe an error without the file name, which may be patient data."""
    if isinstance(error, TimeoutError):
        return f"{folder}: not responding"
    if isinstance(error, OSError):
        return f"{folder}: {error.strerror or type(error).__name__}"
    return str(error)
