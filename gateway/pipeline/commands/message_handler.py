"""Executes the commands that arrive as messages, acknowledges the messages and replies."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from gateway.aio.tasks.eager import start_eagerly
from gateway.core.clock import Clock
from gateway.core.command import (
    CommandResult,
    Outcome,
)
from gateway.core.pair.duty import Output
from gateway.core.tasks import Launch
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from gateway.pipeline.commands.point_queue import IN_FLIGHT_MAX
from gateway.pipeline.commands.rules import CompiledRule
from gateway.pipeline.commands.submissions import (
    IN_FLIGHT_WITH_REJECTED_MAX,
    Submissions,
    too_many,
)
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.translate.commands.command import (
    PAYLOAD_BYTES_MAX,
    RejectedCommand,
)
from gateway.pipeline.translate.commands.command_group import (
    ParsedMessage,
    target_of_message,
)

_TOO_LARGE: Final = 413


class MessageHandler:
    """The part of `CommandDispatcher` for uplink messages."""

    def __init__(
        self,
        gatekeeper: Gatekeeper,
        submissions: Submissions,
        *,
        clock: Clock,
        launch: Launch,
        leads: Callable[[], Awaitable[bool]] | None,
    ) -> None:
        self._gatekeeper: Final = gatekeeper
        self._submissions: Final = submissions
        self._clock: Final = clock
        self._launch: Final = launch
        self._leads: Final = leads

    def handle(
        self, message: CommandMessage, rule: CompiledRule | None, parsed: ParsedMessage | None
    ) -> None:
        """Execute the command in a message, and reply."""
        if message.skipped_bytes and parsed is not None:
            parsed = _too_long(parsed, message.skipped_bytes)
        if rule is None or parsed is None:
            message.acknowledge()
            return
        if self._submissions.in_flight >= IN_FLIGHT_MAX:
            self._submissions.overload_rejections += 1
            parsed = too_many(parsed)
        if self._submissions.in_flight >= IN_FLIGHT_WITH_REJECTED_MAX:
            result = CommandResult(id=parsed.id or "", outcome=Outcome.REJECTED, reason="too many commands")
            rule.reply(message, parsed, result, self._clock.wall_ns())
            self._submissions.unaudited += 1
            message.acknowledge()
            return
        self._submissions.in_flight += 1
        self._submissions.hold()
        work = self._handle(message, rule, parsed)
        # Start eagerly: under heavy polling, each event loop iteration costs the command milliseconds.
        self._launch("command", work if self._needs_leader(rule) else start_eagerly(work))

    def _needs_leader(self, rule: CompiledRule) -> bool:
        """Return whether `leads` must agree. It also checks the site, so a pair needs it too."""
        return rule.rule.model.when == "leading" and self._gatekeeper.gate.allows(Output.WRITE)

    async def _handle(self, message: CommandMessage, rule: CompiledRule, parsed: ParsedMessage) -> None:
        is_open = True

        def close() -> None:
            """Acknowledge the message once its id is on disk or it is certain not to be executed."""
            nonlocal is_open
            if is_open:
                is_open = False
                self._submissions.release()
                message.acknowledge()

        def progress(result: CommandResult) -> None:
            if result.outcome is Outcome.ACCEPTED:
                close()
            if not rule.rule.model.responds_once:
                rule.reply(message, parsed, result, self._clock.wall_ns())

        try:
            if self._needs_leader(rule) and not (self._leads and await self._leads()):
                return  # the leader handles the command and replies
            issuer = f"uplink:{message.uplink}"
            if isinstance(parsed, RejectedCommand):
                result = await self._gatekeeper.reject(parsed, issuer=issuer)
            else:
                result = await self._submissions.submit(
                    parsed
                    if rule.rule.model.rule.dedupe == "id"
                    else msgspec.structs.replace(parsed, id=None),
                    progress,
                    issuer=issuer,
                    arrival=rule.arrival(message, parsed),
                    policy=rule.policy,
                )
                if parsed.id is not None:
                    result = msgspec.structs.replace(result, id=parsed.id)
            self._submissions.record_last(parsed, result)
            rule.reply(message, parsed, result, self._clock.wall_ns())
        finally:
            self._submissions.in_flight -= 1
            close()


def _too_long(parsed: ParsedMessage, size_bytes: int) -> RejectedCommand:
    target = target_of_message(parsed)
    reason = f"{target}: found {size_bytes} bytes, expected at most {PAYLOAD_BYTES_MAX}"
    return RejectedCommand(reason=reason, target=target, reply_topic=parsed.reply_topic, status=_TOO_LARGE)
