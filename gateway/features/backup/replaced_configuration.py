"""Recovers secrets from the configuration that a restore replaces, which may have syntax errors."""

from __future__ import annotations

import contextlib
import zlib
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.editing.yaml_files import yaml_files
from gateway.config.files import MAIN_FILE
from gateway.config.parsing.bounded_read import read_regular
from gateway.config.parsing.readable_parts import readable_values
from gateway.config.secrets.inventory import Inventory, file_keys, read_inventory
from gateway.config.secrets.left_out_secrets import restore_secrets
from gateway.core.errors import ConfigError, StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.state_directory import CONFIGURATION
from gateway.features.backup.archive import BackupMetadata
from gateway.features.backup.layout import Layout
from gateway.features.backup.missing import is_same_machine
from gateway.pipeline.plan.kinds import kinds

REVISIONS_SEARCHED: Final = 10


class ReplacedConfiguration:
    """The current configuration on this machine, read with the permissions of the gateway's user."""

    def __init__(self, layout: Layout, head: BackupMetadata, user: GatewayUser) -> None:
        self.inventory: Inventory | None = None  # None if a file is not readable as YAML
        self.warnings: Final[list[str]] = []  # about secrets that were recovered from an earlier revision
        self._head: Final = head
        self._user: Final = user
        self._revisions: Final = layout.state / CONFIGURATION / "revisions"
        self._is_same_machine: Final = is_same_machine(layout.state, head)
        plugin_kinds = kinds(state=layout.state)
        with user.acting():
            with contextlib.suppress(ConfigError, PermissionError):
                self.inventory = read_inventory(layout.config, plugin_kinds)
            if self.inventory is None:
                outside = [Path(head.outside[member]) for member in head.inline if member in head.outside]
                files = _read([layout.config / MAIN_FILE, *yaml_files(layout.config, layout.state), *outside])
            else:
                files = _read(self.inventory.files if head.inline else ())
        if self.inventory is None:
            self.secret_files = secret_files(files)
        else:
            self.secret_files = [file.path for file in self.inventory.named if file.is_secret]
        self._files: Final = files if self._is_same_gateway(files.values()) else {}

    def restore_secrets(self, data: bytes, path: Path) -> tuple[bytes, tuple[str, ...]]:
        """Fill the secrets into the backup's file for `path`.

        Return it, and the keys that still have a placeholder.

        A secret comes from the same key in the current files, or else in a revision; never from another key.
        """
        plugin_kinds = kinds()
        current = [self._files[file] for file in sorted(self._files, key=path.resolve().__ne__)]
        data, missing = restore_secrets(data, current, plugin_kinds)
        for number, files in self._latest_revisions() if missing else ():
            before = missing
            data, missing = restore_secrets(data, files, plugin_kinds)
            self.warnings.extend(
                f"{key}: its secret is from revision {number}: check that it is still valid"
                for key in before
                if key not in missing
            )
            if not missing:
                break
        return data, missing

    def _is_same_gateway(self, files: Iterable[bytes]) -> bool:
        """Return whether these files belong to the gateway that made the backup."""
        return self._is_same_machine or gateway_name(files) == self._head.gateway

    def _latest_revisions(self) -> Iterator[tuple[int, list[bytes]]]:
        """Yield the numbers and files of the latest revisions, newest first."""
        paths: list[Path] = []
        with self._user.acting(), contextlib.suppress(FileNotFoundError, PermissionError):
            paths = [path for path in self._revisions.iterdir() if path.name.isdecimal()]
        for path in sorted(paths, key=lambda path: -int(path.name))[:REVISIONS_SEARCHED]:
            try:
                with self._user.acting():
                    files = _revision_files(path)
            except (StorageError, zlib.error, msgspec.DecodeError) as error:
                self.warnings.append(f"revision {int(path.name)} could not be searched for secrets: {error}")
                continue
            if self._is_same_gateway(files):
                yield int(path.name), files


def readable_files(config_dir: Path, state: Path) -> dict[Path, bytes]:
    """Return the YAML files below `config_dir`, for a configuration whose `include` cannot be followed."""
    return _read(yaml_files(config_dir, state))


def _read(paths: Iterable[Path]) -> dict[Path, bytes]:
    files: dict[Path, bytes] = {}
    for path in paths:
        with contextlib.suppress(OSError):  # a restore lists the secrets that it could not recover
            files[path.resolve()] = read_regular(path)
    return files


def gateway_name(files: Iterable[bytes]) -> str | None:
    """Return the gateway's name according to the first of these files in which it is readable."""
    values = (entry for data in files for entry in readable_values(data.decode(errors="replace")))
    return next((value for path, value in values if path == ("gateway", "name")), None)


def secret_files(files: Mapping[Path, bytes]) -> list[Path]:
    """Return the secret files that the readable parts of these YAML files refer to."""
    plugin_kinds = kinds()
    keys = file_keys(plugin_kinds, [*plugin_kinds.drivers, *plugin_kinds.documents]) if files else {}
    return [
        file.parent / value
        for file, data in files.items()
        for path, value in readable_values(data.decode(errors="replace"))
        if path and keys.get(path[-1]) and value and "\0" not in value
    ]


def _revision_files(path: Path) -> list[bytes]:
    """Return the files of a revision, the main file first. `management.revisions` writes this format."""
    body = (AtomicFile(RealFileSystem(), path).read() or b"").partition(b"\n")[2]
    files = msgspec.msgpack.decode(zlib.decompress(body), type=dict[str, bytes])
    return [files[name] for name in sorted(files, key=MAIN_FILE.__ne__)]
