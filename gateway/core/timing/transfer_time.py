"""The overall deadline of a transfer with a device that takes many requests or frames.

A timeout for each step does not end a transfer in which the device sends empty parts or repeats itself.
"""

from __future__ import annotations

from typing import Final

from gateway.core.clock import NS_PER_S
from gateway.core.errors import RemoteProtocolError

SLOWEST_BYTES_PER_S: Final = 50  # slower than a 1,200 baud serial line
# Limit (Devices): Time by which a file or image of a board, or a file that `gateway probe` reads
# from an outstation, may fall behind 50 bytes per second.
# Beyond: The transfer fails.
LAG_S_MAX: Final = 300


def transfer_ns(size_bytes: int) -> int:
    """Return the time that `size_bytes` take at the slowest accepted rate."""
    return size_bytes * NS_PER_S // SLOWEST_BYTES_PER_S


def check_progress(size_bytes: int, *, elapsed_s: float) -> None:
    """Raise `RemoteProtocolError` if an unfinished transfer is too far behind the slowest accepted rate."""
    if elapsed_s > LAG_S_MAX + size_bytes / SLOWEST_BYTES_PER_S:
        raise RemoteProtocolError(
            f"transfer too slow: {size_bytes} bytes after {elapsed_s:.0f} s, expected at "
            f"least {SLOWEST_BYTES_PER_S} bytes per second"
        )
