"""Executes consecutive values of a recipe in one request that has a result for each; see `BatchingTarget`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack
from itertools import takewhile
from typing import Final, Generic, Protocol, TypeAlias, TypeVar

import msgspec

from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, skipped_result
from gateway.core.point import Value
from gateway.kit.line_queue import URGENCY, Urgency
from gateway.kit.writes.commands import CommandExecutor
from gateway.kit.writes.read_back import ReadBack, Verification

TargetT = TypeVar("TargetT")
TargetT_contra = TypeVar("TargetT_contra", contravariant=True)

BatchFailures: TypeAlias = Sequence[CommandResult | None]
"""For each value of a request, its failure, or None if the device has confirmed it.

It ends early if the response shows that the device has ignored the other values.
"""


class BatchCommands(Protocol[TargetT_contra]):
    """The protocol-specific steps of a shared request."""

    def fitting_count(self, targets: Sequence[TargetT_contra]) -> int:
        """Return for how many of the first targets one request can carry a number."""
        ...

    async def operate_batch(
        self, commands: Sequence[Command], targets: Sequence[TargetT_contra]
    ) -> BatchFailures | None:
        """Check each value as `DeviceCommands.operate` does, and send them in one request.

        Return None if it is certain that nothing was written, whatever the reason.
        """
        ...

    def read_back(self, target: TargetT_contra, value: Value) -> ReadBack | None:
        """As `DeviceCommands.read_back`."""
        ...


class BatchExecutor(Generic[TargetT]):
    """A `BatchingTarget` for the devices of one link.

    A request that has written nothing is halved. Its cause may be its size, or one of its values, which
    finally goes alone and gets the same result as any single command.
    """

    def __init__(
        self,
        steps: BatchCommands[TargetT],
        executor: CommandExecutor[TargetT, None],
        *,
        clock: Clock,
        peer: str = "device",
    ) -> None:
        """`peer` is the term for a device in messages."""
        self._steps: Final = steps
        self._executor: Final = executor
        self._clock: Final = clock
        self._peer: Final = peer

    def batch_length(self, commands: Sequence[Command]) -> int:
        """Return how many of the first commands one request can carry."""
        return self._steps.fitting_count(self._targets(commands))

    async def execute_combined(self, commands: Sequence[Command]) -> Sequence[CommandResult]:
        """Send the commands in as few requests as the device accepts. A failure stops all later ones."""
        results: list[CommandResult] = []
        count_max, deadline_ns = len(commands), commands[0].deadline_monotonic_ns
        allowed_ns = deadline_ns - self._clock.monotonic_ns()
        while len(results) < len(commands) and all(result.outcome.is_confirmed for result in results):
            part = [
                msgspec.structs.replace(command, deadline_monotonic_ns=deadline_ns)
                for command in commands[len(results) : len(results) + count_max]
            ]
            count = self.batch_length(part)
            if count <= 1 or self._clock.monotonic_ns() > deadline_ns:
                results.append(await self._executor.execute(part[0], lambda: None))
            elif (shared := await self._send(part[:count])) is not None:
                results += shared
            else:
                count_max = count // 2
                continue
            deadline_ns = self._clock.monotonic_ns() + allowed_ns
        return [*results, *map(skipped_result, commands[len(results) :])]

    def _targets(self, commands: Sequence[Command]) -> list[TargetT]:
        """Return the targets of the first commands that are for this link."""
        targets = takewhile(lambda target: target is not None, map(self._executor.target_of, commands))
        return [target for target in targets if target is not None]

    async def _send(self, commands: Sequence[Command]) -> list[CommandResult] | None:
        """Send one request, and verify the values that have a read-back. Return None if it wrote nothing."""
        targets, slots = self._targets(commands), self._executor.slots_of(commands[0].device)
        if any(map(self._executor.validate_command, commands)) or await slots.enter(commands[0], waits=True):
            return None
        with ExitStack() as stack:
            stack.callback(slots.leave)
            stack.callback(URGENCY.reset, URGENCY.set(Urgency.COMMAND))
            verifications: list[Verification | None] = []
            for command, target in zip(commands, targets, strict=True):
                read_back = self._steps.read_back(target, command.value)
                verifications.append(verification := None if read_back is None else Verification(read_back))
                if verification is not None:
                    if not verification.start():
                        return None
                    stack.callback(verification.end)
            if (failures := await self._steps.operate_batch(commands, targets)) is None:
                return None
            return await asyncio.gather(*map(self._result, commands, failures, verifications))

    async def _result(
        self, command: Command, failure: CommandResult | None, verification: Verification | None
    ) -> CommandResult:
        if failure is not None or verification is None:
            return failure or command.result(Outcome.SENT)
        return await verification.result(command, peer=self._peer)
