"""Lines of the audit files, for people who look back."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path


def newest_lines(directory: Path, series: str) -> Iterator[bytes]:
    """Of one series, newest first. The last one may be torn, the oldest file may go. Blocks."""
    for path in sorted(directory.glob(f"{series}-[0-9]*.jsonl"), reverse=True):
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            continue
        yield from filter(None, reversed(data.split(b"\n")))
