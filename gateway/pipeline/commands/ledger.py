"""Records commands and their results: in the audit file, the memory of ids, counters and failures."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import (
    Arrival,
    Command,
    CommandResult,
    Outcome,
    RejectionCause,
)
from gateway.core.errors import StorageError
from gateway.core.tasks import RunInThread
from gateway.pipeline.commands.audit import (
    Audit,
    AuditContents,
    Key,
    KnownCommand,
    describe_request,
    group_record,
)
from gateway.pipeline.commands.failures import Failures
from gateway.pipeline.commands.group_result import first_failure
from gateway.pipeline.commands.memory import ACCEPTED_IDS, ACCEPTED_MAX, REJECTED_IDS, REJECTED_MAX, Memory
from gateway.pipeline.commands.sharing import IdSharing
from gateway.pipeline.commands.unfinished import UnfinishedCommands

log = logging.getLogger("gateway.flow.gatekeeper")


class Ledger:
    """The record of all commands. Used only from the event loop; files are written in a thread."""

    def __init__(
        self,
        *,
        clock: Clock,
        audit: Audit,
        opened: AuditContents,
        unfinished: UnfinishedCommands,
        run_in_thread: RunInThread,
        on_result: Callable[[Command, CommandResult], None],
    ) -> None:
        self._clock: Final = clock
        self._audit: Final = audit
        self._unfinished: Final = unfinished
        self._run_in_thread = run_in_thread
        self._on_result: Final = on_result
        self._accepted: Final = Memory(opened.taken, ACCEPTED_MAX)
        self._rejected: Final = Memory(opened.refused, REJECTED_MAX)
        # result futures of accepted, unfinished commands
        self._result_futures: Final[dict[Key, asyncio.Future[CommandResult]]] = {}
        self.outcomes: Final = Counter[Outcome]()
        self.failures: Final = Failures(clock)
        self.sharing: IdSharing | None = None

    def levels(self) -> tuple[QueueLevel, QueueLevel]:
        """Return the sizes and limits of the id caches."""
        return (
            ACCEPTED_IDS.at(len(self._accepted), self._accepted.limit, self._accepted.evicted),
            REJECTED_IDS.at(len(self._rejected), self._rejected.limit, self._rejected.evicted),
        )

    def accepted(self) -> list[KnownCommand]:
        """Return the accepted commands that are remembered, oldest first."""
        return list(self._accepted)

    def find(self, key: Key, request: bytes = b"") -> KnownCommand | None:
        """Return the command with this issuer and id, or None if it is not remembered."""
        known = self._accepted.get(key) or self._rejected.get(key)
        if self.sharing is not None:
            known = self.sharing.find(key, request, known)
        return known

    def remember_rejected(self, known: KnownCommand, command: Command, arrival: Arrival) -> None:
        """Remember a rejected command, so that a duplicate gets the same result."""
        if known.result.cause is not RejectionCause.STANDBY:  # its sender retries until a gateway is active
            self._rejected.remember(known)
            if self.sharing is not None:
                self.sharing.reject(known, command, arrival)

    def start(self, known: KnownCommand) -> None:
        """Remember an accepted command. Duplicates wait until `complete` is called."""
        self._accepted.remember(known)
        self._result_futures[known.key] = asyncio.get_running_loop().create_future()

    async def claim(self, known: KnownCommand, command: Command, arrival: Arrival) -> CommandResult | None:
        """As `IdSharing.claim`."""
        return None if self.sharing is None else await self.sharing.claim(known, command, arrival)

    def complete(self, known: KnownCommand) -> None:
        """Pass `known.result`, which is now final, to the waiting duplicates."""
        self._result_futures.pop(known.key).set_result(known.result)
        if self.sharing is not None:
            self.sharing.finish(known)

    async def handle_duplicate(self, command: Command, known: KnownCommand, request: bytes) -> CommandResult:
        """Return the result of the first command with this id, or reject a different request."""
        if request != known.request:
            reason = f"the id was already used for {describe_request(known.request)}; expected a unique id"
            return await self.reject(command, command.result(Outcome.REJECTED, reason))
        result_future = self._result_futures.get(known.key)
        return known.result if result_future is None else await asyncio.shield(result_future)

    def report(self, command: Command, result: CommandResult, *, is_listed: bool = True) -> None:
        """Notify the listeners of a final result. A failure is made visible if `is_listed`."""
        self._on_result(command, result)
        if is_listed and not result.outcome.is_confirmed and not command.group:  # a group fails only once
            self.failures.record(command, result)

    async def accept(self, command: Command, waits: str = "") -> None:
        """Audit the acceptance of a command, as in `Audit.accept`. Raises `StorageError`."""
        await self._run_in_thread(partial(self._audit.accept, command, self._clock.wall_ns(), waits))
        if waits:
            await self._run_in_thread(self._audit.sync_waiting)

    async def accept_all(self, commands: Sequence[Command]) -> None:
        """Audit the acceptance of commands that share one request. Raises `StorageError`."""
        results = [command.result(Outcome.ACCEPTED) for command in commands]
        await self._run_in_thread(partial(self._audit.record_all, commands, results, self._clock.wall_ns()))

    async def accept_group(self, commands: Sequence[Command], result: CommandResult) -> None:
        """Audit the acceptance of a command with several values. Raises `StorageError`."""
        record = group_record(commands, result, self._clock.wall_ns())
        await self._run_in_thread(partial(self._audit.record_group, record, is_accepted=True))

    async def finish_group(
        self, commands: Sequence[Command], result: CommandResult, *, is_accepted: bool
    ) -> None:
        """Count and audit the outcome of a command with several values, and report its failure."""
        self.outcomes.update(part.result.outcome for part in result.parts)
        if (index := first_failure(result.parts)) is not None:
            self.failures.record(commands[index], result)
        record = group_record(commands, result, self._clock.wall_ns())
        if record.incomplete:
            self._unfinished.report(record)
        try:
            await self._run_in_thread(partial(self._audit.record_group, record, is_accepted=is_accepted))
        except StorageError as error:
            facts = _log_fields(commands[0], result, error)
            log.error("cannot write a command's outcome to the audit file", extra=facts)

    async def finish(self, command: Command, result: CommandResult) -> None:
        """Report and audit the outcome of an accepted command."""
        self.report(command, result)
        try:
            await self._run_in_thread(partial(self._audit.finish, command, result, self._clock.wall_ns()))
        except StorageError as error:
            log.error(
                "cannot write a command's outcome to the audit file",
                extra=_log_fields(command, result, error),
            )

    async def finish_all(self, commands: Sequence[Command], results: Sequence[CommandResult]) -> None:
        """Like `finish`, for commands that share one request."""
        for command, result in zip(commands, results, strict=True):
            self.report(command, result)
        try:
            await self._run_in_thread(
                partial(self._audit.record_all, commands, results, self._clock.wall_ns())
            )
        except StorageError as error:
            facts = _log_fields(commands[0], results[0], error)
            log.error("cannot write a command's outcome to the audit file", extra=facts)

    async def reject(
        self, command: Command, result: CommandResult, *, step: str = "", is_listed: bool = True
    ) -> CommandResult:
        """Count, report and audit a rejection, and return `result`. `step` is as in `AuditRecord`."""
        self.outcomes[result.outcome] += 1
        if not step:
            self.report(command, result, is_listed=is_listed)
        try:
            await self._run_in_thread(
                partial(self._audit.reject, command, result, self._clock.wall_ns(), step)
            )
        except StorageError as error:
            log.error(
                "cannot write a rejected command to the audit file", extra=_log_fields(command, result, error)
            )
        return result

    async def audit_selection(self, command: Command, result: CommandResult, step: str) -> None:
        """Audit a step of a selection. Raises `StorageError`."""
        await self._run_in_thread(partial(self._audit.select, command, result, self._clock.wall_ns(), step))

    async def trace(self, command: Command, result: CommandResult) -> str:
        """Audit a step of a bridge command. Return the error message, or "" on success."""
        try:
            await self._run_in_thread(partial(self._audit.trace, command, result, self._clock.wall_ns()))
        except StorageError as error:
            return str(error)
        return ""


def _log_fields(command: Command, result: CommandResult, error: Exception) -> dict[str, str]:
    return {"target": command.target, "id": command.id, "outcome": result.outcome.value, "fault": str(error)}
