"""In a flood of commands, the excess is rejected and audited up to a limit, and beyond that only counted."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from types import SimpleNamespace
from typing import Any
from unittest import mock

from gateway.aio.clock import SystemClock
from gateway.core.command import CommandResult, Outcome, Policy, RejectionCause
from gateway.core.pair.duty import OutputGate
from gateway.core.role import Role
from gateway.pipeline.commands.checks import Rejection, rejection
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.execution import Progress
from gateway.pipeline.commands.point_queue import IN_FLIGHT_MAX
from gateway.pipeline.commands.rules import CompiledRule
from gateway.pipeline.commands.submissions import IN_FLIGHT_WITH_REJECTED_MAX
from gateway.pipeline.translate.commands.command import ParsedCommand, RejectedCommand
from tests.support.virtual_time import run


class Gate:
    """A fake gatekeeper that records rejections and executes all other commands."""

    gate = OutputGate(SystemClock())
    share_ids = busy_devices = None

    def __init__(self) -> None:
        self.refused: list[RejectedCommand] = []

    async def reject(self, rejection: RejectedCommand, *, issuer: str) -> CommandResult:
        await asyncio.sleep(0)  # simulates the disk write
        self.refused.append(rejection)
        return CommandResult(
            id=rejection.id or "", outcome=Outcome.REJECTED, reason=rejection.reason, cause=rejection.cause
        )

    async def execute_parsed(self, parsed: ParsedCommand, *_rest: object, **_more: object) -> CommandResult:
        await asyncio.sleep(0)
        return CommandResult(id=parsed.id or "", outcome=Outcome.SENT)


def test_excess_commands_are_rejected_and_audited_and_a_flood_is_counted() -> None:
    gate = Gate()
    launched: list[Coroutine[Any, Any, None]] = []
    dispatcher = CommandDispatcher(
        gatekeeper=gate,  # type: ignore[arg-type]  # a fake
        clock=SimpleNamespace(wall_ns=lambda: 0, monotonic_ns=lambda: 0),  # type: ignore[arg-type]  # a fake
        launch=lambda _name, work: launched.append(work),
        target_of=lambda _device: None,
        hold=lambda: None,
        release=lambda: None,
    )
    rule = CompiledRule(mock.MagicMock(), mock.MagicMock(), Policy())
    parsed = ParsedCommand(
        device="d", tag="t", value=1, id="a", issued_ns=None, ttl_ns=None, reply_topic=b"ack"
    )
    message = mock.MagicMock(uplink="u", skipped_bytes=0)
    with mock.patch.object(dispatcher, "parse", return_value=(rule, parsed)):
        for _ in range(IN_FLIGHT_WITH_REJECTED_MAX + 3):
            dispatcher.on_message(message)
    assert len(launched) == dispatcher.in_flight == IN_FLIGHT_WITH_REJECTED_MAX
    assert dispatcher.unaudited == message.reply.call_count == message.acknowledge.call_count == 3

    async def main() -> None:
        for work in launched:
            await work

    run(main())
    assert dispatcher.in_flight == 0
    assert len(gate.refused) == IN_FLIGHT_WITH_REJECTED_MAX - IN_FLIGHT_MAX
    assert {(rejected.target, rejected.id) for rejected in gate.refused} == {("d/t", "a")}
    assert f"{IN_FLIGHT_MAX} commands" in gate.refused[0].reason


def test_reading_continues_while_a_server_command_waits_for_a_slow_device() -> None:
    holds: list[int] = []

    class Slow(Gate):
        async def execute_parsed(
            self, parsed: ParsedCommand, _route: object, on_progress: Progress, **_more: object
        ) -> CommandResult:
            assert sum(holds) == 1
            on_progress(CommandResult(id="a", outcome=Outcome.ACCEPTED))
            on_progress(CommandResult(id="a", outcome=Outcome.SENT))
            assert sum(holds) == 0
            assert dispatcher.in_flight == 1
            return CommandResult(id="a", outcome=Outcome.SENT)

    dispatcher = CommandDispatcher(
        gatekeeper=Slow(),  # type: ignore[arg-type]  # a fake
        clock=SimpleNamespace(wall_ns=lambda: 0, monotonic_ns=lambda: 0),  # type: ignore[arg-type]  # a fake
        launch=lambda _name, work: work.close(),
        target_of=lambda _device: None,
        hold=lambda: holds.append(1),
        release=lambda: holds.append(-1),
    )
    assert run(dispatcher.command("d", "t", 1, issuer="server:hmi")).outcome is Outcome.SENT
    assert holds == [1, -1]


def test_selection_by_a_server_client_is_watched_for_expiry() -> None:
    calls: list[tuple[str, str]] = []

    class Selecting(Gate):
        async def select(self, parsed: ParsedCommand, _route: object, *, issuer: str) -> CommandResult:
            calls.append((parsed.tag, issuer))
            outcome = Outcome.ACCEPTED if parsed.tag == "t" else Outcome.REJECTED
            return CommandResult(id="s1", outcome=outcome)

        async def watch_selection(self, selection: str) -> None:
            calls.append(("watch", selection))

    holds: list[int] = []
    launched: list[Coroutine[Any, Any, None]] = []
    dispatcher = CommandDispatcher(
        gatekeeper=Selecting(),  # type: ignore[arg-type]  # a fake
        clock=SimpleNamespace(wall_ns=lambda: 0, monotonic_ns=lambda: 0),  # type: ignore[arg-type]  # a fake
        launch=lambda _name, work: launched.append(work),
        target_of=lambda _device: None,
        hold=lambda: holds.append(1),
        release=lambda: holds.append(-1),
    )

    async def main() -> None:
        assert (await dispatcher.select("d", "t", 1, issuer="server:hmi")).id == "s1"
        assert (await dispatcher.select("d", "other", 1, issuer="server:hmi")).outcome is Outcome.REJECTED
        for work in launched:
            await work

    run(main())
    assert calls == [("t", "server:hmi"), ("other", "server:hmi"), ("watch", "s1")]
    assert holds == [1, -1, 1, -1]
    assert dispatcher.in_flight == 0


def test_user_with_too_low_a_role_is_rejected_unless_the_id_was_executed() -> None:
    class Judge(Gate):
        def result_of(self, identity: str, *, issuer: str) -> CommandResult | None:
            return CommandResult(id=identity, outcome=Outcome.SENT) if identity == "old" else None

        def check_role(self, target: str, role: Role) -> Rejection | None:
            return (
                rejection(f"{target}: not for {role.word}", RejectionCause.ROLE)
                if role < Role.ENGINEER
                else None
            )

    gate = Judge()
    service = CommandDispatcher(
        gatekeeper=gate,  # type: ignore[arg-type]  # a fake
        clock=SimpleNamespace(wall_ns=lambda: 0, monotonic_ns=lambda: 0),  # type: ignore[arg-type]  # a fake
        launch=lambda _name, _work: None,
        target_of=lambda _device: None,
        hold=lambda: None,
        release=lambda: None,
    )

    def outcome(identity: str | None, role: Role | None) -> tuple[Outcome, RejectionCause | None]:
        parsed = ParsedCommand(
            device="d", tag="t", value=1, id=identity, issued_ns=None, ttl_ns=None, reply_topic=None
        )
        result = run(service.execute(parsed, issuer="user:otto", role=role))
        return result.outcome, result.cause

    assert outcome(None, Role.OPERATOR) == (Outcome.REJECTED, RejectionCause.ROLE)
    assert outcome("new", Role.OPERATOR) == (Outcome.REJECTED, RejectionCause.ROLE)
    assert outcome("old", Role.OPERATOR) == (Outcome.SENT, None)
    assert outcome(None, Role.ENGINEER) == (Outcome.SENT, None)
    assert outcome(None, None) == (Outcome.SENT, None)  # a program, which has no role
    assert [rejected.reason for rejected in gate.refused] == ["d/t: not for operator"] * 2
