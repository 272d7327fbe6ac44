"""Lets a driver check whether a tag was inhibited while its command waited for its turn."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

from gateway.core.command import Command, CommandResult, Outcome, RefusalCause

INHIBITION: Final[ContextVar[Callable[[str], str] | None]] = ContextVar("inhibition", default=None)
"""Returns why `device/tag` is inhibited, or "". Set in the task that calls `CommandTarget.execute`."""


def inhibition_check(command: Command) -> Callable[[], bool]:
    """Return a function that tells any task whether the tag is inhibited. Call this within `execute`."""
    inhibition = INHIBITION.get()
    return lambda: inhibition is not None and bool(inhibition(command.target))


def reject_if_inhibited(command: Command) -> CommandResult | None:
    """Return the rejection of a command whose tag is inhibited now, or None. Call it within `execute`."""
    inhibition = INHIBITION.get()
    reason = "" if inhibition is None else inhibition(command.target)
    return command.result(Outcome.REJECTED, reason, cause=RefusalCause.INHIBITED) if reason else None
