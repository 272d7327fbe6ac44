"""Passes parsed commands to the gatekeeper, and limits how many are in progress."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final

from gateway.core.bounded import QueueLimit
from gateway.core.command import (
    Arrival,
    Command,
    CommandResult,
    Outcome,
    Policy,
    RejectionCause,
)
from gateway.core.pair.duty import Duty
from gateway.core.ports import CommandTarget
from gateway.core.role import Role
from gateway.pipeline.commands.execution import Progress
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from gateway.pipeline.commands.point_queue import IN_FLIGHT_MAX
from gateway.pipeline.translate.commands.command import (
    ParsedCommand,
    RejectedCommand,
)
from gateway.pipeline.translate.commands.command_group import (
    ParsedGroup,
    ParsedMessage,
    target_of_message,
)

# including rejections being audited; further commands are only counted
IN_FLIGHT_WITH_REJECTED_MAX: Final = IN_FLIGHT_MAX + 1024
_TOO_MANY: Final = 429

IN_FLIGHT: Final = QueueLimit(
    noun="command_under_way",
    unit="commands",
    what="commands that are being validated, executed or written to the audit file",
    beyond="further ones are rejected",
    lost="refused",
)


class Submissions:
    """The commands in progress, from messages and from direct calls."""

    def __init__(
        self,
        gatekeeper: Gatekeeper,
        target_of: Callable[[str], CommandTarget | None],
        *,
        hold: Callable[[], None],
        release: Callable[[], None],
    ) -> None:
        self._gatekeeper: Final = gatekeeper
        self._target_of: Final = target_of
        # in a pair, a command waits for other machines, and the readers must not
        is_single = gatekeeper.gate.duty is Duty.SINGLE
        self.hold: Final = hold if is_single else lambda: None
        self.release: Final = release if is_single else lambda: None
        self.in_flight = 0  # commands being validated or executed
        self.last = ""  # one-line summary of the last command
        self.overload_rejections = 0  # commands rejected because too many were in flight
        self.unaudited = 0  # commands rejected during a flood without an audit record

    @contextmanager
    def track_in_flight(self) -> Iterator[Callable[[], None] | None]:
        """Count a command as in flight and pause the readers. Yield None if the limit is reached.

        Call the yielded function once the command is accepted. It resumes the readers, because the command
        may then wait for a slow device.
        """
        if self.in_flight >= IN_FLIGHT_MAX:
            self.overload_rejections += 1
            yield None
            return
        is_held = True

        def go_on() -> None:
            nonlocal is_held
            if is_held:
                is_held = False
                self.release()

        self.in_flight += 1
        self.hold()
        try:
            yield go_on
        finally:
            self.in_flight -= 1
            go_on()

    def submit(
        self,
        parsed: ParsedCommand | ParsedGroup,
        on_progress: Progress,
        *,
        issuer: str,
        arrival: Arrival,
        policy: Policy,
        selection: str = "",
        role: Role | None = None,
        on_accepted: Callable[[], None] | None = None,
    ) -> Awaitable[CommandResult]:
        """Have the gatekeeper execute a command or a group."""
        if isinstance(parsed, ParsedGroup):
            return self._gatekeeper.groups.execute(
                parsed, self.route_of, on_progress, issuer=issuer, arrival=arrival, policy=policy, role=role
            )
        route = self.route_of(parsed.device)
        return self._gatekeeper.execute_parsed(
            parsed,
            route,
            on_progress,
            issuer=issuer,
            arrival=arrival,
            policy=policy,
            selection=selection,
            on_accepted=on_accepted,
        )

    def route_of(self, device: str) -> CommandTarget:
        """Return the driver of a device, or a placeholder that rejects commands."""
        return self._target_of(device) or _MissingDriver()

    def record_last(self, parsed: ParsedMessage, result: CommandResult) -> None:
        """Update the summary of the last command."""
        target = target_of_message(parsed)
        value_text = f" = {parsed.value!r}" if isinstance(parsed, ParsedCommand) else ""
        if isinstance(parsed, ParsedGroup) and len(parsed.parts) > 1:
            value_text = f" and {len(parsed.parts) - 1} more"
        reason = f": {result.reason}" if result.reason else ""
        self.last = f"{target}{value_text} {result.outcome.value}{reason}"


def too_many(parsed: ParsedMessage) -> RejectedCommand:
    """Return the rejection of a command that exceeds `IN_FLIGHT_MAX`."""
    return RejectedCommand(
        reason=f"{IN_FLIGHT_MAX} commands are already in progress",
        target=target_of_message(parsed),
        reply_topic=parsed.reply_topic,
        id=parsed.id,
        status=_TOO_MANY,
        cause=RejectionCause.CROWDED,
    )


class _MissingDriver:
    """A placeholder for a missing driver. It rejects every command."""

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002
        reason = f"no driver for {command.device}"
        return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE)
