"""Removes secrets from the stored shadows, for backups."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

import msgspec

from gateway.config.editing.yaml_files import SUFFIXES
from gateway.config.kinds import Kinds
from gateway.config.secrets.inline_secrets import find_secrets
from gateway.config.secrets.secret_placeholders import is_placeholder
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import RealFileSystem
from gateway.features.shadows.storage import SavedShadows


def shadows_without_secrets(data: bytes, kinds: Kinds) -> bytes:
    """Return the stored shadows file without the shadows that hold a configuration with inline secrets.

    A cloud may have sent such a configuration. That shadow is synchronised again after a restore; the desired
    values of tags are kept. Raises `StorageError` if the file is corrupt.
    """
    with tempfile.TemporaryDirectory() as directory:
        file = AtomicFile(RealFileSystem(), Path(directory, "shadows"))
        file.path.write_bytes(data)
        saved = file.read_json(SavedShadows, default=SavedShadows())
        sides = {
            key: side
            for key, side in saved.sides.items()
            if not any(
                _has_secret(change.value, kinds)
                for path, changes in side.state.paths.items()
                if path.endswith(tuple(SUFFIXES)) and not path.startswith("delta/")
                for change in changes
            )
        }
        if len(sides) == len(saved.sides):
            return data
        file.write(msgspec.json.encode(msgspec.structs.replace(saved, sides=sides)))
        return file.path.read_bytes()


def _has_secret(value: Any, kinds: Kinds) -> bool:
    return isinstance(value, str) and not all(
        is_placeholder(value[secret.start : secret.end]) for secret in find_secrets(value, kinds)
    )
