"""Names of the roles and files of a repository, with consistent snapshots (TUF specification, 6.2)."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from gateway.disk.filesystem import RealFileSystem
from gateway.disk.whole import replace_file

ROOT: Final = "root"
TARGETS: Final = "targets"
SNAPSHOT: Final = "snapshot"
TIMESTAMP: Final = "timestamp"
GROUP_PREFIX: Final = "group-"

TIMESTAMP_PATH: Final = "metadata/timestamp.json"
PENDING: Final = "pending"  # the folder of changes that wait for signatures
DATE_FIELD: Final = "x-signed-ms"  # in the signed part of each role: when it was made

ROOT_BYTES_MAX: Final = 512_000
TIMESTAMP_BYTES_MAX: Final = 16_384
METADATA_BYTES_MAX: Final = 5_000_000


def group_role(group: str) -> str:
    """The role that signs the plan of a group."""
    return GROUP_PREFIX + group


def metadata_path(role: str, version: int) -> str:
    """Of any role but the timestamp."""
    return f"metadata/{version}.{role}.json"


def target_path(name: str, sha256: str) -> str:
    """Where a manifest or a plan lies."""
    folder, slash, file = name.rpartition("/")
    return f"targets/{folder}{slash}{sha256}.{file}"


def root_versions(folder: Path) -> list[int]:
    """Of the roots in a repository or in a gateway's trust, oldest first."""
    numbers = (path.name.removesuffix(".root.json") for path in folder.glob("metadata/*.root.json"))
    return sorted(int(number) for number in numbers if number.isascii() and number.isdigit())


def day(time_ms: int) -> str:
    """For people: 2026-05-01, in UTC."""
    return datetime.fromtimestamp(time_ms // 1000, UTC).date().isoformat()


def write_durably(path: Path, data: bytes, *, mode: int = 0o644) -> None:
    """Replace a file whole, unless it has these bytes already. Makes its folders. Raises `OSError`."""
    if path.is_file() and path.stat().st_size == len(data) and path.read_bytes() == data:
        return
    _make_folder(path.parent)
    replace_file(RealFileSystem(), path, data, mode=mode)


def _make_folder(folder: Path) -> None:
    if not folder.is_dir():
        _make_folder(folder.parent)
        folder.mkdir(exist_ok=True)
        RealFileSystem().sync_directory(folder.parent)
