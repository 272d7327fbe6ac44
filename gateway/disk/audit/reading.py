"""Reads the audit files while another thread or process may append to them or delete the oldest. Blocks."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from gateway.disk.audit.series import FILE_NAME


def series_files(directory: Path) -> dict[str, list[Path]]:
    """Return the files of every series by its stem, oldest first. Raises `OSError`."""
    series: dict[str, list[Path]] = {}
    for path in sorted(directory.iterdir()):
        if match := FILE_NAME.fullmatch(path.name):
            series.setdefault(match[1], []).append(path)
    return series


def newest_contents(directory: Path, stem: str) -> Iterator[bytes]:
    """Yield the contents of the files of a series, newest first. A last line may be torn.

    Raises `OSError`.
    """
    try:
        paths = series_files(directory).get(stem, [])
    except FileNotFoundError:
        return
    for path in reversed(paths):
        try:
            yield path.read_bytes()
        except FileNotFoundError:  # the oldest file has just been deleted
            continue


def newest_lines(directory: Path, stem: str) -> Iterator[bytes]:
    """Yield the lines of a series, newest first. The last line of a file may be torn."""
    for data in newest_contents(directory, stem):
        yield from filter(None, reversed(data.split(b"\n")))
