"""Select-before-operate: a point has at most one selection, exclusive to its issuer and limited in time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

import msgspec

from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.errors import StorageError
from gateway.core.pair.duty import Output, OutputGate
from gateway.core.pair.late_inhibition import INHIBITION
from gateway.core.ports import CommandTarget, is_select_target
from gateway.pipeline.commands.authority import ROLE_LOST, late_check, partner_write_pending
from gateway.pipeline.commands.checks import Rejection, rejection

log = logging.getLogger("gateway.flow.selections")

SELECTION_NS: Final = 30_000_000_000  # selection timeout; devices have shorter timeouts of their own
# Limit (Commands): Tags that are selected at the same time.
# Beyond: The selection is rejected.
SELECTIONS_MAX: Final = 64  # points selected at once
CANCEL_S: Final = 5.0  # timeout for a device to confirm a cancellation

SELECTED: Final = QueueLimit(
    noun="command_selected",
    unit="points",
    what="tags that are selected and not operated yet",
    beyond="further selections are rejected",
    lost="refused",
)

AuditCallback: TypeAlias = Callable[[Command, CommandResult, str], Awaitable[None]]


class OpenSelection(msgspec.Struct, eq=False):
    """A selection, from its request until it is used, is cancelled or expires."""

    command: Command  # the issuer, point and value that were selected
    route: CommandTarget
    over: asyncio.Future[None]
    until_ns: int = 0  # monotonic
    outdated: Rejection | None = None  # set if a reload has changed what its value means
    is_revoked: bool = False  # the gateway has lost the active role


class Selections:
    """The open selections of all points.

    The gatekeeper validates requests first. Used only from the event loop.
    """

    def __init__(
        self, *, clock: Clock, audit: AuditCallback, gate: OutputGate, inhibition: Callable[[str], str]
    ) -> None:
        """`audit(command, result, step)` writes a line to the audit file; it raises `StorageError`."""
        self._clock = clock
        self._audit = audit
        self._gate = gate
        self._inhibition = inhibition
        self._by_target: dict[str, OpenSelection] = {}
        self._overflows = 0

    def level(self) -> QueueLevel:
        """Return the number of open selections and its limit."""
        return SELECTED.at(len(self._by_target), SELECTIONS_MAX, self._overflows)

    def check(self, command: Command) -> Rejection | None:
        """Return a rejection if a command or selection conflicts with the current selections."""
        selected = self._by_target.get(command.target)
        if selected is None:
            if not command.selection:
                return None
            reason = (
                f"no selection {command.selection} of {command.target}: it was used, was cancelled or "
                "has expired"
            )
            return rejection(reason, RejectionCause.NOT_SELECTED)
        first = selected.command
        if command.selection != first.id or command.issuer != first.issuer:
            return rejection(f"{command.target} is selected by {first.issuer}", RejectionCause.SELECTED)
        if type(command.value) is not type(first.value) or command.value != first.value:
            reason = f"{command.target} was selected for {first.value!r}, found {command.value!r}"
            return rejection(reason, RejectionCause.NOT_SELECTED)
        if command.action != first.action:
            reason = f"{command.target} was selected for {first.action}, found {command.action}"
            return rejection(reason, RejectionCause.NOT_SELECTED)
        return selected.outdated

    def mark_outdated(self, check: Callable[[str], Rejection | None]) -> None:
        """Reject the operation of each selection for which `check(target)` returns a rejection."""
        for target, selected in self._by_target.items():
            selected.outdated = selected.outdated or check(target)

    def revoke_all(self) -> None:
        """End all selections without a request to the devices, whose own timeouts clear them."""
        for selected in list(self._by_target.values()):
            selected.is_revoked = True
            self._end(selected)

    def is_full(self) -> bool:
        """Return whether the selection limit is reached, and count a rejection if it is."""
        if len(self._by_target) < SELECTIONS_MAX:
            return False
        self._overflows += 1
        return True

    async def select(self, command: Command, route: CommandTarget) -> CommandResult:
        """Audit the request and select the point on the device. `command` has already been validated.

        If the driver does not support selection, the checks and the local reservation serve as the selection.
        """
        selected = OpenSelection(command, route, asyncio.get_running_loop().create_future())
        self._by_target[command.target] = selected
        result = command.result(Outcome.REJECTED)
        try:
            result = await self._request(selected)
            selected.until_ns = self._clock.monotonic_ns() + SELECTION_NS
        finally:  # if the caller is cancelled, the device's own timeout clears its selection
            if result.outcome is not Outcome.ACCEPTED:
                self._end(selected)
        return result

    async def _request(self, selected: OpenSelection) -> CommandResult:
        command, route = selected.command, selected.route
        accepted = command.result(Outcome.ACCEPTED)
        if wait_ns := self._gate.partner_writes.wait_ns(
            command.device
        ):  # the selection could lapse meanwhile
            result = partner_write_pending(wait_ns).result(command)
            await self._audit_or_log(command, result, "select")
            return result
        try:
            await self._audit(command, accepted, "select")
        except StorageError as error:
            reason = f"{error}; commands that cannot be audited are not executed"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.STORAGE)
        INHIBITION.set(late_check(self._gate, self._inhibition))
        try:
            result = accepted
            if is_select_target(route) and self._may_send(selected):
                result = await route.select(command)
        except Exception as error:
            log.exception("driver failed to select a tag", extra={"target": command.target, "id": command.id})
            reason = f"driver error: {type(error).__name__}: {error}"
            result = command.result(Outcome.UNKNOWN, reason)
        if not self._may_send(selected):
            result = ROLE_LOST.result(command)
        if result.outcome is Outcome.ACCEPTED:
            return accepted
        if result.outcome is Outcome.UNKNOWN:
            await self._cancel_on_device(selected)
        await self._audit_or_log(command, result, "select")
        return msgspec.structs.replace(result, id=command.id)

    def _may_send(self, selected: OpenSelection) -> bool:
        return not selected.is_revoked and self._gate.allows(Output.WRITE)

    def consume(self, command: Command) -> OpenSelection | None:
        """Consume and return the selection that `command` names, or None. It must have passed `check`."""
        if not command.selection:
            return None
        selected = self._by_target[command.target]
        self._end(selected)
        return selected

    async def watch(self, selection: str) -> None:
        """Wait until a selection is used or cancelled, and cancel it on timeout."""
        selected = self._find(selection)
        if selected is None:
            return
        rest_s = max(selected.until_ns - self._clock.monotonic_ns(), 0) / 1e9
        await asyncio.wait([selected.over], timeout=rest_s)
        if selected.is_revoked:
            await self.abort(selected, "this gateway lost the active role")
        elif not selected.over.done():
            await self.abort(selected, f"not operated within {SELECTION_NS / 1e9:g} s")

    async def cancel(self, selection: str) -> None:
        """Cancel a selection at its issuer's request. An unknown selection is ignored."""
        selected = self._find(selection)
        if selected is not None:
            await self.abort(selected, "cancelled by its issuer")

    async def abort(self, selected: OpenSelection, reason: str) -> None:
        """Cancel a selection locally and on the device, and audit that."""
        self._end(selected)
        await self._cancel_on_device(selected)
        command = selected.command
        result = command.result(Outcome.EXPIRED, reason)
        await self._audit_or_log(command, result, "cancel")

    async def _cancel_on_device(self, selected: OpenSelection) -> None:
        route, command = selected.route, selected.command
        if not is_select_target(route) or not self._may_send(selected):
            return
        try:
            async with asyncio.timeout(CANCEL_S):
                await route.cancel(command.id)
        except Exception:  # the device's own timeout will end the selection
            log.exception("cannot cancel a selection on the device", extra={"target": command.target})

    async def _audit_or_log(self, command: Command, result: CommandResult, step: str) -> None:
        try:
            await self._audit(command, result, step)
        except StorageError as error:
            log.error(
                "cannot write the end of a selection to the audit file",
                extra={"target": command.target, "id": command.id, "fault": str(error)},
            )

    def _find(self, selection: str) -> OpenSelection | None:
        matches = (
            selected
            for selected in self._by_target.values()
            if selected.command.id == selection and selected.until_ns
        )
        return next(matches, None)

    def _end(self, selected: OpenSelection) -> None:
        if self._by_target.get(selected.command.target) is selected:
            del self._by_target[selected.command.target]
        if not selected.over.done():
            selected.over.set_result(None)
