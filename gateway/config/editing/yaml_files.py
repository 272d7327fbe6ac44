"""Lists the editable YAML files of a configuration and validates their names, for edits by users and cloud
services.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from gateway.config.credentials import FOLDER

SUFFIXES: Final = frozenset({".yaml", ".yml"})
NAME_CHARACTERS_MAX: Final = 200
DEPTH_MAX: Final = 8


def yaml_files(config_dir: Path, state: Path) -> Iterator[Path]:
    """Yield all YAML files below the configuration directory, in name order.

    Skips hidden, unreadable and symlinked folders, the secrets folder and the state directory.
    """
    state_dir = state.absolute()
    for directory, folders, files in os.walk(config_dir):  # does not follow symbolic links
        current_dir = Path(directory)
        is_deep = len(current_dir.relative_to(config_dir).parts) >= DEPTH_MAX
        folders[:] = (
            []
            if is_deep
            else sorted(
                folder for folder in folders if _is_searchable(current_dir / folder, config_dir, state_dir)
            )
        )
        for name in sorted(files):
            path = current_dir / name
            if path.suffix in SUFFIXES and not name.startswith(".") and path.is_file():
                yield path


def _is_searchable(folder: Path, config_dir: Path, state: Path) -> bool:
    return not folder.name.startswith(".") and folder != config_dir / FOLDER and folder.absolute() != state


def file_name_error(name: str) -> str:
    """Return why a file name is invalid, or "" if it is valid.

    `name` is relative to the configuration directory.
    """
    path = PurePosixPath(name)
    if not name or path.is_absolute() or str(path) != name or ".." in path.parts:
        return (
            "its name is not a path inside the configuration directory, expected one such as "
            "devices/press.yaml"
        )
    if path.suffix not in SUFFIXES:
        return "its name does not end in .yaml"
    if len(name) > NAME_CHARACTERS_MAX or len(path.parts) > DEPTH_MAX:
        return f"its name is too long, expected at most {NAME_CHARACTERS_MAX} characters"
    if any(part.startswith(".") for part in path.parts):
        return "its name starts with a dot, which makes it a hidden file"
    if path.parts[0] == FOLDER:
        return f"{FOLDER}/ is reserved for secrets, which are set separately"
    if any(not character.isprintable() or character in '\\*?[]"' for character in name):
        return "its name contains invalid characters, expected letters, digits and . _ -"
    return ""
