"""What the running gateway takes from its machine: clocks, disk, threads, sockets and random numbers.

The event loop supplies the rest: timers, outgoing connections, signals and `asyncio.to_thread`.
Commands and small processes import this module too, so each part is imported when it is first used.
"""

from __future__ import annotations

import copy
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from gateway.disk.filesystem import FileSystem, RealFileSystem

if TYPE_CHECKING:
    from concurrent.futures import Future
    from random import Random
    from socket import socket
    from sqlite3 import Connection

    from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey

    from gateway.core.clock import Clock
    from gateway.disk.writer_thread import WriterThread


class JobQueue(Protocol):
    """Runs blocking jobs one at a time, in the order of submission."""

    @property
    def waiting(self) -> int:
        """The number of jobs that have not started."""
        ...

    def submit(self, job: Callable[[], None], /) -> Future[None]:
        """Queue a job. Raises `RuntimeError` after `close`."""
        ...

    def close(self) -> None:
        """Cancel the queued jobs, and block until the running one has ended."""
        ...


class DetachedQueue(Protocol):
    """Like `JobQueue`, for jobs that may never end."""

    def submit(self, job: Callable[[], None], /) -> object:
        """Queue a job."""
        ...

    def close(self) -> None:
        """Let the thread end after the queued jobs, without waiting for it."""
        ...


class RunningThread(Protocol):
    """A thread that has been started."""

    def is_alive(self) -> bool:
        """Return whether its work has yet to end."""
        ...

    def join(self) -> None:
        """Block until its work has ended."""
        ...


class Environment:
    """The real machine. A simulation overrides the methods."""

    def __init__(self, *, clock: Clock | None = None, filesystem: FileSystem | None = None) -> None:
        self._clock = clock
        self.filesystem: Final[FileSystem] = filesystem or RealFileSystem()

    @property
    def clock(self) -> Clock:
        """The wall clock and the monotonic clock."""
        if self._clock is None:
            from gateway.aio.clock import SystemClock

            self._clock = SystemClock()
        return self._clock

    def with_clock(self, clock: Clock) -> Environment:
        """Return the same machine with another clock."""
        other = copy.copy(self)
        other._clock = clock  # noqa: SLF001 - an instance of this class
        return other

    @contextmanager
    def as_current(self) -> Iterator[None]:
        """Make this the `current_environment` of the block, and of the tasks and callbacks that it starts."""
        token = _CURRENT.set(self)
        try:
            yield
        finally:
            _CURRENT.reset(token)

    def boot_id(self) -> str:
        """Return an identifier that changes with every boot, when the monotonic clock starts again."""
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()

    def is_in_memory(self, directory: Path) -> bool:
        """Return whether a reboot undoes what is written to a directory."""
        from gateway.disk.mounts import memory_mount

        return memory_mount(directory) is not None

    def available_memory_bytes(self) -> int | None:
        """Return the memory that is available to new allocations, or None if it is unknown."""
        from gateway.aio.host.memory import available_bytes

        return available_bytes()

    def trim_heap(self) -> None:
        """Return freed memory to the operating system. Blocks."""
        from gateway.aio.host.memory import trim_heap

        trim_heap()

    def busy_ns(self) -> int:
        """Return the total time that the calling thread has spent running or waiting for a CPU."""
        from gateway.aio.host.busy import busy_ns

        return busy_ns()

    def random(self) -> Random:
        """Return a new generator for jitter and sampling. Secrets need `random_bytes`."""
        from random import Random

        return Random()  # noqa: S311 - not for secrets

    def random_bytes(self, size: int) -> bytes:
        """Return `size` bytes that are suitable for keys, nonces and unique identifiers."""
        return os.urandom(size)

    def salt(self) -> int:
        """Return 32 random bits, such as the salt of a new log segment."""
        return int.from_bytes(self.random_bytes(4))

    def rsa_key(self) -> RSAPrivateKey:
        """Generate a key of 2048 bits. Blocks."""
        from cryptography.hazmat.primitives.asymmetric import rsa

        return rsa.generate_private_key(public_exponent=65537, key_size=2048)

    def open_database(self, path: Path, tables: str) -> Connection:
        """Open an SQLite database whose commits are durable, like `gateway.disk.database.open_database`."""
        from gateway.disk.database import open_database

        return open_database(path, tables)

    def job_queue(self, name: str) -> JobQueue:
        """Return a new queue for a `tasks.threads.Worker`. Its thread starts with the first job."""
        from gateway.aio.thread_queue import ThreadQueue

        return ThreadQueue(name)

    def detached_queue(self, name: str) -> DetachedQueue:
        """Return a new queue for a `gateway.aio.tasks.detached_worker.DetachedWorker`."""
        from gateway.aio.thread_queue import DaemonQueue

        return DaemonQueue(name)

    def start_thread(self, name: str, work: Callable[[], None]) -> RunningThread:
        """Run `work` in a new thread, which does not delay the exit of the process."""
        thread = threading.Thread(target=work, name=name, daemon=True)
        thread.start()
        return thread

    def writer_thread(self) -> WriterThread:
        """Return a new thread for the writer of a log."""
        from gateway.disk.writer_thread import WriterThread

        return WriterThread()

    def server_socket(self, family: int, kind: int) -> socket:
        """Return a new socket that the caller binds. Raises `OSError`."""
        import socket

        return socket.socket(family, kind)

    def resolve(self, host: str, port: int) -> list[str]:
        """Return a host's addresses, preferred first. Blocks. Raises `OSError` and `UnicodeError`."""
        import socket

        found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
        return list(dict.fromkeys(str(address[0]) for *_, address in found))


_REAL: Final = Environment()
_CURRENT: Final[ContextVar[Environment]] = ContextVar("environment", default=_REAL)


def current_environment() -> Environment:
    """Return the environment of the gateway that runs the calling code, or else the real machine."""
    return _CURRENT.get()
