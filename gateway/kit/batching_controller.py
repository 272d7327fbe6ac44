"""A `VariableController` whose protocol writes several variables in one request, with a result for each."""

from __future__ import annotations

import abc
from collections.abc import Hashable, Sequence
from functools import cached_property
from typing import Generic

import msgspec

from gateway.core.command import Command, CommandResult
from gateway.core.pair.late_inhibition import inhibition_check
from gateway.core.point import Value
from gateway.kit.line_queue import WithdrawnError
from gateway.kit.polled_controller import ClientT, ScanT
from gateway.kit.variable_controller import V, VariableController
from gateway.kit.variable_plan import VariableTarget
from gateway.kit.writes.batches import BatchExecutor, BatchFailures
from gateway.kit.writes.write_outcome import OnSending, WriteError, failure_result


class BatchingController(VariableController[ClientT, ScanT, V], Generic[ClientT, ScanT, V]):
    """Implements `BatchingTarget`."""

    # The protocol

    @abc.abstractmethod
    def count_for_request(self, client: ClientT, variables: Sequence[V]) -> int:
        """Return how many of the first variables are single numbers that one request can write."""

    @abc.abstractmethod
    async def write_variables(
        self, client: ClientT, values: Sequence[tuple[V, Value]], sending: OnSending
    ) -> Sequence[WriteError | None]:
        """Write the values in one request, and return the error of each.

        The result lacks the last values if the device has ignored them. A failure of the whole request is
        raised, as `write_outcome` describes.
        """

    # The driver

    @cached_property
    def _batches(self) -> BatchExecutor[VariableTarget[V]]:
        return BatchExecutor(self, self._executor, clock=self.clock)

    def batch_length(self, commands: Sequence[Command]) -> int:
        """Return how many of the first commands one request can carry."""
        return self._batches.batch_length(commands)

    async def execute_combined(self, commands: Sequence[Command]) -> Sequence[CommandResult]:
        """Send the commands, and return the result of each."""
        return await self._batches.execute_combined(commands)

    def fitting_count(self, targets: Sequence[VariableTarget[V]]) -> int:
        """Return for how many of the first targets one request can carry a number; see `BatchCommands`."""
        if self._client is None:
            return 0
        return self.count_for_request(self._client, [target.variable for target in targets])

    async def operate_batch(
        self, commands: Sequence[Command], targets: Sequence[VariableTarget[V]]
    ) -> BatchFailures | None:
        """Check the pulses and the layout, and send one request; see `BatchCommands`."""
        pairs = list(zip(commands, targets, strict=True))
        for command, target in pairs:
            if await self._admit(command, target):
                return None
        inhibition_checks = [inhibition_check(command) for command in commands]
        errors: list[WriteError | None] = []

        async def write(client: ClientT, sending: OnSending) -> None:
            def sending_all() -> None:
                if any(is_inhibited() for is_inhibited in inhibition_checks):
                    raise WithdrawnError
                sending()

            checked: set[Hashable] = set()
            for target in targets:
                if await self.layout_error(client, target, checked):
                    raise WithdrawnError
            if self.fitting_count(targets) < len(targets):  # a check has replaced the connection
                raise WithdrawnError
            values = [(target.variable, command.value) for command, target in pairs]
            errors.extend(await self.write_variables(client, values, sending_all))

        if (failure := await self._send(commands[0], write)) is None:
            return [
                None if error is None else failure_result(command, error, sent=1)
                for command, error in zip(commands, errors, strict=False)
            ]
        if failure.outcome.is_unexecuted:
            return None
        return [msgspec.structs.replace(failure, id=command.id) for command in commands]
