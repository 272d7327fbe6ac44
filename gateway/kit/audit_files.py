"""Reads the document and patient audit files from the state directory."""

from __future__ import annotations

import heapq
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import GatewayError
from gateway.disk.audit.reading import series_files
from gateway.pipeline.translate.payload import rfc3339

DIRECTORY: Final = "audit"
_STEMS: Final = frozenset({"traffic", "documents", "documents-terminal", "patients"})


def audit_lines(state: Path, since: str) -> Iterator[tuple[str, bytes]]:
    """Return (time, JSON line) pairs from all files, oldest first. Raises `GatewayError`.

    Files last modified before `since` are skipped. Older lines in the other files are still returned.
    """
    directory = state / DIRECTORY
    try:
        series = [
            [path for path in paths if (rfc3339(path.stat().st_mtime_ns) or "") >= since]
            for stem, paths in series_files(directory).items()
            if stem in _STEMS
        ]
    except PermissionError as error:
        raise GatewayError(f"{directory}: belongs to another user: try sudo") from error
    except FileNotFoundError as error:
        raise GatewayError(f"{directory}: not found: specify the state directory with --state") from error
    return heapq.merge(*map(_lines, series))


def _lines(paths: Sequence[Path]) -> Iterator[tuple[str, bytes]]:
    for path in paths:
        try:
            with path.open("rb") as file:
                for line in file:
                    if line.endswith(b"\n"):  # otherwise the line is still being written
                        yield _decode(line).time, line[:-1]
        except FileNotFoundError:  # the oldest file has just been deleted
            continue
        except PermissionError as error:
            raise GatewayError(f"{path}: belongs to another user: try sudo") from error


class _RecordTimestamp(msgspec.Struct):
    time: str


_decode: Final = msgspec.json.Decoder(_RecordTimestamp).decode
