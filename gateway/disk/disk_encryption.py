"""Detects whether Linux encrypts a directory: dm-crypt (LUKS), also below LVM and RAID, and fscrypt.

Self-encrypting drives, encrypted cloud volumes and file systems with their own encryption are not detected.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import struct
from pathlib import Path
from typing import Final

from gateway.disk.mounts import Mount, mount_of, nearest_existing, read_mounts

DEPTH_MAX: Final = 16  # maximum nesting of stacked block devices
_CRYPT: Final = "CRYPT-"  # prefix of the UUIDs of cryptsetup's devices
_LOOP: Final = "7"  # major number of loop devices; their backing files are not inspected
_GET_FLAGS: Final = 2 << 30 | struct.calcsize("l") << 16 | ord("f") << 8 | 1  # FS_IOC_GETFLAGS
_ENCRYPTED: Final = 0x800  # FS_ENCRYPT_FL


def unencrypted_device(directory: Path, *, root: Path = Path("/")) -> str:
    """Return the device that holds, or would hold, a directory if it is clearly unencrypted.

    Return an empty string if it is encrypted or that cannot be determined. `root` contains /proc, /sys and
    /dev.
    """
    path = nearest_existing(directory)
    try:
        mount = mount_of(path, read_mounts(root))
        device = None if mount is None else block_device(mount, root)
        if mount is None or device is None or _is_encrypted(device, DEPTH_MAX) or _has_encrypted_files(path):
            return ""
    except OSError:  # not Linux, or a sandbox that hides it
        return ""
    is_a_name = mount.source.startswith("/dev/") and (root / mount.source.lstrip("/")).exists()
    return mount.source if is_a_name else f"/dev/{device.name}"


def block_device(mount: Mount, root: Path) -> Path | None:
    """Return the /sys directory of a mount's block device, or None if it is not backed by a local disk."""
    major, _, _minor = mount.device.partition(":")
    if major == _LOOP:
        return None
    if major != "0":
        device = root / "sys/dev/block" / mount.device
    # btrfs uses an anonymous device number, but names its device as the source
    elif mount.source.startswith("/dev/"):
        node = root / mount.source.lstrip("/")
        device = root / "sys/class/block" / node.resolve().name
    else:
        return None
    return device.resolve() if device.exists() else None


def _is_encrypted(device: Path, depth: int) -> bool:
    """Return whether all writes to the device pass through dm-crypt."""
    with contextlib.suppress(FileNotFoundError):
        # also matches `part1-CRYPT-…`, a partition of an encrypted device
        if _CRYPT in (device / "dm/uuid").read_text():
            return True
    if (device / "partition").exists():
        device = device.parent
    below = device / "slaves"
    lower_devices = [lower.resolve() for lower in below.iterdir()] if below.is_dir() else []
    return (
        bool(lower_devices) and depth > 0 and all(_is_encrypted(lower, depth - 1) for lower in lower_devices)
    )


def _has_encrypted_files(directory: Path) -> bool:
    """Return whether the directory is encrypted with fscrypt (ext4, F2FS and others)."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        flags = fcntl.ioctl(descriptor, _GET_FLAGS, bytes(8))
    except OSError:  # this file system has no such flags
        return False
    finally:
        os.close(descriptor)
    return bool(struct.unpack_from("=I", flags)[0] & _ENCRYPTED)
