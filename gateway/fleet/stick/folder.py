"""The folder on a stick: a repository with names that FAT and Windows take, found wherever people put it."""

from __future__ import annotations

import contextlib
import itertools
import os
import re
from pathlib import Path
from typing import Final

from gateway.disk.durable import replacing
from gateway.disk.whole import UNFINISHED
from gateway.fleet.errors import FleetError, NotPublished, SourceUnavailable
from gateway.fleet.locations import Locations
from gateway.fleet.source import FolderSource

FOLDER_NAME: Final = "edge-gateway-updates"
TIMESTAMP: Final = "metadata/timestamp.json"  # written last: a folder that has it is complete
DEPTH_MAX: Final = 4  # of the folder on the stick
FOLDERS_MAX: Final = 2000  # looked into in one search
NAMES_MAX: Final = 65_536  # read of one folder; FAT32 holds no more

_PARTS: Final = ("metadata", "targets", "pieces")
_OF_SYSTEMS: Final = frozenset({"system volume information", "$recycle.bin", "__macosx", "lost+found"})
_DEVICE_OF_WINDOWS: Final = re.compile(r"(con|prn|aux|nul|com[0-9]|lpt[0-9])(\..*)?", re.IGNORECASE)


class StickSource:
    """A `Source`. Capitals do not matter, and a stick that was pulled out is not taken for an empty one."""

    def __init__(self, folder: Path) -> None:
        self.folder: Final = folder
        self._files = FolderSource(folder)

    def read(self, path: str, bytes_max: int) -> bytes:
        """As `Source.read`."""
        try:
            return self._files.read(spelling(self.folder, portable(path)), bytes_max)
        except SourceUnavailable as error:
            if not has_updates(self.folder):
                raise SourceUnavailable(f"{self.folder} is gone: was the stick pulled out?") from error
            if isinstance(error, NotPublished):
                raise NotPublished(f"the stick has no file {self.folder / path}") from None
            raise


def portable(path: str) -> str:
    """A repository's path on a stick. Windows has no file `aux`, and FAT drops a dot at a name's end."""
    names = (f"_{name}" if _DEVICE_OF_WINDOWS.fullmatch(name) else name for name in path.split("/"))
    return "/".join(f"{name}_" if name.endswith(".") and name.strip(".") else name for name in names)


def spelling(folder: Path, path: str) -> str:
    """A path below a folder, with the capitals that it has there. What is not there stays as it is."""
    found = Path()
    for name in path.split("/"):
        if name in {"", ".", ".."}:
            return path  # for the reader to refuse
        if not os.path.lexists(folder / found / name):
            alike = (child.name for child in children(folder / found) if child.name.lower() == name.lower())
            name = next(alike, name)
        found /= name
    return str(found)


def children(folder: Path) -> list[os.DirEntry[str]]:
    """By name, without what Windows and macOS leave on a stick. Empty where the folder cannot be read."""
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        found = sorted(itertools.islice(entries, NAMES_MAX), key=lambda child: child.name)
        return [one for one in found if not one.name.startswith(".") and one.name.lower() not in _OF_SYSTEMS]
    return []


def has_updates(folder: Path) -> bool:
    """Whether this very folder is a repository."""
    return os.path.lexists(folder / spelling(folder, TIMESTAMP))


def repository_parts(folder: Path) -> list[Path]:
    """Those of `metadata`, `targets` and `pieces` that a folder has."""
    return [
        Path(one.path)
        for one in children(folder)
        if one.name.lower() in _PARTS and one.is_dir(follow_symlinks=False)
    ]


def update_folders(stick: Path) -> list[Path]:
    """The folders with updates in `stick`, or `stick` itself. Links are not followed."""
    found: list[Path] = []
    level, budget = [stick], FOLDERS_MAX
    for _ in range(DEPTH_MAX + 1):
        level.sort(key=lambda folder: FOLDER_NAME not in folder.name.lower())  # ahead of holiday photos
        below: list[Path] = []
        for folder in level[:budget]:
            if has_updates(folder):
                found.append(folder)
            elif len(below) < NAMES_MAX:
                below += (Path(one.path) for one in children(folder) if one.is_dir(follow_symlinks=False))
        level, budget = below, max(0, budget - len(level))
    return found


def update_folder(stick: Path) -> Path:
    """The one folder with updates in `stick`. Raises `FleetError`."""
    check_readable(stick)
    found = update_folders(stick)
    if len(found) > 1:
        raise FleetError(f"found updates in {found[0]} and in {found[1]}, expected one folder: name it")
    if not found:
        is_zipped = any(child.name.lower().startswith(f"{FOLDER_NAME}.") for child in children(stick))
        advice = "unpack the archive" if is_zipped else "`gateway fleet export` makes it"
        raise FleetError(
            f"{stick}: found no updates, expected a folder {FOLDER_NAME} with {TIMESTAMP} in it; {advice}"
        )
    return found[0]


def check_readable(stick: Path) -> None:
    """Raises `SourceUnavailable`, with the reason."""
    try:
        os.scandir(stick).close()
    except OSError as error:
        raise SourceUnavailable(f"{stick} cannot be read: {error.strerror}") from error


def find_sticks(locations: Locations) -> list[Path]:
    """The folders with updates on the sticks that are plugged in now. Blocks; never raises."""
    return [folder for stick in children(locations.sticks) for folder in update_folders(Path(stick.path))]


def make_place(folder: Path, path: str) -> Path:
    """Where a file goes on a stick, with its folders made. Never the stick's own: it may have been pulled.

    Raises `OSError`.
    """
    *folders, name = spelling(folder, portable(path)).split("/")
    for step in folders:
        folder /= step
        if folder.is_symlink():
            raise NotADirectoryError(0, "found a link, expected a folder", str(folder))
        folder.mkdir(exist_ok=True)
    return folder / name


def write_durably(folder: Path, path: str, data: bytes) -> Path:
    """Replace a file on a stick, which may be pulled out at once afterwards. Raises `OSError`."""
    place = make_place(folder, path)
    new = place.with_name(f"{place.name}.{os.getpid()}{UNFINISHED}")  # agent and command may both write
    new.unlink(missing_ok=True)
    with replacing(place, new.open("xb")) as file:
        file.write(data)
    return place
