"""Mount a stick that was plugged in, so that the agent finds it. `edge-gateway-stick@.service` runs this."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.root_reads import RootReads
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.settings import FleetSettings, read_settings
from gateway.fleet.stick.folder import update_folders

_OPTIONS: Final = "nosuid,nodev,noexec,noatime,dmask=077,fmask=177,X-mount.mkdir"
# These have no owners, links or devices. `utf8`: names of folders in any language.
_OPTIONS_BY_TYPE: Final = {"vfat": ",flush,utf8", "exfat": ""}
_COMMAND_S: Final = 30.0


class BlockDevice(msgspec.Struct, frozen=True):
    """As `lsblk --json` tells it."""

    path: str
    mountpoints: tuple[str | None, ...] = ()
    children: tuple[BlockDevice, ...] = ()

    def with_all_below(self) -> Iterator[BlockDevice]:
        """Itself, its partitions, and what is built on them."""
        yield self
        for child in self.children:
            yield from child.with_all_below()


class _Listing(msgspec.Struct, frozen=True):
    blockdevices: tuple[BlockDevice, ...]


def mount_stick(device: Path, locations: Locations) -> str:
    """Returns a line for the log. A stick without updates is not written to, and does not stay mounted.

    Needs root. Raises `FleetError`.
    """
    with RootReads(locations.state).applied():
        settings = read_settings(locations.settings, FleetSettings) or FleetSettings()
    if settings.stick == "never":
        return f"{device} is left alone: the configuration says `fleet: stick: never`"
    listing = _run("lsblk", "--json", "--tree", "--output", "PATH,MOUNTPOINTS")
    disks = msgspec.json.decode(listing, type=_Listing).blockdevices
    in_fstab = _run("findmnt", "--fstab", "--evaluate", "--noheadings", "--output", "SOURCE", may_fail=True)
    if reason := why_left_alone(str(device), disks, in_fstab.split(), locations.sticks):
        return f"{device} is left alone: {reason}"
    kind = _run(
        "blkid", "--probe", "--match-tag", "TYPE", "--output", "value", str(device), may_fail=True
    ).strip()
    if kind not in _OPTIONS_BY_TYPE:
        return f"{device} is left alone: found {kind or 'no file system'}, expected FAT or exFAT"
    owner, place = locations.state.stat(), locations.sticks / device.name
    options = f"{_OPTIONS},uid={owner.st_uid},gid={owner.st_gid}{_OPTIONS_BY_TYPE[kind]}"
    mount = ("mount", "--types", kind, "--source", str(device), "--options")
    trial = place.with_name(f".{place.name}")  # the agent does not look here
    _run(*mount, f"ro,{options}", "--target", str(trial))
    try:
        folders = [place / folder.relative_to(trial) for folder in update_folders(trial)]
    finally:
        _run("umount", "--lazy", str(trial))
        trial.rmdir()
    if not folders:
        return f"{device} is left alone: it has no updates"
    _run(*mount, options, "--target", str(place))  # writable for reports, unless its switch locks it
    return f"{device} has updates in {', '.join(map(str, folders))}"


def why_left_alone(device: str, disks: tuple[BlockDevice, ...], in_fstab: list[str], sticks: Path) -> str:
    """Empty for a stick. A gateway may boot from a USB disk, whose first partition is FAT too."""
    for disk in disks:
        parts = {part.path: part for part in disk.with_all_below()}
        if device not in parts:
            continue
        for part in parts.values():
            if part.path in in_fstab:
                return f"{part.path} is in /etc/fstab"
            for place in filter(None, part.mountpoints):
                if part.path == device or Path(place).parent != sticks:
                    return f"{part.path} is in use at {place}"
        return ""
    return "it is gone"


def _run(*command: str, may_fail: bool = False) -> str:
    try:
        done = subprocess.run(  # noqa: S603 - fixed programs, and no shell
            command, capture_output=True, text=True, errors="replace", timeout=_COMMAND_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise FleetError(f"{command[0]} could not be run: {error}") from error
    if done.returncode and not may_fail:
        raise FleetError(f"{command[0]} failed: {done.stderr.strip()}")
    return done.stdout
