"""The audit of documents and patients, as it stands in the state directory, for whoever reads it."""

from __future__ import annotations

import heapq
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.errors import GatewayError
from gateway.pipeline.translate.payload import rfc3339

DIRECTORY: Final = "audit"
_FILE: Final = re.compile(r"(traffic|documents|documents-terminal|patients)-\d{6,}\.jsonl")


def audit_lines(state: Path, since: str) -> Iterator[tuple[str, bytes]]:
    """(time, line of JSON) of all files, oldest first; times as in the lines. Raises `GatewayError`.

    `since`: files that were written last before that time are left out, not each line before it.
    """
    directory = state / DIRECTORY
    series: dict[str, list[Path]] = {}
    try:
        for path in sorted(directory.iterdir()):
            if found := _FILE.fullmatch(path.name):
                written = rfc3339(path.stat().st_mtime_ns) or ""  # nothing in it is newer
                if written >= since:
                    series.setdefault(found[1], []).append(path)
    except PermissionError as error:
        raise GatewayError(f"{directory}: belongs to another user: try with sudo") from error
    except FileNotFoundError as error:
        raise GatewayError(f"{directory}: is not there: say where the state is with --state") from error
    return heapq.merge(*(_lines(paths) for paths in series.values()))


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
