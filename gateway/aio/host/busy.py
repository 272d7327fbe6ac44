"""Measures the CPU demand of the event loop's thread."""

from __future__ import annotations

import os
import time
from typing import Final

_SCHEDULING: Final = "/proc/thread-self/schedstat"  # proc(5): ns on a processor, ns waiting for one, slices


def busy_ns() -> int:
    """Return the total time that the calling thread has spent running or waiting for a CPU.

    Without the waiting time, a thread on an overloaded machine would appear idle. Only Linux reports it.
    """
    try:
        file = os.open(_SCHEDULING, os.O_RDONLY)
    except OSError:
        return time.thread_time_ns()
    try:
        _, waited_ns, _ = os.read(file, 96).split()
    finally:
        os.close(file)
    return time.thread_time_ns() + int(waited_ns)
