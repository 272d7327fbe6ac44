"""The stored identity that distinguishes this gateway's documents from those of other gateways."""

from __future__ import annotations

import logging
import uuid
from pathlib import Path
from typing import Final

from gateway.config.permissions import describe_os_error
from gateway.core.errors import StorageError
from gateway.disk.atomic_file import PlainFile
from gateway.disk.filesystem import RealFileSystem

_log = logging.getLogger("gateway.documents")
_FILE: Final = "fhir/identity"


def has_identity(state: Path) -> bool:
    """Return whether a FHIR destination has run with this state before. Blocks."""
    return (state / _FILE).exists()


def open_identity(state: Path) -> uuid.UUID:
    """Load or create the identity. Blocks.

    Raises `StorageError`, because a document that is resent under another identity is stored twice.
    """
    file = PlainFile(RealFileSystem(), state / _FILE)
    if (data := file.read()) is not None:
        try:
            return uuid.UUID(data.decode().strip())
        except ValueError as error:
            _log.error(
                "replacing the gateway's FHIR identity: a server may store a resent document twice",
                extra={"reason": f"{file.path}: is corrupt: {error}"},
            )
    try:
        file.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    except OSError as error:
        raise StorageError(f"{file.path}: cannot be written: {describe_os_error(error, 'write')}") from error
    identity = uuid.uuid4()
    file.write(f"{identity}\n".encode())
    return identity
