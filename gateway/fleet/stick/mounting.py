"""Mounts a newly plugged-in stick so that the agent finds it. Run by `edge-gateway-stick@.service`."""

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
# These file systems have no owners, symlinks or device files. `utf8` allows folder names in any language.
_OPTIONS_BY_TYPE: Final = {"vfat": ",flush,utf8", "exfat": ""}
_COMMAND_TIMEOUT_S: Final = 30.0


class BlockDevice(msgspec.Struct, frozen=True):
    """A block device as reported by `lsblk --json`."""

    path: str
    mountpoints: tuple[str | None, ...] = ()
    children: tuple[BlockDevice, ...] = ()

    def with_descendants(self) -> Iterator[BlockDevice]:
        """Yield this device, its partitions, and all devices built on them."""
        yield self
        for child in self.children:
            yield from child.with_descendants()


class _Listing(msgspec.Struct, frozen=True):
    blockdevices: tuple[BlockDevice, ...]


def mount_stick(device: Path, locations: Locations) -> str:
    """Mount a stick if it contains updates, and return a line for the log.

    A stick without updates is never written to, and does not stay mounted. Needs root. Raises `FleetError`.
    """
    with RootReads(locations.state).activate():
        settings = read_settings(locations.settings, FleetSettings) or FleetSettings()
    if settings.stick == "never":
        return f"{device} is ignored: the configuration has `fleet: stick: never`"
    listing = _run("lsblk", "--json", "--tree", "--output", "PATH,MOUNTPOINTS")
    disks = msgspec.json.decode(listing, type=_Listing).blockdevices
    in_fstab = _run("findmnt", "--fstab", "--evaluate", "--noheadings", "--output", "SOURCE", may_fail=True)
    if reason := reason_to_ignore(str(device), disks, in_fstab.split(), locations.sticks):
        return f"{device} is ignored: {reason}"
    kind = _run(
        "blkid", "--probe", "--match-tag", "TYPE", "--output", "value", str(device), may_fail=True
    ).strip()
    if kind not in _OPTIONS_BY_TYPE:
        return f"{device} is ignored: found {kind or 'no file system'}, expected FAT or exFAT"
    owner, mount_point = locations.state.stat(), locations.sticks / device.name
    options = f"{_OPTIONS},uid={owner.st_uid},gid={owner.st_gid}{_OPTIONS_BY_TYPE[kind]}"
    mount = ("mount", "--types", kind, "--source", str(device), "--options")
    probe_point = mount_point.with_name(f".{mount_point.name}")  # hidden from the agent
    _run(*mount, f"ro,{options}", "--target", str(probe_point))
    try:
        folders = [mount_point / folder.relative_to(probe_point) for folder in update_folders(probe_point)]
    finally:
        _run("umount", "--lazy", str(probe_point))
        probe_point.rmdir()
    if not folders:
        return f"{device} is ignored: it has no updates"
    # writable for reports, unless the stick is write-protected
    _run(*mount, options, "--target", str(mount_point))
    return f"{device} has updates in {', '.join(map(str, folders))}"


def reason_to_ignore(device: str, disks: tuple[BlockDevice, ...], in_fstab: list[str], sticks: Path) -> str:
    """Return why a device must not be mounted, or an empty string if it is an unused stick.

    A gateway may boot from a USB disk, whose first partition is FAT too.
    """
    for disk in disks:
        parts = {part.path: part for part in disk.with_descendants()}
        if device not in parts:
            continue
        for part in parts.values():
            if part.path in in_fstab:
                return f"{part.path} is in /etc/fstab"
            for mount_point in filter(None, part.mountpoints):
                if part.path == device or Path(mount_point).parent != sticks:
                    return f"{part.path} is in use at {mount_point}"
        return ""
    return "the device has disappeared"


def _run(*command: str, may_fail: bool = False) -> str:
    try:
        process = subprocess.run(  # noqa: S603 - fixed programs, and no shell
            command, capture_output=True, text=True, errors="replace", timeout=_COMMAND_TIMEOUT_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise FleetError(f"cannot run {command[0]}: {error}") from error
    if process.returncode and not may_fail:
        raise FleetError(f"{command[0]} failed: {process.stderr.strip()}")
    return process.stdout
