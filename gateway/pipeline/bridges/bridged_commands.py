"""Commands that go back over a bridge: of what is shown calculated, to the tag behind it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Protocol

from gateway.core.command import CommandResult, Outcome, RefusalCause
from gateway.core.point import INNER, Value
from gateway.core.ports import CommandService
from gateway.core.role import Role
from gateway.pipeline.bridges.route import InverseMapping
from gateway.pipeline.translate.command import Refusal


class RefusingService(CommandService, Protocol):
    """Where refusals are written down, too."""

    async def refuse(self, refusal: Refusal, *, issuer: str) -> None:
        """Write down what is no command."""
        ...


class BridgedCommandService:
    """A `CommandService` for servers, with the checks, the audit and the results of the one behind it."""

    def __init__(self, commands: RefusingService) -> None:
        self._commands: Final = commands
        self._inverses: Mapping[tuple[str, str], InverseMapping] = {}

    def set(self, inverses: Mapping[tuple[str, str], InverseMapping]) -> None:
        """Use these from now on, by device and tag of the calculated points."""
        self._inverses = inverses

    def offline_reason(self, device: str) -> str:
        """As `CommandService.offline_reason`."""
        return self._commands.offline_reason(device.removeprefix(INNER))

    async def command(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        selection: str = "",
        role: Role | None = None,
    ) -> CommandResult:
        """As `CommandService.command`."""
        inverse = self._inverses.get((device, tag))
        if inverse is None:
            return await self._commands.command(
                device, tag, value, issuer=issuer, selection=selection, role=role
            )
        converted = _converted(inverse, value)
        if isinstance(converted, Refusal):
            return await self._refuse(converted, issuer)
        return await self._commands.command(
            inverse.device, inverse.tag, converted[0], issuer=issuer, selection=selection, role=role
        )

    async def select(self, device: str, tag: str, value: Value, *, issuer: str) -> CommandResult:
        """As `CommandService.select`."""
        inverse = self._inverses.get((device, tag))
        if inverse is None:
            return await self._commands.select(device, tag, value, issuer=issuer)
        converted = _converted(inverse, value)
        if isinstance(converted, Refusal):
            return await self._refuse(converted, issuer)
        return await self._commands.select(inverse.device, inverse.tag, converted[0], issuer=issuer)

    async def cancel(self, selection: str) -> None:
        """As `CommandService.cancel`."""
        await self._commands.cancel(selection)

    async def _refuse(self, refusal: Refusal, issuer: str) -> CommandResult:
        await self._commands.refuse(refusal, issuer=issuer)
        return CommandResult(id="", outcome=Outcome.REJECTED, reason=refusal.reason, cause=RefusalCause.VALUE)


def _converted(inverse: InverseMapping, value: Value) -> tuple[Value] | Refusal:
    try:
        return (inverse.convert(value),)
    except (ArithmeticError, ValueError) as error:
        target = f"{inverse.device}/{inverse.tag}"
        reason = f"{target}: found {value!r}, for which its expression has no value ({error})"
        return Refusal(reason=reason, target=target)
