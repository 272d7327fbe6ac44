"""Merges the users and tokens of a backup with those of this machine, and reports who gains access."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, TypeAlias

import msgspec

from gateway.api.users.store import FILE as USERS
from gateway.disk.state_directory import TOKENS
from gateway.features.backup.archive import BackupError

# archive member → its top-level JSON key
ACCOUNT_FILES: Final = {f"state/{USERS}": "users", f"state/{TOKENS}": "tokens"}
ACCOUNT_BYTES_MAX: Final = 16 << 20  # far more than the maximum number of users and tokens needs
_Entries: TypeAlias = dict[str, dict[str, Any]]  # preserves all fields, including those of other releases


class Merged(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the merged file, and warnings about access that the restore grants again."""

    data: bytes
    warnings: tuple[str, ...]


def merge_accounts(member: str, data: bytes, state: Path) -> Merged:
    """Merge `data`, the backup's version of one of `ACCOUNT_FILES`, with the version in `state`.

    Entries that only one side has are kept. A user that both have is taken from the backup. A token that both
    have keeps its local version, because a new token under the same name has revoked the old one. Raises
    `BackupError` if the backup's file is damaged, and `OSError`.
    """
    kind, path = ACCOUNT_FILES[member], state / member.removeprefix("state/")
    try:
        document, restored = _parse(data, kind)
    except msgspec.DecodeError as error:
        raise BackupError(f"{member} in the backup is damaged: {error}: nothing was changed") from error
    warnings: list[str] = []
    current: _Entries = {}
    try:
        current = _parse(path.read_bytes(), kind)[1] if path.exists() else {}
    except msgspec.DecodeError:
        warnings.append(f"{path} is damaged: only the {kind} in the backup can log in")
    if returning := restored.keys() - current.keys():
        warnings.append(
            f"these {kind} get access from the backup: {_names(returning)}."
            " If any was removed after the backup was made, remove it again"
        )
    if kind == "tokens":
        merged = restored | current
    else:
        merged = current | restored
        if changed := [name for name, user in current.items() if merged[name] != user]:
            warnings.append(
                "the password and permissions of these users revert to those in the "
                f"backup: {_names(changed)}"
            )
    if merged != restored:
        data = msgspec.json.format(msgspec.json.encode({**document, kind: merged}), indent=2) + b"\n"
    return Merged(data=data, warnings=tuple(warnings))


def _parse(data: bytes, kind: str) -> tuple[dict[str, Any], _Entries]:
    document = msgspec.json.decode(data, type=dict[str, Any])
    return document, msgspec.convert(document.get(kind, {}), _Entries)


def _names(names: Iterable[str]) -> str:
    return ", ".join(sorted(names))
