"""Lists what a gateway still lacks after a restore, with a remedy for each item."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from pathlib import Path

from gateway.api.certificates import AUTHORITY
from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.credentials import credential_path
from gateway.config.plugin_files.declarations import plugin_path, read_plugin_file
from gateway.disk.state_directory import storage_dir
from gateway.features.backup.archive import BackupMetadata
from gateway.features.backup.layout import CONFIG, CONSOLE, STATE, Layout, is_within
from gateway.features.backup.machine import FLEET_MEMBER, FLEET_RECORDS, fleet_key, origin
from gateway.features.backup.start_check import StartCheck


def lacks_fleet(head: BackupMetadata) -> bool:
    """Return whether a backup comes from a fleet server but omits the fleet's records."""
    return FLEET_RECORDS[0] in head.secrets or FLEET_RECORDS[1] in head.secrets


def still_missing(
    layout: Layout, head: BackupMetadata, checked: StartCheck, inline: Collection[str]
) -> Iterator[str]:
    """Yield a description of each missing item. Call it after the targets have been swapped.

    `inline` holds the descriptions of secret placeholders that remain in the configuration.
    """
    for name, reason in head.secrets.items():
        if not is_within(name, [FLEET_MEMBER]) and not _is_here(layout, name):
            yield f"{name} ({reason})"
    yield from inline
    if lacks_fleet(head) and not any(layout.path(name).exists() for name in FLEET_RECORDS):
        yield (
            "the fleet (its authority, gateways, roll-outs and audit log): restore a backup made with "
            "--with-secrets, or pair all gateways again"
        )
    yield from checked.lacking
    for name, digest in head.plugin_files.items():
        file = read_plugin_file(plugin_path(name))
        if not file.digest or digest not in {"", file.digest}:
            version = f", in the version with SHA-256 {digest}" if digest else ""
            yield f"the plug-in file {file.path}{version}: no backup contains code, so root must install it"
    has_certificate = any(name.startswith(f"{CONSOLE}/") for name in layout.targets)
    if not has_certificate and not is_same_machine(layout.state, head) and _had_console(head, checked):
        yield (
            "the console's certificate and authority"
            + ("" if head.origin else ", if this is another machine")
            + ": browsers and programs must trust new ones, unless root makes and restores a backup with "
            "--with-secrets"
        )
    authority = storage_dir(layout.state) / AUTHORITY
    if checked.has_storage and not is_same_machine(layout.state, head) and not os.path.lexists(authority):
        yield (
            "the storage platform's CA, unless another member of the cluster has it: after the start, give "
            f"the new {authority} to every program that connects with TLS"
        )
    key = fleet_key(layout.state)
    if head.fleet_key is None:  # an earlier release did not record it
        is_lost = key is None and bool(checked.has_fleet)
    else:
        is_lost = bool(head.fleet_key) and key != head.fleet_key
    if is_lost:
        yield "the fleet identity, which no backup contains: pair or join this gateway under its old name"


def is_same_machine(state: Path, head: BackupMetadata) -> bool:
    """Return whether a backup is known to come from this gateway on this machine."""
    return bool(head.origin) and head.origin == origin(state)


def _had_console(head: BackupMetadata, checked: StartCheck) -> bool:
    return checked.has_console is not False if head.has_console is None else head.has_console


def _is_here(layout: Layout, name: str) -> bool:
    """Return whether this machine has a secret that the backup lists as omitted."""
    folder, _, below = name.removeprefix(f"{STATE}/").partition("/")
    # root's folder was unreadable; the start check reports any missing credential
    if folder == CREDENTIALS and not below:
        return True
    if folder == CREDENTIALS:
        return os.access(credential_path(below, layout.config, own=layout.state / CREDENTIALS), os.F_OK)
    if name.startswith("/"):
        return os.path.lexists(name)
    return os.path.lexists(layout.path(name if name.startswith(f"{STATE}/") else f"{CONFIG}/{name}"))
