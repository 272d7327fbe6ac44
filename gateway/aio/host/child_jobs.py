"""Short jobs in a child process: a request on standard input, a reply on standard output, a time limit."""

from __future__ import annotations

import contextlib
import subprocess
import threading
from collections.abc import Callable, Iterable, Sequence
from subprocess import DEVNULL, PIPE
from typing import Final, TypeVar

import msgspec

from gateway.aio.host.children import child_process
from gateway.core.errors import GatewayError

T = TypeVar("T")


class ChildJobError(GatewayError):
    """A job gave no reply. The message continues "the job …", and never quotes the child's output."""

    def __init__(self, reason: str, stderr: bytes | None = None) -> None:
        super().__init__(reason)
        self.stderr: Final = (stderr or b"").decode(errors="replace").strip()
        self.last_line: Final = self.stderr.rpartition("\n")[2]


class ChildTimeoutError(ChildJobError):
    """A job was killed at its time limit."""

    def __init__(self, timeout_s: float) -> None:
        super().__init__(f"did not end within {timeout_s:g} s")


async def run_job(
    command: Sequence[str],
    request: bytes = b"",
    *,
    decode: Callable[[bytes], T],
    timeout_s: float,
    stderr: int | None = PIPE,
    start_new_session: bool = False,
) -> T:
    """Run a job and return its decoded reply. The child is killed on cancellation and after `timeout_s`.

    With `stderr=None` its errors go to our log. Raises `ChildJobError`, or `OSError` if it cannot start.
    """
    import asyncio  # blocking callers save 1.5 MB without it

    stdin = PIPE if request else DEVNULL
    async with child_process(
        command, stdin=stdin, stdout=PIPE, stderr=stderr, start_new_session=start_new_session
    ) as child:
        try:
            async with asyncio.timeout(timeout_s):
                output, errors = await child.communicate(request or None)
        except TimeoutError:
            raise ChildTimeoutError(timeout_s) from None
        return _reply(await child.wait(), output, errors, decode)


def run_job_blocking(
    command: Sequence[str], request: Iterable[bytes], *, decode: Callable[[bytes], T], timeout_s: float
) -> T:
    """Run a job as `run_job` does, but block. The child must read its whole request before it replies.

    `request` is a stream of chunks. The child's errors are discarded, because they may quote patient data.
    """
    timed_out = threading.Event()
    with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=DEVNULL) as child:  # noqa: S603 - no shell
        assert child.stdin is not None

        def expire() -> None:
            timed_out.set()
            child.kill()

        timer = threading.Timer(timeout_s, expire)  # `communicate` cannot limit the writing of a stream
        timer.start()
        try:
            with contextlib.suppress(BrokenPipeError):  # the exit code or the reply says why
                child.stdin.writelines(request)
            output, _ = child.communicate()
        finally:
            timer.cancel()
            timer.join()
            child.kill()
            with contextlib.suppress(BrokenPipeError):  # it would hide an error from `request`
                child.stdin.close()
    if child.returncode and timed_out.is_set():
        raise ChildTimeoutError(timeout_s)
    return _reply(child.returncode, output, None, decode)


def _reply(exit_code: int, output: bytes, errors: bytes | None, decode: Callable[[bytes], T]) -> T:
    if exit_code:
        raise ChildJobError(f"ended with exit code {exit_code}", errors)
    try:
        return decode(output)
    except msgspec.DecodeError:
        raise ChildJobError("ended without a valid reply", errors) from None
