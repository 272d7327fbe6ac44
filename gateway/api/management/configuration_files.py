"""The configuration's files on disk, for whoever edits them in a browser. Everything here blocks."""

from __future__ import annotations

import os
import secrets
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import ClassVar, Final

import msgspec

from gateway.api.management.configuration_merge import Piece, merged
from gateway.api.management.configuration_texts import Secrets, bytes_of, digest_of, digest_of_all, text_of
from gateway.api.management.revisions import Revisions
from gateway.api.request import Refused
from gateway.config.credentials import FOLDER as CREDENTIALS
from gateway.config.files import MAIN_FILE
from gateway.config.whole_file import read_whole
from gateway.config.yaml_files import fault_of_name, yaml_files
from gateway.core.errors import StorageError
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change
from gateway.disk.whole import WholeFile

FILES_MAX: Final = 1000
CHANGED_BYTES_MAX: Final = (
    4_000_000  # of files that are changed together: some 40,000 tags, checked in seconds
)


class FileView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One file in a list."""

    openapi_name: ClassVar[str] = "FileView"

    name: str
    size: int
    digest: str
    read_only: str = ""  # why it cannot be changed here


class FileText(msgspec.Struct, frozen=True, kw_only=True):
    """One file. Secrets in it are hidden; who saves the text keeps them."""

    name: str
    text: str
    digest: str


class Conflict(msgspec.Struct, frozen=True, kw_only=True):
    """A file that somebody else changed meanwhile."""

    name: str
    text: str | None  # as it is now; null: it is gone
    digest: str


class Versions(msgspec.Struct, frozen=True, kw_only=True):
    """A file that two people changed."""

    name: str
    theirs: str | None  # as it is now; null: it is gone
    digest: str  # of it
    by: str  # who changed it; empty: somebody who edits the files by hand
    has_base: bool  # it is known from which text you began
    pieces: tuple[Piece, ...]  # of both texts, by their lines


class ConfigurationFiles:
    """Below the directory of gateway.yaml. Raises `StorageError` and `Refused`."""

    def __init__(self, filesystem: FileSystem, home: Path, state: Path) -> None:
        self.home: Final = home
        self._state: Final = state
        self.secrets: Final = (state / CREDENTIALS).absolute()
        place = configuration_change(state).parent
        self.revisions: Final = Revisions(filesystem, place / "revisions", state / CREDENTIALS)
        self.texts: Final = Secrets(_key(filesystem, place / "hidden.key"))

    def read(self) -> dict[str, bytes]:
        """All of them, by name."""
        found: dict[str, bytes] = {}
        for path in yaml_files(self.home, self._state):
            if len(found) >= FILES_MAX:
                break
            try:
                found[path.relative_to(self.home).as_posix()] = read_whole(path)
            except OSError as error:
                raise StorageError(f"{path}: cannot be read: {error.strerror or error}") from error
        return found

    def listed(self, files: Mapping[str, bytes]) -> list[FileView]:
        """The main file first."""
        names = sorted(files, key=lambda name: (name != MAIN_FILE, name.count("/"), name))
        return [
            FileView(
                name=name,
                size=len(files[name]),
                digest=digest_of(files[name]),
                read_only=self.read_only(name)
                or (str(_too_large(name, len(files[name]))) if len(files[name]) > CHANGED_BYTES_MAX else ""),
            )
            for name in names
        ]

    def read_only(self, name: str = MAIN_FILE) -> str:
        """Why this file, which may be a new one, cannot be written; empty where it can."""
        place = self.home
        for part in Path(name).parts:
            if place.is_symlink() and place != self.home:
                return f"{place} is a link to another place: edit it there"
            if not place.is_dir():
                return "" if not place.exists() else f"{place} is a file"
            if not os.access(place, os.W_OK):
                if os.statvfs(place).f_flag & os.ST_RDONLY:
                    return (
                        f"{place} is read-only for the gateway: allow it with `ReadWritePaths={self.home}` "
                        "in its service (`sudo systemctl edit edge-gateway`), or edit it by hand"
                    )
                return (
                    f"the gateway may not write {place}: "
                    f"`sudo chgrp edge-gateway {place}; sudo chmod g+w {place}`, or edit it by hand"
                )
            place /= part
        return f"{place} is a link to another place: edit it there" if place.is_symlink() else ""

    def text(self, name: str) -> FileText:
        """One file."""
        data = self.read().get(name)
        if data is None:
            raise Refused(404, f"there is no file {name:.200}")
        return FileText(name=name, text=self.texts.hide(text_of(data)), digest=digest_of(data))

    def wanted(
        self, texts: Mapping[str, str | None], there: Mapping[str, bytes], *, is_written: bool = False
    ) -> dict[str, bytes | None]:
        """Files that would differ from those that are there. `is_written`: they are to be written."""
        size = sum(len(text or "") for text in texts.values())
        if size > CHANGED_BYTES_MAX:
            raise _too_large(" and ".join(list(texts)[:3]), size)
        known: list[bytes] | None = None
        found: dict[str, bytes | None] = {}
        for name, text in texts.items():
            if fault := fault_of_name(name) or (is_written and self.read_only(name)):
                raise Refused(422, f"{name:.200}: {fault}", field=name[:200])
            data = None
            if text is not None:
                if "(hidden-" in text and known is None:
                    known = [*there.values(), *self._earlier()]
                data = bytes_of(name, self.texts.restore(name, text, known or ()), there.get(name))
            if data != there.get(name):
                found[name] = data
        return found

    def conflicts(
        self, names: Sequence[str], based_on: Mapping[str, str], there: Mapping[str, bytes]
    ) -> list[Conflict]:
        """Files that are not as they were when somebody began to edit them."""
        return [
            Conflict(
                name=name,
                text=self.texts.hide(text_of(there[name])) if name in there else None,
                digest=digest_of(there.get(name)),
            )
            for name in names
            if based_on.get(name, "") != digest_of(there.get(name))
        ]

    def versions(self, name: str, mine: str, based_on: str) -> Versions:
        """Yours beside the one that is there now, compared with the one that you began with."""
        there = self.read()
        revisions = self.revisions.listed()
        earlier = (self.revisions.files(one.number) or {} for one in revisions if based_on)
        base = next((one.get(name) for one in earlier if digest_of(one.get(name)) == based_on), None)
        theirs = there.get(name)
        is_newest = bool(revisions) and revisions[0].digest == digest_of_all(there)
        return Versions(
            name=name,
            theirs=None if theirs is None else self._shown(theirs),
            digest=digest_of(theirs),
            by=revisions[0].by if is_newest else "",
            has_base=base is not None,
            pieces=tuple(
                merged(None if base is None else self._shown(base), mine, self._shown(theirs or b""))
            ),
        )

    def secrets_of(self, revision: int) -> dict[str, bytes | None]:
        """Those that are others now, as they were then: by the path of their file."""
        earlier, now = self.revisions.secrets(revision), self.revisions.secrets_now()
        if earlier is None:
            return {}
        names = [name for name in sorted(earlier.keys() | now.keys()) if earlier.get(name) != now.get(name)]
        return {str(self.secrets / name): earlier.get(name) for name in names}

    def _shown(self, data: bytes) -> str:
        """As the editor has it."""
        return self.texts.hide(text_of(data)).replace("\r\n", "\n")

    def _earlier(self) -> list[bytes]:
        """Files of before, where a secret may still stand."""
        newest = self.revisions.listed()[:5]
        return [data for one in newest for data in (self.revisions.files(one.number) or {}).values()]


def _too_large(what: str, size: int) -> Refused:
    expected = f"at most {CHANGED_BYTES_MAX / 1e6:g} MB"
    how = "split it into files that `include` names, or edit it on the machine"
    return Refused(
        413, f"{what:.200}: found {size / 1e6:.1f} MB, expected {expected}: {how}", expected=expected
    )


def _key(filesystem: FileSystem, path: Path) -> bytes:
    file = WholeFile(filesystem, path)
    found = file.read()
    if found is None:
        try:
            filesystem.make_directory(path.parent)
        except OSError as error:
            raise StorageError(f"{path.parent}: {error.strerror or error}") from error
        found = secrets.token_bytes(32)
        file.write(found)
    return found
