"""Virtual time: an asyncio loop whose clock jumps to the next timer as soon as nothing is ready.

A test that covers hours runs in milliseconds and is deterministic. Memory transports work unchanged. Real
sockets and subprocesses are rejected unless enabled, because no seed controls when their data arrives. The
loop waits in real time for jobs in an executor or a `Worker`, with the virtual clock stopped.

    from tests.support.virtual_time import run

    def test_backs_off() -> None:
        async def main() -> None:
            before_ns = now_ns()
            await asyncio.sleep(3600)
            assert now_ns() - before_ns == 3600 * 10**9

        run(main())
"""

from __future__ import annotations

import asyncio
import enum
import math
import selectors
import socket
import time
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar, TypeVarTuple

from gateway.aio.environment import JobQueue
from gateway.aio.tasks import threads
from tests.support.timeouts import Deadline, slowness

T = TypeVar("T")
Ts = TypeVarTuple("Ts")

START_NS = 1_000 * 10**9
LIMIT_NS = 30 * 86_400 * 10**9  # a test that needs more than a month is stuck on a repeating timer
EXECUTOR_TIMEOUT_S = 5.0  # real seconds for one job in a thread
OUTSIDE_TIMEOUT_S = 5.0  # real seconds without socket data before a deadlock is reported
OUTSIDE_GRACE_S = 0.002  # real seconds to wait for socket data before each jump


class Outside(enum.Enum):
    """The real I/O that a run may use."""

    NOTHING = "nothing"
    SOCKETS = "sockets"
    LOOPBACK = "loopback"  # both socket ends are in the loop; time is real while a thread works
    REAL_WAITS = "real waits"  # the clock counts only real idle time, so a busy machine causes no timeout


class VirtualTimeError(Exception):
    """A run in virtual time cannot continue."""


class Deadlock(VirtualTimeError):
    """The main coroutine waits, and no timer, callback or thread is left that could wake it."""


class TimeExhausted(VirtualTimeError):
    """Timers kept firing until the limit and the main coroutine was still not done."""


class RealIoError(VirtualTimeError):
    """A real socket, pipe or process was requested in a run that allows no real I/O."""


