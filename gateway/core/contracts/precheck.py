"""The optional interface of drivers that check a device's state just before each write."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, runtime_checkable

from gateway.core.command import Command, CommandResult


@runtime_checkable
class PrecheckingTarget(Protocol):
    """A driver that can make those checks in advance, before the first value of a recipe is written."""

    async def precheck(self, commands: Sequence[Command]) -> CommandResult | None:
        """Return the result of the first command that would not be sent now, or None. Write nothing.

        The commands are valid, and for one device.
        """
        ...
