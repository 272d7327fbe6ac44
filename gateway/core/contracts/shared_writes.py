"""The optional interfaces of drivers whose writes carry several outputs, such as a CAN frame."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol, TypeAlias, TypeGuard, runtime_checkable

from gateway.core.command import Command, CommandResult
from gateway.core.contracts.abilities import implements


@runtime_checkable
class CombiningTarget(Protocol):
    """A driver that sends consecutive values of a command in one write."""

    def can_combine(self, commands: Sequence[Command]) -> bool:
        """Return whether one write can carry these valid commands.

        They are for different tags. All but the first may be for the devices of other drivers.
        """
        ...

    async def execute_combined(self, commands: Sequence[Command]) -> Sequence[CommandResult]:
        """Send all of the commands in one write, or none of them. Return the final result of each."""
        ...


@runtime_checkable
class BatchingTarget(Protocol):
    """A driver that sends consecutive numbers of a command in one request, and gets a result for each."""

    def batch_length(self, commands: Sequence[Command]) -> int:
        """Return how many of the first of these valid commands one request can carry.

        They set numbers of different tags. All but the first may be for the devices of other drivers.
        """
        ...

    async def execute_combined(self, commands: Sequence[Command]) -> Sequence[CommandResult]:
        """Send the commands, and return the final result of each. The device may apply them in any order.

        If they no longer fit one request, a failure stops the later requests.
        """
        ...


SharedWriteTarget: TypeAlias = CombiningTarget | BatchingTarget


def shares_writes(target: object) -> TypeGuard[SharedWriteTarget]:
    """Return whether a driver has `execute_combined`."""
    return implements(target, CombiningTarget) or implements(target, BatchingTarget)


class Inhibit(NamedTuple):
    """An inhibit or block, as it applies to the outputs of one tag."""

    reason: str  # such as "box/brake is inhibited by anna since …"
    outputs: tuple[str, ...]  # from `OutputResolvingLink.resolved_outputs`
    stored_value: str = ""  # an earlier result of `known_value`


Inhibits: TypeAlias = Callable[[], Sequence[Inhibit]]
"""Returns the active inhibits of a link. The result is the same object until they change."""


@runtime_checkable
class NeighbourWritingDriver(Protocol):
    """A driver that must send other outputs with a written one, and cannot read them from the device."""

    def use_inhibits(self, inhibits: Inhibits) -> None:
        """Set the source of the outputs that no write may change. Called once, before `run`."""
        ...

    def known_value(self, inhibit: Inhibit) -> str:
        """Return the value to store with an inhibit, in the driver's own notation, or "" for none.

        Without newer information, that is `inhibit.stored_value`.
        """
        ...
