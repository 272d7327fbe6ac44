"""The audit of documents and patients, as it stands in the state directory, for whoever reads it."""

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
    """(time, line of JSON) of all files, oldest first; times as in the lines. Raises `GatewayError`.

    `since`: files that were written last before that time are left out, not each line before it.
    """
    directory = state / DIRECTORY
    try:
        series = [
            [path for path in paths if (rfc3339(path.stat().st_mtime_ns) or "") >= since]
            for stem, paths in series_files(directory).items()
            if stem in _STEMS
        ]
    except PermissionError as error:
        raise GatewayError(f"{directory}: belongs to another user: try with sudo") from error
    except FileNotFoundError as error:
        raise GatewayError(f"{directory}: is not there: say where the state is with --state") from error
    return heapq.merge(*map(_lines, series))


def _lines(paths: Sequence[Path]) -> Iterator[tuple[str, bytes]]:
    for path in paths:
        try:
            with path.open("rb") as file:
                for line in file:
                    if line.endswith(b"\n"):  # else it is being written
                        yield _decode(line).time, line[:-1]
        except FileNotFoundError:  # the oldest one has just been deleted
            continue
        except PermissionError as error:
            raise GatewayError(f"{path}: belongs to another user: try with sudo") from error


class _Timed(msgspec.Struct):
    time: str


_decode: Final = msgspec.json.Decoder(_Timed).decode
