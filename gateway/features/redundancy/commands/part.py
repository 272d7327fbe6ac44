"""Connects the command path of one gateway to the active role and to the shared state."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from typing import Final

from gateway.cluster.commanding.executor import RETRY_S, NotExecutorError
from gateway.cluster.commanding.ids import SharedIds
from gateway.cluster.commanding.overrides import SharedOverrides
from gateway.cluster.embedded.shared_store import StoreUnavailableError
from gateway.cluster.wire.commands import Check, Delete, Put
from gateway.core.bounded import QueueLevel
from gateway.core.command import Arrival
from gateway.core.pair.duty import Output
from gateway.core.service import ServiceHealth
from gateway.features.redundancy.commands.forced_ids import ForcedIds
from gateway.features.redundancy.commands.messages import MessageTurns
from gateway.features.redundancy.commands.pulses import SharedPulses
from gateway.features.redundancy.ports import NotActiveError, Pair, PairPart
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.interventions import Intervention
from gateway.pipeline.commands.overrides import ManualOverrides

_DRAIN_POLL_S: Final = 0.02


class ActiveGateway:
    """The `Executor` of a pair, in which all commands and overrides are shared."""

    def __init__(self, pair: Pair) -> None:
        self._role: Final = pair.role
        self.member: Final = pair.spec.member

    @property
    def current(self) -> int | None:
        """As `Executor.current`."""
        return self._role.holder

    @property
    def has_majority(self) -> bool:
        """As `Executor.has_majority`."""
        return self._role.has_majority

    @property
    def is_forced(self) -> bool:
        """As `Executor.is_forced`."""
        return self._role.is_forced

    @property
    def may_release_alone(self) -> bool:
        """As `Executor.may_release_alone`."""
        return self._role.is_forced

    def shares_command(self, arrival: Arrival) -> bool:  # noqa: ARG002
        """As `Executor.shares_command`."""
        return True

    def shares_override(self, override: Intervention) -> bool:  # noqa: ARG002
        """As `Executor.shares_override`."""
        return True

    async def commit(self, changes: Sequence[Put | Delete], checks: Sequence[Check]) -> int | None:
        """As `Executor.commit`."""
        try:
            return await self._role.commit(changes, checks)
        except NotActiveError as error:
            raise NotExecutorError(str(error)) from error


class PairCommands(PairPart):
    """The pair's part for commands."""

    name = "commands"

    def __init__(self, pair: Pair) -> None:
        ports, executor = pair.ports, ActiveGateway(pair)
        self._pair: Final = pair
        self._dispatcher: Final = ports.host(CommandDispatcher)
        self._overrides: Final = SharedOverrides(ports, pair.store, executor, is_pair=True)
        self._forced: Final = ForcedIds(pair)
        self._ids: Final = SharedIds(pair.store, executor, self._overrides, ports.clock, self._forced)
        self._messages: Final = MessageTurns(pair)
        self._pulses: Final = SharedPulses(pair)
        ports.host(ManualOverrides).sharing = self._overrides
        self._earlier = self._dispatcher.share_ids(self._ids)
        self._dispatcher.sharing = self._messages

    async def run(self) -> None:
        """As `PairPart.run`."""
        async with asyncio.TaskGroup() as tasks:
            for run in (
                self._overrides.run,
                self._ids.run,
                self._forced.run,
                self._messages.run,
                self._pulses.run,
            ):
                tasks.create_task(run())
            await self._ids.share_earlier(self._earlier)
            self._earlier = []

    async def before_active(self) -> None:
        """Collect the ids that the store lacks, report abandoned recipes, and apply the shared overrides."""
        if self._pulses.ends():  # even after a planned switch, the partner may have been writing one
            self._pair.gate.partner_writes.expect()
        await self._forced.catch_up()
        for key, recipe in self._ids.take_abandoned_recipes().items():
            device = recipe.target.partition("/")[0]
            self._dispatcher.report_partner_recipe(device, member=recipe.member, identity=key.decode())
        while True:
            try:
                return await self._overrides.catch_up()
            except StoreUnavailableError:  # the caller limits the wait
                await asyncio.sleep(RETRY_S)

    async def drain(self) -> None:
        """Wait for the commands and pulses in progress. New messages are left to the partner."""
        while self._pair.gate.allows(Output.WRITE):
            if not (self._messages.is_busy or self._dispatcher.in_flight or self._pulses.are_running()):
                return
            await asyncio.sleep(_DRAIN_POLL_S)

    async def after_active(self) -> None:
        """Wait for the responses to the last writes, and share their results."""
        while True:
            is_idle = not self._dispatcher.busy_devices()
            if not self._pair.role.is_forced:
                await self._ids.flush()
            if is_idle:
                return
            await asyncio.sleep(_DRAIN_POLL_S)

    def health(self) -> ServiceHealth:
        """Report unconfirmed inhibits, and messages that no gateway is known to have handled."""
        return ServiceHealth(
            warnings=(*self._overrides.warnings(), *self._messages.warnings(), *self._forced.warnings())
        )

    def levels(self) -> Iterator[QueueLevel]:
        """Yield the number of held messages."""
        yield self._messages.level()
