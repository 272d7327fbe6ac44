"""A user's draft as file contents: loads it, merges changes made on disk, and saves edits. It blocks."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.management.editor.configuration_drafts import Draft, Drafts, DraftSecrets
from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.api.management.editor.configuration_texts import decode_text, digest_of, digest_of_all
from gateway.api.request import ApiError
from gateway.config.editing.merge import merge_entries
from gateway.config.editing.workspace import Workspace
from gateway.config.load import check
from gateway.config.site import Site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.trial.staged_secrets import staged_kinds

_WORKSPACES_MAX: Final = 4  # parsed configurations that are kept for reading
_CONFLICT: Final = (
    "the same lines of this file were changed on disk and in your draft: merge them in the editor"
)


class OpenDraft(msgspec.Struct, frozen=True, kw_only=True):
    """A draft on top of the files on disk."""

    stored: Draft | None
    secrets: DraftSecrets
    on_disk: dict[str, bytes]
    changes: dict[str, bytes | None]  # the files that differ from those on disk, with their inline secrets
    conflicts: tuple[str, ...] = ()  # files whose changes on disk could not be merged

    def contents(self) -> dict[str, bytes | None]:
        """Return all files as they would be after Apply."""
        return {**self.on_disk, **self.changes}


class DraftFiles:
    """Loads and saves drafts. Use it from one thread. Methods raise `StorageError` and `ApiError`."""

    def __init__(
        self, files: Callable[[], ConfigurationFiles], drafts: Drafts, *, main_file: Path, state: Path
    ) -> None:
        self.files: Final = files
        self._drafts: Final = drafts
        self._main_file: Final = main_file
        self._state: Final = state
        self._workspaces: dict[object, Workspace] = {}
        self._last_edited: Workspace | None = None  # while it is kept, its tables are not parsed again

    def exists(self, user: str) -> bool:
        """Return whether a user has a draft."""
        return self._drafts.read(user) is not None

    def open(self, user: str) -> OpenDraft:
        """Load a user's draft. Changes that were made on disk since are merged, but nothing is saved."""
        files, stored, draft_secrets = self.files(), self._drafts.read(user), self._drafts.secrets(user)
        on_disk = files.read()
        texts = {} if stored is None else dict(stored.files)
        conflicts = []
        for name, text in texts.items():
            assert stored is not None
            base = stored.based_on.get(name, "")
            if base != digest_of(on_disk.get(name)):
                merged = None if text is None else _merged(files, name, text, base)
                if merged is not None:
                    texts[name] = merged
                else:
                    conflicts.append(name)
        changes = files.changed_files(texts, on_disk, draft=draft_secrets)
        return OpenDraft(
            stored=stored,
            secrets=draft_secrets,
            on_disk=on_disk,
            changes=changes,
            conflicts=tuple(name for name in conflicts if name in changes),
        )

    def save(self, user: str, draft: OpenDraft, *, now_ms: int) -> None:
        """Store the changes and the secrets of an opened draft, unless it was saved elsewhere meanwhile."""
        files, stored = self.files(), draft.stored
        if self._drafts.read(user) != stored:
            raise ApiError(409, "your draft was changed in another tab at the same time: try again")
        texts: dict[str, str | None] = {}
        unmasked = {}
        for name, data in draft.changes.items():
            text = None if data is None else decode_text(data)
            texts[name] = masked = None if text is None else files.texts.hide(text)
            if text is not None and masked is not None and masked != text:
                unmasked[name] = digest_of(masked.encode()), text
        based_on = {
            name: stored.based_on.get(name, "")
            if stored is not None and name in draft.conflicts
            else digest_of(draft.on_disk.get(name))
            for name in texts
        }
        if texts:  # the base of a later merge
            files.record_external_change(draft.on_disk, now_ms)
        self._drafts.save_secrets(user, DraftSecrets(values=draft.secrets.values, unmasked=unmasked))
        if stored is None or (texts, based_on) != (stored.files, stored.based_on):
            why = "" if stored is None else stored.why
            self._drafts.save(
                user, Draft(files=texts, based_on=based_on, why=why, stamp=secrets.token_hex(8))
            )

    def workspace(self, draft: OpenDraft) -> Workspace:
        """Parse a draft for editing. Raises `EditError`."""
        workspace = self._last_edited = self._workspace(draft, self._locks(draft))
        return workspace

    def shared_workspace(self, draft: OpenDraft) -> Workspace:
        """Like `workspace`, but cached, because pages poll. The result must not be edited."""
        locks = self._locks(draft)
        contents = {name: data for name, data in draft.contents().items() if data is not None}
        key = digest_of_all(contents), tuple(locks.items()), self.files().read_only()
        workspace = self._workspaces.pop(key, None) or self._workspace(draft, locks)
        self._workspaces = dict([*self._workspaces.items(), (key, workspace)][-_WORKSPACES_MAX:])
        return workspace

    def site(self, draft: OpenDraft) -> Site | None:
        """Validate a draft with the secrets that wait in it. Return None if it has errors."""
        changes = {**draft.changes, **self.files().secret_paths(draft.secrets.values)}
        instead = {self._main_file.parent / name: data for name, data in changes.items()}
        with staged_kinds(self._state, instead) as site_kinds:
            return check(self._main_file, site_kinds).site

    def clear_cache(self) -> None:
        """Release the parsed configurations. Any thread may call this."""
        self._workspaces, self._last_edited = {}, None

    def _workspace(self, draft: OpenDraft, locks: Mapping[str, str]) -> Workspace:
        read_only = partial(self._read_only, draft.contents(), locks)
        return Workspace(self._main_file, draft.changes, kinds(state=self._state), read_only)

    def _locks(self, draft: OpenDraft) -> dict[str, str]:
        """Return the files that are managed elsewhere or have conflicts, each with the reason."""
        return dict.fromkeys(draft.conflicts, _CONFLICT) | self.files().managed()

    def _read_only(self, contents: Mapping[str, bytes | None], locks: Mapping[str, str], name: str) -> str:
        data = contents.get(name)
        if data is None:
            return self.files().read_only(name) or "the console cannot change this file: edit it by hand"
        return locks.get(name) or self.files().not_editable(name, len(data))


def _merged(files: ConfigurationFiles, name: str, text: str, based_on: str) -> str | None:
    """Return a draft's text with the changes that were made on disk, or None if they conflict."""
    text = text.replace("\r\n", "\n")
    versions = files.versions(name, text, based_on)
    if versions.theirs is None:
        return None
    if any(piece.kind == "conflict" for piece in versions.pieces):
        base = files.base_text(name, based_on)
        return None if base is None else merge_entries(name, base, text, versions.theirs)
    mine, theirs = text.split("\n"), versions.theirs.split("\n")
    lines: list[str] = []
    for piece in versions.pieces:
        is_theirs = piece.kind == "theirs"
        lines += (
            theirs[piece.theirs_first : piece.theirs_end]
            if is_theirs
            else mine[piece.mine_first : piece.mine_end]
        )
    return "\n".join(lines)
