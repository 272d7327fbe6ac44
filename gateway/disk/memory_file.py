"""Anonymous files in memory, for secrets that must be passed as a file but never reach the disk."""

from __future__ import annotations

import errno
import os
from typing import Final

_MFD_CLOEXEC: Final = 1  # memfd_create(2)


def create_memory_file(name: str, *, is_inheritable: bool = False) -> int:
    """Return the descriptor of a new, empty file in memory. Raises `OSError`."""
    flags = 0 if is_inheritable else _MFD_CLOEXEC
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, flags)

    # A Python that was built for an old C library lacks the function, even if this machine's library has it.
    import ctypes

    library = ctypes.CDLL(None, use_errno=True)
    if not hasattr(library, "memfd_create"):
        raise OSError(errno.ENOSYS, "the C library has no memfd_create, expected glibc 2.27 or newer")
    descriptor: int = library.memfd_create(os.fsencode(name), flags)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor
