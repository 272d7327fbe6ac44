"""Callable types that are passed to components so that they need not start their own tasks or threads."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from typing import Protocol, TypeAlias, TypeVar

T = TypeVar("T")

Launch: TypeAlias = Callable[[str, Coroutine[object, object, None]], None]
"""Runs a coroutine once in a task of its own: (name, coroutine)."""


class RunInThread(Protocol):
    """Runs a blocking function, such as a small write to the state directory, in a worker thread."""

    def __call__(self, work: Callable[[], T], /) -> Awaitable[T]:
        """Return the result of `work()`, or raise its exception."""
        ...
