"""Factory reset: deletes the configuration, users, keys and all stored data.

The gateway deletes what its user has permission to, and then writes a request for root. On an installed
gateway a systemd path unit sees the request and runs `finish_reset`. The request has no content, so it cannot
direct root to any other path.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.editing.yaml_files import yaml_files
from gateway.config.files import MAIN_FILE
from gateway.config.imports.record import RECORDS_DIRECTORY
from gateway.config.mapfiles.maps import FLEET_DIRECTORY
from gateway.config.plugins.features import features
from gateway.config.secrets.inventory import read_inventory
from gateway.config.starter import starter
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.atomic_file import UNFINISHED
from gateway.disk.file_set import MANUAL_EDIT_SUFFIX
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.memory_card import is_on_memory_card
from gateway.disk.state_directory import (
    CONSOLE,
    CONSOLE_FILES,
    CONTROL,
    INSTALLED_CONFIG,
    JOURNAL,
    LOCK,
    REPLACED_SUFFIX,
    RESET_REQUEST,
    RESTORE_REQUEST,
    STAGED,
    STORE,
    is_installed,
    journal_parent_dir,
    storage_dir,
)
from gateway.features.backup.keeping import is_key_file
from gateway.features.backup.machine import console_directory
from gateway.features.backup.replaced_configuration import readable_files, secret_files
from gateway.features.backup.root_writes import pinned_path, real_path, replace_safely
from gateway.features.backup.swap import locked, remove_tree
from gateway.features.backup.without_secrets import copies_of
from gateway.pipeline.plan.kinds import kinds

# suffix for files that the gateway's user could rename but not delete
FOR_ROOT: Final = f"{REPLACED_SUFFIX}reset"
_PRESERVED: Final = frozenset({LOCK, CONTROL, CONSOLE, CONSOLE_FILES, STORE, RESTORE_REQUEST})
_COPY_OF_YAML: Final = re.compile(r"(?i).*\.ya?ml[\W_].*")  # x.yaml.bak, x.yaml~, .x.yaml.swp, #x.yaml#


def factory_reset(config: Path, state: Path) -> list[str]:
    """Do the gateway's part of a factory reset.

    Return an error for each path that it has left for root to delete.

    The configuration is deleted last, because it specifies where the journal is. Root's `credentials` folder
    is kept. So are unrelated files in the configuration directory, except on an installed gateway.
    """
    config_dir = real_path(config)
    with locked(state):
        files = list(_config_files_to_delete(config_dir, state))
        errors = _remove([*_stored_data_paths(config_dir, state), *files])
        for path in files:
            _leave_to_root(path, config_dir)
        for path in _entries(real_path(state), but=_PRESERVED):
            _leave_to_root(path, path.parent)
        for folder in sorted(
            {above for path in files for above in path.parents if config_dir in above.parents}
        )[::-1]:
            if folder.is_dir() and not any(folder.iterdir()):
                errors += _remove([folder])
        if not is_installed(state):
            errors += _remove([*_entries(state / CONSOLE_FILES), *_copies_of(config_dir)])
        _replace(config_dir / MAIN_FILE, starter(is_on_card=is_on_memory_card(state)), 0o644)
        if is_installed(state) or errors:
            _replace(state / RESET_REQUEST, b"", 0o640)
    return errors


def finish_reset(config: Path, state: Path) -> list[str] | None:
    """Do root's part of a factory reset. Return the deletion errors, or None if no reset was requested."""
    request = state / RESET_REQUEST
    if not os.path.lexists(request):
        return None
    try:
        config_dir = real_path(config)
        paths = [*_copies_of(config_dir), *config_dir.glob(f"*{FOR_ROOT}*"), *state.glob(f"*{FOR_ROOT}*")]
        if is_installed(state):  # otherwise these are inside the state directory
            paths += [
                *_entries(real_path(console_directory(state))),
                *_entries(real_path(storage_dir(state))),
            ]
    except OSError as error:  # the request stays, so that the command can be repeated
        return [f"{error.filename}: {error.strerror}"]
    errors = _remove(paths)
    if is_installed(state):
        errors += _reset_features(state)
    os.sync()  # deleted files must not reappear after a power cut once the request is gone
    return errors + _remove([request])


