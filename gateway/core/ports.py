"""Interfaces between the parts of the gateway: where values go, and how commands reach devices."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol, TypeGuard, runtime_checkable

import msgspec

from gateway.core.batch import Batch
from gateway.core.command import SET, Action, Assignment, Command, CommandResult, RejectionCause
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.role import Role


class Receipt(Protocol):
    """Reports when an accepted batch has been committed to disk."""

    def is_committed(self) -> bool:
        """Return whether the batch is on disk."""
        ...

    def on_commit(self, callback: Callable[[], None]) -> None:
        """Call `callback` once the batch is on disk, or now if it already is."""
        ...


class Sink(Protocol):
    """Receives the values that drivers read. Called in the event loop; never blocks."""

    def put(self, batch: Batch) -> Receipt:
        """Number a batch, update the current values, write it to the journal and publish it."""
        ...

    def put_all(self, batches: Sequence[Batch]) -> Receipt:
        """Accept the batches of one event loop iteration, with one receipt for all. Cheaper than `put`."""
        ...

    def is_blocked(self) -> bool:
        """Return whether the storage is full. Readers then pause, and must not call `put`.

        A reader that stops still puts what it holds. If that cannot be stored, it is listed as a loss.
        """
        ...

    def is_hurried(self) -> bool:
        """Return whether a command is waiting. Continuous pollers then yield to it."""
        ...

    def commit_soon(self) -> None:
        """Commit without waiting for the commit interval, because a peer waits for its acknowledgement."""
        ...

    def pause_ns(self) -> int:
        """Return how long a continuous poller should pause before its next scan; 0 while uplinks keep up."""
        ...

    def pauses_ns(self, scans: int) -> Sequence[int]:
        """Return a pause, as `pause_ns` does, for each of `scans` scans that ended together."""
        ...


class CommandService(Protocol):
    """Validates and audits every command, from any source, and executes it once."""

    def offline_reason(self, device: str) -> str:
        """Return why the device cannot accept commands now, or an empty string if it can."""
        ...

    async def command(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        selection: str = "",
        role: Role | None = None,
        action: Action = SET,
        on_accepted: Callable[[], None] | None = None,
    ) -> CommandResult:
        """Validate, audit and execute one command. The result is final.

        `selection` is the id that `select` returned. The command must be for the same point and value. `role`
        is the requesting user's role, or None for a program that the configuration allows.

        `on_accepted` is called if the device accepts the command and finishes it later, as a moving switch
        does. Pass it to tell the sender so. A failure after that raises a system alarm.
        """
        ...

    async def command_all(
        self, assignments: Sequence[Assignment], *, issuer: str, role: Role | None = None
    ) -> CommandResult:
        """Check all values, then write them in order until one fails. This is not atomic.

        `parts` of the result has each value's result, and `cause` is that of the first failure. The outcome
        is UNKNOWN if only some values were written, because REJECTED means that nothing was changed.
        """
        ...

    async def reject(
        self,
        device: str,
        tag: str,
        value: Value,
        *,
        issuer: str,
        reason: str,
        cause: RejectionCause = RejectionCause.VALUE,
        action: Action = SET,
    ) -> CommandResult:
        """Audit and report a command that the caller has rejected, and return its REJECTED result.

        `value` is the value as it was received. The point's name is put in front of `reason`.
        """
        ...

    async def select(
        self, device: str, tag: str, value: Value, *, issuer: str, action: Action = SET
    ) -> CommandResult:
        """Check a command and reserve its point. The device selects it too, if its protocol can.

        ACCEPTED is final here: the point is reserved for this issuer for some time, and the result's id names
        the selection. With any other outcome it is not selected, and nothing was changed.
        """
        ...

    async def cancel(self, selection: str) -> None:
        """Cancel a selection, also at the device. Does nothing if it was used, cancelled or has expired."""
        ...


class AutomaticCommands(Protocol):
    """The command service for parts that follow other values, such as bridges, and can repeat commands."""

    def offline_reason(self, device: str) -> str:
        """Return why the device cannot accept commands now, or an empty string if it can."""
        ...

    async def command_automatically(
        self, device: str, tag: str, value: Value, *, issuer: str
    ) -> CommandResult:
        """As `CommandService.command`. If the result `is_transient`, the same command may succeed later."""
        ...


@runtime_checkable
class LeaderOnlyWriter(Protocol):
    """A service that has its own rules with `when: leading`."""

    def leader_only_tags(self) -> frozenset[tuple[str, str]]:
        """Return the uplink and the name of each tag that only the leader writes."""
        ...


@runtime_checkable
class LeaderElection(Protocol):
    """A service that decides which of several gateways executes commands with `when: leading`."""

    async def leads(self) -> bool:
        """Return whether this gateway is the leader. Never true for two gateways at the same time."""
        ...


@runtime_checkable
class CommandListener(Protocol):
    """A service that receives the results of all commands, from any source."""

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Handle the final result of a command that was executed or rejected, from any source."""
        ...


