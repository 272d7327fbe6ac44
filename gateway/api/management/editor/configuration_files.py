"""Access to the configuration files on disk for the browser editor. Everything here blocks."""

from __future__ import annotations

import logging
import os
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar, Final

import msgspec

from gateway.api.management.editor.configuration_drafts import DraftSecrets
from gateway.api.management.editor.configuration_merge import Piece, three_way_merge
from gateway.api.management.editor.configuration_texts import (
    SecretMasker,
    decode_text,
    digest_of,
    digest_of_all,
    encode_text,
)
from gateway.api.management.editor.revisions import Revisions
from gateway.api.request import ApiError
from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.editing.yaml_files import file_name_error, yaml_files
from gateway.config.files import MAIN_FILE
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.permissions import describe_os_error
from gateway.config.plugins.features import features
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile, CorruptFileError
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change

_log = logging.getLogger("gateway.state")

FILES_MAX: Final = 1000
# total size of files changed together: about 40,000 tags, checked in seconds
CHANGED_BYTES_MAX: Final = 4_000_000


class FileView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry in the list of configuration files."""

    openapi_name: ClassVar[str] = "FileView"

    name: str
    size: int
    digest: str
    read_only: str = ""  # why the file cannot be changed here


class FileText(msgspec.Struct, frozen=True, kw_only=True):
    """The text of one file. Its secrets are masked, and are restored when the text is saved."""

    name: str
    text: str
    digest: str


class Conflict(msgspec.Struct, frozen=True, kw_only=True):
    """A file that another user has changed in the meantime."""

    name: str
    text: str | None  # current content; null if the file was deleted
    digest: str


class Versions(msgspec.Struct, frozen=True, kw_only=True):
    """The merge of two concurrent edits of a file."""

    name: str
    theirs: str | None  # current content; null if the file was deleted
    digest: str  # digest of the current content
    by: str  # the user who changed it; empty if the files were edited by hand
    has_base: bool  # whether the version that you started from is known
    pieces: tuple[Piece, ...]  # line ranges of both texts


class ConfigurationFiles:
    """The YAML files below the directory of gateway.yaml. Methods raise `StorageError` and `ApiError`."""

    def __init__(self, filesystem: FileSystem, config_dir: Path, state: Path) -> None:
        self.config_dir: Final = config_dir
        self._state: Final = state
        self.secrets: Final = (state / CREDENTIALS).absolute()
        change_dir = configuration_change(state).parent
        self.revisions: Final = Revisions(filesystem, change_dir / "revisions", state / CREDENTIALS)
        self.texts: Final = SecretMasker(_key(filesystem, change_dir / "hidden.key"))

    def read(self) -> dict[str, bytes]:
        """Return the content of all files, by name."""
        contents: dict[str, bytes] = {}
        for path in yaml_files(self.config_dir, self._state):
            if len(contents) >= FILES_MAX:
                break
            try:
                contents[path.relative_to(self.config_dir).as_posix()] = read_bounded(path)
            except OSError as error:
                raise StorageError(f"cannot read {path}: {error.strerror or error}") from error
        return contents

    def managed(self) -> dict[str, str]:
        """Return the files that a feature would overwrite, each with the reason."""
        reasons: dict[str, str] = {}
        for feature in features().usable:
            if feature.declared.managed_files:
                reasons |= feature.load(feature.declared.managed_files)(self.config_dir, self._state)
        return reasons

    def overwrite_warnings(self, names: Sequence[str]) -> tuple[str, ...]:
        """Return a warning for each of these files that a feature would overwrite."""
        try:
            managed = self.managed()
        except StorageError as error:  # the editor must stay usable for repairs
            return (str(error),)
        return tuple(f"{name}: {managed[name]}" for name in names if name in managed)

    def record_external_change(self, current: Mapping[str, bytes], at_ms: int) -> None:
        """Add the files on disk to the history, if a feature or a manual edit has changed them."""
        last = self.revisions.newest_files()
        changed = {
            name: current.get(name) for name in {*last, *current} if last.get(name) != current.get(name)
        }
        authors = (
            feature.load(feature.declared.change_author)(self.config_dir, self._state, changed)
            for feature in features().usable
            if changed and feature.declared.change_author
        )
        by, why = next(filter(None, authors), ("", "edited by hand"))
        self.revisions.record(current, by=by, why=why, at_ms=at_ms)

    def list_entries(self, files: Mapping[str, bytes]) -> list[FileView]:
        """Return a list entry for each file, the main file first."""
        names = sorted(files, key=lambda name: (name != MAIN_FILE, name.count("/"), name))
        return [
            FileView(
                name=name,
                size=len(files[name]),
                digest=digest_of(files[name]),
                read_only=self.not_editable(name, len(files[name])),
            )
            for name in names
        ]

    def not_editable(self, name: str, size: int) -> str:
        """Return why a file of `size` bytes cannot be changed here, or an empty string if it can."""
        return self.read_only(name) or (str(_too_large(name, size)) if size > CHANGED_BYTES_MAX else "")

    def read_only(self, name: str = MAIN_FILE) -> str:
        """Return why a file, which may be new, cannot be written, or an empty string if it can."""
        path = self.config_dir
        for part in Path(name).parts:
            if path.is_symlink() and path != self.config_dir:
                return f"{path} is a symbolic link: edit its target instead"
            if not path.is_dir():
                return "" if not path.exists() else f"{path} is a file"
            if not os.access(path, os.W_OK):
                if os.statvfs(path).f_flag & os.ST_RDONLY:
                    return (
                        f"{path} is read-only for the gateway: allow it with "
                        f"`ReadWritePaths={self.config_dir}` "
                        "in its service (`sudo systemctl edit edge-gateway`), or edit it by hand"
                    )
                return (
                    f"the gateway has no write permission for {path}: `sudo chgrp edge-gateway {path}; sudo "
                    f"chmod g+w {path}`, or edit it by hand"
                )
            path /= part
        return f"{path} is a symbolic link: edit its target instead" if path.is_symlink() else ""

    def text(self, name: str) -> FileText:
        """Return the text of one file, with its secrets masked."""
        data = self.read().get(name)
        if data is None:
            raise ApiError(404, f"no such file: {name:.200}")
        return FileText(name=name, text=self.texts.hide(decode_text(data)), digest=digest_of(data))

    def changed_files(
        self,
        texts: Mapping[str, str | None],
        current: Mapping[str, bytes],
        *,
        is_written: bool = False,
        draft: DraftSecrets | None = None,
    ) -> dict[str, bytes | None]:
        """Convert edited texts to file contents, and return those that differ from the current files.

        With `is_written`, also check that the files are writable. `draft` has the secrets typed in forms.
        """
        draft = draft or DraftSecrets()
        texts = draft.unmask(texts)
        check_changed_size({name: len(text or "") for name, text in texts.items()})
        secret_sources: list[bytes] | None = None
        changed: dict[str, bytes | None] = {}
        for name, text in texts.items():
            if reason := file_name_error(name) or (is_written and self.read_only(name)):
                raise ApiError(422, f"{name:.200}: {reason}", field=name[:200])
            data = None
            if text is not None:
                if "(hidden-" in text and secret_sources is None:
                    secret_sources = [*current.values(), *draft.sources(), *self._recent_revision_files()]
                data = encode_text(
                    name, self.texts.restore(name, text, secret_sources or ()), current.get(name)
                )
            if data != current.get(name):
                changed[name] = data
        return changed

    def conflicts(
        self, names: Sequence[str], based_on: Mapping[str, str], current: Mapping[str, bytes]
    ) -> list[Conflict]:
        """Return the files that have changed since the user began to edit them."""
        return [
            Conflict(
                name=name,
                text=self.texts.hide(decode_text(current[name])) if name in current else None,
                digest=digest_of(current.get(name)),
            )
            for name in names
            if based_on.get(name, "") != digest_of(current.get(name))
        ]

    def versions(self, name: str, my_text: str, based_on: str) -> Versions:
        """Return the three-way merge of the user's text and the current file, based on the version with the
        digest `based_on`.
        """
        current = self.read()
        revisions = self.revisions.list_all()
        base = self.base_text(name, based_on)
        their_data = current.get(name)
        is_newest = bool(revisions) and revisions[0].digest == digest_of_all(current)
        return Versions(
            name=name,
            theirs=None if their_data is None else self._editor_text(their_data),
            digest=digest_of(their_data),
            by=revisions[0].by if is_newest else "",
            has_base=base is not None,
            pieces=tuple(
                three_way_merge(
                    base,
                    my_text,
                    self._editor_text(their_data or b""),
                )
            ),
        )

    def base_text(self, name: str, based_on: str) -> str | None:
        """Return the editor's text of the version with the digest `based_on`, or None if it is not kept."""
        revisions = self.revisions.list_all()
        earlier = (self.revisions.files(revision.number) or {} for revision in revisions if based_on)
        base = next(
            (
                revision_files.get(name)
                for revision_files in earlier
                if digest_of(revision_files.get(name)) == based_on
            ),
            None,
        )
        return None if base is None else self._editor_text(base)

    def secret_paths(self, values: Mapping[str, bytes]) -> dict[str, bytes | None]:
        """Return secrets by the path of their file instead of their name."""
        return {str(self.secrets / name): value for name, value in values.items()}

    def changed_secrets(self, revision: int) -> dict[str, bytes | None]:
        """Return a revision's values of the secrets that have changed since, by file path."""
        earlier, now = self.revisions.secrets(revision), self.revisions.current_secrets()
        if earlier is None:
            return {}
        names = [name for name in sorted(earlier.keys() | now.keys()) if earlier.get(name) != now.get(name)]
        return {str(self.secrets / name): earlier.get(name) for name in names}

    def _editor_text(self, data: bytes) -> str:
        """Return a file's text as the editor shows it, with secrets masked and LF line endings."""
        return self.texts.hide(decode_text(data)).replace("\r\n", "\n")

    def _recent_revision_files(self) -> list[bytes]:
        """Return the files of the latest revisions, which may still contain a secret."""
        newest = self.revisions.list_all()[:5]
        return [
            data for revision in newest for data in (self.revisions.files(revision.number) or {}).values()
        ]


def check_changed_size(sizes: Mapping[str, int]) -> None:
    """Raise `ApiError` if files with these sizes are too large to be changed together."""
    if (size := sum(sizes.values())) > CHANGED_BYTES_MAX:
        raise _too_large(" and ".join(list(sizes)[:3]), size)


def _too_large(names: str, size: int) -> ApiError:
    expected = f"at most {CHANGED_BYTES_MAX / 1e6:g} MB"
    advice = "split it into files listed under `include`, or edit it on the machine"
    return ApiError(
        413, f"{names:.200}: found {size / 1e6:.1f} MB, expected {expected}: {advice}", expected=expected
    )


def _key(filesystem: FileSystem, path: Path) -> bytes:
    file = AtomicFile(filesystem, path)
    try:
        key = file.read()
    except CorruptFileError as error:  # only the placeholders in drafts depend on it
        _log.warning(
            "replacing the editor's key: enter the secrets in drafts again", extra={"reason": str(error)}
        )
        key = None
    if key is None:
        try:
            filesystem.make_directory(path.parent)
        except OSError as error:
            raise StorageError(f"{path.parent}: {describe_os_error(error, 'write')}") from error
        key = secrets.token_bytes(32)
        file.write(key)
    return key