def _reset_features(state: Path) -> list[str]:
    """Delete the files that features keep outside the state directory. Return the errors."""
    installed = features()
    errors = [
        f"{reason}: its files outside {state}, if any, remain" for reason in installed.unusable.values()
    ]
    for feature in installed.usable:
        reference = feature.declared.files.reset
        try:
            for path in feature.load(reference)(state) if reference else ():
                errors += _remove([path])
        except (GatewayError, OSError) as error:
            errors.append(str(error))
        except Exception as error:  # noqa: BLE001 - reported; the other features are still reset
            errors.append(f"feature {feature.name} failed: {type(error).__name__}: {error}")
    return errors


def _replace(path: Path, data: bytes, mode: int) -> None:
    """Replace a file atomically and durably."""
    new = path.with_name(path.name + UNFINISHED)
    remove_tree(new)
    replace_safely(path, new, data, mode=mode)
    RealFileSystem().sync_directory(path.parent)


def _remove(paths: Iterable[Path]) -> list[str]:
    errors = []
    for path in paths:
        try:
            remove_tree(path)
        except OSError as error:
            errors.append(f"{path}: {error.strerror or error}")
    return errors


def _leave_to_root(path: Path, config_dir: Path) -> None:
    """Rename the entry of `config_dir` that contains an undeletable path, so that nothing uses it until root
    deletes it.
    """
    if os.path.lexists(path):
        entry = config_dir / path.relative_to(config_dir).parts[0]
        # the failed deletion has already been reported
        with contextlib.suppress(OSError), pinned_path(entry) as alias:
            alias.rename(alias.with_name(f".{entry.name}{FOR_ROOT}"))


def _entries(directory: Path, *, but: frozenset[str] = frozenset()) -> list[Path]:
    is_directory = directory.is_dir() and not directory.is_symlink()
    return sorted(path for path in directory.iterdir() if path.name not in but) if is_directory else []


def _copies_of(path: Path) -> list[Path]:
    """Return the copies that restores have left next to a directory."""
    prefixes = (path.name + REPLACED_SUFFIX, path.name + STAGED)
    return [other for other in path.parent.glob("*") if other.name.startswith(prefixes)]


def _stored_data_paths(config_dir: Path, state: Path) -> Iterator[Path]:
    yield from _entries(real_path(state), but=_PRESERVED)
    try:
        directory = read_inventory(config_dir, kinds(state=state)).journal_directory
    except ConfigError:  # the location of an external journal is then unknown
        return
    if directory is not None:
        journal = journal_parent_dir(state, directory) / JOURNAL
        yield from (journal, *_copies_of(journal))


def _config_files_to_delete(config_dir: Path, state: Path) -> Iterator[Path]:
    """Yield the configuration's files: YAML files, the files that they refer to, keys, and earlier versions
    of all.
    """
    if config_dir == INSTALLED_CONFIG:
        yield from _entries(config_dir, but=frozenset({CREDENTIALS}))
        return
    yield from _leftovers(config_dir, config_dir, state.resolve())
    yield from yaml_files(config_dir, state)
    try:
        named = [file.path for file in read_inventory(config_dir, kinds(state=state)).named]
    except ConfigError:
        named = secret_files(readable_files(config_dir, state))
    for path in map(Path.resolve, named):
        if (
            path.is_relative_to(config_dir)
            and path.is_file()
            and config_dir / CREDENTIALS not in path.parents
        ):
            yield from (path, *copies_of(path))


def _leftovers(directory: Path, config_dir: Path, state: Path) -> Iterator[Path]:
    """Yield unreferenced keys, and files left behind by updates, imports, restores and editors."""
    for path in _entries(directory):
        is_copy = any(mark in path.name for mark in (MANUAL_EDIT_SUFFIX, REPLACED_SUFFIX, STAGED))
        is_copy = is_copy or (_COPY_OF_YAML.fullmatch(path.name) is not None and not path.is_dir())
        is_generated = directory == config_dir and path.name in {
            FLEET_DIRECTORY,
            RECORDS_DIRECTORY,
            "outside",
        }
        if is_copy or is_generated or is_key_file(path):
            yield path
        elif path not in {config_dir / CREDENTIALS, state} and not path.name.startswith("."):
            yield from _leftovers(path, config_dir, state) if os.access(path, os.R_OK) else ()
