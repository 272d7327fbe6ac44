"""The event loop: uvloop where there is a wheel for it, asyncio's own elsewhere."""

from __future__ import annotations

import asyncio
import sys
import traceback
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar

from gateway.aio.host.backports import patch_asyncio

T = TypeVar("T")

SWITCH_INTERVAL_S: Final = 0.0001
"""The GIL switch interval: how long the event loop can keep a worker thread waiting after its disk I/O.

With Python's default of 5 ms, a command waiting for its audit record would pay that several times under load.
"""


def loop_factory() -> Callable[[], asyncio.AbstractEventLoop]:
    """Return the function that creates the event loop: uvloop's if installed, else asyncio's."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop
    return uvloop.new_event_loop


def _report(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    """Log unhandled exceptions, except the error of a TLS handshake that was aborted as it started.

    uvloop leaves that error in an internal future, and the code that aborted has already reported the reason.
    If the peer was quick, the error is a rejected certificate or an alert.
    """
    error = context.get("exception")
    if type(context.get("future")) is asyncio.Future and isinstance(error, OSError):
        frames = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
        if {name for name in frames if not name.endswith("/ssl.py")} == {"uvloop/sslproto.pyx"}:
            return
    loop.default_exception_handler(context)


def run(main: Coroutine[Any, Any, T]) -> T:
    """Run `main` to completion on the fastest available event loop."""
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    patch_asyncio()
    with asyncio.Runner(loop_factory=loop_factory()) as runner:
        runner.get_loop().set_exception_handler(_report)
        return runner.run(main)
