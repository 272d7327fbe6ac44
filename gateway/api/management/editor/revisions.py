"""Stores earlier revisions of the configuration, with the author, time and reason of each."""

from __future__ import annotations

import re
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.management.editor.configuration_texts import digest_of_all
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import UNFINISHED, AtomicFile
from gateway.disk.filesystem import FileSystem

REVISIONS_MAX: Final = 100
BYTES_MAX: Final = 32 << 20  # total compressed size; beyond it, the oldest revisions are deleted
# subfolder of the secrets folder, so that backups without a passphrase contain neither
EARLIER: Final = ".earlier"
_NAME: Final = re.compile(r"(\d{6,})")


class Revision(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of one revision."""

    number: int
    at_ms: int
    by: str  # the user's name; empty if the files were edited by hand
    why: str
    digest: str
    files: int


class Revisions:
    """The revision store: one file per revision, and another for its secrets.

    Every method blocks and raises `StorageError`.
    """

    def __init__(self, filesystem: FileSystem, directory: Path, secrets: Path) -> None:
        """`secrets` is the folder of the secrets that were set in the console.

        Their old values are stored below it.
        """
        self._filesystem: Final = filesystem
        self._directory: Final = directory
        self._secrets: Final = secrets

    def list_all(self) -> list[Revision]:
        """Return the metadata of all revisions, newest first."""
        return [self._read(number)[0] for number in reversed(self._numbers())]

    def files(self, number: int) -> dict[str, bytes] | None:
        """Return a revision's files by name, or None if there is no such revision."""
        if number not in self._numbers():
            return None
        return msgspec.msgpack.decode(zlib.decompress(self._read(number)[1]), type=dict[str, bytes])

    def newest_files(self) -> dict[str, bytes]:
        """Return the files of the newest revision by name; empty if there is none."""
        return self.files(max(self._numbers(), default=0)) or {}

    def current_secrets(self) -> dict[str, bytes]:
        """Return the current secrets that were set in the console, by name."""
        if not self._secrets.is_dir():
            return {}
        names = sorted(self._filesystem.listdir(self._secrets))
        paths = [self._secrets / name for name in names if not name.endswith(UNFINISHED)]
        try:
            return {path.name: path.read_bytes() for path in paths if path.is_file()}
        except OSError as error:
            raise StorageError(f"{self._secrets}: {error.strerror or error}") from error

    def secrets(self, number: int) -> dict[str, bytes] | None:
        """Return a revision's secrets by name, or None if they were not recorded."""
        data = self._file_of_secrets(number).read()
        return None if data is None else msgspec.msgpack.decode(data, type=dict[str, bytes])

    def record(self, files: Mapping[str, bytes], *, by: str, why: str, at_ms: int) -> Revision:
        """Store the files as a new revision and return it.

        If nothing has changed, return the newest revision instead.
        """
        numbers, digest = self._numbers(), digest_of_all(files)
        newest = self._read(numbers[-1])[0] if numbers else None
        secrets = self.current_secrets()
        previous_secrets = {} if newest is None else self.secrets(newest.number) or {}
        if newest is not None and newest.digest == digest and previous_secrets == secrets:
            return newest
        number = 1 if newest is None else newest.number + 1
        revision = Revision(number=number, at_ms=at_ms, by=by, why=why, digest=digest, files=len(files))
        body = zlib.compress(msgspec.msgpack.encode(dict(files)))
        try:
            self._filesystem.make_directory(self._directory)
            if secrets or previous_secrets:
                self._filesystem.make_directory(self._secrets / EARLIER)
        except OSError as error:
            raise StorageError(f"{self._directory}: {error.strerror or error}") from error
        if secrets or previous_secrets:
            self._file_of_secrets(number).write(msgspec.msgpack.encode(secrets))
        self._file(number).write(msgspec.json.encode(revision) + b"\n" + body)
        self._prune([*numbers, number])
        return revision

    def _prune(self, numbers: list[int]) -> None:
        """Delete the revisions beyond the count and size limits. The two newest are always kept."""
        total_bytes = 0
        try:
            for age, number in enumerate(reversed(numbers)):
                path = self._file(number).path
                total_bytes += path.stat().st_size
                if age >= 2 and (age >= REVISIONS_MAX or total_bytes > BYTES_MAX):
                    self._filesystem.unlink(path)
                    self._file_of_secrets(number).path.unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(f"{self._directory}: {error.strerror or error}") from error

    def _numbers(self) -> list[int]:
        if not self._directory.is_dir():
            return []
        matches = [_NAME.fullmatch(name) for name in self._filesystem.listdir(self._directory)]
        return sorted(int(match[1]) for match in matches if match)

    def _read(self, number: int) -> tuple[Revision, bytes]:
        data = self._file(number).read()
        if data is None:
            raise StorageError(f"{self._file(number).path}: the file is missing")
        head, _, body = data.partition(b"\n")
        return msgspec.json.decode(head, type=Revision), body

    def _file_of_secrets(self, number: int) -> AtomicFile:
        return AtomicFile(self._filesystem, self._secrets / EARLIER / f"{number:06d}")

    def _file(self, number: int) -> AtomicFile:
        return AtomicFile(self._filesystem, self._directory / f"{number:06d}")
