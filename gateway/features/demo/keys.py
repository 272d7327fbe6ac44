"""Reads single keys from the terminal of a demo."""

from __future__ import annotations

import asyncio
import contextlib
import os
import termios
import tty
from collections.abc import Callable, Iterator
from typing import Final

_STDIN: Final = 0


@contextlib.contextmanager
def on_keys(callback: Callable[[str], None]) -> Iterator[bool]:
    """Pass each typed character to `callback`, in the running loop. Yield whether there is a keyboard."""
    if not os.isatty(_STDIN) or _is_background_job():
        yield False
        return
    loop = asyncio.get_running_loop()

    def read() -> None:
        try:
            typed = os.read(_STDIN, 64)
        except OSError:
            typed = b""
        if not typed:  # the terminal was closed
            loop.remove_reader(_STDIN)
        for character in typed.decode(errors="replace"):
            callback(character)

    before = termios.tcgetattr(_STDIN)
    tty.setcbreak(_STDIN)
    loop.add_reader(_STDIN, read)
    try:
        yield True
    finally:
        loop.remove_reader(_STDIN)
        with contextlib.suppress(termios.error):  # a closed terminal has no settings to restore
            termios.tcsetattr(_STDIN, termios.TCSANOW, before)


def _is_background_job() -> bool:
    """Return whether the kernel would suspend this process if it used its terminal."""
    try:
        return os.tcgetpgrp(_STDIN) != os.getpgrp()
    except OSError:  # it is not the controlling terminal, so there is no job control
        return False
