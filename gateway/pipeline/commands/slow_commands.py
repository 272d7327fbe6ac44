"""Follows commands that a device has accepted and finishes later, and reports those that do not finish."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from gateway.core.acceptance import UNFINISHED_COMMANDS
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.errors import StorageError
from gateway.core.formatting import first_few
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.tasks import Launch, RunInThread
from gateway.pipeline.commands.audit import ALARM, TRAVEL, Audit, AuditRecord, audit_record
from gateway.pipeline.commands.failures import printable

_log = logging.getLogger("gateway.flow.gatekeeper")

UNFINISHED_NS: Final = 60 * NS_PER_S  # how long a failure after the acceptance degrades the health
_UNFINISHED_NAMED: Final = 3


class MovingSwitch(NamedTuple):
    """A command that its device has accepted, and not finished yet."""

    device: str
    tag: str
    is_of_centre: bool  # a server has told its client of the acceptance, and may owe it the end


class SlowCommands:
    """The moving switches, and the alarm for those that fail. Used only from the event loop.

    The audit step `TRAVEL` is on disk before a sender learns of the acceptance. Unless a success or the step
    `ALARM` follows it, the next start raises the alarm.
    """

    def __init__(
        self,
        *,
        clock: Clock,
        audit: Audit,
        unreported: Sequence[AuditRecord],
        run_in_thread: RunInThread,
        launch: Launch,
    ) -> None:
        """`unreported` is as in `AuditContents`."""
        self._clock: Final = clock
        self._audit: Final = audit
        self._unreported = unreported
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self.moving: Final[set[MovingSwitch]] = set()  # a tag has one command at a time
        self._failed: list[tuple[int, AuditRecord]] = []  # with monotonic times, oldest first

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
                accepted = command.result(Outcome.ACCEPTED)
                await self._write(TRAVEL, audit_record(command, accepted, self._clock.wall_ns()))
                if switch in self.moving:
                    tell()
            finally:
                is_told.set()

        def on_accepted() -> None:
            self.moving.add(switch)
            if tell_sender is not None:
                self._launch("accepted command", announce(tell_sender))

        try:
            (result,) = await send(on_accepted)
            if switch.is_of_centre and switch in self.moving:
                await is_told.wait()
                if not result.outcome.is_confirmed:
                    record = audit_record(command, result, self._clock.wall_ns())
                    self._failed.append((self._clock.monotonic_ns(), record))
        finally:
            self.moving.discard(switch)
        return result

    def on_started(self) -> None:
        """Raise the alarm for the commands that the last run has not reported."""
        self._failed += [(self._clock.monotonic_ns(), record) for record in self._unreported]
        self._unreported = ()

    def each_second(self) -> None:
        """End the report of each failure after `UNFINISHED_NS`."""
        while self._failed and self._clock.monotonic_ns() - self._failed[0][0] >= UNFINISHED_NS:
            self._launch("reported command", self._write(ALARM, self._failed.pop(0)[1]))

    def components(self) -> Iterator[Component]:
        """Yield a degraded component while a failure is reported."""
        reasons: dict[str, str] = {}  # by tag, newest first
        for _, record in reversed(self._failed):
            reasons.setdefault(record.target, printable(record.reason))
        if reasons:
            texts = [f"the command for {tag} did not finish ({reason})" for tag, reason in reasons.items()]
            reason = first_few(texts, _UNFINISHED_NAMED)
            yield Component(
                kind=ComponentKind.SERVICE,
                name=UNFINISHED_COMMANDS,
                state=ComponentState.DEGRADED,
                reason=reason,
                message=reason,
                causes=frozenset(f"{record.id} {record.time}" for _, record in self._failed),
            )

    async def _write(self, step: str, record: AuditRecord) -> None:
        try:
            await self._run_in_thread(partial(self._audit.record_step, record, self._clock.wall_ns(), step))
        except StorageError as error:
            facts = {"target": record.target, "id": record.id, "step": step, "fault": str(error)}
            _log.error("cannot write a command's step to the audit file", extra=facts)
