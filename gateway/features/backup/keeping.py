"""Decides which files of this machine a restore preserves: secrets, and anything else that a backup omits."""

from __future__ import annotations

import os
import ssl
import stat
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final

from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.editing.yaml_files import SUFFIXES as YAML_SUFFIXES
from gateway.config.secrets.inventory import Inventory
from gateway.disk.memory_file import create_memory_file
from gateway.disk.secret_files import secret_file
from gateway.disk.state_directory import (
    CONFIGURATION,
    DOCUMENTS,
    JOBS,
    JOURNAL,
    LOCK,
    PATIENTS,
    REPLACED_SUFFIX,
    RESTORE_REQUEST,
    STAGED,
    VERSION_CONTROL,
    is_backed_up,
    journal_parent_dir,
)
from gateway.features.backup.archive import BackupMetadata, Manifest
from gateway.features.backup.layout import CONFIG, STATE, Layout, is_within
from gateway.features.backup.machine import FLEET_MEMBER, FLEET_RECORDS
from gateway.pipeline.plan.kinds import kinds, state_secrets

KEY_BYTES_MAX: Final = 1 << 16  # larger files are neither keys nor their certificates
_KEY_SUFFIXES: Final = (".key", ".p12", ".pfx")
_HISTORY: Final = f"{STATE}/{CONFIGURATION}"
# The files in each of these units depend on each other. Either all are restored, or all are preserved.
_CLUSTER: Final = (f"{STATE}/cluster", f"{STATE}/cluster-files")
_UNITS: Final = (FLEET_MEMBER, _HISTORY, *_CLUSTER)
_NEVER_KEPT: Final = (f"{STATE}/{JOBS}", f"{STATE}/{RESTORE_REQUEST}")


def left_out_names(head: BackupMetadata) -> list[str]:
    """Return the member names of the secrets that a backup lists as omitted, except those with absolute
    paths.
    """
    return [
        name.rstrip("/") if name.startswith(f"{STATE}/") else f"{CONFIG}/{name.rstrip('/')}"
        for name in head.secrets
        if not name.startswith("/")
    ]


def preserved_units(head: BackupMetadata, manifest: Manifest, state: Path) -> list[str]:
    """Return the state's directories that are not restored, because the backup lacks all or part of them."""
    members, left_out = {item.name for item in manifest.files}, left_out_names(head)
    units = [] if members.intersection(FLEET_RECORDS) else [FLEET_MEMBER]
    if not any(is_within(name, [_HISTORY]) for name in members):
        units.append(_HISTORY)
    if any(is_within(name, _CLUSTER) for name in left_out) and (state / "cluster").exists():
        units += _CLUSTER
    return units


def config_entries(config: Path) -> list[Path]:
    """Return the entries that a restore in place replaces: all but root's credentials and earlier copies."""
    entries = [path for path in config.iterdir() if path.name != CREDENTIALS]
    return sorted(path for path in entries if REPLACED_SUFFIX not in path.name and STAGED not in path.name)


