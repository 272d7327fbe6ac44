"""What a configuration was read from: as long as all of it says the same, the configuration is the same."""

from __future__ import annotations

import errno
import hashlib
import os
from collections.abc import Mapping as MappingOf
from fnmatch import fnmatchcase
from pathlib import Path
from types import MappingProxyType
from typing import Final

from gateway.config.device_texts import DeviceFile, device_file, unparsed
from gateway.config.reuse import reused
from gateway.config.tree import Mapping
from gateway.config.whole_file import read_regular, read_whole

NONE_INSTEAD: Final[MappingOf[Path, bytes | None]] = MappingProxyType({})


class Sources:
    """Notes files by what is in them, and patterns by the files that match them, while they are read."""

    def __init__(
        self, before: Sources | None = None, instead: MappingOf[Path, bytes | None] = NONE_INSTEAD
    ) -> None:
        """`before`: of the running configuration, whose files need not be parsed again.

        `instead`: files as they would be, by absolute path; None for one that would be gone.
        """
        self._instead: Final = {_normal(path): (path, data) for path, data in instead.items()}
        self._known: MappingOf[Path, DeviceFile] = {} if before is None else before.device_files
        self.device_files: dict[Path, DeviceFile] = {}
        self._files: dict[Path, bytes | None] = {}  # → digest; None for one that could not be read
        self._patterns: dict[tuple[Path, str], list[Path] | None] = {}

    @property
    def digests(self) -> MappingOf[Path, bytes | None]:
        """The SHA-256 of each file that was read, the main file first; None if reading failed."""
        return self._files

    def read(self, path: Path, *, may_be_pipe: bool = False) -> bytes:
        """As `read_regular`; with `may_be_pipe`, as `read_whole`."""
        self._files[path] = None
        instead = self._instead.get(_normal(path)) if self._instead else None
        read = read_whole if may_be_pipe else read_regular
        data = read(path) if instead is None else instead[1]
        if data is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        self._files[path] = hashlib.sha256(data).digest()
        return data

    def unchanged(self, path: Path, data: bytes) -> Mapping | None:
        """The tree of a file that was just read, where it says what it said before."""
        known = self._known.get(path)
        if known is None or known.digest != self._files[path]:
            return None
        self.device_files[path] = known
        return unparsed(known, path, data)

    def remember(self, path: Path, root: Mapping) -> None:
        """What the file said, which was without a fault: for `unchanged`."""
        digest = self._files[path]
        if digest is not None and (file := device_file(root, digest)) is not None:
            self.device_files[path] = file

    def matches(self, directory: Path, pattern: str) -> list[Path]:
        """The files that match, by name. Raises as `Path.glob`."""
        self._patterns[directory, pattern] = None
        found = _files(directory, pattern)
        if self._instead:
            wanted = _parts(directory / pattern)
            found = [path for path in found if _normal(path) not in self._instead]
            found += [
                path
                for path, data in self._instead.values()
                if data is not None and _is_match(_parts(path), wanted)
            ]
            found.sort()
        self._patterns[directory, pattern] = found
        return found

    def beside(self, before: Sources) -> Sources:
        """The same, made of the objects of those before where they are equal."""
        sources = Sources()
        sources._files = reused(self._files, before._files)
        sources._patterns = reused(self._patterns, before._patterns)
        sources.device_files = self.device_files
        return sources

    def say_the_same(self) -> bool:
        """Whether reading everything again would give the same. False where something cannot be read."""
        try:
            return all(
                found is not None and _files(*looked_for) == found
                for looked_for, found in self._patterns.items()
            ) and all(
                known is not None and hashlib.sha256(read_regular(path)).digest() == known
                for path, known in self._files.items()
            )
        except (OSError, ValueError, NotImplementedError):
            return False


def _files(directory: Path, pattern: str) -> list[Path]:
    return sorted(path for path in directory.glob(pattern) if path.is_file())


def _normal(path: Path) -> str:
    """One name for a file that may not be there yet."""
    return os.path.normpath(os.path.abspath(path))  # noqa: PTH100 - pathlib has no such thing without links


def _parts(path: Path) -> tuple[str, ...]:
    return Path(_normal(path)).parts


def _is_match(parts: tuple[str, ...], pattern: tuple[str, ...]) -> bool:
    """As `Path.glob`, where `**` stands for any directories."""
    if not pattern or not parts:
        return parts == pattern
    if pattern[0] == "**":
        return _is_match(parts, pattern[1:]) or _is_match(parts[1:], pattern)
    return fnmatchcase(parts[0], pattern[0]) and _is_match(parts[1:], pattern[1:])
