"""Commands that programs send over HTTP, carried out by the command service."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from gateway.aio.eager import begun
from gateway.core.clock import Clock
from gateway.core.command import AgeProof, Arrival, CommandResult, Outcome, Policy
from gateway.core.tasks import Launch
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.translate.command import ParsedCommand, Refusal

WAIT_S: Final = 30.0  # for a command to end: after it the answer says how far it is
# Limit (Commands): HTTP requests that wait for the result of their command.
# Beyond: The response is sent as soon as the command is accepted.
WAITING_MAX: Final = 8  # further ones are answered once accepted: others need connections too
UNFINISHED: Final = 202  # the answer's code where the command goes on
MINUTE_NS: Final = 60_000_000_000
# Limit (Commands): Audit entries in a minute for HTTP commands without a valid token.
# Beyond: Further attempts are only counted.
FORBIDDEN_WRITTEN_MAX: Final = 30  # to the audit in a minute, to spare the disk; others are counted
TARGET_CHARACTERS_MAX: Final = 256  # in the audit, of what somebody without a token asks for
_LIVE: Final = Arrival(expiry_ns=0)  # its sender waits for the answer: it is as old as its request
_LIVE_POLICY: Final = Policy(age_proof=AgeProof.LIVE_DELIVERY)  # where the command does not say its time


class HttpCommands:
    """Implements `CommandSource`."""

    def __init__(
        self,
        commands: CommandDispatcher,
        *,
        clock: Clock,
        launch: Launch,
    ) -> None:
        self._commands: Final = commands
        self._launch: Final = launch
        self._monotonic_ns: Final = clock.monotonic_ns
        self._waiting = 0
        self._forbidden_since_ns = 0
        self._forbidden = 0  # since then
        self.wall_ns: Final = clock.wall_ns

    def has_callers(self) -> bool:
        """As `CommandSource.has_callers`."""
        return bool(self._commands.callers)

    def caller_of(self, token: bytes) -> str | None:
        """As `CommandSource.caller_of`."""
        return self._commands.callers.with_token(token)

    def known(self, caller: str, identity: str) -> CommandResult | None:
        """As `CommandSource.known`."""
        return self._commands.known(identity, issuer=_issuer(caller))

    def forbid(self, target: str, peer: str, *, done: Callable[[], None]) -> None:
        """As `CommandSource.forbid`."""

        now_ns = self._monotonic_ns()
        if now_ns - self._forbidden_since_ns > MINUTE_NS:
            self._forbidden_since_ns, self._forbidden = now_ns, 0
        self._forbidden += 1
        if self._forbidden > FORBIDDEN_WRITTEN_MAX:
            self._commands.flooded()
            done()
            return

        async def write_down() -> None:
            said = Refusal(reason=f"no valid token, from {peer}", target=target[:TARGET_CHARACTERS_MAX])
            try:
                await self._commands.refuse(said, issuer="http")
            finally:
                done()

        self._launch("command", write_down())

    def execute(
        self, caller: str, target: str, payload: bytes, *, done: Callable[[int | None, CommandResult], None]
    ) -> None:
        """As `CommandSource.execute`."""
        said, code = self._commands.callers.understood(caller, target, payload)

        def give(late_code: int | None, result: CommandResult) -> None:
            self._waiting -= 1
            done(late_code or code, result)

        answer = _Answer(give, patience_s=WAIT_S if self._waiting < WAITING_MAX else 0.0)
        self._waiting += 1
        self._launch("command", begun(self._execute(said, _issuer(caller), answer)))

    async def _execute(self, said: ParsedCommand | Refusal, issuer: str, answer: _Answer) -> None:
        try:
            result = await self._commands.execute(
                said,
                issuer=issuer,
                arrival=_LIVE,
                policy=_LIVE_POLICY if isinstance(said, Refusal) or said.issued_ns is None else Policy(),
                on_progress=answer.progress,
            )
        except BaseException:
            reason = "was interrupted, it may have been carried out; the log of the gateway has the details"
            answer.give(CommandResult(id=said.id or "", outcome=Outcome.UNKNOWN, reason=reason))
            raise
        answer.give(result)


class _Answer:
    """To one request: what became of its command, or how far it is when patience ends."""

    def __init__(self, give: Callable[[int | None, CommandResult], None], *, patience_s: float) -> None:
        self._give: Callable[[int | None, CommandResult], None] | None = give
        self._newest: CommandResult | None = None
        self._is_late = patience_s <= 0
        loop = asyncio.get_running_loop()
        self._timer: Final = None if self._is_late else loop.call_later(patience_s, self._end_patience)

    def progress(self, result: CommandResult) -> None:
        """It is accepted, or sent and now to be verified."""
        self._newest = result
        if self._is_late:
            self._end_patience()

    def give(self, result: CommandResult, code: int | None = None) -> None:
        """Answer, unless that is done."""
        give, self._give = self._give, None
        if self._timer is not None:
            self._timer.cancel()
        if give is not None:
            give(code, result)

    def _end_patience(self) -> None:
        self._is_late = True
        if self._newest is not None:  # else it is not on disk yet, and nothing can be said
            self.give(self._newest, UNFINISHED)


def _issuer(caller: str) -> str:
    """As the audit file has it. An id belongs to its issuer."""
    return f"http:{caller}"
