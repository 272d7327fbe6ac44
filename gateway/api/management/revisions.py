"""Configurations of before: who made each, when and why."""

from __future__ import annotations

import re
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.management.configuration_texts import digest_of_all
from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import UNFINISHED, WholeFile

REVISIONS_MAX: Final = 100
BYTES_MAX: Final = 32 << 20  # of all, compressed: the oldest go
EARLIER: Final = ".earlier"  # folder beside the secrets: backups without a passphrase have neither
_NAME: Final = re.compile(r"(\d{6,})")


class Revision(msgspec.Struct, frozen=True, kw_only=True):
    """One of them."""

    number: int
    at_ms: int
    by: str  # a user; empty: somebody who edited the files by hand
    why: str
    digest: str
    files: int


class Revisions:
    """A file each, and another one for secrets. Every method blocks and raises `StorageError`."""

    def __init__(self, filesystem: FileSystem, directory: Path, secrets: Path) -> None:
        """`secrets`: where those are that were set over the console. Old ones lie there too."""
        self._filesystem: Final = filesystem
        self._directory: Final = directory
        self._secrets: Final = secrets

    def listed(self) -> list[Revision]:
        """The newest first."""
        return [self._read(number)[0] for number in reversed(self._numbers())]

    def files(self, number: int) -> dict[str, bytes] | None:
        """What they had in them; None where there is no such revision."""
        if number not in self._numbers():
            return None
        return msgspec.msgpack.decode(zlib.decompress(self._read(number)[1]), type=dict[str, bytes])

    def secrets_now(self) -> dict[str, bytes]:
        """Those that were set over the console, by name."""
        if not self._secrets.is_dir():
            return {}
        names = sorted(self._filesystem.listdir(self._secrets))
        paths = [self._secrets / name for name in names if not name.endswith(UNFINISHED)]
        try:
            return {path.name: path.read_bytes() for path in paths if path.is_file()}
        except OSError as error:
            raise StorageError(f"{self._secrets}: {error.strerror or error}") from error

    def secrets(self, number: int) -> dict[str, bytes] | None:
        """As they were then; None where that is not known."""
        data = self._file_of_secrets(number).read()
        return None if data is None else msgspec.msgpack.decode(data, type=dict[str, bytes])

    def note(self, files: Mapping[str, bytes], *, by: str, why: str, at_ms: int) -> Revision:
        """Keep them, unless the newest revision says the same: that one is returned."""
        numbers, digest = self._numbers(), digest_of_all(files)
        newest = self._read(numbers[-1])[0] if numbers else None
        secrets = self.secrets_now()
        known = {} if newest is None else self.secrets(newest.number) or {}
        if newest is not None and newest.digest == digest and known == secrets:
            return newest
        number = 1 if newest is None else newest.number + 1
        found = Revision(number=number, at_ms=at_ms, by=by, why=why, digest=digest, files=len(files))
        body = zlib.compress(msgspec.msgpack.encode(dict(files)))
        try:
            self._filesystem.make_directory(self._directory)
            if secrets or known:
                self._filesystem.make_directory(self._secrets / EARLIER)
        except OSError as error:
            raise StorageError(f"{self._directory}: {error.strerror or error}") from error
        if secrets or known:
            self._file_of_secrets(number).write(msgspec.msgpack.encode(secrets))
        self._file(number).write(msgspec.json.encode(found) + b"\n" + body)
        self._forget([*numbers, number])
        return found

    def _forget(self, numbers: list[int]) -> None:
        """Those that are too many; the two newest stay."""
        kept_bytes = 0
        try:
            for age, number in enumerate(reversed(numbers)):
                path = self._file(number).path
                kept_bytes += path.stat().st_size
                if age >= 2 and (age >= REVISIONS_MAX or kept_bytes > BYTES_MAX):
                    self._filesystem.unlink(path)
                    self._file_of_secrets(number).path.unlink(missing_ok=True)
        except OSError as error:
            raise StorageError(f"{self._directory}: {error.strerror or error}") from error

    def _numbers(self) -> list[int]:
        if not self._directory.is_dir():
            return []
        found = [_NAME.fullmatch(name) for name in self._filesystem.listdir(self._directory)]
        return sorted(int(match[1]) for match in found if match)

    def _read(self, number: int) -> tuple[Revision, bytes]:
        data = self._file(number).read()
        if data is None:
            raise StorageError(f"{self._file(number).path}: is gone")
        head, _, body = data.partition(b"\n")
        return msgspec.json.decode(head, type=Revision), body

    def _file_of_secrets(self, number: int) -> WholeFile:
        return WholeFile(self._filesystem, self._secrets / EARLIER / f"{number:06d}")

    def _file(self, number: int) -> WholeFile:
        return WholeFile(self._filesystem, self._directory / f"{number:06d}")