class _JumpingSelector(selectors.BaseSelector):
    """Polls the real selector without blocking, and advances the clock where asyncio would wait."""

    def __init__(self, outside: Outside) -> None:
        self._real = selectors.DefaultSelector()
        self._outside = outside
        self.loop: VirtualLoop | None = None

    def register(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        if self._outside is Outside.NOTHING and self._real.get_map():  # the first is the loop's own self-pipe
            raise RealIoError(
                f"a real file descriptor ({fileobj!r}) in virtual time: use a memory link, "
                "or run(..., outside=Outside.SOCKETS)"
            )
        return self._real.register(fileobj, events, data)

    def unregister(self, fileobj: Any) -> selectors.SelectorKey:
        return self._real.unregister(fileobj)

    def modify(self, fileobj: Any, events: int, data: Any = None) -> selectors.SelectorKey:
        return self._real.modify(fileobj, events, data)

    def get_map(self) -> Mapping[Any, selectors.SelectorKey]:
        return self._real.get_map()

    def close(self) -> None:
        self._real.close()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        loop = self.loop
        ready = self._real.select(0)
        if ready or loop is None or (timeout is not None and timeout <= 0):
            return ready
        if self._outside is Outside.REAL_WAITS or (
            loop.jobs_in_threads and self._outside is Outside.LOOPBACK
        ):
            began_s = time.monotonic()
            ready = self._real.select(timeout)
            loop.advance(min(time.monotonic() - began_s, math.inf if timeout is None else timeout))
            return ready
        if loop.jobs_in_threads:
            ready = self._wait(EXECUTOR_TIMEOUT_S)
            if not ready:
                raise Deadlock(
                    f"{loop.jobs_in_threads} job(s) in the default executor did not end within "
                    f"{EXECUTOR_TIMEOUT_S:g} real seconds\n{loop.pending()}"
                )
            return ready
        if self._outside is Outside.SOCKETS:
            if timeout is None:
                ready = self._wait(OUTSIDE_TIMEOUT_S)
            else:
                ready = self._real.select(OUTSIDE_GRACE_S * slowness())
            if ready:
                return ready
        if timeout is None:
            raise Deadlock(f"nothing is scheduled and the main coroutine is not done\n{loop.pending()}")
        loop.advance(timeout)
        return []

    def _wait(self, seconds: float) -> list[tuple[selectors.SelectorKey, int]]:
        """Wait for a real event for up to `seconds`, scaled to this machine's speed."""
        limit = Deadline(seconds)
        while True:
            ready = self._real.select(1.0)
            if ready or limit.has_expired():
                return ready


class NetworkLoop(asyncio.BaseEventLoop):
    """A loop that rejects real I/O. With a `network`, its sockets and signals are simulated."""

    network: Any = None  # a `tests.simulation.gateway.network.Network`
    _outside = Outside.NOTHING

    def __init__(self, *args: Any) -> None:
        super().__init__(*args)
        self.signal_handlers: dict[int, Callable[[], object]] = {}

    def add_signal_handler(self, sig: int, callback: Any, *args: Any) -> None:
        if self.network is None:
            super().add_signal_handler(sig, callback, *args)
        else:
            self.signal_handlers[sig] = partial(callback, *args)

    def add_reader(self, fd: Any, callback: Any, *args: Any) -> None:
        if hasattr(fd, "watch"):  # a simulated socket
            fd.watch(partial(callback, *args))
        else:
            super().add_reader(fd, callback, *args)

    def remove_reader(self, fd: Any) -> Any:
        return fd.watch(None) if hasattr(fd, "watch") else super().remove_reader(fd)

    async def connect_accepted_socket(self, *args: Any, **kwargs: Any) -> Any:
        return await (self.network or super()).connect_accepted_socket(*args, **kwargs)

    def _reject_real_io(self, verb: str) -> None:
        if self._outside is Outside.NOTHING:
            raise RealIoError(
                f"loop.{verb} in virtual time: use a memory link, or run(..., outside=Outside.SOCKETS)"
            )

    async def getaddrinfo(self, *args: Any, **kwargs: Any) -> Any:
        if self.network is not None:
            return await self.network.getaddrinfo(*args, **kwargs)
        self._reject_real_io("getaddrinfo")
        return await super().getaddrinfo(*args, **kwargs)

    async def create_connection(self, *args: Any, **kwargs: Any) -> Any:
        if self.network is not None:
            return await self.network.create_connection(*args, **kwargs)
        self._reject_real_io("create_connection")
        return await super().create_connection(*args, **kwargs)

    async def create_server(self, *args: Any, **kwargs: Any) -> Any:
        if self.network is not None:
            return await self.network.create_server(*args, **kwargs)
        self._reject_real_io("create_server")
        return await super().create_server(*args, **kwargs)

    async def create_datagram_endpoint(self, *args: Any, **kwargs: Any) -> Any:
        self._reject_real_io("create_datagram_endpoint")
        return await super().create_datagram_endpoint(*args, **kwargs)

    async def create_unix_connection(self, *args: Any, **kwargs: Any) -> Any:
        if self.network is not None:
            return await self.network.create_unix_connection(*args, **kwargs)
        self._reject_real_io("create_unix_connection")
        return await super().create_unix_connection(*args, **kwargs)

    async def create_unix_server(self, *args: Any, **kwargs: Any) -> Any:
        if self.network is not None:
            return await self.network.create_unix_server(*args, **kwargs)
        self._reject_real_io("create_unix_server")
        return await super().create_unix_server(*args, **kwargs)

    async def sock_connect(self, sock: socket.socket, address: Any) -> None:
        self._reject_real_io("sock_connect")
        return await super().sock_connect(sock, address)

    async def subprocess_exec(self, *args: Any, **kwargs: Any) -> Any:
        self._reject_real_io("subprocess_exec")
        return await super().subprocess_exec(*args, **kwargs)

    async def subprocess_shell(self, *args: Any, **kwargs: Any) -> Any:
        self._reject_real_io("subprocess_shell")
        return await super().subprocess_shell(*args, **kwargs)


class VirtualLoop(NetworkLoop, asyncio.SelectorEventLoop):
    """The loop that `run` uses. `now_ns` is its clock; `time()` is the same in seconds."""

    def __init__(
        self, *, start_ns: int = START_NS, limit_ns: int = LIMIT_NS, outside: Outside = Outside.NOTHING
    ) -> None:
        self.now_ns = start_ns
        self.jobs_in_threads = 0
        self._end_ns = start_ns + limit_ns
        self._outside = outside
        selector = _JumpingSelector(outside)
        super().__init__(selector)
        selector.loop = self
        # otherwise a distant timer never fires
        self._clock_resolution = max(1e-9, math.ulp(self._end_ns / 1e9))

    def time(self) -> float:
        return self.now_ns / 1e9

    def advance(self, seconds: float) -> None:
        """Advance the clock by the time that asyncio would wait, and by at least 1 ns so that it cannot
        stall.
        """
        self.now_ns += max(1, round(seconds * 1e9))
        if self.now_ns > self._end_ns:
            raise TimeExhausted(
                f"the limit of virtual time is reached and the main coroutine is not done\n{self.pending()}"
            )

    def pending(self) -> str:
        """Return one line for each unfinished task, with its name and where it waits."""
        lines = []
        for task in sorted(asyncio.all_tasks(self), key=lambda task: task.get_name()):
            frames = task.get_stack(limit=1)
            location = f"{frames[0].f_code.co_filename}:{frames[0].f_lineno}" if frames else "not started"
            lines.append(f"  {task.get_name()} {task.get_coro()!r} waits at {location}")
        return "pending tasks:\n" + "\n".join(lines or ["  none"])

    def run_in_executor(
        self, executor: Executor | None, func: Callable[[*Ts], T], *args: *Ts
    ) -> asyncio.Future[T]:
        future = super().run_in_executor(executor, func, *args)
        self.jobs_in_threads += 1
        future.add_done_callback(self._job_ended)
        return future

    async def shutdown_default_executor(self, *args: Any, **kwargs: Any) -> None:
        self.jobs_in_threads += 1  # the pool is joined from another thread
        try:
            await super().shutdown_default_executor(*args, **kwargs)
        finally:
            self.jobs_in_threads -= 1

    def _job_ended(self, _job: object) -> None:
        self.jobs_in_threads -= 1


class _ClockHoldingJob(threads._ThreadFuture[Any]):
    """A `Worker` job that holds the virtual clock still until it ends."""

    def __init__(self, pool: JobQueue, work: Callable[[], Any]) -> None:
        super().__init__(pool, work)
        loop = self._loop
        if isinstance(loop, VirtualLoop) and isinstance(pool, ThreadPoolExecutor):
            loop.jobs_in_threads += 1
            self._job.add_done_callback(
                partial(_notify_job_ended, loop)
            )  # also called if the job never started


def _notify_job_ended(loop: VirtualLoop, job: Future[None]) -> None:
    with suppress(RuntimeError):  # the loop is closed
        loop.call_soon_threadsafe(loop._job_ended, job)


threads._ThreadFuture = _ClockHoldingJob


def now_ns() -> int:
    """Return the virtual monotonic time. Raises `VirtualTimeError` outside a run."""
    loop = asyncio.get_running_loop()
    if not isinstance(loop, VirtualLoop):
        raise VirtualTimeError(f"the running loop is a {type(loop).__name__}, not a VirtualLoop")
    return loop.now_ns


def run(
    main: Coroutine[Any, Any, T],
    *,
    start_ns: int = START_NS,
    limit_ns: int = LIMIT_NS,
    outside: Outside = Outside.NOTHING,
) -> T:
    """Run `main` in virtual time, starting at `start_ns` on the monotonic clock, and return its result.

    Remaining tasks are cancelled, as in `asyncio.run`. Exceptions from `main` propagate. If it cannot finish,
    `Deadlock` or `TimeExhausted` is raised, naming the pending tasks. Exceptions from callbacks and unawaited
    tasks, which asyncio would only log, are raised as an `ExceptionGroup`.
    """
    loop = VirtualLoop(start_ns=start_ns, limit_ns=limit_ns, outside=outside)
    unhandled: list[Exception] = []

    def on_exception(_loop: object, context: dict[str, Any]) -> None:
        if not _is_cancelled_stream_handler(context):
            unhandled.append(_as_exception(context))

    loop.set_exception_handler(on_exception)
    asyncio.set_event_loop(loop)
    try:
        try:
            result = loop.run_until_complete(main)
        finally:
            _cancel_leftovers(loop)
            loop.run_until_complete(loop.shutdown_asyncgens())
            loop.run_until_complete(loop.shutdown_default_executor())
    except BaseException as error:
        for other in unhandled:
            error.add_note(f"the loop also reported: {other!r}")
        raise
    finally:
        asyncio.set_event_loop(None)
        loop.close()
    if unhandled:
        raise ExceptionGroup("callbacks or forgotten tasks raised", unhandled)
    return result


def run_with_real_waits(main: Coroutine[Any, Any, T]) -> T:
    """Run `main` for a test with short timeouts and both ends of its sockets in the loop."""
    return run(main, outside=Outside.REAL_WAITS)


def _is_cancelled_stream_handler(context: dict[str, Any]) -> bool:
    """Python 3.11.7 and 3.12.1 wrongly report the cancellation of a `start_server` handler as an error."""
    is_cancelled = isinstance(context.get("exception"), asyncio.CancelledError)
    return is_cancelled and "StreamReaderProtocol.connection_made" in context["message"]


def _as_exception(context: dict[str, Any]) -> Exception:
    error = context.get("exception")
    if isinstance(error, Exception):
        error.add_note(str(context.get("message")))
        return error
    return VirtualTimeError(f"{context.get('message')}: {error!r}")


def _cancel_leftovers(loop: VirtualLoop) -> None:
    leftovers = asyncio.all_tasks(loop)
    for task in leftovers:
        task.cancel()
    if not leftovers:
        return
    loop.run_until_complete(asyncio.gather(*leftovers, return_exceptions=True))
    for task in leftovers:
        if not task.cancelled() and task.exception() is not None:
            loop.call_exception_handler(
                {"message": f"{task.get_name()} raised while it was cancelled", "exception": task.exception()}
            )
