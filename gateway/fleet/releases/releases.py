"""The releases on a gateway: each is a virtual environment of hard links into the store of files.

`current` points to the one that runs, `last-good` to the one that was kept last. Each change of state
replaces one link, so a power cut leaves the state of before or the next one.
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

from gateway.fleet.content.store import FileStore
from gateway.fleet.content.tree import Entry, Tree
from gateway.fleet.errors import FleetError, UpdateRefused
from gateway.fleet.locations import INSTALLED_PROGRAMS, Locations
from gateway.fleet.releases import launcher
from gateway.fleet.releases.description import DESCRIPTION, Description, parse_description
from gateway.fleet.releases.launcher import CURRENT, LAST_GOOD, LIST, RETURNED, STARTS

_log = logging.getLogger("gateway.fleet")

PREVIOUS: Final = "previous"  # the last good release before this one: a person may still go back to it
_SERIES: Final = f"{sys.version_info[0]}.{sys.version_info[1]}"


class Release(msgspec.Struct, frozen=True, kw_only=True):
    """What a release is made of: its file `release.json`. The launcher reads `formats` and `files`."""

    version: str
    base: str  # digest of the tree of the gateway and its libraries
    drivers: tuple[str, ...] = ()  # digests of trees
    formats: dict[str, tuple[int, int]] = {}


class _Listed(Release, frozen=True, kw_only=True):
    files: dict[str, str]


class ReleaseState(msgspec.Struct, frozen=True, kw_only=True):
    """Releases by their HASH. Without a current one, the Debian package's own files run."""

    current: str | None = None
    last_good: str | None = None
    previous: str | None = None
    starts: int = 0  # of the gateway, during this trial
    returned: str = ""  # why the launcher ended the last trial; empty if it did not

    @property
    def is_on_trial(self) -> bool:
        """Whether the current release is neither kept nor given up yet."""
        return self.current not in {None, self.last_good}


