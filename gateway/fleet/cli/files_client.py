"""Requests a gateway's log or support file from the fleet server on this machine, and waits for it."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Final

from gateway.fleet.cli.status_client import ask_server
from gateway.fleet.diagnostics import FileContent, FileKind, FileView
from gateway.fleet.errors import FleetError
from gateway.terminal.text import echo

POLL_S: Final = 0.5


def fetch_file(state: Path | None, gateway: str, kind: FileKind, wait_s: float) -> bytes:
    """Return the content of the file. Raises `FleetError`."""
    view = ask_server(state, "request-file", FileView, gateway=gateway, kind=kind)
    echo(f"{gateway}: {view.reason}", err=True)
    deadline_s = time.monotonic() + wait_s
    while view.state == "waiting":
        if time.monotonic() >= deadline_s:
            raise FleetError(
                f"{gateway} has not uploaded the file within {wait_s:g} s. The request stays open: "
                "run the command again, or download the file on the console's fleet page"
            )
        time.sleep(POLL_S)
        current = [file for file in ask_server(state, "files", list[FileView]) if file.id == view.id]
        if not current:
            raise FleetError("the fleet server has restarted and lost the request: run the command again")
        view = current[0]
    if view.state == "failed":
        raise FleetError(f"{gateway}: {view.reason}")
    return ask_server(state, "download", FileContent, id=view.id).data


def save_support_file(state: Path | None, gateway: str, file: Path, wait_s: float) -> None:
    """Write the support file to a new file that only its owner can read. Raises `FleetError`."""
    if os.path.lexists(file):
        raise FleetError(f"{file}: exists already, expected a new file")
    if not os.access(file.parent, os.W_OK):
        raise FleetError(f"{file.parent}: found no folder that you can write to, expected one")
    data = fetch_file(state, gateway, "support", wait_s)
    try:
        with open(file, "xb", opener=lambda path, flags: os.open(path, flags, 0o600)) as output:
            output.write(data)
    except OSError as error:
        raise FleetError(f"{file}: {error.strerror}") from error
