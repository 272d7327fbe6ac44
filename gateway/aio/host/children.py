"""Child processes: the command line of another Python interpreter, and children that end with their caller.

Blocking code passes `python_command(…)` to `subprocess.run`, which kills the child on a timeout.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from subprocess import DEVNULL, PIPE, CompletedProcess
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


async def run_child(
    command: Sequence[str],
    data: bytes = b"",
    *,
    timeout_s: float | None = None,
    stderr: int | None = PIPE,
    start_new_session: bool = False,
) -> CompletedProcess[bytes]:
    """Run a child with `data` as its input, and return its exit code and output.

    With `stderr=None` its errors go to our log. It is killed on cancellation and after `timeout_s`.
    Raises `TimeoutError`, or another `OSError` if it cannot be started.
    """
    import asyncio

    stdin = PIPE if data else DEVNULL
    async with (
        child_process(
            command, stdin=stdin, stdout=PIPE, stderr=stderr, start_new_session=start_new_session
        ) as process,
        asyncio.timeout(timeout_s),
    ):
        output, errors = await process.communicate(data or None)
        return CompletedProcess(command, await process.wait(), output, errors)
