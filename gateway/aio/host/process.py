"""The skeleton of a long-running process: logging, the event loop, stop signals and the exit code."""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, NoReturn

from gateway.aio.host.backports import patch_asyncio
from gateway.aio.host.logs import set_up_logs
from gateway.aio.host.loop import run


def run_process(main: Callable[[], Coroutine[Any, Any, int | None]], *, is_small: bool = False) -> NoReturn:
    """Set up logging, run `main()`, and exit with the code that it returns. Its exceptions propagate.

    `main` calls `on_stop_signal` once it can shut down gracefully. With `is_small`, the process uses the
    standard event loop to save the memory of uvloop.
    """
    set_up_logs()
    if is_small:
        patch_asyncio()
        raise SystemExit(asyncio.run(main()))
    raise SystemExit(run(main()))


def on_stop_signal(stop: Callable[[], object], *more: signal.Signals) -> None:
    """Call `stop` on the running event loop for each SIGINT, SIGTERM or signal in `more`."""
    for number in (signal.SIGINT, signal.SIGTERM, *more):
        asyncio.get_running_loop().add_signal_handler(number, stop)


async def run_until_stopped(work: Awaitable[object], *, for_s: float | None) -> None:
    """Await `work` until it finishes, Ctrl-C or SIGTERM arrives, or `for_s` seconds have passed."""
    task = asyncio.ensure_future(work)
    on_stop_signal(task.cancel)
    if for_s is not None:
        asyncio.get_running_loop().call_later(for_s, task.cancel)
    with contextlib.suppress(asyncio.CancelledError):
        await task
