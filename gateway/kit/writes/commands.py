"""Executes device commands: tag lookup, select-before-operate, concurrency limits and read-back.

A driver implements the protocol-specific steps in a `DeviceCommands`. `CommandExecutor` does the rest.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Container, Mapping
from functools import partial
from typing import Final, Generic, TypeVar

import msgspec

from gateway.core import acceptance
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Operation, Outcome, RejectionCause
from gateway.core.pair.late_inhibition import reject_if_inhibited
from gateway.core.point import Value
from gateway.kit.line_queue import URGENCY, Urgency
from gateway.kit.writes.command_slots import CommandSlots
from gateway.kit.writes.conflicts import Conflicts
from gateway.kit.writes.read_back import ReadBack, Verification

SELECTIONS_MAX: Final = 256

TargetT = TypeVar("TargetT")
SelectionT = TypeVar("SelectionT")


def command_limits(kind: str, peers: str) -> tuple[QueueLimit, QueueLimit]:
    """Return a driver's queue limit metrics for commands and selections. `peers` is its term for devices."""
    commands = QueueLimit(
        noun=f"{kind}_commands",
        unit="commands",
        what=f"commands in progress at the {peers} of a link",
        beyond="further ones wait; double commands, steps, pulses and selections are rejected",
        lost="refused",
        labels=("link",),
    )
    selections = QueueLimit(
        noun=f"{kind}_selections",
        unit="selections",
        what=f"selections that {peers} have confirmed and that are not used yet",
        beyond="the oldest is discarded, and its command rejected",
        lost="forgotten",
        labels=("link",),
    )
    return commands, selections


class DeviceCommands(Generic[TargetT, SelectionT]):
    """The protocol-specific steps of a command. Subclasses must implement at least `operate`.

    A target describes how one tag is written. A selection holds the state that `operate` and `cancel` need.
    """

    _is_device_commands = True  # for `is_select_target`: `select` and `cancel` have other signatures here

    def check_value(self, target: TargetT, value: Value) -> str:  # noqa: ARG002 - used by subclasses
        """Validate a value without contacting the device.

        Return the rejection reason, or "" if it is valid.
        """
        return ""

    def check_action(self, target: TargetT, command: Command) -> str:  # noqa: ARG002 - used by subclasses
        """Return why the target cannot perform `command.action`, such as a pulse's duration, or ""."""
        return ""

    def waits(self, target: TargetT) -> bool:
        """Return whether a `set` may wait for a free slot. Double points, steps and pulses must not wait."""
        return not self.needs_selection(target)

    def needs_selection(self, target: TargetT) -> bool:  # noqa: ARG002 - used by subclasses
        """Return whether the target requires select-before-operate."""
        return False

    # used by subclasses
    async def select(self, command: Command, target: TargetT) -> SelectionT | CommandResult | None:  # noqa: ARG002
        """Select the target.

        Return the confirmed selection, a failure result, or None if no selection is needed.
        """
        return None

    async def operate(
        self, command: Command, target: TargetT, selection: SelectionT | None
    ) -> CommandResult | None:
        """Send the command.

        Return None if the device confirmed it, or else the final result, such as a rejection.
        """
        raise NotImplementedError

    def report_acceptance(self) -> None:
        """Call this within `operate` if the device has accepted the command, and will finish it later.

        Servers for control centres then respond at once. Other senders wait for the final result.
        """
        acceptance.report_acceptance()

    def discard_selection(self, target: TargetT, selection: SelectionT) -> None:
        """Discard an unused selection without sending anything to the device."""

    # used by subclasses
    async def cancel(self, target: TargetT, value: Value, selection: SelectionT) -> None:  # noqa: ARG002
        """Cancel a selection, and notify the device if the protocol supports that."""
        self.discard_selection(target, selection)

    def rounded(self, target: TargetT, value: Value) -> Value:  # noqa: ARG002 - used by subclasses
        """Return `value` rounded to the steps of the target. The default is for targets without steps."""
        return value

    # used by subclasses
    def read_back(self, target: TargetT, value: Value) -> ReadBack | None:  # noqa: ARG002
        """Return how to verify the command by read-back, or None if the device's confirmation is enough."""
        return None


class _Selected(msgspec.Struct, Generic[TargetT, SelectionT], frozen=True):
    target: TargetT
    value: Value
    selection: SelectionT | None


