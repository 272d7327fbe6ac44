"""Lets the messages that wait in a link's files follow it when it is renamed."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from gateway.disk.filesystem import FileSystem

_log = logging.getLogger("gateway.links")

_FILES: Final = ("mqtt/{}.undecoded", "mqtt/{}.held", "sparkplug-held/{}")  # in the state directory


def move_link_files(filesystem: FileSystem, state: Path, successors: Mapping[str, str]) -> None:
    """Give the files of stopped links their new names. Blocks, and replaces no file."""
    moves = [
        (state / file.format(old), state / file.format(new))
        for old, new in successors.items()
        for file in _FILES
        if old and new
    ]
    for source, target in [move for move in moves if move[0].is_file()]:
        try:
            if target.exists():
                raise FileExistsError(f"{target} exists")
            filesystem.rename(source, target)
            filesystem.sync_directory(target.parent)
        except OSError as error:
            facts = {"file": str(source), "reason": str(error)}
            _log.error("the waiting messages of a renamed link are not read", extra=facts)
