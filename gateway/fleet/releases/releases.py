"""The releases on a gateway. Each is a virtual environment made of hard links into the file store.

`current` points to the running release and `last-good` to the one that was kept last. Each state change
replaces one symlink, so a power cut leaves either the old state or the new one.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import os
import shutil
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.parsing.denials import checked_glob
from gateway.fleet.content.store import FileStore
from gateway.fleet.content.tree import Tree, TreeEntry
from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.locations import INSTALLED_PROGRAMS, Locations
from gateway.fleet.releases import launcher
from gateway.fleet.releases.description import DESCRIPTION, Description, parse_description
from gateway.fleet.releases.launcher import CURRENT, LAST_GOOD, LISTING_FILE, RETURNED, STARTS

_log = logging.getLogger("gateway.fleet")

PREVIOUS: Final = "previous"  # the previous last good release, kept for a manual rollback
_SYSTEM_BIN: Final = "/usr/bin"
_PYTHON_VERSION: Final = f"{sys.version_info[0]}.{sys.version_info[1]}"


class Release(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of a release's `release.json`. The launcher reads `formats` and `files`."""

    version: str
    base: str  # digest of the tree with the gateway and its libraries
    drivers: tuple[str, ...] = ()  # digests of the drivers' trees
    formats: dict[str, tuple[int, int]] = {}


class _ReleaseListing(Release, frozen=True, kw_only=True):
    files: dict[str, str]


class ReleaseState(msgspec.Struct, frozen=True, kw_only=True):
    """The hashes of the linked releases. Without a current release, the Debian package's own files run."""

    current: str | None = None
    last_good: str | None = None
    previous: str | None = None
    starts: int = 0  # gateway starts during the current probation
    returned: str = ""  # why the launcher rolled back the last release; empty if it did not

    @property
    def is_on_probation(self) -> bool:
        """Whether the current release is on probation: neither kept nor rolled back yet."""
        return self.current not in {None, self.last_good}


