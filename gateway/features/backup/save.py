"""`gateway backup FILE`: writes a gateway's configuration and state to one file.

The gateway may be running.
"""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.load import load
from gateway.config.plugin_files.declarations import plugin_files
from gateway.config.referenced_files import any_connection
from gateway.config.secrets.inventory import Inventory, read_inventory
from gateway.core.errors import ConfigError
from gateway.disk.backup_lock import locked_for_backup
from gateway.disk.durable import sync_file
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.number import NumberFile
from gateway.disk.root_reads import RootReads
from gateway.disk.state_directory import JOURNAL, RESTORE_INTENT, journal_parent_dir, storage_dir
from gateway.features.backup.archive import ArchiveWriter, BackupError, BackupMetadata, is_backup
from gateway.features.backup.collect import (
    Collected,
    OpenFile,
    allow_many_files,
    collect_config,
    collect_state,
    leave_out_personal,
)
from gateway.features.backup.elsewhere import stored_elsewhere
from gateway.features.backup.machine import (
    CONSOLE_MEMBER,
    console_certificates,
    console_directory,
    fleet_key,
    origin,
    owner_name,
)
from gateway.features.backup.objects import Copied, copy_objects, size_of
from gateway.features.backup.without_history import first_needed_segments, leave_out_history
from gateway.pipeline.plan.kinds import kinds

PARTIAL: Final = ".partial"


class Saved(msgspec.Struct, frozen=True, kw_only=True):
    """A summary of a backup that has been written."""

    head: BackupMetadata
    config_files: int
    state_files: int
    raw_bytes: int
    size: int
    objects: Copied
    has_console_certificate: bool


def save(
    file: Path,
    *,
    config: Path,
    state: Path,
    with_secrets: bool,
    version: str,
    passphrase: str = "",
    with_objects: bool = False,
    without_history: bool = False,
    wall_ns: Callable[[], int] = time.time_ns,
) -> Saved:
    """Write a backup to a temporary file, sync it and rename it to `file`. Raises `GatewayError`.

    With a passphrase, it is encrypted. Without one, documents and patient data are omitted: see
    `BackupMetadata.personal`. `with_objects` includes the object chunks that the storage platform keeps on
    this machine. `without_history` omits old journal segments that have been delivered.
    """
    try:
        if file.exists() and not (file.is_file() and (not file.stat().st_size or is_backup(file))):
            raise BackupError(f"{file} exists and is not a backup: choose another name")
        with suppress(FileNotFoundError):  # `exists` would hide that the directory is not readable
            (state / RESTORE_INTENT).stat()
            raise BackupError(f"a restore into {state} is not finished: run `gateway restore --finish` first")
    except OSError as error:
        raise _failure(error, file) from error
    plugin_kinds = kinds()
    reads = RootReads(state, config)
    try:
        with reads.activate():
            inventory = read_inventory(config, plugin_kinds)
    except ConfigError as error:
        raise ConfigError(
            f"{error}\nno backup was made, because the configuration is needed to locate the journal and the "
            "secrets: correct it (see `gateway check`), or select another with --config"
        ) from error
    partial = file.with_name(file.name + PARTIAL)
    collected = Collected(reads)
    locks = ExitStack()
    try:
        if with_objects:  # before the store is read, so that its objects keep their chunks
            locks.enter_context(locked_for_backup(storage_dir(state)))
        created_ns = wall_ns()
        epoch = max(NumberFile(_journal(state, inventory) / "epoch", filesystem=RealFileSystem()).read())
        allow_many_files()
        output_paths = {path.resolve() for path in (file, partial)}
        not_config = output_paths | {path.resolve() for path in (state, _journal(state, inventory))}
        not_state = output_paths | {config.resolve()}
        needed = first_needed_segments(_journal(state, inventory)) if without_history else {}
        collect_state(
            collected,
            state,
            inventory,
            with_secrets=with_secrets,
            leave_out=lambda path: path.resolve() in not_state,
        )
        if needed:
            leave_out_history(collected, needed, first_needed_segments(_journal(state, inventory)))
        collect_config(
            collected,
            config,
            inventory,
            with_secrets=with_secrets,
            leave_out=lambda path: path.resolve() in not_config,
        )
        has_console = _collect_console(collected, console_directory(state), with_secrets=with_secrets)
        if not passphrase:
            leave_out_personal(collected, plugin_kinds.documents)
        head = BackupMetadata(
            version=version,
            gateway=inventory.gateway,
            created_ns=created_ns,
            epoch=epoch,
            journal_directory=inventory.journal_directory,
            outside=collected.outside,
            secrets=collected.secrets,
            personal=collected.personal,
            objects_left_out=0 if with_objects else size_of(storage_dir(state)),
            inline=collected.inline,
            origin=origin(state),
            service_user=owner_name(state.stat()) if state.exists() else "",
            has_console=has_console,
            fleet_key=fleet_key(state) or "",
            elsewhere=tuple(stored_elsewhere(inventory.root, with_objects=with_objects)),
            plugin_files=_plugin_files(config, state, reads),
        )
        objects = storage_dir(state) if with_objects else None
        return _write(file, partial, head, collected, passphrase, objects, owners=_owners(collected, config))
    except OSError as error:
        raise _failure(error, file) from error
    finally:
        locks.close()
        collected.close()


