"""Tracks the files from which a configuration was read, to detect whether it has changed."""

from __future__ import annotations

import errno
import hashlib
import os
from collections.abc import Collection
from collections.abc import Mapping as MappingOf
from fnmatch import fnmatchcase
from pathlib import Path
from types import MappingProxyType
from typing import Final

from gateway.config.parsing.bounded_read import read_bounded, read_regular
from gateway.config.parsing.denials import denied_directories
from gateway.config.parsing.device_texts import DeviceFile, device_file, lazy_tree
from gateway.config.parsing.reuse import reuse_equal
from gateway.config.parsing.tree import Mapping

NO_OVERRIDES: Final[MappingOf[Path, bytes | None]] = MappingProxyType({})


class Sources:
    """Reads configuration files, recording each file's digest and each glob pattern's matches."""

    def __init__(
        self, before: Sources | None = None, instead: MappingOf[Path, bytes | None] = NO_OVERRIDES
    ) -> None:
        """`before` holds the sources of the running configuration, whose unchanged files need not be parsed
        again.

        `instead` overrides file contents by absolute path. None treats a file as deleted.
        """
        self._overrides: Final = {_normalise(path): (path, data) for path, data in instead.items()}
        self._known: MappingOf[Path, DeviceFile] = {} if before is None else before.device_files
        self.device_files: dict[Path, DeviceFile] = {}
        self._files: dict[Path, bytes | None] = {}  # path → digest, or None if the file could not be read
        self._patterns: dict[tuple[Path, str], list[Path] | None] = {}
        self.denied: set[Path] = set()  # directories that a pattern could not search

    @property
    def digests(self) -> MappingOf[Path, bytes | None]:
        """The SHA-256 of each file that was read, the main file first; None if reading failed."""
        return self._files

    def read(self, path: Path, *, may_be_pipe: bool = False) -> bytes:
        """Read a file with `read_regular`, or with `read_bounded` if `may_be_pipe` is set, and record its
        digest.
        """
        self._files[path] = None
        instead = self._overrides.get(_normalise(path)) if self._overrides else None
        read = read_bounded if may_be_pipe else read_regular
        data = read(path) if instead is None else instead[1]
        if data is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)
        self._files[path] = hashlib.sha256(data).digest()
        return data

    def cached_tree(self, path: Path, data: bytes) -> Mapping | None:
        """Return the cached tree of a file that was just read if its content is unchanged, otherwise None."""
        cached = self._known.get(path)
        if cached is None or cached.digest != self._files[path]:
            return None
        self.device_files[path] = cached
        return lazy_tree(cached, path, data)

    def remember(self, path: Path, root: Mapping) -> None:
        """Cache the tree of a file that parsed without errors, for `cached_tree`."""
        digest = self._files[path]
        if digest is not None and (file := device_file(root, digest)) is not None:
            self.device_files[path] = file

    def matches(self, directory: Path, pattern: str) -> list[Path]:
        """Return the files that match a pattern, sorted by name.

        Raises the same exceptions as `Path.glob`.
        """
        self._patterns[directory, pattern] = None
        paths = _files(directory, pattern)
        self.denied.update(denied_directories(directory, pattern))
        if self._overrides:
            pattern_parts = _parts(directory / pattern)
            paths = [path for path in paths if _normalise(path) not in self._overrides]
            paths += [
                path
                for path, data in self._overrides.values()
                if data is not None and _is_match(_parts(path), pattern_parts)
            ]
            paths.sort()
        self._patterns[directory, pattern] = paths
        return paths

    def beside(self, before: Sources) -> Sources:
        """Return a copy that reuses the equal objects of `before`, to save memory."""
        sources = Sources()
        sources._files = reuse_equal(self._files, before._files)
        sources._patterns = reuse_equal(self._patterns, before._patterns)
        sources.device_files = self.device_files
        sources.denied = self.denied
        return sources

    def is_unchanged(self, ignored: Collection[Path] = ()) -> bool:
        """Return whether all pattern matches, and all files but the `ignored` absolute paths, are unchanged.

        Return False if anything cannot be read.
        """
        try:
            if self.denied != {path for search in self._patterns for path in denied_directories(*search)}:
                return False
            return all(
                paths is not None and _files(*search) == paths for search, paths in self._patterns.items()
            ) and all(
                digest is not None and hashlib.sha256(read_regular(path)).digest() == digest
                for path, digest in self._files.items()
                if path.absolute() not in ignored
            )
        except (OSError, ValueError, NotImplementedError):
            return False


def _files(directory: Path, pattern: str) -> list[Path]:
    try:
        return sorted(path for path in directory.glob(pattern) if path.is_file())
    except PermissionError:  # depends on the version of Python
        if denied_directories(directory, pattern) != [directory]:
            raise
        return []  # `Sources.denied` reports it


def _normalise(path: Path) -> str:
    """Return the normalised absolute path of a file that may not exist yet."""
    # pathlib cannot normalise without resolving symbolic links
    return os.path.normpath(os.path.abspath(path))  # noqa: PTH100


def _parts(path: Path) -> tuple[str, ...]:
    return Path(_normalise(path)).parts


def _is_match(parts: tuple[str, ...], pattern: tuple[str, ...]) -> bool:
    """Return whether path parts match a pattern as in `Path.glob`, where `**` matches any number of
    directories.
    """
    if not pattern or not parts:
        return parts == pattern
    if pattern[0] == "**":
        return _is_match(parts, pattern[1:]) or _is_match(parts[1:], pattern)
    return fnmatchcase(parts[0], pattern[0]) and _is_match(parts[1:], pattern[1:])
