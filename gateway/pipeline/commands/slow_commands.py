"""Follows commands that a device has accepted and finishes later, and reports those that do not finish."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, NamedTuple

from gateway.core.acceptance import awaiting_termination, current_termination
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.tasks import Launch
from gateway.pipeline.commands.audit import TERMINATION, TRAVEL, audit_record
from gateway.pipeline.commands.unfinished import UnfinishedCommands

_log = logging.getLogger("gateway.flow.gatekeeper")


class MovingSwitch(NamedTuple):
    """A command that its device has accepted, and not finished yet."""

    device: str
    tag: str
    is_of_centre: bool  # a server has told its client of the acceptance, and may owe it the end


class SlowCommands:
    """The moving switches. Used only from the event loop.

    The audit step `TRAVEL` is on disk before a sender learns of the acceptance. Unless a success or the step
    `ALARM` follows it, the next start raises the alarm.
    """

    def __init__(self, *, clock: Clock, unfinished: UnfinishedCommands, launch: Launch) -> None:
        self._clock: Final = clock
        self._unfinished: Final = unfinished
        self._launch: Final = launch
        self.moving: Final[set[MovingSwitch]] = set()  # a tag has one command at a time

    async def follow(
        self,
        command: Command,
        send: Callable[[Callable[[], None]], Awaitable[Sequence[CommandResult]]],
        tell_sender: Callable[[], None] | None,
    ) -> CommandResult:
        """Return the result of `send(on_accepted)`. Call `tell_sender` at the device's acceptance."""
        switch = MovingSwitch(command.device, command.target, is_of_centre=tell_sender is not None)
        is_told = asyncio.Event()

        async def announce(tell: Callable[[], None]) -> None:
            try:
                record = audit_record(command, command.result(Outcome.ACCEPTED), self._clock.wall_ns())
                await self._unfinished.audit_step(TRAVEL, record)
                if switch in self.moving:
                    tell()
            finally:
                is_told.set()

        def on_accepted() -> None:
            self.moving.add(switch)
            if tell_sender is not None:
                self._launch("accepted command", announce(tell_sender))

        try:
            with awaiting_termination(current_termination()) as termination:
                (result,) = await send(on_accepted)
            termination.call_on_failure(partial(self._audit_negative_termination, command))
            if switch.is_of_centre and switch in self.moving:
                await is_told.wait()
                if not result.outcome.is_confirmed:
                    self._unfinished.report(audit_record(command, result, self._clock.wall_ns()))
        finally:
            self.moving.discard(switch)
        return result

    def _audit_negative_termination(self, command: Command) -> None:
        """Record the failure of a command that already has its result, whose sender may not learn of it."""
        reason = "confirmed, but then: the device sent a negative termination"
        facts = {"target": command.target, "id": command.id, "issuer": command.issuer, "reason": reason}
        _log.warning("a command failed after its confirmation", extra=facts)
        record = audit_record(command, command.result(Outcome.UNKNOWN, reason), self._clock.wall_ns())
        self._launch("failed command", self._unfinished.audit_step(TERMINATION, record))