class CommandExecutor(Generic[TargetT, SelectionT]):
    """A `CommandTarget`, `ValidatingTarget` and `SelectTarget` for the devices of one link."""

    def __init__(
        self,
        commands: DeviceCommands[TargetT, SelectionT],
        targets: Mapping[tuple[str, str], TargetT],
        *,
        at_once: Mapping[str, int],
        bounds: tuple[QueueLimit, QueueLimit],
        clock: Clock,
        peer: str = "device",
        setting: str = "",
        conflict: Callable[[TargetT, TargetT], str | None] | None = None,
        counts_until_accepted: Container[str] = (),
    ) -> None:
        """Create an executor for `targets`, which are keyed by device and tag.

        `at_once` is each device's limit of commands in flight, and `setting` the configuration key for it.
        `bounds` comes from `command_limits`. `peer` is the term for a device in messages.
        `conflict(target, running)` returns why `target` cannot start during a command to `running`, or None.
        At the devices in `counts_until_accepted`, a switch that is still moving is no longer in flight.
        """
        self._counts_until_accepted: Final = counts_until_accepted
        self._conflicts: Final = None if conflict is None else Conflicts(conflict, clock=clock)
        self._commands: Final = commands
        self._make_slots: Final = partial(CommandSlots, clock=clock, setting=setting)
        self._slots: dict[str, CommandSlots] = {}
        self.set_targets(targets, at_once)
        self._bounds: Final = bounds
        self._peer: Final = peer
        self._selections: OrderedDict[str, _Selected[TargetT, SelectionT]] = OrderedDict()
        self._discarded = 0
        # Otherwise only the gateway holds selections, and it has checked them before `execute`.
        self._device_selects: Final = getattr(type(commands), "select", None) is not DeviceCommands.select

    def set_targets(self, targets: Mapping[tuple[str, str], TargetT], at_once: Mapping[str, int]) -> None:
        """Replace the targets after devices were added or removed. Commands in flight continue."""
        self._targets = dict(targets)
        busy = {name: slots for name, slots in self._slots.items() if slots.in_flight}
        self._slots = busy | {
            name: self._slots.get(name) or self._make_slots(name, limit) for name, limit in at_once.items()
        }

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the current counts and limits of commands in flight and of selections."""
        all_slots, (commands, selections) = self._slots.values(), self._bounds
        in_flight, rejected = (
            sum(slots.in_flight for slots in all_slots),
            sum(slots.rejected for slots in all_slots) + (self._conflicts.rejected if self._conflicts else 0),
        )
        return (
            commands.at(in_flight, sum(slots.limit for slots in all_slots), rejected),
            selections.at(len(self._selections), SELECTIONS_MAX, self._discarded),
        )

    def discard_selections(self) -> None:
        """Discard all selections after the connection is lost."""
        self._selections.clear()

    def target_of(self, command: Command) -> TargetT | None:
        """Return a command's target, or None if it is not for a writable tag of this link."""
        return self._targets.get((command.device, command.tag))

    def slots_of(self, device: str) -> CommandSlots:
        """Return the slots that limit a device's commands in flight."""
        return self._slots[device]

    def validate_command(self, command: Command) -> str:
        """Return why the command's value is invalid, or "". Implements `ValidatingTarget`."""
        target = self._targets.get((command.device, command.tag))
        if target is None:
            return ""
        return self._commands.check_value(target, command.value) or self._commands.check_action(
            target, command
        )

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """Return the value rounded as it would be written. Implements `RoundingTarget.written_value`."""
        target = self._targets.get((device, tag))
        return None if target is None else self._commands.rounded(target, value)

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Execute a command, as in `CommandTarget.execute`.

        After an earlier select, only the operate is sent.
        """
        selected = self._selections.pop(command.selection, None) if command.selection else None
        target = self._targets.get((command.device, command.tag)) if selected is None else selected.target
        if target is None:
            return _not_writable(command)
        is_lost = self._device_selects if selected is None else selected.value != command.value
        if command.selection and is_lost:
            reason = f"the {self._peer} no longer has this selection"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.NOT_SELECTED)
        selection = None if selected is None else selected.selection
        waits = command.action.operation is Operation.SET and self._commands.waits(target)
        rejection = await self._enter(command, target, waits=waits)
        if rejection is not None:
            self._discard(target, selection)
            return rejection
        slots: list[CommandSlots] = [self._slots[command.device]]  # until it has left them

        def on_accepted() -> None:
            if slots and command.device in self._counts_until_accepted:
                slots.pop().leave()

        def on_confirmed() -> None:
            on_accepted()
            on_sent()

        urgency = URGENCY.get()
        URGENCY.set(Urgency.COMMAND)
        try:
            if selected is None and self._commands.needs_selection(target):
                select_result = await self._commands.select(command, target)
                if isinstance(select_result, CommandResult):
                    return select_result.of_selection()
                selection = select_result
            if (rejection := reject_if_inhibited(command)) is not None:
                if selection is not None:
                    await self._commands.cancel(target, command.value, selection)
                return rejection
            with acceptance.also_awaiting_acceptance(on_accepted):
                return await self._operate(command, target, selection, on_confirmed)
        finally:
            self._leave(target, slots)
            URGENCY.set(urgency)

    async def select(self, command: Command) -> CommandResult:
        """Select a target, as in `SelectTarget.select`. A tag that needs no selection is accepted too."""
        target = self._targets.get((command.device, command.tag))
        if target is None:
            return _not_writable(command)
        rejection = await self._enter(command, target, waits=False)
        if rejection is not None:
            return rejection
        urgency = URGENCY.get()
        URGENCY.set(Urgency.COMMAND)
        try:
            select_result = await self._commands.select(command, target)
        finally:
            self._leave(target, [self._slots[command.device]])
            URGENCY.set(urgency)
        if isinstance(select_result, CommandResult):
            return select_result.of_selection()
        if len(self._selections) >= SELECTIONS_MAX:
            _, oldest = self._selections.popitem(last=False)
            self._discard(oldest.target, oldest.selection)
            self._discarded += 1
        self._selections[command.id] = _Selected(target, command.value, select_result)
        return command.result(Outcome.ACCEPTED)

    async def cancel(self, selection: str) -> None:
        """Cancel a selection. Implements `SelectTarget.cancel`."""
        selected = self._selections.pop(selection, None)
        if selected is not None and selected.selection is not None:
            await self._commands.cancel(selected.target, selected.value, selected.selection)

    # Helpers

    async def _enter(self, command: Command, target: TargetT, *, waits: bool) -> CommandResult | None:
        """Validate the value and acquire a slot, which the caller must release.

        Return the result on failure.
        """
        if reason := self._commands.check_value(target, command.value):
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.VALUE)
        if reason := self._commands.check_action(target, command):
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OPERATION)
        if self._conflicts is None:
            return await self._slots[command.device].enter(command, waits=waits)
        if (rejection := await self._conflicts.enter(command, target, waits=waits)) is not None:
            return rejection
        has_slot = False
        try:
            rejection = await self._slots[command.device].enter(command, waits=waits)
            has_slot = rejection is None
        finally:
            if not has_slot:
                self._conflicts.leave(target)
        return rejection

    def _leave(self, target: TargetT, slots: list[CommandSlots]) -> None:
        if slots:
            slots.pop().leave()
        if self._conflicts is not None:
            self._conflicts.leave(target)

    def _discard(self, target: TargetT, selection: SelectionT | None) -> None:
        if selection is not None:
            self._commands.discard_selection(target, selection)

    async def _operate(
        self,
        command: Command,
        target: TargetT,
        selection: SelectionT | None,
        on_sent: Callable[[], None],
    ) -> CommandResult:
        is_set = command.action.operation is Operation.SET  # other operations leave no value to compare
        read_back = self._commands.read_back(target, command.value) if is_set else None
        if read_back is None:
            failure = await self._commands.operate(command, target, selection)
            return failure or command.result(Outcome.SENT)
        verification = Verification(read_back)
        if not verification.start():
            self._discard(target, selection)
            reason = "too many commands are already waiting for their read-back"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.CROWDED)
        try:
            failure = await self._commands.operate(command, target, selection)
            if failure is not None:
                return failure
            on_sent()
            return await verification.result(command, peer=self._peer)
        finally:
            verification.end()


def _not_writable(command: Command) -> CommandResult:
    reason = f"{command.target} is not writable"
    return command.result(Outcome.REJECTED, reason, cause=RejectionCause.NOT_WRITABLE)
