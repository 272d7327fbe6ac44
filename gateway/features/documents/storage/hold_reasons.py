"""The small file next to the journal that lists the held queues and the reasons."""

from __future__ import annotations

from pathlib import Path

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_file import StateFile, as_json


def hold_reasons_file(path: Path, filesystem: FileSystem) -> StateFile[dict[str, str]]:
    """Return the file with the hold reason by queue name."""
    return StateFile(
        AtomicFile(filesystem, path),
        as_json(dict[str, str]),
        consequence="a restart forgets which document queues were held or released",
    )
