"""Derives a command's outcome from how far its write got."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.contracts.gated_driver import NOT_ACTIVE
from gateway.core.errors import LinkError
from gateway.core.pair.late_inhibition import has_lost_role, inhibition_check
from gateway.kit.line_queue import QUEUE_DEADLINE, QueueDeadline, WithdrawnError

OnSending: TypeAlias = Callable[[], None]
"""A callback that the driver calls just before it sends a write to the device."""


class WriteError(Exception):
    """The device responded with an error to a write, or to a request that prepares it."""

    def __init__(self, reason: str, *, was_not_executed: bool, is_transient: bool = False) -> None:
        """Set `was_not_executed` only if the response proves that the request had no effect."""
        super().__init__(reason)
        self.was_not_executed: Final = was_not_executed
        self.is_transient: Final = is_transient


async def write_outcome(
    command: Command, clock: Clock, write: Callable[[OnSending], Awaitable[object]]
) -> CommandResult | None:
    """Run `write(sending)` and return the failure result, or None if the device confirmed the write.

    `write` calls `sending()` just before each request that changes the device. Until the first call, the
    command can expire in a `LineQueue` or be inhibited. `write` raises `WriteError`, `LinkError`, `OSError`,
    or `ValueError` for a value that the device cannot store.
    """
    sent, is_inhibited = 0, inhibition_check(command)
    deadline = QueueDeadline(asyncio.current_task(), command.deadline_monotonic_ns)

    def sending() -> None:
        nonlocal sent
        if not sent and (clock.monotonic_ns() > command.deadline_monotonic_ns or is_inhibited()):
            raise WithdrawnError
        if has_lost_role():
            raise WithdrawnError
        sent += 1
        deadline.task = None  # a value that is partly written is completed

    token = QUEUE_DEADLINE.set(deadline)
    try:
        await write(sending)
    except WithdrawnError:
        if sent:
            return command.result(Outcome.UNKNOWN, f"{NOT_ACTIVE}; a part of the value was already written")
        return command.result(Outcome.EXPIRED, "the command expired while waiting for other requests")
    except (WriteError, LinkError, OSError, ValueError) as error:
        return failure_result(command, error, sent=sent)
    finally:
        QUEUE_DEADLINE.reset(token)
    return None


def failure_result(command: Command, error: Exception, *, sent: int) -> CommandResult:
    """Return the result of a write that failed after `sent` requests that change the device."""
    reason = str(error) or type(error).__name__
    if sent > 1:
        return command.result(Outcome.UNKNOWN, f"{reason}; a part of the value was already written")
    if isinstance(error, WriteError) and (not sent or error.was_not_executed):
        return command.result(
            Outcome.REJECTED, reason, cause=RejectionCause.DEVICE, is_transient=error.is_transient
        )
    if sent:
        return command.result(Outcome.UNKNOWN, reason)
    cause = RejectionCause.VALUE if isinstance(error, ValueError) else RejectionCause.OFFLINE
    return command.result(Outcome.REJECTED, reason, cause=cause)