class PreservedFiles:
    """The files of the replaced gateway that a restore preserves. Adds targets to `layout` where needed.

    Raises `OSError`.
    """

    def __init__(
        self,
        layout: Layout,
        head: BackupMetadata,
        current: Inventory | None,
        *,
        units: Collection[str],
        is_encrypted: bool,
        secret_files: Iterable[Path],
    ) -> None:
        """Select the files to preserve.

        `current` is the inventory of this machine's configuration, if it is readable, and `secret_files` are
        the secret files that it refers to. `units` are left as they are.
        """
        self.copies: Final[dict[str, Path]] = {}  # files to stage along with the backup's files, by name
        self.untouched: Final[set[Path]] = {layout.path(unit) for unit in units}
        self.untouched.update([layout.state / JOURNAL] if JOURNAL in units else [])
        self.secrets: Final[list[Path]] = []  # the preserved secret files, for the report
        self._layout: Final = layout
        self._units: Final = units
        self._restored_names: Final = set(layout.files.values())
        self._declared: Final = state_secrets()
        self._listed: Final = [*left_out_names(head), f"{CONFIG}/{CREDENTIALS}"]
        for file in secret_files:
            path = Path(os.path.normpath(file))
            if path.is_relative_to(layout.config):
                self._listed.append(f"{CONFIG}/{path.relative_to(layout.config)}")
        drivers = [f"{STATE}/{name}" for name in (PATIENTS, *kinds().documents)]
        self._personal: Final = [] if is_encrypted else [*head.personal, f"{JOURNAL}/{DOCUMENTS}", *drivers]
        journal = journal_parent_dir(layout.state, (current or head).journal_directory) / JOURNAL
        self._consider(JOURNAL, journal)
        if not layout.in_place:
            self._consider(CONFIG, layout.config)
        for path in config_entries(layout.config) if layout.in_place else ():
            self._consider(f"{CONFIG}/{path.name}", path)
        for path in sorted(layout.state.iterdir()):
            name = f"{STATE}/{path.name}"
            if is_backed_up(path.name) and path.name != JOURNAL and name not in (*_UNITS, *_NEVER_KEPT):
                self._consider(name, path)

    def obsolete(self) -> list[Path]:
        """Return the files to remove from a preserved directory, because a pending rollback would undo the
        restore.
        """
        history = self._layout.path(_HISTORY)
        if history not in self.untouched:
            return []
        pending = [*history.glob("change*"), *history.glob("trial*")]
        return sorted(path for path in pending if REPLACED_SUFFIX not in path.name)

    def _consider(self, top: str, source: Path) -> None:
        if not os.path.lexists(source):
            return
        if top in self._units:
            self.untouched.add(source)
            return
        entries = dict(_entries(top, source))
        absent = {name: path for name, path in entries.items() if name not in self._restored_names}
        secrets = {name: path for name, path in absent.items() if self._is_secret(name, path)}
        preserved = secrets | {name: path for name, path in absent.items() if self._is_left_out(name)}
        keys = [path for path in secrets.values() if _is_pem_key(path)]
        if keys:  # a certificate from the backup is useless with a key that was renewed since
            replaced = [
                path for name, path in entries.items() if name in self._restored_names and _is_pem_key(path)
            ]
            for name, path in entries.items():
                if _certifies(path, keys) and not _certifies(path, replaced):
                    preserved[name] = path
        self.secrets.extend(path for path in secrets.values() if not path.is_dir())
        if not preserved:
            return
        if top not in self._layout.targets and all(
            name in preserved or path.is_dir() for name, path in entries.items()
        ):
            self.untouched.add(source)
        else:
            self._layout.add(top)
            self.copies.update(preserved)

    def _is_secret(self, name: str, path: Path) -> bool:
        root, _, below = name.partition("/")
        if root == JOURNAL:
            return False
        if is_within(name.removesuffix("-wal"), self._listed):
            return True
        if path.is_symlink() and any(
            is_within(other, [name]) for other in {*self._listed} - self._restored_names
        ):
            return True
        if root == STATE and secret_file(below, self._declared) is not None:
            return True
        return is_key_file(path)

    def _is_left_out(self, name: str) -> bool:
        return is_within(name, self._personal) or not VERSION_CONTROL.isdisjoint(name.split("/"))


def is_key_file(path: Path) -> bool:
    """Return whether a file that nothing declares looks like a private key. Raises `OSError`."""
    return (path.name.lower().endswith(_KEY_SUFFIXES) and not path.is_dir()) or _is_pem_key(path)


def _entries(name: str, path: Path) -> Iterator[tuple[str, Path]]:
    """Yield a path and everything in it, parents first, without following links."""
    mode = path.lstat().st_mode
    if stat.S_ISDIR(mode):
        yield name, path
        for entry in sorted(path.iterdir()):
            if entry.name != LOCK and STAGED not in entry.name and REPLACED_SUFFIX not in entry.name:
                yield from _entries(f"{name}/{entry.name}", entry)
    elif stat.S_ISREG(mode) or stat.S_ISLNK(mode):
        yield name, path


def _small_file(path: Path) -> bytes:
    """Return the content of a small, readable, regular file, or empty bytes for anything else."""
    status = path.lstat()
    is_small = stat.S_ISREG(status.st_mode) and status.st_size <= KEY_BYTES_MAX
    return path.read_bytes() if is_small and os.access(path, os.R_OK) else b""


def _is_pem_key(path: Path) -> bool:
    data = b"" if path.suffix in YAML_SUFFIXES else _small_file(path)
    return b"PRIVATE KEY-----" in data and b"\0" not in data


def _certifies(path: Path, keys: list[Path]) -> bool:
    """Return whether a file is the certificate, in PEM or DER, of one of these keys."""
    data = _small_file(path)
    if data.startswith(b"\x30\x82"):  # an ASN.1 sequence
        data = ssl.DER_cert_to_PEM_cert(data).encode()
    if b"-----BEGIN CERTIFICATE-----" not in data:
        return False
    with open(create_memory_file("certificate"), "wb", buffering=0) as file:
        file.write(data)
        return any(_is_pair(f"/proc/self/fd/{file.fileno()}", key) for key in keys)


def _is_pair(certificate: str, key: Path) -> bool:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(certificate, key, password=lambda: b"")
    except ssl.SSLError:
        return False
    return True
