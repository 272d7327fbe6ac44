"""A rotating series of numbered line files with a bounded total size, used by every audit."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.permissions import describe_os_error
from gateway.core.errors import StorageError, StorageFull
from gateway.disk.audit.log_copy import LogCopy
from gateway.disk.failed_disk import UNWRITABLE_ERRNOS, disk_errno
from gateway.disk.filesystem import DISK_FULL_ERRNOS, File, FileSystem

FILE_BYTES_MAX: Final = 1 << 20
# Limit (Audit): Files of 1 MiB in each series of the audit log, such as logins or accepted commands.
# Beyond: The oldest file is deleted. 8 files hold about 25,000 commands.
# Key: `audit_max` of `journal`, for commands and overrides
FILES_MAX: Final = 8
FILE_NAME: Final = re.compile(r"(.+)-(\d{6,})\.jsonl")  # the stem of the series, and the number


class Series:
    """Numbered files of lines. The newest is appended to, and the oldest is deleted when there are too many.

    Every method blocks, and all but `close` raise `StorageError`. One thread may use it at a time.
    New records are also logged: see `log_copy`.
    """

    def __init__(
        self,
        files: FileSystem,
        directory: Path,
        stem: str,
        *,
        file_bytes_max: int = FILE_BYTES_MAX,
        files_max: int = FILES_MAX,
    ) -> None:
        self.files_kept = 0  # keeps more files than `files_max` on the disk; `open` does not read those
        self._log_copy = LogCopy(stem)
        self._files = files
        self._directory = directory
        self._stem = stem
        self._file_bytes_max = file_bytes_max
        self._files_max = files_max
        self._number = 0
        self._file: File | None = None
        self._size = 0
        self._was_opened = False

    def open(self, *, is_newest_enough: bool = False) -> tuple[list[bytes], list[str]]:
        """Create the directory, truncate incomplete last lines, and return the complete lines and the
        problems found.

        Lines are oldest first. With `is_newest_enough`, only the newest file is read. The first `append` does
        this automatically. A read-only or full disk is only read, and `append` tries again.
        """
        try:
            return self._open(is_newest_enough=is_newest_enough)
        except StorageError as error:
            if disk_errno(error) not in UNWRITABLE_ERRNOS:
                raise
            self._close_file()
            return self._read(is_newest_enough=is_newest_enough), [str(error)]

    def _read(self, *, is_newest_enough: bool) -> list[bytes]:
        try:
            numbers = self._numbers()[-1 if is_newest_enough else -self._files_max :]
            return [line for number in numbers for line in self._lines(number)]
        except OSError as error:
            raise _storage_error(self._directory, error) from error

    def _lines(self, number: int) -> list[bytes]:
        with closing(self._files.open_read(self._path(number))) as file:
            return file.pread(file.size(), 0).split(b"\n")[:-1]

    def _open(self, *, is_newest_enough: bool) -> tuple[list[bytes], list[str]]:
        lines: list[bytes] = []
        problems: list[str] = []
        try:
            self._files.make_directory(self._directory)
            numbers = self._numbers()[-1 if is_newest_enough else -self._files_max :]
            for number in numbers:
                path = self._path(number)
                file = self._files.open(path)
                data = file.pread(file.size(), 0)
                end = data.rfind(b"\n") + 1
                if end < len(data):
                    problems.append(
                        f"{path}: incomplete last line, {len(data) - end} bytes truncated at {end}"
                    )
                    file.truncate(end)
                    file.fdatasync()
                lines.extend(data[:end].split(b"\n")[:-1])
                if number == numbers[-1]:
                    self._file, self._size, self._number = file, end, number
                    file.fdatasync()  # a killed process may have synced neither the lines nor the name
                    self._files.sync_directory(self._directory)
                else:
                    file.close()
        except OSError as error:
            raise _storage_error(self._directory, error) from error
        self._was_opened = True
        return lines, problems

    def older_lines(self) -> Iterator[bytes]:
        """Yield the complete lines of all files but the newest, newest first. Raises `StorageError`."""
        try:
            for number in reversed(self._numbers()[:-1]):
                yield from reversed(self._lines(number))
        except OSError as error:
            raise _storage_error(self._directory, error) from error

    def contents(self) -> Iterator[bytes]:
        """Yield the contents of each file, newest first, and change none. A last line may be incomplete.

        Another `Series` may be writing meanwhile. Raises `StorageError`.
        """
        try:
            for number in reversed(self._numbers()):
                with suppress(FileNotFoundError), closing(self._files.open_read(self._path(number))) as file:
                    yield file.pread(file.size(), 0)
        except OSError as error:
            reason = describe_os_error(error, "read")
            raise StorageError(f"the audit file in {self._directory} cannot be read: {reason}") from error

    def write(self, *records: object, sync: bool) -> None:
        """Append each record as a line of JSON, as `append` does."""
        self.append(b"".join([msgspec.json.encode(record) + b"\n" for record in records]), sync=sync)

    def append(self, line: bytes, *, sync: bool) -> None:
        """Append one line, and sync it if `sync` is true.

        On `StorageError` the line may still be in the file.

        If another program has removed, renamed, replaced or truncated the open file, a new one is started.
        """
        try:
            self._append(line, sync=sync)
        except StorageError:
            self._log_copy.log(line, is_stored=False)
            raise
        self._log_copy.log(line, is_stored=True)

    def _append(self, line: bytes, *, sync: bool) -> None:
        if not self._was_opened:
            self._open(is_newest_enough=True)
        try:
            file = self._file
            if file is None or self._size + len(line) > self._file_bytes_max or file.size() != self._size:
                file = self._rotate()
            self._write(file, line)
            if not self._has_size_by_name(self._size + len(line)):
                file.truncate(self._size)  # a renamed file must not have the line as well
                file = self._rotate()
                self._write(file, line)
            if sync:
                file.fdatasync()
            self._size += len(line)
        except OSError as error:
            self._abandon_file()
            raise _storage_error(self._directory, error) from error

    def _has_size_by_name(self, size: int) -> bool:
        """Return whether a reader who opens the newest file by its name finds that many bytes."""
        try:
            with closing(self._files.open_read(self._path(self._number))) as file:
                return file.size() == size
        except FileNotFoundError:
            return False

    def _write(self, file: File, line: bytes) -> None:
        """Append a line.

        Keep the file if the disk is full: a new file per attempt would evict the old ones.
        """
        try:
            file.append(line)
        except OSError as error:
            if error.errno not in DISK_FULL_ERRNOS:
                raise
            file.truncate(self._size)
            raise _storage_error(self._directory, error) from error

    def sync(self) -> None:
        """Flush all appended lines to disk."""
        if self._file is not None:
            try:
                self._file.fdatasync()
            except OSError as error:
                self._abandon_file()
                raise _storage_error(self._directory, error) from error

    def close(self) -> None:
        """Close the open file."""
        self._log_copy.end_minute()
        self._close_file()

    def _close_file(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None

    def _rotate(self) -> File:
        self._close_file()
        self._files.make_directory(self._directory)  # it may have been moved away with its files
        self._number += 1
        file = self._files.create(self._path(self._number))
        self._files.sync_directory(self._directory)
        self._file, self._size = file, 0
        for number in self._numbers()[: -max(self._files_max, self.files_kept)]:
            self._files.unlink(self._path(number))
        return file

    def _abandon_file(self) -> None:
        """Abandon the file after an error. Truncate any partial line; the next append starts a new file."""
        file, self._file = self._file, None
        if file is not None:
            try:
                file.truncate(self._size)
                file.close()
                if not self._size:  # empty files of repeated failures must not evict the old ones
                    self._files.unlink(self._path(self._number))
            except OSError:
                pass  # the caller raises the original error

    def _numbers(self) -> list[int]:
        try:
            names = map(FILE_NAME.fullmatch, self._files.listdir(self._directory))
        except FileNotFoundError:  # the directory could not be created
            return []
        return sorted(int(match[2]) for match in names if match and match[1] == self._stem)

    def _path(self, number: int) -> Path:
        return self._directory / f"{self._stem}-{number:06d}.jsonl"


def _storage_error(directory: Path, error: OSError) -> StorageError:
    kind = StorageFull if error.errno in DISK_FULL_ERRNOS else StorageError
    return kind(f"the audit file in {directory} cannot be written: {describe_os_error(error, 'write')}")
