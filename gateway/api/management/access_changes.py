"""Authorises configuration changes by their content: only administrators may change who can log in."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from gateway.api.management.access_settings import AccessSettings, Key, read_access_settings
from gateway.api.request import ApiError, Caller
from gateway.config.files import real_path
from gateway.core.role import Role
from gateway.pipeline.plan.kinds import kinds


class AccessChanges:
    """Compares the files on disk with a proposal. Every method blocks and raises `ApiError`.

    `changes` has files by their name below the main file's directory, and secrets by their absolute path.
    None deletes one.
    """

    def __init__(self, main_file: Path, state: Path) -> None:
        self._main_file: Final = main_file
        self._config_dir: Final = main_file.parent
        self._state: Final = state

    def check_reading(self, caller: Caller, changes: Mapping[str, bytes | None]) -> AccessSettings | None:
        """Reject validation of a proposal that references protected files, which its errors could quote.

        Return the proposal's settings, or None for an administrator.
        """
        if caller.role is Role.ADMINISTRATOR:
            return None
        if (after := self._read(changes)).exposures:
            _reject_access_to_protected_files(self._read({}), after)
        return after

    def check_writing(
        self,
        caller: Caller,
        changes: Mapping[str, bytes | None],
        *,
        since: Mapping[str, bytes | None] | None = None,
        after: AccessSettings | None = None,
    ) -> None:
        """Reject a non-administrator's change to the access settings or to the files that they name.

        `since` has earlier changes to compare with, instead of the files on disk. `after` is the result of
        `check_reading` for the same changes.
        """
        if caller.role is Role.ADMINISTRATOR:
            return
        since = since or {}
        before, after = self._read(since), after or self._read(changes)
        names = [name for name, data in changes.items() if (name, data) not in since.items()]
        written = {real_path(self._config_dir / name) for name in names}
        keys = _differences(before.values, after.values) | _differences(before.files, after.files)
        keys |= {key for key, paths in after.files.items() if written.intersection(paths)}
        if keys:
            reason = "these settings, and the files and secrets that they name, control who may log in"
            raise _forbidden(keys, reason)
        _reject_access_to_protected_files(before, after)

    def _read(self, changes: Mapping[str, bytes | None]) -> AccessSettings:
        instead = {self._config_dir / name: data for name, data in changes.items()}
        return read_access_settings(
            self._main_file, instead, state=self._state, kinds=kinds(state=self._state)
        )


def _differences(before: Mapping[Key, object], after: Mapping[Key, object]) -> set[Key]:
    return {key for key in before.keys() | after.keys() if before.get(key) != after.get(key)}


def _reject_access_to_protected_files(before: AccessSettings, after: AccessSettings) -> None:
    if keys := _differences(before.exposures, after.exposures) & after.exposures.keys():
        raise _forbidden(keys, "this gives access to files that control who may log in")


def _names(keys: Iterable[Key]) -> str:
    return ", ".join(sorted(".".join(key) for key in keys))


def _forbidden(keys: set[Key], reason: str) -> ApiError:
    detail = f"only an administrator may change {_names(keys)}: {reason}"
    return ApiError(403, detail, field=_names([min(keys)]), expected=Role.ADMINISTRATOR.word)