class Releases:
    """Manages the releases on this gateway.

    Every method blocks, can raise `FleetError`, and is safe to repeat after a power cut. Any user can read.
    """

    def __init__(self, locations: Locations) -> None:
        self._programs_dir: Final = str(locations.programs)
        self._folder: Final = locations.programs / "releases"
        self._packaged: Final = locations.programs / f"lib/python{_PYTHON_VERSION}/site-packages"
        self._is_service: Final = locations.programs == INSTALLED_PROGRAMS
        self._store: Final = FileStore(locations.store)

    def state(self) -> ReleaseState:
        """Read the current state of the releases from disk."""
        with self._converting_os_errors():
            current, last_good, previous = (
                self._linked_release(link) for link in (CURRENT, LAST_GOOD, PREVIOUS)
            )
            starts = 0 if current == last_good else len(launcher.read(f"{self._programs_dir}/{STARTS}"))
            returned = launcher.read(f"{self._programs_dir}/{RETURNED}")
        return ReleaseState(
            current=current, last_good=last_good, previous=previous, starts=starts, returned=returned
        )

    def describe(self, release: str) -> Release:
        """Return the version, trees and formats of a prepared release."""
        path = self._folder / release / LISTING_FILE
        try:
            return msgspec.json.decode(path.read_bytes(), type=Release)
        except (OSError, msgspec.MsgspecError) as error:
            raise FleetError(f"cannot read {path}: {error}") from error

    def python_of(self, release: str) -> Path:
        """Return the interpreter of a release. Start its programs with `-I -m gateway`."""
        return self._folder / release / "bin/python"

    def release_of(self, pid: int) -> str | None:
        """Return the release that a process runs, or None if the process has exited or runs
        something else.
        """
        try:
            program = Path(os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes().partition(b"\0")[0]))
        except (FileNotFoundError, ProcessLookupError):
            return None
        release = program.parent.parent.name
        return release if program == self.python_of(release) else None

    def verify_files(self, release: str) -> list[str]:
        """Return the file problems for which the launcher would reject the release."""
        return launcher.verify_files(self._programs_dir, release)

    def prepare(self, base: Tree, drivers: Sequence[Tree] = ()) -> str:
        """Build a release from trees in the store, verify it on disk, and return its hash.

        This does not switch to the release. Raises `UpdateRejectedError`, including when the last good
        release
        could not read the new release's data.
        """
        if obstacle := self._unsupported_reason():
            raise UpdateRejectedError(obstacle)
        description = self._description_of(base)
        if (last_good := self._linked_release(LAST_GOOD)) is not None:
            _check_formats(description, self.describe(last_good))
        return self._write(description, base, drivers)

    def switch(self, release: str) -> None:
        """Put a release on probation. Programs that start from now on run it."""
        self.ensure_first_release()
        with self._locked():
            if self._linked_release(CURRENT) == release:
                return
            if problems := self.verify_files(release):
                raise UpdateRejectedError(
                    f"release {release[:12]} cannot start: {launcher.summary(problems)}"
                )
            self._reset_probation()
            launcher.replace(self._programs_dir, CURRENT, release=release)

    def end_probation(self) -> None:
        """End probation and make the current release the last good one.

        Raises if the launcher has rolled it back.
        """
        with self._locked():
            state = self.state()
            if state.returned:
                raise FleetError(f"the release cannot be kept: {state.returned}")
            if state.current and state.is_on_probation:
                self._make_last_good(state.current)

    def roll_back(self) -> None:
        """End probation and make the last good release current again.

        Does nothing if no release is on probation.
        """
        with self._locked():
            if (last_good := self._linked_release(LAST_GOOD)) is not None:
                launcher.replace(self._programs_dir, CURRENT, release=last_good)
            else:
                Path(self._programs_dir, CURRENT).unlink(missing_ok=True)

    def ensure_first_release(self) -> None:
        """Adopt the Debian package's files as the first release, if there is none yet and releases are
        supported.
        """
        if (
            self._linked_release(CURRENT) is None
            and self._packaged.is_dir()
            and not self._unsupported_reason()
        ):
            self.adopt()

    def adopt(self) -> str:
        """Make the Debian package's files, with the drivers in use, the current and last good release."""
        if not self._packaged.is_dir():
            raise FleetError(f"found no {self._packaged}, expected the files of the Debian package")
        base = self._store.adopt(self._packaged)
        release = self._write(self._description_of(base), base, self._drivers_in_use())
        with self._locked():
            self._make_last_good(release)
            launcher.replace(self._programs_dir, CURRENT, release=release)
            self._reset_probation()
        return release

    def trees_in_use(self) -> frozenset[str]:
        """Return the digests of the trees that the store must keep for releases."""
        described = [self.describe(release) for release in self._linked_releases()]
        return frozenset(tree for release in described for tree in (release.base, *release.drivers))

    def collect(self) -> None:
        """Remove all releases except the current, last good and previous ones and those that are still
        running.
        """
        with self._locked():
            running = {self.release_of(int(path.name)) for path in Path("/proc").glob("[0-9]*")}
            in_use = self._linked_releases() | running
            for path in checked_glob(self._folder, "*", FleetError):
                if path.name.removesuffix(".verified") not in in_use:
                    _remove(path)

    def _unsupported_reason(self) -> str:
        """Return why this gateway does not support releases, or an empty string if it does."""
        if self._is_service and not Path(self._programs_dir, "launcher.py").exists():
            return (
                "this gateway runs from a virtual environment: releases and drivers need the Debian package"
            )
        if Path(self._programs_dir).exists() and os.statvfs(self._programs_dir).f_flag & os.ST_RDONLY:
            return f"{self._programs_dir} is read-only: releases and drivers are part of the system image"
        return ""

    def _description_of(self, base: Tree) -> Description:
        entry = next((entry for entry in base.files if entry.path == DESCRIPTION), None)
        path = entry and self._store.find(entry)
        return parse_description(path.read_bytes() if path else None, "the release")

    def _drivers_in_use(self) -> list[Tree]:
        """Return the last good release's drivers, omitting corrupt ones so that the package can repair any
        release.
        """
        last_good, drivers = self._linked_release(LAST_GOOD), []
        try:
            drivers = (
                [self._store.tree(digest) for digest in self.describe(last_good).drivers] if last_good else []
            )
        except FleetError as error:
            _log.warning("drivers omitted: publish them again", extra={"reason": str(error)})
        intact = [driver for driver in drivers if all(map(self._store.find, driver.files))]
        if len(intact) < len(drivers):
            _log.warning("a corrupt driver was omitted: publish it again")
        return intact

    def _write(self, description: Description, base: Tree, drivers: Sequence[Tree]) -> str:
        tree, generated = _compose(description, base, drivers)
        release = hashlib.sha256(generated[LISTING_FILE]).hexdigest()
        folder = self._folder / release
        if folder.exists() and not self.verify_files(release):
            return release
        with self._store.adding(tree) as incoming:
            for data in generated.values():
                (incoming / hashlib.sha256(data).hexdigest()).write_bytes(data)
        with self._converting_os_errors():
            _remove(folder)
        self._store.link(tree, folder)
        self._store.verify(tree, folder)
        return release

    def _make_last_good(self, release: str) -> None:
        if (before := self._linked_release(LAST_GOOD)) and before != release:
            launcher.replace(self._programs_dir, PREVIOUS, release=before)
        launcher.replace(self._programs_dir, LAST_GOOD, release=release)

    def _reset_probation(self) -> None:
        for name in (STARTS, RETURNED):
            launcher.replace(self._programs_dir, name, text="")

    def _linked_release(self, link: str) -> str | None:
        return launcher.linked_release(self._programs_dir, link)

    def _linked_releases(self) -> set[str]:
        return {release for link in (CURRENT, LAST_GOOD, PREVIOUS) if (release := self._linked_release(link))}

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        with self._converting_os_errors():
            Path(self._programs_dir).mkdir(parents=True, exist_ok=True)
            with launcher.locked(self._programs_dir):
                yield

    @contextlib.contextmanager
    def _converting_os_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            hint = ": use sudo" if isinstance(error, PermissionError) else ""
            raise FleetError(f"{error.filename or self._programs_dir}: {error.strerror}{hint}") from error


