"""Takes a command that has passed its checks through the audit file and its queue to the driver."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeAlias

import msgspec

from gateway.core.acceptance import awaiting_acceptance
from gateway.core.command import (
    Command,
    CommandResult,
    Outcome,
    RejectionCause,
    skipped_result,
)
from gateway.core.contracts.shared_writes import SharedWriteTarget, shares_writes
from gateway.core.errors import StorageError
from gateway.core.pair.late_inhibition import (
    HOLDS_ROLE,
    INHIBITION,
    reject_if_inhibited,
    with_inhibit_as_cause,
)
from gateway.core.ports import CommandTarget
from gateway.pipeline.commands.admission import Admission
from gateway.pipeline.commands.audit import (
    NEVER_SENT,
)
from gateway.pipeline.commands.authority import ROLE_LOST, is_in_term, late_check
from gateway.pipeline.commands.checks import (
    HEARTBEAT_ISSUER,
    Rejection,
    audit_failure,
    rejection,
)
from gateway.pipeline.commands.ledger import Ledger
from gateway.pipeline.commands.point_queue import QueueEntry
from gateway.pipeline.commands.selections import OpenSelection, Selections
from gateway.pipeline.commands.slow_commands import SlowCommands

log = logging.getLogger("gateway.flow.gatekeeper")

Progress: TypeAlias = Callable[[CommandResult], None]
CallDriver: TypeAlias = Callable[[CommandTarget, Command, Callable[[], None]], Awaitable[CommandResult]]
CallCombining: TypeAlias = Callable[
    [SharedWriteTarget, Sequence[Command]], Awaitable[Sequence[CommandResult]]
]

_NOT_COMBINED: Final = rejection(
    "the values no longer fit into one write; send the command again", RejectionCause.OFFLINE
)


class Execution:
    """Executes admitted commands. Every write to a device passes `send`."""

    def __init__(
        self,
        admission: Admission,
        ledger: Ledger,
        selections: Selections,
        slow: SlowCommands,
        call_driver: CallDriver,
        call_combining: CallCombining,
    ) -> None:
        self._call_driver: Final = call_driver
        self._call_combining: Final = call_combining
        self._admission: Final = admission
        self._ledger: Final = ledger
        self._selections: Final = selections
        self._slow: Final = slow

    async def run(
        self,
        queue_entry: QueueEntry,
        route: CommandTarget,
        on_progress: Progress,
        selected: OpenSelection | None = None,
        on_accepted: Callable[[], None] | None = None,
    ) -> CommandResult:
        """Audit a queued command, send it at its turn, and audit and return its result."""
        try:
            rejected = await self._accept(queue_entry, route, on_progress)
        except StorageError as error:
            rejected = audit_failure(str(error))  # part of the audit line may have reached the disk
        command = queue_entry.command
        if rejected is not None:
            return await self.abandon(command, rejected.result(command), selected)

        def on_sent() -> None:
            self._admission.free_link(queue_entry)
            on_progress(command.result(Outcome.SENT))

        def send(on_moving: Callable[[], None]) -> Awaitable[Sequence[CommandResult]]:
            def on_device_accepted() -> None:
                self._admission.free_link(queue_entry)
                on_moving()

            return self.send([command], route, on_sent, on_device_accepted)

        result = await self._slow.follow(command, send, on_accepted)
        await self._ledger.finish(command, result)
        return result

    async def run_combined(
        self, entries: Sequence[QueueEntry], route: CommandTarget, still_fits: Callable[[], bool]
    ) -> list[CommandResult]:
        """Like `run`, for commands that share one request and have all reached their turn."""
        commands = [entry.command for entry in entries]
        failure = await self._accept_all(entries)
        if failure is None and not still_fits():
            failure = _NOT_COMBINED.result(commands[0])
        if failure is None:
            results = await self.send(commands, route, lambda: None)
        else:
            results = _with_others_skipped(commands, failure)
        await self._ledger.finish_all(commands, results)
        return results

    async def _accept_all(self, entries: Sequence[QueueEntry]) -> CommandResult | None:
        """Audit commands that share one request. Return the result of the first that must not be sent."""
        for entry in entries:
            entry.has_started = True
        try:
            await self._ledger.accept_all([entry.command for entry in entries])
        except StorageError as error:
            return audit_failure(str(error)).result(entries[0].command)
        for entry in entries:
            self._admission.record_acceptance(entry.command)
        for entry in entries:
            if (late := entry.outdated or self._admission.recheck_after_audit(entry.command)) is not None:
                return late.result(entry.command)
        return None

    async def abandon(
        self, command: Command, result: CommandResult, selected: OpenSelection | None
    ) -> CommandResult:
        """End an admitted command without sending it, and return `result`."""
        if selected is not None:
            await self._selections.abort(selected, result.reason)
        await self._ledger.finish(command, result)
        return result

    async def _accept(
        self, queue_entry: QueueEntry, route: CommandTarget, on_progress: Progress
    ) -> Rejection | None:
        """Audit a command and wait for its turn. Return a rejection or None. Raises `StorageError`.

        A queued command is audited twice, so that after a crash the file shows whether it may have been sent.
        """
        admission = self._admission
        if queue_entry.waits_for:
            waits = f"waiting for {queue_entry.waits_for}"
            await self._ledger.accept(queue_entry.command, waits)
            on_progress(queue_entry.command.result(Outcome.ACCEPTED, waits))
            if rejected := (
                await admission.wait_for_point(queue_entry)
                or await admission.wait_for_link(queue_entry)
                or admission.recheck(queue_entry, route)
            ):
                return rejected
        command, queue_entry.has_started = queue_entry.command, True
        await self._ledger.accept(command)
        admission.record_acceptance(command)
        if (late := queue_entry.outdated or admission.recheck_after_audit(command)) is not None:
            return late
        if not queue_entry.waits_for:
            on_progress(command.result(Outcome.ACCEPTED))
        return None

    async def send(
        self,
        commands: Sequence[Command],
        route: CommandTarget,
        on_sent: Callable[[], None],
        on_accepted: Callable[[], None] | None = None,
    ) -> list[CommandResult]:
        """Have the driver execute one write. The results are final, even if the driver raises.

        Several commands must be a run of `SharedRequests`.
        """
        gate = self._admission.gate
        term = gate.term
        is_heartbeat = commands[0].issuer == HEARTBEAT_ISSUER  # a wait could trip the device's timer
        if not is_heartbeat and (wait_ns := gate.partner_writes.wait_ns(commands[0].device)):
            await asyncio.sleep(wait_ns / 1e9)
            for command in commands:
                if (late := self._admission.recheck_after_audit(command)) is not None:
                    return _with_others_skipped(commands, late.result(command))
        if not is_in_term(gate, term):
            return [ROLE_LOST.result(command) for command in commands]
        HOLDS_ROLE.set(lambda: is_in_term(gate, term))
        INHIBITION.set(late_check(gate, self._admission.inhibition))
        try:
            with awaiting_acceptance(on_accepted):
                if len(commands) > 1 and shares_writes(route):
                    returned = await self._call_combining(route, commands)
                else:
                    returned = [await self._call_driver(route, commands[0], on_sent)]
            pairs = list(zip(commands, returned, strict=True))
        except Exception as error:
            facts = {"target": commands[0].target, "id": commands[0].id}
            log.exception("driver failed to execute a command", extra=facts)
            reason = f"driver error, the command may have been sent: {type(error).__name__}: {error}"
            return [command.result(Outcome.UNKNOWN, reason) for command in commands]
        results = [self._final_result(command, result, term) for command, result in pairs]
        if len(commands) > 1 and all(result.outcome.is_unexecuted for result in results):
            inhibited = next(filter(None, map(reject_if_inhibited, commands)), None)
            if inhibited is not None and is_in_term(gate, term):
                return _with_others_skipped(commands, inhibited)
        return results

    def _final_result(self, command: Command, result: CommandResult, term: int) -> CommandResult:
        if result.outcome is Outcome.ACCEPTED:
            reason = "the driver returned no final outcome"
            return command.result(Outcome.UNKNOWN, reason)
        result = with_inhibit_as_cause(command, result)
        if result.cause is RejectionCause.INHIBITED and not is_in_term(self._admission.gate, term):
            return ROLE_LOST.result(command)
        return result if result.id == command.id else msgspec.structs.replace(result, id=command.id)


def _with_others_skipped(commands: Sequence[Command], failure: CommandResult) -> list[CommandResult]:
    return [failure if command.id == failure.id else skipped_result(command) for command in commands]


def interrupted_result(queue_entry: QueueEntry) -> CommandResult:
    """Return the result of a command whose task was cancelled or failed."""
    if queue_entry.has_started:
        return queue_entry.command.result(Outcome.UNKNOWN, "was interrupted; it may have been sent")
    return queue_entry.command.result(Outcome.REJECTED, NEVER_SENT)
