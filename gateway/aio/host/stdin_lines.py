"""Reads lines from standard input without blocking the event loop."""

from __future__ import annotations

import asyncio
import sys
import threading
from collections.abc import Callable
from typing import IO


def on_lines(callback: Callable[[str], None], source: IO[str] | None = None) -> None:
    """Call `callback` in the running loop with each line of `source` (default: standard input) until end of
    file.

    The reader is a daemon thread, because a blocking read cannot be interrupted at exit.
    """
    loop = asyncio.get_running_loop()
    lines = sys.stdin if source is None else source

    def read() -> None:
        try:
            for line in lines:
                loop.call_soon_threadsafe(callback, line.strip())
        except (OSError, ValueError, RuntimeError):  # the stream or the event loop was closed
            return

    threading.Thread(target=read, name="standard input", daemon=True).start()
