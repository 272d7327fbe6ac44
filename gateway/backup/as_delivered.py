"""Back to as delivered: configuration, users and everything that was stored are gone, for good."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.backup.swap import locked, remove_tree
from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.files import MAIN_FILE
from gateway.config.inventory import read_inventory
from gateway.config.yaml_files import yaml_files
from gateway.core.errors import ConfigError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.state_directory import (
    CONSOLE,
    CONSOLE_FILES,
    CONTROL,
    JOURNAL,
    LOCK,
    RESTORE_REQUEST,
    STORE,
    journal_home,
)
from gateway.disk.whole import replace_file
from gateway.plan.kinds import kinds

_log = logging.getLogger("gateway.restore")

DELIVERED: Final = Path(__file__).with_name("as_delivered.yaml")
_STAYS: Final = frozenset({LOCK, CONTROL, CONSOLE, CONSOLE_FILES, STORE, RESTORE_REQUEST})


def back_to_as_delivered(config: Path, state: Path) -> list[str]:
    """What could not be deleted; all the rest is. The configuration goes last: it says where the journal is.

    Root's folder `credentials` stays, and files in the configuration's directory that it does not name.
    """
    faults: list[str] = []
    home = config.resolve()
    with locked(state):
        files = list(_files(home, state))
        for path in [*_stored(home, state), *files]:
            try:
                remove_tree(path)
            except OSError as error:
                faults.append(f"{path}: {error.strerror or error}")
        for folder in sorted({path.parent for path in files} - {home}, reverse=True):
            if folder.is_dir() and not any(folder.iterdir()):
                folder.rmdir()
        replace_file(RealFileSystem(), home / MAIN_FILE, DELIVERED.read_bytes(), mode=0o644)
    return faults


def _stored(home: Path, state: Path) -> Iterator[Path]:
    yield from (path for path in state.iterdir() if path.name not in _STAYS)
    try:
        directory = read_inventory(home, kinds(state=state)).journal_directory
    except ConfigError:  # one that is elsewhere is not known then
        return
    if directory is not None and (journal := journal_home(state, directory) / JOURNAL).is_dir():
        yield journal


def _files(home: Path, state: Path) -> Iterator[Path]:
    """Of the configuration: all YAML files, and what they name below their directory, such as passwords."""
    yield from yaml_files(home, state)
    try:
        named = read_inventory(home, kinds(state=state)).named
    except ConfigError:
        return
    for one in named:
        path = one.path.resolve()
        if path.is_relative_to(home) and path.is_file() and home / CREDENTIALS not in path.parents:
            yield path
