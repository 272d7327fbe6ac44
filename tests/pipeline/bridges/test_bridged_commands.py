"""Commands on a calculated value that a server exposes reach the source tag, in the tag's unit, including
selections.
"""

from __future__ import annotations

from gateway.core.command import SET, Action, CommandResult, Outcome
from gateway.core.point import Value
from gateway.core.role import Role
from gateway.pipeline.bridges.bridged_commands import BridgedCommandService
from gateway.pipeline.bridges.route import InverseMapping
from gateway.pipeline.translate.commands.command import RejectedCommand
from tests.support.virtual_time import run


class Commands:
    def __init__(self) -> None:
        self.seen: list[tuple[object, ...]] = []
        self.refused: list[tuple[str, str, str]] = []

    def offline_reason(self, device: str) -> str:
        return f"{device} is away"

    async def command(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        selection: str = "",
        role: Role | None = None,
        action: Action = SET,
        on_accepted: object = None,
    ) -> CommandResult:
        self.seen.append(("command", device, tag, value, issuer, selection, role))
        return CommandResult(id="c", outcome=Outcome.SENT)

    async def select(
        self, device: str, tag: str, value: Value, *, issuer: str, action: Action = SET
    ) -> CommandResult:
        self.seen.append(("select", device, tag, value, issuer))
        return CommandResult(id="s", outcome=Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None:
        self.seen.append(("cancel", selection))

    async def refuse(self, rejection: RejectedCommand, *, issuer: str) -> None:
        self.refused.append((rejection.target, rejection.reason, issuer))


def halve(value: Value) -> Value:
    if not isinstance(value, int):
        raise ArithmeticError("no number")
    return value // 2


def test_select_operate_and_cancel_go_to_the_tag() -> None:
    async def script() -> None:
        commands = Commands()
        bridged = BridgedCommandService(commands)
        bridged.set({("bridge:a", "x = value * 2"): InverseMapping("a", "x", halve)})
        assert (await bridged.select("bridge:a", "x = value * 2", 10, issuer="hmi")).id == "s"
        result = await bridged.command("bridge:a", "x = value * 2", 10, issuer="hmi", selection="s")
        assert result.outcome is Outcome.SENT
        await bridged.cancel("s")
        await bridged.select("a", "x", 10, issuer="hmi")
        await bridged.command("a", "x", 10, issuer="hmi")
        assert commands.seen == [
            ("select", "a", "x", 5, "hmi"),
            ("command", "a", "x", 5, "hmi", "s", None),
            ("cancel", "s"),
            ("select", "a", "x", 10, "hmi"),
            ("command", "a", "x", 10, "hmi", "", None),
        ]
        assert bridged.offline_reason("bridge:a") == "a is away"
        for rejected in (
            await bridged.command("bridge:a", "x = value * 2", "ten", issuer="hmi"),
            await bridged.select("bridge:a", "x = value * 2", "ten", issuer="hmi"),
        ):
            assert rejected.outcome is Outcome.REJECTED
            assert (
                rejected.reason
                == "a/x: found 'ten', for which its expression cannot be evaluated (no number)"
            )
        assert len(commands.seen) == 5
        assert commands.refused == [("a/x", rejected.reason, "hmi")] * 2, "each rejection is in the audit log"

    run(script())
