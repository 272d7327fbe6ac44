"""Reads the folder that is being added to a repository, and checks maps and firmware."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from gateway.config.parsing.bounded_read import read_bounded
from gateway.core.errors import ConfigError
from gateway.fleet.errors import FleetError
from gateway.fleet.repository.keys import BINDING_SUFFIX
from gateway.fleet.trust.layout import TIMESTAMP_PATH

FILES_MAX: Final = 50_000
FOLDER_BYTES_MAX: Final = 256_000_000
ERRORS_SHOWN: Final = 20
_IGNORED_NAMES: Final = re.compile(
    r"\..*|.*~|~\$.*|__pycache__|__MACOSX|thumbs\.db|desktop\.ini", re.IGNORECASE
)


def read_folder(path: Path) -> dict[str, bytes]:
    """Return the contents of the files under `path` by relative path. Raises `FleetError`.

    If `path` is a file, its name is the only key. Hidden files and editor backups are skipped. A symlink to a
    file is read as that file.
    """
    files: dict[str, bytes] = {}
    left_bytes = FOLDER_BYTES_MAX
    try:
        for file in _files_below(path) if path.is_dir() else [path]:
            if not file.is_file():
                raise FleetError(
                    f"{file}: found no regular file, expected one; symlinks to directories are not followed"
                )
            if file.suffix == BINDING_SUFFIX or file.match(TIMESTAMP_PATH):
                raise FleetError(
                    f"{file}: found a fleet key or repository, expected neither among the files to deploy"
                )
            if len(files) >= FILES_MAX or file.stat().st_size > left_bytes:
                raise FleetError(
                    f"{path}: found more than {FILES_MAX:,} files or {FOLDER_BYTES_MAX:,} bytes, "
                    "expected fewer"
                )
            data = files[file.name if file == path else file.relative_to(path).as_posix()] = read_bounded(
                file, FOLDER_BYTES_MAX
            )
            left_bytes -= len(data)
    except OSError as error:
        raise FleetError(f"cannot read {error.filename or path}: {error.strerror}") from error
    if not files:
        raise FleetError(f"{path}: found no file, expected at least one")
    return files


def _files_below(folder: Path) -> Iterable[Path]:
    for entry in sorted(os.scandir(folder), key=lambda entry: entry.name):
        if not _IGNORED_NAMES.fullmatch(entry.name):
            yield from _files_below(Path(entry)) if entry.is_dir(follow_symlinks=False) else [Path(entry)]


def write_folder(files: Mapping[str, bytes], folder: Path) -> Path:
    """Write `files` into `folder` and return the folder."""
    for path, data in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(data)
    return folder


def has_private_key(data: bytes) -> bool:
    """Return whether `data` contains a PEM private key."""
    return b"PRIVATE KEY-----" in data


def raise_on_errors(errors: list[str]) -> None:
    """Raise `ConfigError` with the first `ERRORS_SHOWN` errors, if there are any."""
    if errors:
        more = [f"and {len(errors) - ERRORS_SHOWN} more"] if len(errors) > ERRORS_SHOWN else []
        raise ConfigError("\n".join([*errors[:ERRORS_SHOWN], *more, "Nothing was added."]))


def prepare_maps(path: Path, work: Path) -> Path:
    """Copy maps into a folder in `work`, compile them, run their test cases, and return the folder."""
    from gateway.pipeline.maps.folder import check_map_folder

    files, source_dir = read_folder(path), path if path.is_dir() else path.parent
    if secret := next((name for name, data in files.items() if has_private_key(data)), None):
        raise FleetError(
            f"{source_dir / secret}: found a private key, expected none: every gateway can read maps"
        )
    folder = write_folder(files, work / "maps")
    raise_on_errors([error.replace(str(folder), str(source_dir)) for error in check_map_folder(folder)])
    return folder


def prepare_firmware(path: Path, work: Path) -> tuple[Path, list[str]]:
    """Copy the MCUboot images into a folder in `work`, and return it and their versions.

    Other files are skipped.
    """
    from firmware_bridge.mcuboot import InvalidImageError, read_image

    files, source_dir = read_folder(path), path if path.is_dir() else path.parent
    images = {name: data for name, data in files.items() if name.endswith(".bin") and "/" not in name}
    errors, versions = [], set()
    for name, data in images.items():
        try:
            versions.add(read_image(data).version)
        except InvalidImageError as error:
            errors.append(f"{source_dir / name}: {error}")
    if not images:
        errors.append(f"{path}: found no file that ends in .bin, expected an image signed with imgtool")
    raise_on_errors(errors)
    return write_folder(images, work / "firmware"), sorted(versions)
