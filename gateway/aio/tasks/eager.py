"""Eager coroutine start: runs a coroutine immediately instead of in the next event loop iteration."""

from __future__ import annotations

from collections.abc import Coroutine, Generator
from typing import Any, Final


async def _noop() -> None:
    """Do nothing. Returned in place of a coroutine that finished without suspending."""


def start_eagerly(work: Coroutine[Any, Any, None]) -> Coroutine[Any, Any, None]:
    """Run `work` until it first suspends, and return a coroutine for the rest, to be run as a task.

    The first part runs outside that task, so `asyncio.timeout` and `asyncio.current_task` do not work there.
    Exceptions are raised in the task.
    """
    try:
        first = work.send(None)
    except StopIteration:
        return _noop()
    except Exception as error:  # noqa: BLE001 - re-raised in the task
        return _raise(error)
    return _resume(_Suspended(work, first))


async def _raise(error: Exception) -> None:
    raise error


async def _resume(rest: _Suspended) -> None:
    await rest


class _Suspended:
    """An awaitable that resumes a coroutine that is already suspended."""

    def __init__(self, work: Coroutine[Any, Any, None], first: object) -> None:
        self._work: Final = work
        self._first: Final = first

    def __await__(self) -> Generator[Any, Any, None]:
        work, waits_for = self._work, self._first
        try:
            while True:
                try:
                    sent_value = yield waits_for
                except GeneratorExit:
                    work.close()
                    raise
                except BaseException as error:  # noqa: BLE001 - thrown into the wrapped coroutine
                    waits_for = work.throw(error)
                else:
                    waits_for = work.send(sent_value)
        except StopIteration:
            return
