"""The event loop: uvloop where there is a wheel for it, asyncio's own elsewhere."""

from __future__ import annotations

import asyncio
import sys
import traceback
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar

from gateway.aio.backports import correct_asyncio

T = TypeVar("T")

SWITCH_INTERVAL_S: Final = 0.0001
"""How long the loop keeps the interpreter from a thread that came back from the disk.

Python's 5 ms would be paid several times by a command that waits for its audit line while the loop is busy.
"""


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop]:
    """What makes the loop."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop
    return uvloop.new_event_loop


def _report(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log what nobody handled, except the end of a TLS handshake that was given up as it began.

    uvloop leaves that in a future of its own. Whoever gave up has said why.
    """
    error = context.get("exception")
    if type(context.get("future")) is asyncio.Future and isinstance(error, OSError):
        frames = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
        if frames == ["uvloop/sslproto.pyx"]:
            return
    loop.default_exception_handler(context)


def run(main: Coroutine[Any, Any, T]) -> T:
    """Run `main` to its end on the fastest loop there is."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    correct_asyncio()
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.get_loop().set_exception_handler(_report)
        return runner.run(main)
