"""Commands to devices: which tag, select before operate, how many at once, read-back.

A driver says what its protocol does, in a `DeviceCommands`. The `CommandExecutor` does the rest.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Mapping
from typing import Final, Generic, TypeVar

import msgspec

from gateway.client.command_slots import CommandSlots
from gateway.client.read_back import ReadBack, Verification
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.point import Value

SELECTIONS_MAX: Final = 256

TargetT = TypeVar("TargetT")
SelectionT = TypeVar("SelectionT")


def command_bounds(kind: str, peers: str) -> tuple[Bound, Bound]:
    """Of commands and of selections, for a driver's metrics. `peers`: what people call its devices."""
    commands = Bound(
        noun=f"{kind}_commands",
        unit="commands",
        what=f"commands in progress at the {peers} of a link",
        beyond="further ones are rejected",
        lost="refused",
        labels=("link",),
    )
    selections = Bound(
        noun=f"{kind}_selections",
        unit="selections",
        what=f"selections that {peers} have confirmed and that are not used yet",
        beyond="the oldest is forgotten, and its command rejected",
        lost="forgotten",
        labels=("link",),
    )
    return commands, selections


class DeviceCommands(Generic[TargetT, SelectionT]):
    """What a protocol does for a command; `operate` at least. A target says how one tag is written.

    A selection is whatever `operate` and `cancel` need to know of it.
    """

    def objection(self, target: TargetT, value: Value) -> str:  # noqa: ARG002 - for those that have one
        """Why the device cannot be given this value, without asking it; empty where it can."""
        return ""

    def waits(self, target: TargetT) -> bool:  # noqa: ARG002 - as above
        """Whether a command waits while too many are under way. What switches must not."""
        return False

    def needs_selection(self, target: TargetT) -> bool:  # noqa: ARG002 - as above
        """Whether the device is to select the point before it operates."""
        return False

    async def select(self, command: Command, target: TargetT) -> SelectionT | CommandResult | None:  # noqa: ARG002 - as above
        """The selection that the device confirmed, or why there is none. None: it has nothing to select."""
        return None

    async def operate(
        self, command: Command, target: TargetT, selection: SelectionT | None
    ) -> CommandResult | None:
        """Have it done. None: the device confirmed it. Anything else is final, a refusal too."""
        raise NotImplementedError

    def forget(self, target: TargetT, selection: SelectionT) -> None:
        """This selection will not be used: nothing has to be sent for that."""

    async def cancel(self, target: TargetT, value: Value, selection: SelectionT) -> None:  # noqa: ARG002 - as above
        """Somebody gives a selection up: tell the device, where its protocol can."""
        self.forget(target, selection)

    def rounded(self, target: TargetT, value: Value) -> Value:  # noqa: ARG002 - as above
        """Return `value` rounded to the steps of the target. The default is for targets without steps."""
        return value

    def read_back(self, target: TargetT, value: Value) -> ReadBack | None:  # noqa: ARG002 - as above
        """Where it shows that the command was carried out; None where the confirmation is enough."""
        return None


class _Selected(msgspec.Struct, Generic[TargetT, SelectionT], frozen=True):
    target: TargetT
    value: Value
    selection: SelectionT | None


