"""Versions among which somebody must choose (`both_changed: ask`): how they are asked, and where to look."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

from gateway.core.both_changed import Settled, names_of
from gateway.core.errors import StorageError
from gateway.core.replica import Change
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import replace_file


def question(found: Settled, name: str, folder: str) -> str:
    """What somebody must do. `folder`: where the versions are."""
    versions = names_of(found.choices)
    gone = [version for version, one in versions.items() if one.is_removed]
    removed = f" ({' and '.join(gone)} removed it)" if gone else ""
    commands = " or ".join([f"`gateway shadow confirm {name}={version}`" for version in versions])
    return f"changed by {' and '.join(versions)}{removed}: see {folder}, then {commands}"


def chosen(found: Settled | None, version: str, name: str) -> Change | str:
    """The version that somebody names, or why that is none."""
    if found is None:
        return "there are no two versions to choose between"
    versions = names_of(found.choices)
    if version not in versions:
        said = f"found {version!r}" if version else "several versions"
        return f"{said}, expected {' or '.join([f'{name}={one}' for one in versions])}"
    return versions[version]


class UndecidedFiles:
    """Beside a shared folder, `recipes.undecided/steel.cloud.json` is how the cloud wants steel.json."""

    def __init__(self, folder: Path, filesystem: FileSystem) -> None:
        self.directory: Final = folder.with_name(f"{folder.name}.undecided")
        self._filesystem: Final = filesystem
        self._there: dict[str, Any] | None = None

    def write(self, undecided: Mapping[str, Settled], suffix: str, text_of: Callable[[Any], bytes]) -> None:
        """Have these there, and no others. Blocking. Raises `StorageError`."""
        wanted = {
            f"{name.removesuffix(suffix)}.{version.replace('/', '-')}{suffix}": one.value
            for name, found in undecided.items()
            for version, one in names_of(found.choices).items()
            if not one.is_removed
        }
        if wanted == self._there:
            return
        try:
            if self.directory.exists():
                shutil.rmtree(self.directory)
            for name, value in wanted.items():
                path = self.directory / name
                path.parent.mkdir(parents=True, exist_ok=True)
                replace_file(self._filesystem, path, text_of(value))
        except OSError as error:
            raise StorageError(f"{self.directory}: cannot be written: {error.strerror or error}") from error
        self._there = wanted