class Releases:
    """Every method blocks, raises `FleetError`, and can be repeated after a power cut. Any user can read."""

    def __init__(self, locations: Locations) -> None:
        self._home: Final = str(locations.programs)
        self._folder: Final = locations.programs / "releases"
        self._packaged: Final = locations.programs / f"lib/python{_SERIES}/site-packages"
        self._is_service: Final = locations.programs == INSTALLED_PROGRAMS
        self._store: Final = FileStore(locations.store)

    def state(self) -> ReleaseState:
        """As it is on the disk now."""
        with self._refusing():
            current, last_good, previous = (self._linked(link) for link in (CURRENT, LAST_GOOD, PREVIOUS))
            starts = 0 if current == last_good else len(launcher.read(f"{self._home}/{STARTS}"))
            returned = launcher.read(f"{self._home}/{RETURNED}")
        return ReleaseState(
            current=current, last_good=last_good, previous=previous, starts=starts, returned=returned
        )

    def describe(self, release: str) -> Release:
        """Version, trees and formats of a release that was prepared."""
        path = self._folder / release / LIST
        try:
            return msgspec.json.decode(path.read_bytes(), type=Release)
        except (OSError, msgspec.MsgspecError) as error:
            raise FleetError(f"{path} cannot be read: {error}") from error

    def python_of(self, release: str) -> Path:
        """Its interpreter. Start its programs with `-I -m gateway`."""
        return self._folder / release / "bin/python"

    def release_of(self, pid: int) -> str | None:
        """The release that a process runs; None if it has ended, or runs something else."""
        try:
            program = Path(os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes().partition(b"\0")[0]))
        except (FileNotFoundError, ProcessLookupError):
            return None
        release = program.parent.parent.name
        return release if program == self.python_of(release) else None

    def faults(self, release: str) -> list[str]:
        """The files for which the launcher would refuse it."""
        return launcher.faults(self._home, release)

    def prepare(self, base: Tree, drivers: Sequence[Tree] = ()) -> str:
        """Write a release of trees that the store has, and verify it on the disk. Returns its HASH.

        Nothing is switched. Raises `UpdateRefused` also where the last good release could not read its data.
        """
        if obstacle := self._obstacle():
            raise UpdateRefused(obstacle)
        description = self._description_of(base)
        if (last_good := self._linked(LAST_GOOD)) is not None:
            _check_formats(description, self.describe(last_good))
        return self._write(description, base, drivers)

    def switch(self, release: str) -> None:
        """Begin the trial of a release. Programs that start from now on run it."""
        self.begin()
        with self._changing():
            if self._linked(CURRENT) == release:
                return
            if wrong := self.faults(release):
                raise UpdateRefused(f"release {release[:12]} cannot start: {launcher.summary(wrong)}")
            self._forget_trial()
            launcher.replace(self._home, CURRENT, release=release)

    def keep(self) -> None:
        """End the trial: the current release is the last good one. Raises where the launcher has returned."""
        with self._changing():
            state = self.state()
            if state.returned:
                raise FleetError(f"the release cannot be kept: {state.returned}")
            if state.current and state.is_on_trial:
                self._make_last_good(state.current)

    def go_back(self) -> None:
        """End the trial: the last good release is the current one again. Without a trial it does nothing."""
        with self._changing():
            if (last_good := self._linked(LAST_GOOD)) is not None:
                launcher.replace(self._home, CURRENT, release=last_good)
            else:
                Path(self._home, CURRENT).unlink(missing_ok=True)

    def begin(self) -> None:
        """Make the Debian package's files the first release, unless there is one or there can be none."""
        if self._linked(CURRENT) is None and self._packaged.is_dir() and not self._obstacle():
            self.adopt()

    def adopt(self) -> str:
        """Make the Debian package's files, with the drivers in use, the current and last good release."""
        if not self._packaged.is_dir():
            raise FleetError(f"found no {self._packaged}, expected the files of the Debian package")
        base = self._store.adopt(self._packaged)
        release = self._write(self._description_of(base), base, self._drivers_in_use())
        with self._changing():
            self._make_last_good(release)
            launcher.replace(self._home, CURRENT, release=release)
            self._forget_trial()
        return release

    def trees_in_use(self) -> frozenset[str]:
        """The digests of the trees that the store must keep for releases."""
        described = [self.describe(release) for release in self._linked_releases()]
        return frozenset(tree for release in described for tree in (release.base, *release.drivers))

    def collect(self) -> None:
        """Remove each release but the current, the last good, the previous one, and those that still run."""
        with self._changing():
            running = {self.release_of(int(path.name)) for path in Path("/proc").glob("[0-9]*")}
            kept = self._linked_releases() | running
            for path in self._folder.glob("*"):
                if path.name.removesuffix(".verified") not in kept:
                    _remove(path)

    def _obstacle(self) -> str:
        """Why this gateway can have no releases."""
        if self._is_service and not Path(self._home, "launcher.py").exists():
            return (
                "this gateway runs from a virtual environment: releases and drivers need the Debian package"
            )
        if Path(self._home).exists() and os.statvfs(self._home).f_flag & os.ST_RDONLY:
            return f"{self._home} is read-only: releases and drivers come with the system's image"
        return ""

    def _description_of(self, base: Tree) -> Description:
        entry = next((entry for entry in base.files if entry.path == DESCRIPTION), None)
        path = entry and self._store.find(entry)
        return parse_description(path.read_bytes() if path else None, "the release")

    def _drivers_in_use(self) -> list[Tree]:
        """Without those that are damaged: the package must be able to mend any release."""
        last_good, drivers = self._linked(LAST_GOOD), []
        try:
            drivers = [self._store.tree(one) for one in self.describe(last_good).drivers] if last_good else []
        except FleetError as error:
            _log.warning("the drivers are left out: publish them anew", extra={"reason": str(error)})
        whole = [driver for driver in drivers if all(map(self._store.find, driver.files))]
        if len(whole) < len(drivers):
            _log.warning("a driver is damaged and left out: publish it anew")
        return whole

    def _write(self, description: Description, base: Tree, drivers: Sequence[Tree]) -> str:
        tree, made = _compose(description, base, drivers)
        release = hashlib.sha256(made[LIST]).hexdigest()
        folder = self._folder / release
        if folder.exists() and not self.faults(release):
            return release
        with self._store.adding(tree) as incoming:
            for data in made.values():
                (incoming / hashlib.sha256(data).hexdigest()).write_bytes(data)
        with self._refusing():
            _remove(folder)
        self._store.link(tree, folder)
        self._store.verify(tree, folder)
        return release

    def _make_last_good(self, release: str) -> None:
        if (before := self._linked(LAST_GOOD)) and before != release:
            launcher.replace(self._home, PREVIOUS, release=before)
        launcher.replace(self._home, LAST_GOOD, release=release)

    def _forget_trial(self) -> None:
        for name in (STARTS, RETURNED):
            launcher.replace(self._home, name, text="")

    def _linked(self, link: str) -> str | None:
        return launcher.linked(self._home, link)

    def _linked_releases(self) -> set[str]:
        return {release for link in (CURRENT, LAST_GOOD, PREVIOUS) if (release := self._linked(link))}

    @contextlib.contextmanager
    def _changing(self) -> Iterator[None]:
        with self._refusing():
            Path(self._home).mkdir(parents=True, exist_ok=True)
            with launcher.locked(self._home):
                yield

    @contextlib.contextmanager
    def _refusing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            hint = ": use sudo" if isinstance(error, PermissionError) else ""
            raise FleetError(f"{error.filename or self._home}: {error.strerror}{hint}") from error


