"""Reports available system memory and controls when freed memory is returned to the operating system."""

from __future__ import annotations

import ctypes
from pathlib import Path
from typing import Final

_MEMINFO: Final = Path("/proc/meminfo")
_FIELD: Final = "MemAvailable:"
_M_TRIM_THRESHOLD: Final = -1  # malloc.h
_M_MMAP_THRESHOLD: Final = -3
_M_ARENA_MAX: Final = -8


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
    _call_glibc("malloc_trim", ctypes.c_size_t(0))


def share_heap() -> None:
    """Make all threads allocate from one heap, because `trim_heap` cannot shrink a thread's own."""
    _call_glibc("mallopt", _M_ARENA_MAX, 1)


def keep_blocks(bytes_max: int) -> None:
    """Make glibc reuse freed blocks of up to this size instead of returning them at once (mallopt(3)).

    Otherwise each megabyte that streams through the process costs hundreds of page faults.
    """
    for parameter in (_M_MMAP_THRESHOLD, _M_TRIM_THRESHOLD):
        _call_glibc("mallopt", parameter, bytes_max)


def _call_glibc(name: str, *arguments: object) -> None:
    if (function := getattr(ctypes.CDLL(None), name, None)) is not None:
        function(*arguments)
