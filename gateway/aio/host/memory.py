"""Reports available system memory and controls when freed memory is returned to the operating system."""

from __future__ import annotations

import ctypes
from pathlib import Path
from typing import Final

_MEMINFO: Final = Path("/proc/meminfo")
_FIELD: Final = "MemAvailable:"
_M_TRIM_THRESHOLD: Final = -1  # malloc.h
_M_MMAP_THRESHOLD: Final = -3


def available_bytes(path: Path = _MEMINFO) -> int | None:
    """Return the memory available without swapping (proc(5)), or None if it is unknown."""
    try:
        text = path.read_text(encoding="ascii")
    except (OSError, ValueError):
        return None
    for line in text.splitlines():
        if line.startswith(_FIELD):
            amount = line[len(_FIELD) :].split()
            return int(amount[0]) * 1024 if amount and amount[0].isdigit() else None
    return None


def trim_heap() -> None:
    """Return free heap memory to the operating system with glibc's malloc_trim(3), if available."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(ctypes.c_size_t(0))


def keep_blocks(bytes_max: int) -> None:
    """Make glibc reuse freed blocks of up to this size instead of returning them at once (mallopt(3)).

    Otherwise each megabyte that streams through the process costs hundreds of page faults.
    """
    adjust = getattr(ctypes.CDLL(None), "mallopt", None)
    if adjust is not None:
        for parameter in (_M_MMAP_THRESHOLD, _M_TRIM_THRESHOLD):
            adjust(parameter, bytes_max)
