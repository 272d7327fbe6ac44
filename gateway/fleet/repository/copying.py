"""Copies a repository to the folder from which it is served, either locally or remotely with rsync.

The timestamp is copied last, so readers see either the old publication or the complete new one. Only the
repository's own folders are copied; nothing else in the destination is touched.
"""

from __future__ import annotations

import re
import subprocess
import tempfile
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.parsing.denials import checked_glob
from gateway.fleet.content.durable import sync_file_system
from gateway.fleet.errors import FleetError
from gateway.fleet.trust.layout import PENDING, ROOT, TIMESTAMP_PATH, metadata_path, write_durably

PARTS: Final = ("pieces", "targets", "metadata", PENDING)
IDLE_TIMEOUT_S: Final = 120
_FIRST_ROOT: Final = metadata_path(ROOT, 1)
_REMOTE: Final = re.compile(r"[^/]+:")  # rsync's rule: a colon before the first slash
_RSYNC_MISSING_FILES: Final = 23


class _Signed(msgspec.Struct):
    version: int


class _Timestamp(msgspec.Struct):
    signed: _Signed


def check_destination(repository: Path, destination: str) -> None:
    """Raise `FleetError` if the destination is unreachable or contains a different or newer repository."""
    if not destination.strip() or destination.startswith("-"):
        raise FleetError(f"found the destination {destination!r}, expected a directory or HOST:DIR")
    try:
        if _REMOTE.match(destination):
            with tempfile.TemporaryDirectory(prefix="edge-gateway-copy-") as work:
                includes = [f"--include=/{path}" for path in ("metadata/", _FIRST_ROOT, TIMESTAMP_PATH)]
                source = _as_folder(destination)
                _rsync(destination, *includes, "--exclude=*", source, work, tolerated={_RSYNC_MISSING_FILES})
                _check_contents(repository, Path(work), destination)
            return
        folder, source_folder = Path(destination).resolve(), repository.resolve()
        if folder.is_relative_to(source_folder):
            raise FleetError(
                f"{destination}: found the repository itself, expected a directory outside of it"
            )
        if not (folder if folder.exists() else folder.parent).is_dir():
            raise FleetError(f"{destination}: found no such directory, expected it or its parent to exist")
        if not (folder / _FIRST_ROOT).exists() and next(_foreign_files(repository, folder), None):
            raise FleetError(
                f"{destination}: found other files in {', '.join(PARTS)}, expected a new directory"
            )
        _check_contents(repository, folder, destination)
    except OSError as error:
        raise FleetError(f"cannot read {error.filename or destination}: {error.strerror}") from error


def copy_repository(repository: Path, destination: str) -> None:
    """Copy the missing files to the destination, then delete those that the repository no longer has.

    Call `check_destination` first, and hold the repository's lock. Raises `FleetError`.
    """
    if _REMOTE.match(destination):
        _copy_with_rsync(repository, destination)
        return
    folder = Path(destination)
    try:
        for path in _files(repository):
            if path != TIMESTAMP_PATH:
                write_durably(folder / path, (repository / path).read_bytes())
        write_durably(folder / TIMESTAMP_PATH, (repository / TIMESTAMP_PATH).read_bytes())
        for path in list(_foreign_files(repository, folder)):
            (folder / path).unlink()
        sync_file_system(folder)
    except OSError as error:
        raise FleetError(f"{error.filename or folder}: {error.strerror}") from error


def _copy_with_rsync(repository: Path, destination: str) -> None:
    ends = _as_folder(str(repository.resolve())), _as_folder(destination)
    parts = [*(f"--include=/{part}/***" for part in PARTS), "--exclude=*"]
    _rsync(destination, "--delay-updates", f"--exclude=/{TIMESTAMP_PATH}", *parts, *ends)
    # Two timestamp files written in the same second have the same size and modification time.
    timestamp = ("--include=/metadata/", f"--include=/{TIMESTAMP_PATH}", "--exclude=*")
    _rsync(destination, "--ignore-times", *timestamp, *ends)
    _rsync(destination, "--delete", *parts, *ends)


def _rsync(destination: str, *arguments: str, tolerated: Collection[int] = ()) -> None:
    options = (
        "--recursive",
        "--times",
        "--omit-dir-times",
        "--chmod=D755,F644",
        f"--timeout={IDLE_TIMEOUT_S}",
    )
    try:
        process = subprocess.run(  # noqa: S603 - no shell, and the destination cannot be an option
            ["rsync", *options, *arguments],  # noqa: S607 - the user's own rsync
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
        )
    except OSError as error:
        raise FleetError(f"{destination} needs rsync, which cannot be started: {error.strerror}") from error
    if process.returncode and not (process.returncode in tolerated and "No such file" in process.stderr):
        raise FleetError(
            f"{destination}: rsync exited with code {process.returncode}: {process.stderr.strip()[:1000]}"
        )


def _check_contents(repository: Path, folder: Path, destination: str) -> None:
    root = folder / _FIRST_ROOT
    if root.exists() and root.read_bytes() != (repository / _FIRST_ROOT).read_bytes():
        raise FleetError(f"{destination}: found a different repository, expected a copy of {repository}")
    destination_number, source_number = _publication(folder), _publication(repository)
    has_diverged = (
        destination_number == source_number
        and (folder / TIMESTAMP_PATH).read_bytes() != (repository / TIMESTAMP_PATH).read_bytes()
    )
    if destination_number > source_number or has_diverged:
        raise FleetError(
            f"{destination}: found publication {destination_number}, which {repository} does not have. "
            "It was published from another copy: continue with that one"
        )


def _publication(folder: Path) -> int:
    """Return a folder's publication number, or 0 if its timestamp is missing or corrupt (copying repairs
    that).
    """
    try:
        return msgspec.json.decode((folder / TIMESTAMP_PATH).read_bytes(), type=_Timestamp).signed.version
    except (FileNotFoundError, msgspec.DecodeError, UnicodeDecodeError):
        return 0


def _files(folder: Path) -> Iterator[str]:
    """Yield the repository's files, starting with the first root, which identifies an interrupted copy as
    ours.
    """
    paths = (
        path for part in PARTS for path in checked_glob(folder / part, "**/*", FleetError) if path.is_file()
    )
    yield from sorted(
        (path.relative_to(folder).as_posix() for path in paths), key=lambda path: path != _FIRST_ROOT
    )


def _foreign_files(repository: Path, folder: Path) -> Iterator[str]:
    return (path for path in _files(folder) if not (repository / path).exists())


def _as_folder(path: str) -> str:
    """Add a trailing slash so that rsync copies the folder's contents.

    `HOST:` alone means the home folder.
    """
    return path if path.endswith(("/", ":")) else f"{path}/"
