"""Runs a compaction job in a child process of the lowest priority.

A thread would compete with the event loop for the interpreter, and would not return its memory afterwards.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Callable
from typing import Final

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.record import Damage
from gateway.pipeline.journal.columnar.compaction import CompactionCancelledError, CompactionTask, compact
from gateway.pipeline.journal.columnar.file_reader import DamagedRecordError

_POLL_S: Final = 0.2
_NICENESS: Final = 19


class _Outcome(msgspec.Struct):
    damage: list[Damage] = []
    error: str = ""
    errno: int | None = None
    corrupt: Damage | None = None


def compact_in_child(task: CompactionTask, is_cancelled: Callable[[], bool]) -> list[Damage]:
    """Like `compact` on the real file system. Blocks until the child has ended."""
    from gateway.aio.host.children import python_command  # the child needs no asyncio

    command = python_command("-m", __name__, str(os.getpid()), niceness=_NICENESS)
    with subprocess.Popen(  # noqa: S603 - this interpreter
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as child:
        request: bytes | None = msgspec.msgpack.encode(task)
        while True:
            if is_cancelled():
                child.kill()
                raise CompactionCancelledError
            try:
                output, errors = child.communicate(request, _POLL_S)
                break
            except subprocess.TimeoutExpired:
                request = None
    if -child.returncode in (signal.SIGTERM, signal.SIGINT):  # sent to all processes of the service
        raise CompactionCancelledError
    if child.returncode:
        reason = errors.decode(errors="replace").strip().rpartition("\n")[2]
        raise StorageError(f"the compaction process ended with status {child.returncode}: {reason}")
    outcome = msgspec.msgpack.decode(output, type=_Outcome)
    if outcome.corrupt is not None:
        raise DamagedRecordError(outcome.corrupt)
    if outcome.errno is not None:
        raise OSError(outcome.errno, outcome.error)
    if outcome.error:
        raise StorageError(outcome.error)
    return outcome.damage


def main() -> None:
    """Run the job on standard input. The argument is the ID of the process whose end cancels it."""
    parent = int(sys.argv[1])
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    task = msgspec.msgpack.decode(sys.stdin.buffer.read(), type=CompactionTask)
    try:
        outcome = _Outcome(compact(RealFileSystem(), task, lambda: os.getppid() != parent))
    except CompactionCancelledError:
        task.temporary.unlink(missing_ok=True)
        return
    except DamagedRecordError as error:
        outcome = _Outcome(corrupt=error.damage)
    except OSError as error:
        outcome = _Outcome(error=f"{error.filename or task.temporary}: {error.strerror}", errno=error.errno)
    except StorageError as error:
        outcome = _Outcome(error=str(error))
    sys.stdout.buffer.write(msgspec.msgpack.encode(outcome))


if __name__ == "__main__":
    main()