def _compose(description: Description, base: Tree, drivers: Sequence[Tree]) -> tuple[Tree, dict[str, bytes]]:
    """The whole virtual environment, and those of its files that no tree brings."""
    series = description.python or _SERIES
    modules = f"lib/python{series}/site-packages"
    by_digest = {driver.digest: driver for driver in sorted(drivers, key=lambda driver: driver.digest)}
    places = {modules: base} | {f"drivers/{digest[:12]}": driver for digest, driver in by_digest.items()}
    # Drivers come last on the path, so none replaces a library of the gateway. A compiled module that root
    # wrote would be a file that nobody signed.
    paths = ["import sys; sys.dont_write_bytecode = True", *(f"../../../{place}" for place in [*places][1:])]
    made = {
        "pyvenv.cfg": f"home = /usr/bin\ninclude-system-site-packages = false\nversion = {series}\n".encode(),
        f"{modules}/edge-gateway.pth": "".join(f"{line}\n" for line in paths).encode(),
    }
    entries = [Entry("bin/python", link=f"/usr/bin/python{series}"), *_entries_of(made)]
    for place, tree in places.items():
        entries += [msgspec.structs.replace(entry, path=f"{place}/{entry.path}") for entry in tree.entries]
    listed = _Listed(
        version=description.version,
        base=base.digest,
        drivers=tuple(by_digest),
        formats=description.formats,
        files={entry.path: entry.sha256 or f"-> {entry.link}" for entry in entries},
    )
    listing = {LIST: msgspec.json.encode(listed, order="deterministic")}
    return Tree([*entries, *_entries_of(listing)]), made | listing


def _entries_of(files: dict[str, bytes]) -> list[Entry]:
    return [Entry(path, hashlib.sha256(data).hexdigest(), len(data)) for path, data in files.items()]


def _check_formats(new: Description, old: Release) -> None:
    """The new release must read what the old one wrote, and be able to write the same."""
    for name, (_, written) in old.formats.items():
        oldest, newest = new.formats.get(name, (written, written))
        if not oldest <= written <= newest:
            advice = "install a release between the two first" if written < oldest else "publish a newer one"
            raise UpdateRefused(
                f"release {new.version} knows the versions {oldest} to {newest} of the format '{name}', "
                f"and release {old.version} writes {written}: {advice}"
            )


def _remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
