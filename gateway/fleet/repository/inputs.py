"""Reads the folder that somebody adds, and checks maps and firmware."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from gateway.config.whole_file import read_whole
from gateway.core.errors import ConfigError
from gateway.fleet.errors import FleetError
from gateway.fleet.repository.keys import REPOSITORY_NOTE
from gateway.fleet.trust.layout import TIMESTAMP_PATH

FILES_MAX: Final = 50_000
FOLDER_BYTES_MAX: Final = 256_000_000
FAULTS_SHOWN: Final = 20
_LEFT_BY_PROGRAMS: Final = re.compile(
    r"\..*|.*~|~\$.*|__pycache__|__MACOSX|thumbs\.db|desktop\.ini", re.IGNORECASE
)


def read_folder(path: Path) -> dict[str, bytes]:
    """The files by their path below it; a single file by its name. Raises `FleetError`.

    Hidden files and those that editors leave are left out. A link to a file counts as that file.
    """
    files: dict[str, bytes] = {}
    left_bytes = FOLDER_BYTES_MAX
    try:
        for file in _files_below(path) if path.is_dir() else [path]:
            if not file.is_file():
                raise FleetError(
                    f"{file}: found no plain file, expected one; a link to a folder is not followed"
                )
            if file.suffix == REPOSITORY_NOTE or file.match(TIMESTAMP_PATH):
                raise FleetError(
                    f"{file}: found a key or repository of the fleet, expected neither in what is sent"
                )
            if len(files) >= FILES_MAX or file.stat().st_size > left_bytes:
                raise FleetError(
                    f"{path}: found more than {FILES_MAX:,} files or {FOLDER_BYTES_MAX:,} bytes, "
                    "expected fewer"
                )
            data = files[file.name if file == path else file.relative_to(path).as_posix()] = read_whole(
                file, FOLDER_BYTES_MAX
            )
            left_bytes -= len(data)
    except OSError as error:
        raise FleetError(f"{error.filename or path} cannot be read: {error.strerror}") from error
    if not files:
        raise FleetError(f"{path}: found no file, expected at least one")
    return files


def _files_below(folder: Path) -> Iterable[Path]:
    for entry in sorted(os.scandir(folder), key=lambda entry: entry.name):
        if not _LEFT_BY_PROGRAMS.fullmatch(entry.name):
            yield from _files_below(Path(entry)) if entry.is_dir(follow_symlinks=False) else [Path(entry)]


def write_folder(files: Mapping[str, bytes], folder: Path) -> Path:
    """Returns the folder."""
    for path, data in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(data)
    return folder


def has_private_key(data: bytes) -> bool:
    """As PEM."""
    return b"PRIVATE KEY-----" in data


def refuse_faults(faults: list[str]) -> None:
    """Raises `ConfigError` with the first of them, where there are any."""
    if faults:
        more = [f"and {len(faults) - FAULTS_SHOWN} more"] if len(faults) > FAULTS_SHOWN else []
        raise ConfigError("\n".join([*faults[:FAULTS_SHOWN], *more, "Nothing was added."]))


def prepare_maps(path: Path, work: Path) -> Path:
    """A folder in `work` with the maps, after they were compiled and their cases run."""
    from gateway.pipeline.maps.folder import faults_of_maps

    files, home = read_folder(path), path if path.is_dir() else path.parent
    if secret := next((name for name, data in files.items() if has_private_key(data)), None):
        raise FleetError(f"{home / secret}: found a private key, expected none: every gateway can read maps")
    folder = write_folder(files, work / "maps")
    refuse_faults([fault.replace(str(folder), str(home)) for fault in faults_of_maps(folder)])
    return folder


def prepare_firmware(path: Path, work: Path) -> tuple[Path, list[str]]:
    """A folder in `work` with the images for MCUboot, and their versions. Other files are left out."""
    from firmware_bridge.mcuboot import ImageFault, read_image

    files, home = read_folder(path), path if path.is_dir() else path.parent
    images = {name: data for name, data in files.items() if name.endswith(".bin") and "/" not in name}
    faults, versions = [], set()
    for name, data in images.items():
        try:
            versions.add(read_image(data).version)
        except ImageFault as fault:
            faults.append(f"{home / name}: {fault}")
    if not images:
        faults.append(f"{path}: found no file that ends in .bin, expected an image that imgtool has signed")
    refuse_faults(faults)
    return write_folder(images, work / "firmware"), sorted(versions)