class CommandExecutor(Generic[TargetT, SelectionT]):
    """A `CommandTarget`, `JudgingTarget` and `SelectTarget` for the devices of one link."""

    def __init__(
        self,
        commands: DeviceCommands[TargetT, SelectionT],
        targets: Mapping[tuple[str, str], TargetT],
        *,
        at_once: Mapping[str, int],
        bounds: tuple[Bound, Bound],
        clock: Clock,
        peer: str = "device",
        setting: str = "",
    ) -> None:
        """`targets`: by device and tag. `at_once`: how many commands each device may have under way.

        `bounds`: `command_bounds`. `peer`: what people call a device. `setting`: the key for `at_once`.
        """
        self._commands: Final = commands
        self._targets: Final = dict(targets)
        self._places: Final = {
            name: CommandSlots(name, most, clock=clock, setting=setting) for name, most in at_once.items()
        }
        self._bounds: Final = bounds
        self._peer: Final = peer
        self._selections: OrderedDict[str, _Selected[TargetT, SelectionT]] = OrderedDict()
        self._forgotten = 0

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        places, (commands, selections) = self._places.values(), self._bounds
        under_way, refused = sum(one.under_way for one in places), sum(one.refused for one in places)
        return (
            commands.at(under_way, sum(one.limit for one in places), refused),
            selections.at(len(self._selections), SELECTIONS_MAX, self._forgotten),
        )

    def forget_selections(self) -> None:
        """The link is gone, and with it every selection."""
        self._selections.clear()

    def value_objection(self, command: Command) -> str:
        """As `JudgingTarget.value_objection`."""
        target = self._targets.get((command.device, command.tag))
        return "" if target is None else self._commands.objection(target, command.value)

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """As `RoundingTarget.written_value`."""
        target = self._targets.get((device, tag))
        return None if target is None else self._commands.rounded(target, value)

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """As `CommandTarget.execute`; with a selection that went before only the operate is sent."""
        selected = self._selections.pop(command.selection, None) if command.selection else None
        target = self._targets.get((command.device, command.tag)) if selected is None else selected.target
        if target is None:
            return _not_writable(command)
        if command.selection and (selected is None or selected.value != command.value):
            reason = f"the {self._peer} holds no such selection any more"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.NOT_SELECTED)
        selection = None if selected is None else selected.selection
        refusal = await self._enter(command, target, waits=self._commands.waits(target))
        if refusal is not None:
            self._forget(target, selection)
            return refusal
        try:
            if selected is None and self._commands.needs_selection(target):
                found = await self._commands.select(command, target)
                if isinstance(found, CommandResult):
                    return found.of_selection()
                selection = found
            return await self._operate(command, target, selection, on_sent)
        finally:
            self._places[command.device].leave()

    async def select(self, command: Command) -> CommandResult:
        """As `SelectTarget.select`. A tag that has nothing to select is accepted, too."""
        target = self._targets.get((command.device, command.tag))
        if target is None:
            return _not_writable(command)
        refusal = await self._enter(command, target, waits=False)
        if refusal is not None:
            return refusal
        try:
            found = await self._commands.select(command, target)
        finally:
            self._places[command.device].leave()
        if isinstance(found, CommandResult):
            return found.of_selection()
        if len(self._selections) >= SELECTIONS_MAX:
            _, oldest = self._selections.popitem(last=False)
            self._forget(oldest.target, oldest.selection)
            self._forgotten += 1
        self._selections[command.id] = _Selected(target, command.value, found)
        return command.result(Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None:
        """As `SelectTarget.cancel`."""
        found = self._selections.pop(selection, None)
        if found is not None and found.selection is not None:
            await self._commands.cancel(found.target, found.value, found.selection)

    # Parts

    async def _enter(self, command: Command, target: TargetT, *, waits: bool) -> CommandResult | None:
        """Take a place at its device, which has to be left; why not, where there is none."""
        if why := self._commands.objection(target, command.value):
            return command.result(Outcome.REJECTED, why, cause=RefusalCause.VALUE)
        return await self._places[command.device].enter(command, waits=waits)

    def _forget(self, target: TargetT, selection: SelectionT | None) -> None:
        if selection is not None:
            self._commands.forget(target, selection)

    async def _operate(
        self,
        command: Command,
        target: TargetT,
        selection: SelectionT | None,
        on_sent: Callable[[], None],
    ) -> CommandResult:
        back = self._commands.read_back(target, command.value)
        if back is None:
            failure = await self._commands.operate(command, target, selection)
            return failure or command.result(Outcome.SENT)
        verification = Verification(back)
        if not verification.begin():
            self._forget(target, selection)
            reason = "too many commands wait for their read-back already"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.CROWDED)
        try:
            failure = await self._commands.operate(command, target, selection)
            if failure is not None:
                return failure
            on_sent()
            return await verification.result(command, peer=self._peer)
        finally:
            verification.end()


def _not_writable(command: Command) -> CommandResult:
    reason = f"{command.target} cannot be written"
    return command.result(Outcome.REJECTED, reason, cause=RefusalCause.NOT_WRITABLE)