def _failure(error: OSError, file: Path) -> BackupError:
    advice = "; try sudo" if isinstance(error, PermissionError) and os.geteuid() else ""
    return BackupError(f"{error.filename or file}: {error.strerror or error}: no backup was made{advice}")


def _journal(state: Path, inventory: Inventory) -> Path:
    return journal_parent_dir(state, inventory.journal_directory) / JOURNAL


def _owners(collected: Collected, config: Path) -> dict[str, str]:
    """Return the owners of the directories of the configuration."""
    names = [name for name in collected.directories if name.partition("/")[0] == "config"]
    return {name: owner_name(config.joinpath(*name.split("/")[1:]).stat()) for name in names}


def _collect_console(into: Collected, console_dir: Path, *, with_secrets: bool) -> bool | None:
    """Add the console's certificates and keys. Return whether it has any; None if only root can tell."""
    if console_dir.is_dir() and not os.access(console_dir, os.R_OK | os.X_OK):
        return None
    paths = console_certificates(console_dir)
    for path in paths if with_secrets else ():
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
        size = os.fstat(descriptor).st_size
        into.files.append(
            OpenFile(name=f"{CONSOLE_MEMBER}/{path.name}", descriptor=descriptor, size=size, mode=0o600)
        )
    return bool(paths)


def _write(
    file: Path,
    partial: Path,
    head: BackupMetadata,
    collected: Collected,
    passphrase: str,
    objects: Path | None,
    *,
    owners: dict[str, str],
) -> Saved:
    descriptor = os.open(partial, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            raise BackupError(f"another backup to {file} is in progress: wait for it to finish") from error
        if os.fstat(descriptor).st_nlink == 0 or not os.path.samestat(os.fstat(descriptor), partial.stat()):
            raise BackupError(f"another backup to {file} has just ended: try again")
        os.ftruncate(descriptor, 0)
        os.fchmod(descriptor, 0o600)
        try:
            archive = ArchiveWriter(descriptor, head, passphrase=passphrase)
            for source in sorted(collected.files, key=lambda source: source.name):
                archive.add(source.name, source.size, source.mode, source.chunks(), owner=source.owner)
            own_files = len(archive.items)
            copied = Copied() if objects is None else copy_objects(archive, objects)
            archive.finish(collected.directories, owners)
            sync_file(descriptor)
            partial.replace(file)
        except BaseException:
            partial.unlink(missing_ok=True)
            raise
    finally:
        os.close(descriptor)
    RealFileSystem().sync_directory(file.absolute().parent)
    file_items = archive.items[:own_files]
    state_files = sum(1 for item in file_items if not item.name.startswith(("config/", "outside/")))
    return Saved(
        head=head,
        config_files=len(file_items) - state_files,
        state_files=state_files,
        raw_bytes=archive.raw_bytes,
        size=archive.size,
        objects=copied,
        has_console_certificate=any(item.name.startswith(f"{CONSOLE_MEMBER}/") for item in file_items),
    )


def _plugin_files(config: Path, state: Path, reads: RootReads) -> dict[str, str]:
    """Return the digests of the plug-in files that a site uses, or of all if its configuration has errors."""
    if not (digests := {file.path.stem: file.digest for file in plugin_files()}):
        return {}
    try:
        with reads.activate():
            used = load(config, kinds(state=state), may_stop=any_connection).plugin_files
    except ConfigError:
        return digests
    return {name: digests.get(name, "") for name in used}
