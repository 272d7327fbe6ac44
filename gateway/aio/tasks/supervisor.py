"""Tasks that are started again when they crash, and stopped by name."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Final, Self

from gateway.aio.tasks.backoff import Backoff
from gateway.aio.tasks.cancellation import is_cancelling
from gateway.aio.tasks.crashes import CrashLog, SlowStop, current_crash_log
from gateway.aio.tasks.threads import WorkerClosedError
from gateway.core.errors import InvariantError

_log = logging.getLogger("gateway.supervisor")

_FIRST_WAIT_S: Final = 0.5
_LIMIT_WAIT_S: Final = 60.0


class Supervisor:
    """A task group that restarts a crashed task with backoff while the others continue.

    Only `InvariantError` propagates and ends the group. Every crash is recorded in the current `CrashLog` for
    the health model, and so is a task that is slow to stop. Two tasks with the same name never run at once.
    """

    def __init__(self) -> None:
        self._group = asyncio.TaskGroup()
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._launched: set[asyncio.Task[None]] = set()
        self._stopping: dict[asyncio.Task[None], str] = {}  # cancelled by `stop` and not ended, with names
        self._overdue: set[asyncio.Task[None]] = set()  # still stopping after the timeout
        self.crashes: Final[dict[str, int]] = {}
        self._parent = ""  # the name of the task that runs the group
        self._crash_log: CrashLog | None = None
        self._is_closed = False

    async def __aenter__(self) -> Self:
        await self._group.__aenter__()
        task = asyncio.current_task()
        self._parent = "" if task is None else task.get_name()
        self._crash_log = current_crash_log()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: object
    ) -> None:
        self._is_closed = True
        for task in (*self._tasks.values(), *self._launched, *self._stopping):
            task.cancel()
        await self._group.__aexit__(kind, error, trace)  # type: ignore[arg-type]  # traceback

    def spawn(self, name: str, run: Callable[[], Awaitable[None]]) -> None:
        """Keep `run` running under `name` until stopped; a normal return ends it.

        If a previous task with this name is still stopping, `run` starts when that task has ended.
        """
        if name in self._tasks and self._tasks[name] not in self._stopping:
            raise InvariantError(f"a task named {name} is already running")
        previous = [task for task, other in self._stopping.items() if other == name]
        task = self._group.create_task(self._run_with_restarts(name, run, previous), name=name)
        self._tasks[name] = task
        task.add_done_callback(lambda done: self._remove(name, done))

    def launch(self, name: str, work: Coroutine[Any, Any, None]) -> None:
        """Run `work` once as a background task. A crash is logged and not propagated.

        Once the group is ending, `work` does not start, like a task that is cancelled at once.
        """
        if self._is_closed:
            work.close()
            return
        task = self._group.create_task(self._run_once(name, work), name=name)
        self._launched.add(task)
        task.add_done_callback(self._launched.discard)
        task.add_done_callback(lambda _done: work.close())  # it may have been cancelled before it started

    async def stop(
        self, name: str, *, timeout_s: float = 3.0, clean_up: Callable[[], None] = lambda: None
    ) -> None:
        """Cancel the named task and wait up to `timeout_s` for it to end.

        A slower task continues to stop in the background. `clean_up` is called when the task has ended, and
        before a successor starts.
        """
        task = self._tasks.get(name)
        if task is None:
            clean_up()
            return
        self._stopping[task] = name
        task.add_done_callback(lambda _done: clean_up())
        task.cancel()
        _done, pending = await asyncio.wait([task], timeout=timeout_s)
        if pending and task not in self._overdue:
            self._report_slow_stop(name, task, timeout_s)
        if self._crash_log is not None:
            self._crash_log.clear(name)

    def _report_slow_stop(self, name: str, task: asyncio.Task[None], waited_s: float) -> None:
        """Log an overdue task, and show it in the health model until it ends."""
        _log.error("task did not stop in time", extra={"task": name, "waited_s": waited_s})
        clock_s = asyncio.get_running_loop().time
        cancelled_s = clock_s() - waited_s
        slow_stops = [] if self._crash_log is None else self._crash_log.slow_stops
        slow_stop = SlowStop(task=name, parent=self._parent)
        slow_stops.append(slow_stop)
        self._overdue.add(task)

        def on_ended(_task: asyncio.Task[None]) -> None:
            slow_stops.remove(slow_stop)
            self._overdue.discard(task)
            _log.info("task has stopped", extra={"task": name, "took_s": round(clock_s() - cancelled_s, 1)})

        task.add_done_callback(on_ended)

    def _record(self, name: str, error: BaseException, *, restart_s: float = 0.0) -> None:
        self.crashes[name] = self.crashes.get(name, 0) + 1
        if self._crash_log is not None:
            self._crash_log.record(name, error, parent=self._parent, restart_s=restart_s)

    def _remove(self, name: str, task: asyncio.Task[None]) -> None:
        self._stopping.pop(task, None)
        if self._tasks.get(name) is task:
            del self._tasks[name]

    async def _run_once(self, name: str, work: Coroutine[Any, Any, None]) -> None:
        try:
            await work
        except InvariantError:
            raise
        except WorkerClosedError as error:
            _log.warning("task was interrupted by a stop", extra={"task": name, "reason": str(error)})
        except Exception as error:  # noqa: BLE001 - logged; must not end the other tasks
            self._record(name, error)
            _log.exception("task crashed", extra={"task": name})

    async def _run_with_restarts(
        self, name: str, run: Callable[[], Awaitable[None]], previous: list[asyncio.Task[None]]
    ) -> None:
        if previous:
            _log.warning("task starts when its predecessor has stopped", extra={"task": name})
            await asyncio.wait(previous)
            previous.clear()
        backoff = Backoff(first_s=_FIRST_WAIT_S, limit_s=_LIMIT_WAIT_S)
        clock_s = asyncio.get_running_loop().time
        while True:
            started_s = clock_s()
            try:
                await run()
            # affects only this task; logged with its traceback
            except (Exception, asyncio.CancelledError) as error:
                # An overdue task may use something that its owner has closed in the meantime.
                is_overdue = asyncio.current_task() in self._overdue
                if isinstance(error, InvariantError) and not is_overdue:
                    raise
                if isinstance(error, asyncio.CancelledError) and is_cancelling():
                    raise
                if is_cancelling() or is_overdue:
                    self._record(name, error)
                    _log.exception("task crashed while stopping", extra={"task": name})
                    return
                if clock_s() - started_s > _LIMIT_WAIT_S:
                    backoff.reset()
                wait_s = backoff.wait_s()
                self._record(name, error, restart_s=wait_s)
                facts = {"task": name, "wait_s": round(wait_s, 1)}
                _log.exception("task crashed, restarting", extra=facts)
                await asyncio.sleep(wait_s)
            else:
                return
