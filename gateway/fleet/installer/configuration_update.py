"""A configuration as an update: its files and credentials replace those on the disk."""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import os
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Final, TypeAlias

import msgspec

from gateway.change.backlog import RECHECK_S, RECHECKS, JournalBacklog
from gateway.change.baseline import Baseline
from gateway.change.snapshot import GatewaySnapshot
from gateway.config.credentials import FOLDER, is_credential_name
from gateway.config.maps import FLEET_DIRECTORY
from gateway.config.whole_file import read_whole
from gateway.config.yaml_files import SUFFIXES
from gateway.core.errors import StorageError
from gateway.disk.file_set import BY_HAND, FileSet
from gateway.disk.state_directory import LOCK, configuration_change
from gateway.disk.whole import WholeFile
from gateway.fleet.content.unpacking import needed_pieces, read_piece
from gateway.fleet.errors import UpdateRefused
from gateway.fleet.installer.check import CheckResult
from gateway.fleet.installer.checker import refuse_faults
from gateway.fleet.installer.kind import BeforeSwitch, KindOfUpdate, UpdateFailed
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.record import Side, Switch, Version
from gateway.fleet.installer.rules import UpdatePostponed
from gateway.fleet.installer.running_configuration import RunningConfiguration
from gateway.fleet.installer.running_gateway import NoAnswer
from gateway.fleet.manifest import Manifest
from gateway.fleet.trust.configurations import open_configuration

SNAPSHOTS: Final = "configurations"  # in the installer's folder
_BY: Final = "the fleet's installer"  # as the console's record of a change has it
_SECRETS: Final = f"{FOLDER}/"

Files: TypeAlias = Mapping[str, bytes | None]
"""By their names below the configuration. None: it is not there."""


