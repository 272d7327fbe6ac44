"""Edits the configuration files for a command, as the console's forms do."""

from __future__ import annotations

import difflib
import os
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO, Final, cast

from gateway.config.editing.document import EditError
from gateway.config.editing.operations import Operation, apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.files import main_file
from gateway.config.load import ConfigErrors, load
from gateway.config.plugins.features import features
from gateway.core.errors import GatewayError
from gateway.disk.durable import replacing
from gateway.disk.state_directory import configuration_change
from gateway.pipeline.plan.advice.served_numbers import require_scales
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.terminal.text import echo


class ConfigEdit:
    """One edit of a valid configuration. Methods raise `GatewayError` and `ConfigErrors`."""

    def __init__(self, config: Path, state: Path) -> None:
        self._file: Final = main_file(config)
        self._state: Final = state
        self._files: Final = ConfigFiles(self._file.parent, state)
        self.site: Final = load(self._file, kinds(state=state))
        self._workspace: Final = Workspace(self._file, {}, kinds(state=state), self._files.read_only)
        self._proposed: dict[str, bytes] = {}

    def proposed(self) -> Workspace:
        """Return the result of the last `propose`, even if it is invalid."""
        return self._workspace.with_files(self._proposed)

    def propose(self, operations: Callable[[Workspace], Sequence[Operation]]) -> dict[str, bytes]:
        """Return the validated new content of the files that the operations change."""
        directory = self._file.parent
        try:
            self._proposed = files = apply_operations(self._workspace, operations(self._workspace)).files
        except EditError as error:
            place = f"{directory / error.file}:{error.line or 1}: " if error.file else ""
            raise GatewayError(f"{place}{error}") from error
        instead = {directory / name: data for name, data in files.items()}
        try:
            compile_site(site := load(self._file, kinds(state=self._state, instead=instead)))
            require_scales(self.site, site)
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
        self._files.save(files, self._workspace.contents)

    def finish(self, files: Mapping[str, bytes], summary: str, *, is_dry_run: bool) -> None:
        """Save the files, unless it is a dry run, and print what has changed."""
        if not is_dry_run:
            self.save(files)
        for line in self.differences(files):
            echo(line)
        echo("Nothing was written." if is_dry_run else f"{summary} Apply it with `gateway reload`.")


class ConfigFiles:
    """Writes the files of a configuration directory. Raises `GatewayError`, also if a change is pending."""

    def __init__(self, directory: Path, state: Path) -> None:
        if os.access(configuration_change(state), os.F_OK):
            raise GatewayError("a configuration change is pending: confirm it or roll it back in the console")
        self._directory: Final = directory
        self._managed: Final[dict[str, str]] = {}
        for feature in features().usable:
            if feature.declared.managed_files:
                self._managed.update(feature.load(feature.declared.managed_files)(directory, state))

    def read_only(self, name: str) -> str:
        """Return why a file must not be changed, or an empty string."""
        if Path(name).is_absolute():
            return "the file is outside the configuration directory: edit it by hand"
        is_link = (self._directory / name).is_symlink()
        return self._managed.get(name) or ("it is a symbolic link: edit its target" if is_link else "")

    def save(self, files: Mapping[str, bytes], before: Mapping[str, bytes]) -> None:
        """Replace or create all files, or none. `before` has the existing files as they were read."""
        for name in files:
            path = self._directory / name
            with _writing(path):
                if (path.read_bytes() if path.exists() else None) != before.get(name):
                    raise GatewayError(f"{path} has changed meanwhile, so nothing was written: try again")
        written: list[str] = []
        try:
            for name, data in files.items():
                (replace_config_file if name in before else _create_file)(self._directory / name, data)
                written.append(name)
        except (GatewayError, KeyboardInterrupt):
            for name in written:
                if name in before:
                    replace_config_file(self._directory / name, before[name])
                else:
                    (self._directory / name).unlink()
            raise


@contextmanager
def _writing(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise GatewayError(f"cannot write {path}: {error.strerror or error}") from error


def _create_file(path: Path, data: bytes) -> None:
    """Create a file, and its directory if necessary, with the owner and permissions of the parent."""
    with _writing(path):
        if not path.parent.exists():
            path.parent.mkdir()
            parent = path.parent.parent.stat()
            descriptor = os.open(path.parent, os.O_DIRECTORY | os.O_NOFOLLOW)
            try:
                _copy_access(descriptor, parent, 0o2775)
            finally:
                os.close(descriptor)
        _write(path, data, path.parent.stat(), 0o664)


def _copy_access(descriptor: int, model: os.stat_result, mask: int) -> None:
    if os.geteuid() == 0:
        os.fchown(descriptor, model.st_uid, model.st_gid)
    os.fchmod(descriptor, model.st_mode & mask)


def _write(path: Path, data: bytes, model: os.stat_result, mask: int) -> None:
    with (
        tempfile.NamedTemporaryFile(dir=path.parent, prefix=f".{path.name}.", delete=False) as draft,
        replacing(path, cast("BinaryIO", draft)),
    ):
        draft.write(data)
        _copy_access(draft.fileno(), model, mask)


def replace_config_file(path: Path, data: bytes) -> None:
    """Replace a file atomically, with the same owner and mode.

    Root may run this in a directory that the gateway's user can write, so the new file is changed only
    through its descriptor.
    """
    with _writing(path):
        _write(path, data, path.stat(), 0o777)
