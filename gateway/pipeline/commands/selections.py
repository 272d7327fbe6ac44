"""Points selected before they are operated: one selection each, its issuer's alone, for a limited time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final, TypeAlias

import msgspec

from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.errors import StorageError
from gateway.core.ports import CommandTarget, SelectTarget
from gateway.pipeline.commands.judgement import Objection, rejection

log = logging.getLogger("gateway.flow.selections")

SELECTION_NS: Final = 30_000_000_000  # then it is cancelled; devices have shorter limits of their own
# Limit (Commands): Points that are selected at the same time.
# Beyond: The selection is refused.
SELECTIONS_MAX: Final = 64  # points selected at once
CANCEL_S: Final = 5.0  # for a device to confirm that it forgot a selection

SELECTED: Final = Bound(
    noun="command_selected",
    unit="points",
    what="tags that are selected and not operated yet",
    beyond="further selections are refused",
    lost="refused",
)

Note: TypeAlias = Callable[[Command, CommandResult, str], Awaitable[None]]


class OpenSelection(msgspec.Struct, eq=False):
    """One selection, from the question to its use, its cancellation or its end."""

    command: Command  # as a command would be: who, which point, which value
    route: CommandTarget
    over: asyncio.Future[None]
    until_ns: int = 0  # monotonic


class Selections:
    """Those of all points, behind the gatekeeper, which judges first. Owned by the event loop."""

    def __init__(self, *, clock: Clock, note: Note) -> None:
        """`note(command, result, step)` writes a line to the audit file; it raises `StorageError`."""
        self._clock = clock
        self._note = note
        self._by_target: dict[str, OpenSelection] = {}
        self._crowded_out = 0

    def level(self) -> Level:
        """How many there are."""
        return SELECTED.at(len(self._by_target), SELECTIONS_MAX, self._crowded_out)

    def objection(self, command: Command) -> Objection | None:
        """Why a command or a selection cannot be, as the points are selected now."""
        selected = self._by_target.get(command.target)
        if selected is None:
            if not command.selection:
                return None
            reason = (
                f"no selection {command.selection} of {command.target}: it was used, cancelled or ran out"
            )
            return rejection(reason, RefusalCause.NOT_SELECTED)
        first = selected.command
        if command.selection != first.id or command.issuer != first.issuer:
            return rejection(f"{command.target} is selected by {first.issuer}", RefusalCause.SELECTED)
        if type(command.value) is not type(first.value) or command.value != first.value:
            reason = f"{command.target} was selected for {first.value!r}, found {command.value!r}"
            return rejection(reason, RefusalCause.NOT_SELECTED)
        return None

    def is_full(self) -> bool:
        """Whether one more would be too many; that it was asked for is counted."""
        if len(self._by_target) < SELECTIONS_MAX:
            return False
        self._crowded_out += 1
        return True

    async def select(self, command: Command, route: CommandTarget) -> CommandResult:
        """Write down that it is asked for, and have the device select. `command` is judged already.

        A route whose driver cannot select accepts: the checks and the reservation alone are the selection.
        """
        selected = OpenSelection(command, route, asyncio.get_running_loop().create_future())
        self._by_target[command.target] = selected
        result = command.result(Outcome.REJECTED)
        try:
            result = await self._ask(selected)
            selected.until_ns = self._clock.monotonic_ns() + SELECTION_NS
        finally:  # a device that selected for a caller who has gone forgets it by its own limit
            if result.outcome is not Outcome.ACCEPTED:
                self._end(selected)
        return result

    async def _ask(self, selected: OpenSelection) -> CommandResult:
        command, route = selected.command, selected.route
        accepted = command.result(Outcome.ACCEPTED)
        try:
            await self._note(command, accepted, "select")
        except StorageError as error:
            reason = f"{error}; what cannot be audited is not carried out"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.STORAGE)
        if not isinstance(route, SelectTarget):
            return accepted
        try:
            result = await route.select(command)
        except Exception as error:
            log.exception("a selection's route failed", extra={"target": command.target, "id": command.id})
            reason = f"its route failed: {type(error).__name__}: {error}"
            result = command.result(Outcome.UNKNOWN, reason)
        if result.outcome is Outcome.ACCEPTED:
            return accepted
        if result.outcome is Outcome.UNKNOWN:
            await self._forget_at_device(selected)
        await self._write_down(command, result, "select")
        return msgspec.structs.replace(result, id=command.id)

    def take(self, command: Command) -> OpenSelection | None:
        """The selection that `command` uses up; None where it names none. `objection` had none."""
        if not command.selection:
            return None
        selected = self._by_target[command.target]
        self._end(selected)
        return selected

    async def watch(self, selection: str) -> None:
        """Until it is used or cancelled; cancels it when its time runs out."""
        selected = self._find(selection)
        if selected is None:
            return
        rest_s = max(selected.until_ns - self._clock.monotonic_ns(), 0) / 1e9
        await asyncio.wait([selected.over], timeout=rest_s)
        if not selected.over.done():
            await self.give_up(selected, f"not operated within {SELECTION_NS / 1e9:g} s")

    async def cancel(self, selection: str) -> None:
        """As its issuer wants it; one that is not there any more is no fault."""
        selected = self._find(selection)
        if selected is not None:
            await self.give_up(selected, "cancelled by its issuer")

    async def give_up(self, selected: OpenSelection, reason: str) -> None:
        """End it here and at the device."""
        self._end(selected)
        await self._forget_at_device(selected)
        command = selected.command
        result = command.result(Outcome.EXPIRED, reason)
        await self._write_down(command, result, "cancel")

    async def _forget_at_device(self, selected: OpenSelection) -> None:
        route, command = selected.route, selected.command
        if not isinstance(route, SelectTarget):
            return
        try:
            async with asyncio.timeout(CANCEL_S):
                await route.cancel(command.id)
        except Exception:  # its own time limit ends it
            log.exception("a selection is not cancelled at its device", extra={"target": command.target})

    async def _write_down(self, command: Command, result: CommandResult, step: str) -> None:
        try:
            await self._note(command, result, step)
        except StorageError as error:
            log.error(
                "the end of a selection is not in the audit file",
                extra={"target": command.target, "id": command.id, "fault": str(error)},
            )

    def _find(self, selection: str) -> OpenSelection | None:
        found = (one for one in self._by_target.values() if one.command.id == selection and one.until_ns)
        return next(found, None)

    def _end(self, selected: OpenSelection) -> None:
        if self._by_target.get(selected.command.target) is selected:
            del self._by_target[selected.command.target]
        if not selected.over.done():
            selected.over.set_result(None)
