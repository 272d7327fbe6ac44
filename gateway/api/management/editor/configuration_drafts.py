"""Stores users' unapplied edits, so that they survive a closed tab, an expired session and a restart."""

from __future__ import annotations

import contextlib
import hashlib
import logging
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.management.editor.configuration_texts import digest_of
from gateway.config.credentials import SCHEME
from gateway.core.errors import StorageError
from gateway.core.shown_state import state_version
from gateway.disk.atomic_file import AtomicFile, CorruptFileError
from gateway.disk.filesystem import FileSystem

_log = logging.getLogger("gateway.state")
_CREDENTIAL: Final = re.compile(re.escape(SCHEME).encode() + rb"([\w.-]+)")


class Draft(msgspec.Struct, frozen=True, kw_only=True):
    """Files that were changed in the editor or by forms."""

    files: dict[str, str | None]
    based_on: dict[str, str]  # as for `NewConfiguration`
    why: str = ""
    secrets: tuple[str, ...] = ()  # names of the secrets that Apply will set; ignored in a request
    # Changes with each edit by a form. If a request has an older one, it is rejected.
    stamp: str | None = None


class DraftSecrets(msgspec.Struct, frozen=True, kw_only=True):
    """The part of a draft that is never sent to a client."""

    values: dict[str, bytes] = {}  # the secrets that were typed in forms, by name
    # For each file with inline secrets: the digest of the draft's masked text, and the real text.
    unmasked: dict[str, tuple[str, str]] = {}

    def unmask(self, texts: Mapping[str, str | None]) -> dict[str, str | None]:
        """Replace each text that a form has written with its real text."""
        result = dict(texts)
        for name, (digest, real_text) in self.unmasked.items():
            if (text := texts.get(name)) is not None and digest_of(text.encode()) == digest:
                result[name] = real_text
        return result

    def sources(self) -> list[bytes]:
        """Return the texts in which to look up placeholders, for texts that were edited further."""
        return [text.encode() for _, text in self.unmasked.values()]

    def used_in(self, contents: Iterable[bytes | None]) -> dict[str, bytes]:
        """Return the secrets that one of the files refers to."""
        used = {
            name.decode() for data in contents if data and self.values for name in _CREDENTIAL.findall(data)
        }
        return {name: value for name, value in self.values.items() if name in used}


class Drafts:
    """The store of drafts, one per user. Every method blocks and raises `StorageError`."""

    def __init__(self, filesystem: FileSystem, directory: Path) -> None:
        self._filesystem: Final = filesystem
        self._directory: Final = directory

    def read(self, user: str) -> Draft | None:
        """Return the user's draft, or None if there is none. A damaged one is set aside."""
        names = tuple(self.secrets(user).values)
        try:
            data = self._file(user).read()
        except CorruptFileError as error:
            self._set_aside(user, error)
            return None
        if data is None:
            return Draft(files={}, based_on={}, secrets=names) if names else None
        return msgspec.structs.replace(msgspec.json.decode(data, type=Draft), secrets=names)

    def version(self, user: str) -> str:
        """Return a text that changes with each edit of the user's draft, or "" if there is none."""
        if (draft := self.read(user)) is None:
            return ""
        typed_ns = 0  # a digest of the secrets would allow guessing them
        if draft.secrets:
            with contextlib.suppress(FileNotFoundError):  # a confirmation is discarding the draft
                typed_ns = self._secrets_file(user).path.stat().st_mtime_ns
        return state_version(sorted(draft.files.items()), typed_ns)

    def save(self, user: str, draft: Draft) -> None:
        """Replace the files of the user's draft. Its secrets stay."""
        if not draft.files:
            self._file(user).path.unlink(missing_ok=True)
            self.save_secrets(user, DraftSecrets(values=self.secrets(user).values))
            return
        self._make_directory(self._directory)
        self._file(user).write(msgspec.json.encode(draft))

    def secrets(self, user: str) -> DraftSecrets:
        """Return the secrets of the user's draft."""
        try:
            return self._secrets_file(user).read_json(DraftSecrets, default=DraftSecrets())
        except CorruptFileError as error:
            self._set_aside(user, error)  # without them, the draft would be applied with the old secrets
            return DraftSecrets()

    def save_secrets(self, user: str, secrets: DraftSecrets) -> None:
        """Replace the secrets of the user's draft."""
        file = self._secrets_file(user)
        if secrets == self.secrets(user):  # the file's time is part of the version
            return
        if secrets == DraftSecrets():
            file.path.unlink(missing_ok=True)
            return
        self._make_directory(self._directory)
        self._make_directory(file.path.parent, mode=0o700)
        file.write(msgspec.json.encode(secrets))

    def discard(self, user: str) -> None:
        """Delete the user's draft and its secrets, if there are any."""
        self._file(user).path.unlink(missing_ok=True)
        self._secrets_file(user).path.unlink(missing_ok=True)

    def _set_aside(self, user: str, damage: CorruptFileError) -> None:
        """Keep the draft's text under another name, and delete its secrets."""
        path = self._file(user).path
        kept = path.with_suffix(".damaged")
        try:
            with contextlib.suppress(FileNotFoundError):  # the draft has only secrets
                self._filesystem.rename(path, kept)
            self.discard(user)
        except OSError as error:
            raise StorageError(f"{damage}, and cannot be set aside: {error.strerror or error}") from error
        facts = {"user": user, "reason": str(damage), "kept_aside": str(kept)}
        _log.warning("a draft of the configuration is damaged: repeat its edits", extra=facts)

    def _make_directory(self, path: Path, mode: int | None = None) -> None:
        try:
            self._filesystem.make_directory(path)
            if mode is not None:
                path.chmod(mode)
        except OSError as error:
            raise StorageError(f"{path}: {error.strerror or error}") from error

    def _file(self, user: str) -> AtomicFile:
        name = hashlib.sha256(user.encode()).hexdigest()[:32]  # a hash is a safe file name for any user name
        return AtomicFile(self._filesystem, self._directory / name)

    def _secrets_file(self, user: str) -> AtomicFile:
        return AtomicFile(self._filesystem, self._directory / "secrets" / self._file(user).path.name)
