"""Finds the directories that `Path.glob` takes for empty because this process may not read them."""

from __future__ import annotations

import glob
import os
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path


def denied_directories(directory: Path, pattern: str) -> list[Path]:
    """Return the directories in which `directory.glob(pattern)` has no permission to search. Blocks."""
    return sorted(set(_search(directory, Path(pattern).parts)))


def checked_glob(directory: Path, pattern: str, error: type[Exception]) -> list[Path]:
    """Return the sorted matches of `pattern`, or raise `error` if a denial may hide some. Blocks."""
    if denied := denied_directories(directory, pattern):
        raise error(f"cannot read {denied[0]}: Permission denied")
    return sorted(directory.glob(pattern))


def _search(directory: Path, parts: tuple[str, ...]) -> Iterator[Path]:
    if not parts:
        return
    try:
        os.stat(f"{directory}/.")  # noqa: PTH116 - pathlib drops the dot, which needs search permission
        children = _subdirectories(directory, parts[0])
    except PermissionError:
        yield directory
        return
    except OSError:  # missing, or not a directory
        return
    is_recursive = parts[0] == "**"
    if is_recursive:
        yield from _search(directory, parts[1:])
    for child in children:
        yield from _search(child, parts if is_recursive else parts[1:])


def _subdirectories(directory: Path, part: str) -> list[Path]:
    """Return the entries that match one part of a pattern and may be directories."""
    if not glob.has_magic(part):
        return [directory / part]
    with os.scandir(directory) as entries:
        return [
            directory / entry.name
            for entry in entries
            if (part != "**" if entry.is_symlink() else entry.is_dir()) and fnmatchcase(entry.name, part)
        ]