def _compose(description: Description, base: Tree, drivers: Sequence[Tree]) -> tuple[Tree, dict[str, bytes]]:
    """Return the tree of the whole virtual environment, and the contents of its generated files."""
    series = description.python or _PYTHON_VERSION
    modules = f"lib/python{series}/site-packages"
    by_digest = {driver.digest: driver for driver in sorted(drivers, key=lambda driver: driver.digest)}
    trees_by_folder = {modules: base} | {
        f"drivers/{digest[:12]}": driver for digest, driver in by_digest.items()
    }
    # Drivers come last on the path, so that none can shadow a library of the gateway. Bytecode writing is
    # disabled, because bytecode written by root would be an unsigned file.
    paths = [
        "import sys; sys.dont_write_bytecode = True",
        *(f"../../../{folder}" for folder in [*trees_by_folder][1:]),
    ]
    settings = f"home = {_SYSTEM_BIN}\ninclude-system-site-packages = false\nversion = {series}\n"
    generated = {
        "pyvenv.cfg": settings.encode(),
        f"{modules}/edge-gateway.pth": "".join(f"{line}\n" for line in paths).encode(),
    }
    entries = [TreeEntry("bin/python", link=f"{_SYSTEM_BIN}/python{series}"), *_entries_of(generated)]
    for folder, tree in trees_by_folder.items():
        entries += [msgspec.structs.replace(entry, path=f"{folder}/{entry.path}") for entry in tree.entries]
    listed = _ReleaseListing(
        version=description.version,
        base=base.digest,
        drivers=tuple(by_digest),
        formats=description.formats,
        files={entry.path: entry.sha256 or f"-> {entry.link}" for entry in entries},
    )
    listing = {LISTING_FILE: msgspec.json.encode(listed, order="deterministic")}
    return Tree([*entries, *_entries_of(listing)]), generated | listing


def _entries_of(files: dict[str, bytes]) -> list[TreeEntry]:
    return [TreeEntry(path, hashlib.sha256(data).hexdigest(), len(data)) for path, data in files.items()]


def _check_formats(new: Description, old: Release) -> None:
    """Raise `UpdateRejectedError` unless the new release can read and write the data formats that the old one
    writes.
    """
    for name, (_, written) in old.formats.items():
        oldest, newest = new.formats.get(name, (written, written))
        if not oldest <= written <= newest:
            advice = "install an intermediate release first" if written < oldest else "publish a newer one"
            raise UpdateRejectedError(
                f"release {new.version} supports versions {oldest} to {newest} of the format '{name}', but "
                f"release {old.version} writes version {written}: {advice}"
            )


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
