"""Lets a driver report that a device has accepted a command that it has not finished yet.

A disconnector travels for longer than a control centre waits for a response. Servers therefore respond at
the acceptance, while all other senders wait for the final result.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

# The service that is degraded after such a command, or a recipe, has failed halfway. Its alarm has no delay.
UNFINISHED_COMMANDS: Final = "unfinished-commands"

# Not a parameter, because the signature of `CommandTarget.execute` is released.
_LISTENERS: Final[ContextVar[list[Callable[[], None]] | None]] = ContextVar("acceptance", default=None)


class Termination:
    """The end that a device may still report for a command that is complete with its confirmation."""

    def __init__(self) -> None:
        self.is_expected = False  # the device's protocol has one, and the device is not known to omit it
        self.is_positive: bool | None = None  # None until it arrives
        self._on_failure: Callable[[], None] = lambda: None

    def arrive(self, *, is_positive: bool) -> None:
        """Record the end that the device has reported."""
        self.is_positive = is_positive
        if not is_positive:
            self._on_failure()

    def call_on_failure(self, callback: Callable[[], None]) -> None:
        """Call `callback` when a negative termination arrives, or now if it has."""
        self._on_failure = callback
        if self.is_positive is False:
            callback()

    @property
    def is_pending(self) -> bool:
        """Whether it is expected and has not arrived."""
        return self.is_expected and self.is_positive is None


_TERMINATION: Final[ContextVar[Termination | None]] = ContextVar("termination", default=None)


@contextmanager
def awaiting_termination(termination: Termination) -> Iterator[Termination]:
    """Let the driver which runs in this block fill in `termination`, also afterwards."""
    token = _TERMINATION.set(termination)
    try:
        yield termination
    finally:
        _TERMINATION.reset(token)


def current_termination() -> Termination:
    """Return the `Termination` of the command. Call it within `execute`."""
    return _TERMINATION.get() or Termination()


@contextmanager
def also_awaiting_acceptance(on_accepted: Callable[[], None]) -> Iterator[None]:
    """Like `awaiting_acceptance`, but the caller's listener is told too."""
    outer = _LISTENERS.get()

    def tell_both() -> None:
        on_accepted()
        if outer:
            outer.pop()()

    with awaiting_acceptance(tell_both):
        yield


@contextmanager
def awaiting_acceptance(on_accepted: Callable[[], None] | None) -> Iterator[None]:
    """Call `on_accepted` at most once, if the driver that runs in this block reports an acceptance."""
    listeners = [] if on_accepted is None else [on_accepted]
    token = _LISTENERS.set(listeners)
    try:
        yield
    finally:
        listeners.clear()  # a task that was started meanwhile has a copy of the context
        _LISTENERS.reset(token)


def report_acceptance() -> None:
    """Report that the device has accepted the command. Call it within `execute`."""
    if listeners := _LISTENERS.get():
        listeners.pop()()
