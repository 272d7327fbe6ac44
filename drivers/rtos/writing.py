"""Commands to a board through its agent, which executes each change only once, even if a response is lost."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Final, TypeAlias

from drivers.rtos.address import Address
from drivers.rtos.firmware import Firmware
from drivers.rtos.link_plan import Target
from drivers.rtos.points import BoardPoints
from firmware_bridge.agent_client import AgentClient, BoardRestartedError, Control, Number
from firmware_bridge.board import BoardRejectedError, NotSentInTimeError, OutcomeUnknownError
from firmware_bridge.mcuboot import InvalidImageError
from firmware_bridge.wire.errors import ACCESS_DENIED
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.contracts.firmware import FirmwareStep, FirmwareWait
from gateway.core.errors import GatewayError, LinkError
from gateway.core.pair.late_inhibition import inhibition_check
from gateway.core.point import Value
from gateway.core.values.written_values import is_same_value
from gateway.kit.writes.command_slots import CommandSlots
from gateway.kit.writes.commands import command_limits

if TYPE_CHECKING:
    from drivers.rtos.updating import FirmwareUpdater

CONCURRENT_COMMANDS_MAX: Final = 4
COMMANDS: Final = command_limits("rtos", "boards")[0]
_READ_BACK_INTERVAL_S: Final = 0.1
_NOT_STAGED: Final = frozenset({FirmwareStep.UPLOADING, FirmwareStep.CANCELLING})
_CONTROLS: Final[Mapping[str, Control]] = {"suspended": "suspend", "priority": "priority", "masked": "mask"}


Read: TypeAlias = Callable[[Address], Awaitable[Value]]


class _CommandRejectedError(Exception):
    """A command was rejected without changing anything on the board."""

    def __init__(self, reason: str, cause: RejectionCause) -> None:
        super().__init__(reason)
        self.cause = cause


class BoardWriter:
    """Executes the commands for one board."""

    def __init__(
        self,
        device: str,
        agent: AgentClient,
        firmware: Firmware,
        points: BoardPoints,
        targets: Mapping[tuple[str, str], Target],
        *,
        read: Read,
        updater: FirmwareUpdater | None,
        clock: Clock,
    ) -> None:
        """Initialise the writer. `read(address)` returns the board's current value."""
        self._agent: Final = agent
        self._firmware: Final = firmware
        self._points: Final = points
        self._targets: Final = targets
        self._read: Final = read
        self._updater: Final = updater
        self._clock: Final = clock
        self._slots: Final = CommandSlots(device, CONCURRENT_COMMANDS_MAX, clock=clock)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the number of commands in progress, with its limit."""
        return (COMMANDS.at(self._slots.in_flight, CONCURRENT_COMMANDS_MAX, self._slots.rejected),)

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Execute a command and return its result (see `CommandTarget.execute`)."""
        target = self._targets.get((command.device, command.tag))
        if target is None:
            reason = f"{command.target} is read-only"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.NOT_WRITABLE)
        rejection = await self._slots.enter(command, waits=True)
        if rejection is not None:
            return rejection
        try:
            if target.address.is_image:
                return await self._update(command, target, on_sent)
            failure = await self._send(command, target)
            if failure is not None:
                return failure
            if target.within_ns is None:
                return command.result(Outcome.SENT)
            on_sent()
            return await self._verify(command, target, target.within_ns)
        finally:
            self._slots.leave()

    async def _send(self, command: Command, target: Target) -> CommandResult | None:
        """Send a command. Return the failure result, or None if the board acknowledged it."""
        try:
            try:
                await self._change(command, target)
            except BoardRestartedError:
                # object numbers may have changed with the restart, so look them up again
                await self._change(command, target)
        except _CommandRejectedError as rejection:
            return command.result(Outcome.REJECTED, str(rejection), cause=rejection.cause)
        except BoardRejectedError as board_error:
            reason = f"rejected by the board: {board_error}"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.DEVICE)
        except OutcomeUnknownError as error:
            return command.result(Outcome.UNKNOWN, str(error))
        except NotSentInTimeError as error:
            return command.result(Outcome.EXPIRED, str(error), cause=RejectionCause.BUSY)
        except LinkError as error:
            return command.result(
                Outcome.REJECTED, str(error), cause=RejectionCause.OFFLINE, is_transient=True
            )
        except GatewayError as error:
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.DEVICE)
        return None

    async def _update(self, command: Command, target: Target, on_sent: Callable[[], None]) -> CommandResult:
        """Update the board's firmware to the version in the command."""
        updater, version = self._updater, command.value
        if updater is None or not isinstance(version, str):
            reason = (
                "the device has no `firmware` section"
                if updater is None
                else "expected a version, such as 1.4"
            )
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.VALUE)
        try:
            await updater.request_version(version, command.issuer)
        except InvalidImageError as image_error:
            return command.result(Outcome.REJECTED, str(image_error), cause=RejectionCause.VALUE)
        except LinkError as error:
            return command.result(
                Outcome.REJECTED, str(error), cause=RejectionCause.OFFLINE, is_transient=True
            )
        except GatewayError as error:
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.DEVICE)
        is_cancellation = updater.state().step in {FirmwareStep.CANCELLING, FirmwareStep.CANCELLED}
        goal = FirmwareStep.CANCELLED if is_cancellation else FirmwareStep.CONFIRMED
        state = await updater.wait_until(
            lambda state: state.step not in _NOT_STAGED or state.wait is FirmwareWait.BOARD
        )
        if not state.is_busy and state.step is not goal:
            return command.result(Outcome.REJECTED, state.progress, cause=RejectionCause.DEVICE)
        if state.step not in _NOT_STAGED:
            if target.within_ns is None:
                return command.result(Outcome.SENT)
            on_sent()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(target.within_ns / 1e9):
                    await updater.wait_until(lambda state: not state.is_busy)
            state = updater.state()
        if state.step is goal:
            return command.result(Outcome.VERIFIED, "", version)
        prefix = "update still in progress: " if state.is_busy else ""
        return command.result(Outcome.UNKNOWN, prefix + state.progress)

    async def _change(self, command: Command, target: Target) -> None:
        """Apply a command's value to the board. Raises `_CommandRejectedError` or an error from the agent
        client.
        """
        address, value = target.address, command.value
        if not isinstance(value, bool | int | float):
            raise _CommandRejectedError("found a string, expected a number", RejectionCause.VALUE)
        await self._firmware.detect()
        if not self._firmware.has_agent:
            raise self._not_supported(address)
        if address.is_start and value is not True:
            raise _CommandRejectedError(
                "found false, expected true, which starts the job", RejectionCause.VALUE
            )
        number = await (self._point(address) if address.kind == "point" else self._number(address))
        within_s = (command.deadline_monotonic_ns - self._clock.monotonic_ns()) / 1e9
        is_inhibited = inhibition_check(command)
        if address.kind == "point":
            await self._agent.set_point(number, value, within_s=within_s, is_withdrawn=is_inhibited)
        elif address.is_start:
            await self._agent.start_job(number, within_s=within_s, is_withdrawn=is_inhibited)
        else:
            await self._control(target, number, value, within_s, is_inhibited)

    async def _control(
        self, target: Target, number: int, value: Number, within_s: float, is_inhibited: Callable[[], bool]
    ) -> None:
        control, for_ms = _CONTROLS[target.address.figure], target.lease_ns // 1_000_000
        if control != "priority":
            for_ms, value = (for_ms if value else 0), 0
        try:
            await self._agent.control(
                control, number, for_ms=for_ms, value=int(value), within_s=within_s, is_withdrawn=is_inhibited
            )
        except BoardRejectedError as error:
            if error.is_not_supported:
                raise self._not_supported(target.address) from error
            if error.code == ACCESS_DENIED:
                reason = (
                    f"{target.address}: the firmware permits this only if it is declared in its `controls`"
                )
                raise _CommandRejectedError(reason, RejectionCause.NOT_WRITABLE) from error
            raise

    async def _point(self, address: Address) -> int:
        """Return the number of a writable point, valid until the board restarts."""
        await self._points.refresh()
        point = self._points.declared.get(address.name)
        if point is None or not point.is_writable:
            problem = "declares no such point" if point is None else "declares it read-only"
            raise _CommandRejectedError(f"{address}: the firmware {problem}", RejectionCause.NOT_WRITABLE)
        return point.number

    async def _number(self, address: Address) -> int:
        """Return the number of the task, interrupt or job at `address`."""
        if address.kind == "task":
            numbers = {task.name: task.number for task in await self._agent.tasks()}
        elif address.kind == "interrupt":
            try:
                numbers = {interrupt.name: interrupt.number for interrupt in await self._agent.interrupts()}
            except BoardRejectedError as error:
                if error.is_not_supported:
                    raise self._not_supported(address) from error
                raise
        else:
            numbers = {job.name: number for number, job in enumerate(await self._agent.jobs())}
        if not numbers:
            raise self._not_supported(address)
        if address.name not in numbers:
            overflow = self._agent.task_overflow if address.kind == "task" else ""
            reason = overflow or f"no {address.kind} {address.name!r} on the board"
            raise _CommandRejectedError(reason, RejectionCause.NOT_WRITABLE)
        return numbers[address.name]

    def _not_supported(self, address: Address) -> _CommandRejectedError:
        error = self._firmware.unsupported_control_error(address.kind, address.figure, of=str(address))
        return _CommandRejectedError(str(error), RejectionCause.NOT_WRITABLE)

    async def _verify(self, command: Command, target: Target, within_ns: int) -> CommandResult:
        expected, actual = command.value, None
        try:
            async with asyncio.timeout(within_ns / 1e9):
                while True:
                    actual = await self._read(target.address)
                    if is_same_value(actual, expected, is_exact=False):
                        return command.result(Outcome.VERIFIED, "", actual)
                    await asyncio.sleep(_READ_BACK_INTERVAL_S)
        except (TimeoutError, GatewayError):
            reason = f"acknowledged by the board, but {expected!r} was not read back in time"
            return command.result(Outcome.UNKNOWN, reason, actual)
