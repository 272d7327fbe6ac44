"""Routes a command for a calculated point back over its bridge to the underlying tag."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol

from gateway.core.changes.served_table import HELD_PREFIX
from gateway.core.command import SET, Action, Assignment, CommandResult, Outcome, RejectionCause
from gateway.core.point import INTERNAL_PREFIX, Value
from gateway.core.ports import CommandService
from gateway.core.role import Role
from gateway.pipeline.bridges.route import InverseMapping
from gateway.pipeline.translate.commands.command import RejectedCommand


class RejectionAuditingService(CommandService, Protocol):
    """A `CommandService` that can also audit rejected commands."""

    async def refuse(self, rejection: RejectedCommand, *, issuer: str) -> None:
        """Audit a request that was rejected before it became a command."""
        ...


class BridgedCommandService:
    """A `CommandService` for servers that converts bridged commands and delegates checks and auditing."""

    def __init__(
        self, commands: RejectionAuditingService, doubt: Callable[[str, str], str] = lambda _device, _tag: ""
    ) -> None:
        """`doubt(device, tag)` returns why it is unknown which output the server's address means, or ""."""
        self._commands: Final = commands
        self._doubt: Final = doubt
        self._inverses: Mapping[tuple[str, str], InverseMapping] = {}

    def set(self, inverses: Mapping[tuple[str, str], InverseMapping]) -> None:
        """Replace the inverse mappings, which are keyed by the device and tag of each calculated point."""
        self._inverses = inverses

    def offline_reason(self, device: str) -> str:
        """Return why the device is offline, as in `CommandService.offline_reason`."""
        if device.startswith(HELD_PREFIX):
            return ""
        return self._commands.offline_reason(device.removeprefix(INTERNAL_PREFIX))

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
        on_accepted: Callable[[], None] | None = None,
    ) -> CommandResult:
        """Execute a command, redirected to the underlying tag if the point has an inverse mapping."""
        if self._is_held(device, tag):
            return await self._reject_held(device, tag, value, issuer, action)
        if (inverse := self._inverses.get((device, tag))) is not None:
            converted = _convert(inverse, value)
            if isinstance(converted, RejectedCommand):
                return await self._reject(converted, issuer)
            device, tag, value = inverse.device, inverse.tag, converted[0]
        return await self._commands.command(
            device,
            tag,
            value,
            issuer=issuer,
            selection=selection,
            role=role,
            action=action,
            on_accepted=on_accepted,
        )

    async def command_all(
        self, assignments: Sequence[Assignment], *, issuer: str, role: Role | None = None
    ) -> CommandResult:
        """Execute a command with several values, each redirected as in `command`."""
        redirected = []
        for assignment in assignments:
            if self._is_held(assignment.device, assignment.tag):
                return await self._reject_held(
                    assignment.device, assignment.tag, assignment.value, issuer, assignment.action
                )
            inverse = self._inverses.get((assignment.device, assignment.tag))
            if inverse is None:
                redirected.append(assignment)
                continue
            converted = _convert(inverse, assignment.value)
            if isinstance(converted, RejectedCommand):
                return await self._reject(converted, issuer)
            redirected.append(
                Assignment(
                    device=inverse.device, tag=inverse.tag, value=converted[0], action=assignment.action
                )
            )
        return await self._commands.command_all(redirected, issuer=issuer, role=role)

    async def reject(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        reason: str,
        cause: RejectionCause = RejectionCause.VALUE,
        action: Action = SET,
    ) -> CommandResult:
        """Audit and report a rejected command under the name of the underlying tag."""
        if self._is_held(device, tag):
            return await self._reject_held(device, tag, value, issuer, action)
        if (inverse := self._inverses.get((device, tag))) is not None:
            device, tag = inverse.device, inverse.tag
        return await self._commands.reject(
            device, tag, value, issuer=issuer, reason=reason, cause=cause, action=action
        )

    async def select(
        self, device: str, tag: str, value: Value, *, issuer: str, action: Action = SET
    ) -> CommandResult:
        """Select a point, redirected to the underlying tag if it has an inverse mapping."""
        if self._is_held(device, tag):
            return await self._reject_held(device, tag, value, issuer, action)
        if (inverse := self._inverses.get((device, tag))) is not None:
            converted = _convert(inverse, value)
            if isinstance(converted, RejectedCommand):
                return await self._reject(converted, issuer)
            device, tag, value = inverse.device, inverse.tag, converted[0]
        return await self._commands.select(device, tag, value, issuer=issuer, action=action)

    async def cancel(self, selection: str) -> None:
        """Cancel a selection in the wrapped service."""
        await self._commands.cancel(selection)

    def _is_held(self, device: str, tag: str) -> bool:
        return device.startswith(HELD_PREFIX) or bool(self._doubt(device, tag))

    async def _reject_held(
        self, device: str, tag: str, value: Value, issuer: str, action: Action
    ) -> CommandResult:
        doubt, tag = self._doubt(device, tag), tag.partition(" ")[0]  # without its `expr`
        device = device.removeprefix(HELD_PREFIX).removeprefix(INTERNAL_PREFIX)
        reason = doubt or (
            f"the address belonged to another output, and its move to {device}/{tag} is not accepted"
        )
        return await self._commands.reject(
            device, tag, value, issuer=issuer, reason=reason, cause=RejectionCause.INHIBITED, action=action
        )

    async def _reject(self, rejection: RejectedCommand, issuer: str) -> CommandResult:
        await self._commands.refuse(rejection, issuer=issuer)
        return CommandResult(
            id="", outcome=Outcome.REJECTED, reason=rejection.reason, cause=RejectionCause.VALUE
        )


def _convert(inverse: InverseMapping, value: Value) -> tuple[Value] | RejectedCommand:
    try:
        return (inverse.convert(value),)
    except (ArithmeticError, ValueError) as error:
        target = f"{inverse.device}/{inverse.tag}"
        reason = f"{target}: found {value!r}, for which its expression cannot be evaluated ({error})"
        return RejectedCommand(reason=reason, target=target)
