"""Detects whether a directory is on an SD card or eMMC."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from gateway.disk.disk_encryption import DEPTH_MAX, block_device
from gateway.disk.mounts import mount_of, nearest_existing, read_mounts

_CARD: Final = "mmcblk"  # the kernel's name for both; a card in a USB reader looks like any disk


def is_on_memory_card(directory: Path, *, root: Path = Path("/")) -> bool:
    """Return whether a card holds, or would hold, a directory. `root` contains /proc, /sys and /dev."""
    try:
        mount = mount_of(nearest_existing(directory), read_mounts(root))
        device = None if mount is None else block_device(mount, root)
        return device is not None and _is_card(device, DEPTH_MAX)
    except OSError:  # not Linux, or a sandbox that hides it
        return False


def _is_card(device: Path, depth: int) -> bool:
    """Return whether a device is a card, or is stacked on one, as with encryption."""
    below = device.glob("slaves/*") if depth else ()
    return device.name.startswith(_CARD) or any(_is_card(other.resolve(), depth - 1) for other in below)
