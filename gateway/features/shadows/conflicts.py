"""Conflicts that an operator must resolve (`both_changed: ask`): the prompt and the files with
each version.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from gateway.core.crdt.conflict_resolution import ResolvedValue, choices_by_name
from gateway.core.crdt.replica import Change
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import FileSystem


def conflict_prompt(conflict: ResolvedValue, name: str, folder: str) -> str:
    """Return the message that tells an operator how to resolve a conflict. `folder` holds the versions."""
    versions = choices_by_name(conflict.choices)
    removed_by = [version for version, change in versions.items() if change.is_removed]
    removed = f" ({' and '.join(removed_by)} removed it)" if removed_by else ""
    commands = " or ".join([f"`gateway shadow confirm {name}={version}`" for version in versions])
    return f"changed by {' and '.join(versions)}{removed}: see {folder}, then {commands}"


def select_version(conflict: ResolvedValue | None, version: str, name: str) -> Change | str:
    """Return the change that `version` names, or an error message if there is none."""
    if conflict is None:
        return "there is no conflict to resolve"
    versions = choices_by_name(conflict.choices)
    if version not in versions:
        found = f"found {version!r}" if version else "several versions"
        return f"{found}, expected {' or '.join([f'{name}={choice}' for choice in versions])}"
    return versions[version]


class ConflictFiles:
    """Writes conflicting versions to a directory next to a shared folder.

    For example, `recipes.undecided/steel.cloud.json` is the cloud's version of steel.json.
    """

    def __init__(self, folder: Path, filesystem: FileSystem) -> None:
        self.directory: Final = folder.with_name(f"{folder.name}.undecided")
        self._filesystem: Final = filesystem
        self._written: dict[str, Any] | None = None

    def write(
        self, undecided: Mapping[str, ResolvedValue], suffix: str, text_of: Callable[[Any], bytes]
    ) -> None:
        """Replace the directory's contents with the versions in `undecided`.

        Blocks. Raises `StorageError`.
        """
        contents = {
            f"{name.removesuffix(suffix)}.{version.replace('/', '-')}{suffix}": change.value
            for name, conflict in undecided.items()
            for version, change in choices_by_name(conflict.choices).items()
            if not change.is_removed
        }
        if contents == self._written:
            return
        try:
            if self.directory.exists():
                shutil.rmtree(self.directory)
            for name, value in contents.items():
                path = self.directory / name
                path.parent.mkdir(parents=True, exist_ok=True)
                replace_file(self._filesystem, path, text_of(value))
        except OSError as error:
            raise StorageError(f"cannot write {self.directory}: {error.strerror or error}") from error
        self._written = contents
