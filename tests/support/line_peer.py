"""Peer processes that read one request per line and respond with one line of JSON."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec

P = TypeVar("P", bound="LinePeer")


class LinePeer:
    """A running peer process."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process: Final = process

    def send_request(self, line: str) -> Any:
        """Send one line and return the decoded response."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(line.encode() + b"\n")
        self._process.stdin.flush()
        response = self._process.stdout.readline()
        assert response, "the peer ended"
        return msgspec.json.decode(response)


@contextmanager
def line_peer(kind: type[P], command: Sequence[str], *, cwd: Path | str | None = None) -> Iterator[P]:
    """Start the peer, and kill it on exit to simulate a power cut."""
    with subprocess.Popen(command, cwd=cwd, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            yield kind(process)
        finally:
            process.kill()
