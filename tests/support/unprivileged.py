"""Makes file modes apply to a test that runs as root."""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_VERSION_3 = 0x20080522  # linux/capability.h
_DAC_OVERRIDE_AND_READ_SEARCH = 0b110


@contextmanager
def denied(path: Path, mode: int = 0) -> Iterator[None]:
    """Give `path` this mode for the block, in which the current thread cannot override modes."""
    library = ctypes.CDLL(None, use_errno=True)
    header, sets = (ctypes.c_uint32 * 2)(_VERSION_3, 0), (ctypes.c_uint32 * 6)()

    def call(function) -> None:
        assert function(header, sets) == 0, os.strerror(ctypes.get_errno())

    call(library.capget)
    effective, previous_mode = sets[0], path.stat().st_mode
    path.chmod(mode)
    try:
        sets[0] = effective & ~_DAC_OVERRIDE_AND_READ_SEARCH
        call(library.capset)
        yield
    finally:
        sets[0] = effective
        call(library.capset)
        path.chmod(previous_mode)