class ConfigurationUpdate(KindOfUpdate):
    """Files that no configuration of the fleet names stay. Those changed by hand stay as NAME.by-hand."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._running: Final = RunningConfiguration(machine)
        self._change: Final = FileSet(machine.filesystem, configuration_change(machine.locations.state))

    def prepare(self, manifest: Manifest, present: BeforeSwitch) -> Switch:
        """As `KindOfUpdate.prepare`."""
        machine, gateway = self._machine, present.identity.gateway
        [piece] = needed_pieces(manifest, gateway, machine.store, machine.inbox)
        key = machine.locations.decryption_key.read_bytes()
        files = open_configuration(read_piece(machine.inbox, piece), key, gateway)
        sent = {} if present.kept is None else self._load(present.kept.switch.after)
        gone = [name for name, data in sent.items() if data is not None and BY_HAND not in name]
        return self._switch_to({**dict.fromkeys(gone), **files}, sent, present, is_new=True)

    def prepare_undoing(self, kept: Version, present: BeforeSwitch) -> Switch:
        """As `KindOfUpdate.prepare_undoing`."""
        return self._switch_to(
            self._load(kept.switch.before), self._load(kept.switch.after), present, is_new=False
        )

    def apply(self, name: str, switch: Switch, tell: Callable[[str], None]) -> None:  # noqa: ARG002 - as all kinds
        """As `KindOfUpdate.apply`. A secret is there before a file names it, and until none does."""
        machine, wanted = self._machine, self._load(switch.after)
        secrets = _secrets_of(wanted)
        machine.credentials.write({name: data for name, data in secrets.items() if data is not None})
        with machine.user.acting(), self._keeping_starts_out():
            self._change.put_back()  # half of an earlier try, or what the console has begun since
        found = self._read(wanted)
        changes = {**wanted, **self._copies(found, wanted, self._load(switch.before))}
        changes = {name: data for name, data in _plain_of(changes).items() if data != found.get(name)}
        if changes:
            # After a power cut the gateway itself puts back half a change, before it reads its files.
            with machine.user.acting(), self._keeping_starts_out():
                private = [name for name in changes if PurePosixPath(name).suffix not in SUFFIXES]
                self._change.replace(machine.home, changes, {"by": _BY}, secrets=private)
                self._change.keep()
        machine.credentials.write(secrets)
        if other := self._first_other(wanted):
            raise StorageError(
                f"{machine.home / other}: found other bytes after writing, expected the signed ones"
            )
        self._running.take_over(switch)

    def absence(self, switch: Switch, look: GatewaySnapshot | None) -> str:
        """As `KindOfUpdate.absence`."""
        is_another = look is not None and look.configuration != switch.after.configuration
        if is_another and (other := self._first_other(self._load(switch.after))):
            raise UpdateFailed(f"somebody changed {other} while the configuration was on trial")
        return self._running.absence(switch, look)

    def _switch_to(self, wanted: Files, sent: Files, present: BeforeSwitch, *, is_new: bool) -> Switch:
        """`sent`: what the fleet wrote last. `is_new`: it is not the configuration of before."""
        machine = self._machine
        with machine.user.acting():
            if self._change.pending() is not None:
                raise UpdatePostponed("a change of the configuration is on trial in the console")
            for name in wanted:
                self._check_place(name)
        if present.look is not None:
            refuse_faults(
                present.checked, "there is no way back: the gateway runs, but its configuration on disk"
            )
        checked = machine.checker.check(machine.python(), _plain_of(wanted), credentials=_secrets_of(wanted))
        refuse_faults(checked, "the configuration", present=present.checked)
        if is_new:
            _check_stays_in_fleet(checked, present)
            _check_still_publishes(checked, present)
            _check_keeps_backlog(checked, present, machine)
        found = self._read(wanted)
        copies = self._copies(found, wanted, sent)
        size = sum(len(data or b"") for files in (found, wanted, copies) for data in files.values())
        for folder in (machine.home, machine.locations.state, machine.locations.installer):
            machine.check_room(folder, 3 * size)
        return Switch(
            before=self._save({**found, **dict.fromkeys(copies)}, present.checked),
            after=self._save({**wanted, **copies}, checked),
            needs_restart=present.look is None
            or present.look.configuration != present.checked.version
            or checked.at_start != present.checked.at_start
            or _secrets_of(found) != _secrets_of(wanted),  # systemd hands them over at a start
        )

    def _check_place(self, name: str) -> None:
        machine, parts = self._machine, PurePosixPath(name).parts
        if name.startswith(_SECRETS):
            if not is_credential_name(name.removeprefix(_SECRETS)):
                raise UpdateRefused(f"found {name!r}, expected {_SECRETS}NAME, of letters, digits and . _ -")
            return
        path = machine.home / name
        if parts[0] in {FOLDER, FLEET_DIRECTORY} or path.is_relative_to(machine.locations.state.absolute()):
            raise UpdateRefused(f"found the file {name!r}, expected one of the configuration")
        for place in (machine.home.joinpath(*parts[: count + 1]) for count in range(len(parts))):
            if place.is_symlink() or (
                place.exists() and not (place.is_file() if place == path else place.is_dir())
            ):
                expected = "a plain file" if place == path else "a folder"
                raise UpdateRefused(f"{place}: found a link or something else, expected {expected}")
        folder = next(parent for parent in path.parents if parent.exists())
        if not os.access(folder, os.W_OK, effective_ids=True):
            raise UpdateRefused(
                f"the gateway's user may not write {folder}: "
                f"`sudo chgrp edge-gateway {folder}; sudo chmod g+w {folder}`"
            )

    def _copies(self, found: Files, wanted: Files, known: Files) -> dict[str, bytes | None]:
        """Of files that were changed by hand and are replaced now, by the names that the copies get."""
        copies: dict[str, bytes | None] = {}
        with self._machine.user.acting():
            for name, data in _plain_of(found).items():
                if data not in {None, wanted[name], known.get(name)}:
                    names = (
                        f"{name}{BY_HAND}{f'-{count}' if count > 1 else ''}" for count in itertools.count(1)
                    )
                    copies[
                        next(
                            one
                            for one in names
                            if one not in wanted and not os.path.lexists(self._machine.home / one)
                        )
                    ] = data
        return copies

    def _read(self, names: Files) -> dict[str, bytes | None]:
        """As they are on the disk."""
        secrets = self._machine.credentials.read() if _secrets_of(names) else {}
        found = {f"{_SECRETS}{name}": secrets.get(name) for name in _secrets_of(names)}
        with self._machine.user.acting():
            for name in _plain_of(names):
                path = self._machine.home / name
                found[name] = read_whole(path) if path.is_file() else None
        return found

    def _first_other(self, wanted: Files) -> str:
        return next((name for name, data in self._read(wanted).items() if data != wanted[name]), "")

    @contextlib.contextmanager
    def _keeping_starts_out(self) -> Iterator[None]:
        """A gateway that starts just now would put back the change that is being written."""
        try:
            lock = self._machine.filesystem.lock(self._machine.locations.state / LOCK)
        except StorageError:  # a gateway runs, so none starts
            yield
            return
        with contextlib.closing(lock):
            yield

    def _save(self, files: Files, checked: CheckResult) -> Side:
        data = msgspec.msgpack.encode(files, order="sorted")
        side = Side(target=hashlib.sha256(data).hexdigest(), configuration=checked.version)
        self._machine.filesystem.make_directory(self._path_of(side).parent)
        WholeFile(self._machine.filesystem, self._path_of(side)).write(data)
        return side

    def _load(self, side: Side) -> dict[str, bytes | None]:
        data = WholeFile(self._machine.filesystem, self._path_of(side)).read()
        if data is None:
            raise StorageError(f"{self._path_of(side)} is missing, expected a configuration")
        return msgspec.msgpack.decode(data, type=dict[str, bytes | None])

    def _path_of(self, side: Side) -> Path:
        return self._machine.locations.installer / SNAPSHOTS / side.target


def _plain_of(files: Files) -> dict[str, bytes | None]:
    return {name: data for name, data in files.items() if not name.startswith(_SECRETS)}


def _secrets_of(files: Files) -> dict[str, bytes | None]:
    return {name.removeprefix(_SECRETS): data for name, data in files.items() if name.startswith(_SECRETS)}


def _check_stays_in_fleet(checked: CheckResult, present: BeforeSwitch) -> None:
    """Nobody could send the configuration that mends this."""
    if present.checked.keeps_fleet and not checked.keeps_fleet:
        lacks = "found no `fleet: server`, but this gateway keeps the fleet"
    elif present.checked.has_fleet_section and not checked.has_fleet_section:
        lacks = "found no section `fleet`, expected one as the running configuration has"
    elif not present.identity.url and not checked.takes_sticks:
        lacks = "found `fleet: stick: never`, but this gateway gets its updates only by stick"
    else:
        return
    raise UpdateRefused(f"the configuration would take the gateway out of the fleet: {lacks}")


def _check_keeps_backlog(checked: CheckResult, present: BeforeSwitch, machine: Machine) -> None:
    """Postpone a move of the journal while something waits in it."""
    directories = {checked.journal_directory, present.checked.journal_directory}
    is_moving = None not in directories and len(directories) > 1
    if not is_moving or present.look is None:
        return
    backlog = JournalBacklog(present.look)
    for _ in range(RECHECKS):
        if not backlog.may_clear:
            break
        machine.sleep(RECHECK_S)
        try:
            backlog.see(machine.gateway.look())
        except NoAnswer:  # the last snapshot decides
            break
    if backlog.why:
        raise UpdatePostponed(backlog.why)


def _check_still_publishes(checked: CheckResult, present: BeforeSwitch) -> None:
    """The watch cannot tell an uplink without rules from one whose values do not change."""
    for name in checked.idle_uplinks:
        if name in Baseline.of(present.look).delivering and name not in present.checked.idle_uplinks:
            raise UpdateRefused(
                f"no values would reach the uplink {name} any more: found no rule of `publish` for it, "
                "expected one; if that is meant, remove the uplink too"
            )
