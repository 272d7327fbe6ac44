"""Edits the configuration files for a command, as the console's forms do."""

from __future__ import annotations

import difflib
import os
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import BinaryIO, Final, cast

from gateway.config.editing.document import EditError
from gateway.config.editing.operations import Operation, apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.features import features
from gateway.config.files import main_file
from gateway.config.load import ConfigErrors, load
from gateway.core.errors import GatewayError
from gateway.disk.durable import replacing
from gateway.disk.state_directory import configuration_change
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds


class ConfigEdit:
    """One edit of a valid configuration. Methods raise `GatewayError` and `ConfigErrors`."""

    def __init__(self, config: Path, state: Path) -> None:
        if os.access(configuration_change(state), os.F_OK):
            raise GatewayError("a configuration change is pending: confirm it or roll it back in the console")
        self._file: Final = main_file(config)
        self._state: Final = state
        self._managed: Final[dict[str, str]] = {}
        for feature in features().usable:
            if feature.declared.managed_files:
                self._managed.update(feature.load(feature.declared.managed_files)(self._file.parent, state))
        load(self._file, kinds(state=state))
        self._workspace: Final = Workspace(self._file, {}, kinds(state=state), self._read_only)

    def propose(self, operations: Callable[[Workspace], Sequence[Operation]]) -> dict[str, bytes]:
        """Return the validated new content of the files that the operations change."""
        directory = self._file.parent
        try:
            files = apply_operations(self._workspace, operations(self._workspace)).files
        except EditError as error:
            place = f"{directory / error.file}:{error.line or 1}: " if error.file else ""
            raise GatewayError(f"{place}{error}") from error
        instead = {directory / name: data for name, data in files.items()}
        try:
            compile_site(load(self._file, kinds(state=self._state, instead=instead)))
        except ConfigErrors as error:
            raise ConfigErrors(
                [*error.errors, "the result would be invalid, so nothing was written"]
            ) from error
        return files

    def differences(self, files: Mapping[str, bytes]) -> Iterator[str]:
        """Yield the file and number of each changed line. Its text could contain a secret."""
        for name, data in files.items():
            matcher = difflib.SequenceMatcher(
                None, self._workspace.contents[name].splitlines(), data.splitlines()
            )
            spans = [(first + 1, end) for kind, _, _, first, end in matcher.get_opcodes() if kind != "equal"]
            lines = ", ".join(f"{first}-{last}" if last > first else str(first) for first, last in spans)
            yield f"{self._file.parent / name}: {'line' if lines.isdigit() else 'lines'} {lines}"

    def save(self, files: Mapping[str, bytes]) -> None:
        """Replace the files. If one cannot be written, restore the others."""
        written: list[str] = []
        try:
            for name, data in files.items():
                replace_config_file(self._file.parent / name, data)
                written.append(name)
        except (GatewayError, KeyboardInterrupt):
            for name in written:
                replace_config_file(self._file.parent / name, self._workspace.contents[name])
            raise

    def _read_only(self, name: str) -> str:
        is_link = (self._file.parent / name).is_symlink()
        return self._managed.get(name) or ("it is a symbolic link: edit its target" if is_link else "")


def replace_config_file(path: Path, data: bytes) -> None:
    """Replace a file atomically, with the same owner and mode.

    Root may run this in a directory that the gateway's user can write, so the new file is changed only
    through its descriptor.
    """
    try:
        old = path.stat()
        with (
            tempfile.NamedTemporaryFile(dir=path.parent, prefix=f".{path.name}.", delete=False) as draft,
            replacing(path, cast("BinaryIO", draft)),
        ):
            draft.write(data)
            if os.geteuid() == 0:
                os.fchown(draft.fileno(), old.st_uid, old.st_gid)
            os.fchmod(draft.fileno(), old.st_mode & 0o777)
    except OSError as error:
        raise GatewayError(f"cannot write {path}: {error.strerror or error}") from error
