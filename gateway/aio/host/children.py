"""Child processes: the command line of another Python interpreter, and children that end with their caller.

For a short job with one request and one reply, use `gateway.aio.host.child_jobs`.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:  # a process that needs only `python_command` saves 1.5 MB without it
    import asyncio

_REAP_S: Final = 2.0  # a killed child may hang in the kernel, or its own children may hold its pipes open


def python_command(*arguments: str, niceness: int = 0) -> list[str]:
    """Return the command that runs this interpreter with `arguments`, such as `"-m", "gateway.cli.main"`.

    The child never imports from the current directory (`-P`). If this process ignores the `PYTHON*`
    variables and the user's packages (`-I`), so does the child.
    """
    nice = ["nice", "-n", str(niceness)] if niceness else []
    return [*nice, sys.executable, "-I" if sys.flags.isolated else "-P", *arguments]


def spawn_detached(command: Sequence[str], environment: Mapping[str, str]) -> int:
    """Start a child that Ctrl-C in the terminal does not reach, and return its process ID.

    The caller reaps it. Raises `OSError`.
    """
    try:
        return os.posix_spawn(command[0], list(command), environment, setsid=True)
    except NotImplementedError:  # Python was built for a C library older than glibc 2.26
        # a background process group may always write to the terminal if it blocks SIGTTOU
        return os.posix_spawn(
            command[0], list(command), environment, setpgroup=0, setsigmask=[signal.SIGTTOU]
        )


@contextlib.asynccontextmanager
async def child_process(command: Sequence[str], **options: Any) -> AsyncIterator[asyncio.subprocess.Process]:
    """Start a child, and kill it if it still runs when the block ends, fails or is cancelled.

    `options` are those of `asyncio.create_subprocess_exec`. Raises `OSError` if it cannot be started.
    """
    import asyncio

    process = await asyncio.create_subprocess_exec(*command, **options)
    try:
        yield process
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_REAP_S):
                    await process.communicate()  # `wait` would hang behind unread output
        if process.stdin is not None:
            process.stdin.close()
            # After unread input, Python 3.11.2 logs a broken pipe as an error unless it is retrieved.
            with contextlib.suppress(ConnectionError, TimeoutError):
                async with asyncio.timeout(_REAP_S):
                    await asyncio.shield(process.stdin.wait_closed())
