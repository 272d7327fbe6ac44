"""Maps each member of a backup to its destination on this machine."""

from __future__ import annotations

import os
from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.disk.state_directory import JOURNAL, is_backed_up, journal_parent_dir
from gateway.features.backup.archive import BackupError, BackupMetadata, Manifest
from gateway.features.backup.machine import CONSOLE_MEMBER, console_directory, may_write
from gateway.features.backup.objects import is_object
from gateway.features.backup.root_writes import real_path
from gateway.features.backup.swap import staged_path

CONFIG: Final = "config"
STATE: Final = "state"
# the console's directory, which is outside the state directory on an installed gateway
CONSOLE: Final = "console"
_OUTSIDE: Final = "outside"


class RestoreTarget(msgspec.Struct, frozen=True, kw_only=True):
    """A file or directory that is replaced as a whole."""

    member: str  # config, journal, state/audit …
    path: Path


class Layout:
    """Maps the members of a backup to restore targets.

    Raises `BackupError` for a member that has no destination.

    A *name* is a member's name after this mapping: `config/…`, `journal/…`, `state/…` or `console/…`.
    """

    def __init__(
        self,
        head: BackupMetadata,
        manifest: Manifest,
        *,
        config: Path,
        state: Path,
        in_place: bool,
        skipped: Collection[str] = (),
    ) -> None:
        """With `in_place`, the entries of `config` are replaced, not the directory.

        Members in `skipped` are ignored.
        """
        self.config: Final = real_path(config)
        self.state: Final = real_path(state)
        self.in_place: Final = in_place
        self._journal: Final = journal_parent_dir(state, head.journal_directory).absolute() / JOURNAL
        self._skipped: Final = skipped
        self._restores_console: Final = may_write(console_directory(state))
        members: dict[str, str] = {}
        # If two members map to the same name, the relocated one wins.
        for item in sorted(manifest.files, key=lambda item: self._name(item.name) != item.name):
            if name := self._name(item.name):
                members[name] = item.name
        self.files: Final = {member: name for name, member in members.items()}  # member → name
        self.directories: Final = {
            member: name for member in manifest.directories if (name := self._name(member)) == member
        }
        self.targets: Final[dict[str, RestoreTarget]] = {}
        for name in (*members, *self.directories):
            self.add(name)
        has_journal = JOURNAL in self.targets or JOURNAL in skipped
        if not any(top.partition("/")[0] == CONFIG for top in self.targets) or not has_journal:
            raise BackupError("the backup contains no configuration or no journal: nothing was changed")

    def add(self, name: str) -> None:
        """Make sure that the target that contains `name` is replaced."""
        top = self.top(name)
        if top in self.targets or (top == CONFIG and self.in_place):
            return
        path = self.path(top)
        if os.path.ismount(path):
            raise BackupError(f"{path} is a mount point and cannot be replaced: unmount it first")
        self.targets[top] = RestoreTarget(member=top, path=path)

    def top(self, name: str) -> str:
        """Return the name of the target that contains `name`."""
        parts = name.split("/")
        is_whole = parts[0] == JOURNAL or (parts[0] == CONFIG and not self.in_place)
        return parts[0] if is_whole else "/".join(parts[:2])

    def path(self, name: str) -> Path:
        """Return the path of `name` after the restore."""
        root, _, below = name.partition("/")
        homes = {CONFIG: self.config, STATE: self.state, JOURNAL: self._journal}
        return (console_directory(self.state) if root == CONSOLE else homes[root]) / below

    def staging_path(self, name: str) -> Path:
        """Return the staging path of `name`, which is used until the targets are swapped."""
        top = self.top(name)
        return staged_path(self.targets[top].path) / name.removeprefix(top).lstrip("/")

    def _name(self, member: str) -> str:
        """Return the mapped name of a member, or "" if it belongs to no target."""
        root, _, below = member.partition("/")
        if is_object(member) or is_within(member, self._skipped):
            return ""
        if root == _OUTSIDE:
            return f"{CONFIG}/{member}"
        if root == CONFIG and self.in_place and is_within(below, [CREDENTIALS]):
            # root's folder cannot be replaced, so use the gateway's fallback location
            return f"{STATE}/{below}"
        if root in {CONFIG, JOURNAL}:
            return member
        if root != STATE or not below:
            raise BackupError(f"unexpected member {member!r} in the backup: nothing was changed")
        entry = below.partition("/")[0]
        if not is_backed_up(entry) or entry == JOURNAL:
            raise BackupError(
                f"{member!r} in the backup is not part of a gateway's state: nothing was changed"
            )
        if is_within(member, [CONSOLE_MEMBER]):
            return CONSOLE + member.removeprefix(CONSOLE_MEMBER) if self._restores_console else ""
        return member


def is_within(name: str, folders: Collection[str]) -> bool:
    """Return whether `name` is one of `folders` or inside one."""
    return any(name == folder or name.startswith(f"{folder}/") for folder in folders)