class CommandTarget(Protocol):
    """A driver that executes commands."""

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Execute one command. The result is final. A rejection by the device is a result, not an exception.

        `on_sent` is called at most once, after the device has confirmed and before the value is read back.
        """
        ...


@runtime_checkable
class ValidatingTarget(Protocol):
    """A driver that can validate a value without contacting the device."""

    def validate_command(self, command: Command) -> str:
        """Return why the device cannot accept the value, such as a register overflow, or "" if it can."""
        ...


def validate_command(target: object, command: Command) -> str:
    """Call the hook of a `ValidatingTarget`. Return "" if it has none."""
    hook = getattr(target, "validate_command", None)
    return "" if hook is None else hook(command)


@runtime_checkable
class RoundingTarget(Protocol):
    """A driver that knows, without contacting the device, how it rounds the values that it writes."""

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """Return what the device would get, in the unit of `value`; None if that is not known in advance.

        A command is rejected if the result exceeds the tag's limits. May raise `ValueError` for a value that
        cannot be written.
        """
        ...


@runtime_checkable
class SelectTarget(Protocol):
    """A driver whose devices select a point before they operate it."""

    async def select(self, command: Command) -> CommandResult:
        """Select the point.

        ACCEPTED means that the device has confirmed it. A rejection is a result, not an exception.

        The following command has `command.id` as its `selection`, and only its operate request is sent.
        """
        ...

    async def cancel(self, selection: str) -> None:
        """Cancel the selection at the device. Does nothing if the device no longer has it."""
        ...


def is_select_target(driver: object) -> TypeGuard[SelectTarget]:
    """Return whether a driver is a `SelectTarget`, and did not merely inherit the names of its methods."""
    return isinstance(driver, SelectTarget) and not hasattr(driver, "_is_device_commands")


class FrozenCounter(msgspec.Struct, frozen=True, kw_only=True):
    """A frozen counter: what it had counted since it was last cleared."""

    value: int | None  # None if it was unknown
    quality: Quality
    at_ns: int  # wall clock
    has_jumped: bool = False  # the device reset its counter since the last freeze: some counts are missing


class ServerEventLog(Protocol):
    """Stores what servers report besides values: notes and frozen counters. Both survive restarts."""

    def record(self, batch: Batch) -> Receipt:
        """Store events that are not values of tags, until the server's clients have them."""
        ...

    def last_frozen_value(self, point: str) -> FrozenCounter | None:
        """Return the last frozen value of a resettable counter (device/tag), or None if it was
        never frozen.
        """
        ...

    async def freeze(self, points: Sequence[str], *, clear: bool) -> Mapping[str, FrozenCounter]:
        """Freeze clearable counters. With `clear` they start again from 0, except those without a value.

        The result is on disk when this returns. If it raises `StorageError`, nothing was changed.
        """
        ...


@runtime_checkable
class LogsEvents(Protocol):
    """A server that also reports events which are not values, such as commands and frozen counters."""

    def use_event_log(self, event_log: ServerEventLog) -> None:
        """Set the log in which these events are stored. Called before `run`."""
        ...

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Handle the final result of a command that was executed or rejected, from any source."""
        ...
