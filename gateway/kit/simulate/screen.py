"""A simulator's terminal interface: a live table with a prompt, or plain lines if there is no terminal."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import termios
import tty
from collections.abc import Callable, Iterator
from typing import Final

from rich.console import Console
from rich.live import Live

from gateway.aio.host.stdin_lines import on_lines
from gateway.terminal.text import echo

DRAW_S: Final = 0.25
_TYPED_MAX: Final = 400  # characters
_ENTER, _BACK, _ERASE_LINE = "\r\n", "\x7f\b", "\x15"


class Prompt:
    """A minimal line editor for a terminal in cbreak mode."""

    def __init__(self, on_line: Callable[[str], None]) -> None:
        self.typed = ""
        self._on_line: Final = on_line

    def feed(self, text: str) -> None:
        """Process typed characters, and pass each completed line to the callback."""
        for character in text:
            if character in _ENTER:
                line, self.typed = self.typed, ""
                self._on_line(line)
            elif character in _BACK:
                self.typed = self.typed[:-1]
            elif character == _ERASE_LINE:
                self.typed = ""
            elif character.isprintable() and len(self.typed) < _TYPED_MAX:
                self.typed += character


@contextlib.contextmanager
def cbreak_input(prompt: Prompt) -> Iterator[None]:
    """Put the terminal in cbreak mode, without echo, and feed typed characters to `prompt`."""
    fd, loop = sys.stdin.fileno(), asyncio.get_running_loop()
    before = termios.tcgetattr(fd)
    tty.setcbreak(fd)
    loop.add_reader(fd, lambda: prompt.feed(os.read(fd, 1024).decode(errors="replace")))
    try:
        yield
    finally:
        loop.remove_reader(fd)
        termios.tcsetattr(fd, termios.TCSADRAIN, before)


async def show(
    draw: Callable[[str | None], object], on_line: Callable[[str], None], *, console: Console
) -> None:
    """Redraw until cancelled, and pass each typed or piped input line to the callback."""
    if not console.is_terminal or console.is_dumb_terminal:
        on_lines(on_line)
        await asyncio.get_running_loop().create_future()
        return
    prompt = Prompt(on_line)
    has_input = sys.stdin.isatty()
    if not has_input:
        on_lines(on_line)
    with contextlib.ExitStack() as stack:
        live = stack.enter_context(Live(console=console, auto_refresh=False, vertical_overflow="crop"))
        if has_input:
            stack.enter_context(cbreak_input(prompt))
        while True:
            live.update(draw(prompt.typed if has_input else None), refresh=True)  # type: ignore[arg-type]  # `draw` returns a renderable
            await asyncio.sleep(DRAW_S)


def print_line(text: str) -> None:
    """Print a line and flush it immediately."""
    echo(text)
    with contextlib.suppress(OSError, ValueError):
        sys.stdout.flush()
