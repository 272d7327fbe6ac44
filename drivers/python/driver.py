"""Polls devices through the `read` of a plug-in file, and sends commands through its `write`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.aio.link_log import LinkLog
from gateway.aio.plugin_calls.process import PluginThread, PluginUnavailableError
from gateway.aio.plugin_calls.protocol import CallOutcome, Reply
from gateway.aio.transport.pump import Traffic
from gateway.config.plugin_files.names import FunctionRole
from gateway.core import quality as q
from gateway.core.alarms import ActiveFaults, AlarmPriority, Fault, ReportedAlarms
from gateway.core.bounded import QueueLevel
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import Command, CommandResult
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import LinkError
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.kit.device_health import DeviceHealth
from gateway.kit.line_queue import LineQueue
from gateway.kit.messages.fields import compile_tag
from gateway.kit.messages.paths import ABSENT, follow
from gateway.kit.messages.payloads import PayloadError, decode_payload
from gateway.kit.messages.templates import field_value
from gateway.kit.messages.values import MISSING, Flagged
from gateway.kit.polling import Polling, Reading
from gateway.kit.writes.commands import CommandExecutor, DeviceCommands, command_limits
from gateway.kit.writes.read_back import ReadBack
from gateway.kit.writes.write_outcome import OnSending, WriteError, write_outcome

if TYPE_CHECKING:
    from drivers.python.link_plan import LinkPlan, Target

COMMANDS, SELECTIONS = command_limits("python", "devices")
_WRITES: Final = "write"  # the part of a device's alarms that has a fault for each tag


class PythonDriver:
    """The `LinkDriver` of one process. The link is down while the file cannot be loaded."""

    frames: Final = None

    def __init__(self, plan: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        self.address: Final = plan.model.peer()
        self.state = LinkState.CONNECTING if plan.layouts else LinkState.UP
        self.reason_down = f"{self.address} is being loaded"
        self.traffic: Final = Traffic()
        self.plan: Final = plan
        self.line: Final = LineQueue(self.address, clock)
        self._thread = PluginThread(plan.model.plugin)
        self._log: Final = LinkLog(plan.link.name, self.address)
        self._converters: Final = {
            layout: [(tag.at, tag.steps, compile_tag(tag)) for tag in tags]
            for layout, tags in plan.tags.items()
        }
        health = {name: DeviceHealth(name, demote=model.demote) for name, model in plan.devices.items()}
        lines = dict.fromkeys(health, self.line)
        self.polling: Final = Polling(
            plan.periods_ns, self._read, sink=sink, clock=clock, devices=health, lines=lambda: lines
        )
        self.read_now, self.read_tags = self.polling.read_now, self.polling.read_tags
        self._writes: Final = _Writes(self, clock)
        self._commands: Final = CommandExecutor(
            self._writes,
            plan.targets,
            at_once=dict.fromkeys(plan.devices, 1),
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
        )

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """Set the receiver of the alarms for unfinished writes. Implements `FaultReportingDriver`."""
        self._writes.use_alarms(alarms)

    async def run(self) -> None:
        """Poll until cancelled."""
        try:
            await self.polling.run()
        finally:
            self._thread.close()
            self._thread = PluginThread(self.plan.model.plugin)

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's status."""
        return self.polling.report(self)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the number of commands in progress."""
        return self._commands.levels()

    def offline_reason(self, device: str) -> str:
        """Return why the device is unreachable, or an empty string."""
        if self.state is LinkState.DOWN:
            return self.reason_down
        health = self.polling.devices[device]
        return health.reason if health.is_demoted else ""

    def validate_command(self, command: Command) -> str:
        """Return why the command's value cannot be written, or an empty string."""
        return self._commands.validate_command(command)

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Call `write` once."""
        return await self._commands.execute(command, on_sent)

    async def call(
        self, role: FunctionRole, device: str, *arguments: object, sending: OnSending = lambda: None
    ) -> Reply:
        """Call `read` or `write` when it is the device's turn. Raises `LinkError` if it cannot be called.

        After a failure, the next call gets a new process, which opens its connections again.
        """
        thread, function = self._thread, self.plan.model.function(role)
        timeout_s = self.plan.model.timeout_ns / NS_PER_S
        request = msgspec.json.encode((arguments, self.plan.devices[device].settings))

        def perform() -> Reply:
            (reply,) = thread.process.call(function, [request], timeout_s=timeout_s)
            if reply.outcome not in {CallOutcome.RETURNED, CallOutcome.REJECTED}:
                thread.process.stop()
            return reply

        async with self.line:
            await thread.perform(partial(thread.process.load, function))
            sending()
            try:
                async with asyncio.timeout(timeout_s):  # the thread's own limit starts later
                    return await thread.perform(perform)
            except TimeoutError:
                return Reply.timed_out(str(function), timeout_s)

    async def _read(self, layout: Layout) -> Reading:
        try:
            reply = await self.call(FunctionRole.READ, layout.device)
        except PluginUnavailableError as error:
            self.state, self.reason_down = LinkState.DOWN, str(error)
            self._log.down(self.reason_down)
            self.polling.link_lost(self.reason_down)
            raise
        self.state = LinkState.UP
        self._log.up()
        self.polling.link_up()
        if reply.outcome is not CallOutcome.RETURNED:
            raise LinkError(reply.full_reason)
        try:
            return self._reading(layout, decode_payload(reply.data))
        except PayloadError as error:
            raise LinkError(f"the result of read: {error}") from None

    def _reading(self, layout: Layout, fields: object) -> Reading:
        results, reason = list[Flagged](), ""
        for path, steps, convert in self._converters[layout]:
            if (field := follow(fields, steps)) is ABSENT:
                result = Flagged(None, MISSING.quality, "the result of read has no such field")
            elif not isinstance(result := convert(field), Flagged):
                result = Flagged(result, q.GOOD)
            results.append(result)
            reason = reason or (result.problem and f"{path}: {result.problem}")
        values, quality, _ = zip(*results, strict=True)
        return Reading(values=values, quality=quality, reason=reason)


class _Writes(DeviceCommands["Target", None]):
    """The commands of one link, and an alarm for each tag whose last `write` has not finished."""

    def __init__(self, driver: PythonDriver, clock: Clock) -> None:
        self._driver: Final = driver
        self._clock: Final = clock
        self._alarms: ReportedAlarms | None = None
        self._faults: Final[dict[str, dict[str, Fault]]] = {name: {} for name in driver.plan.devices}

    def use_alarms(self, alarms: ReportedAlarms) -> None:
        self._alarms, earlier = alarms, alarms if isinstance(alarms, ActiveFaults) else None
        for device in self._driver.plan.fault_devices:
            for fault in earlier.active_faults(device, part=_WRITES) if earlier else ():
                if (device, fault.code) in self._driver.plan.targets:
                    self._faults[device][fault.code] = fault
            alarms.report(device, list(self._faults[device].values()), part=_WRITES)

    def check_value(self, target: Target, value: Value) -> str:
        try:
            field_value(target.tag, value)
        except ValueError as error:
            return str(error)
        return ""

    async def operate(self, command: Command, target: Target, selection: None) -> CommandResult | None:  # noqa: ARG002
        return await write_outcome(command, self._clock, partial(self._write, command, target))

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        write = target.tag.write
        if write is None or write.verify != "readback":
            return None
        return self._driver.polling.read_back(target.layout, target.column, value, within_ns=write.within_ns)

    async def _write(self, command: Command, target: Target, sending: OnSending) -> None:
        unfinished: str | None = None

        def on_sending() -> None:
            nonlocal unfinished
            sending()
            unfinished = "write was ended before it had finished"

        arguments = target.tag.at, field_value(target.tag, command.value)
        try:
            reply = await self._driver.call(
                FunctionRole.WRITE, command.device, *arguments, sending=on_sending
            )
            has_ended = reply.outcome in {CallOutcome.TIMED_OUT, CallOutcome.CRASHED}
            unfinished = reply.reason if has_ended else None
        finally:
            if unfinished is not None:
                text = f"the output {command.tag} is in an unknown state: {unfinished}"
                self._set_fault(command, Fault(code=command.tag, text=text, priority=AlarmPriority.HIGH))
        if reply.outcome is not CallOutcome.RETURNED:
            raise WriteError(reply.full_reason, was_not_executed=reply.outcome is CallOutcome.REJECTED)
        self._set_fault(command, None)

    def _set_fault(self, command: Command, fault: Fault | None) -> None:
        faults = self._faults[command.device]
        if fault is not None:
            faults[command.tag] = fault
        elif faults.pop(command.tag, None) is None:
            return
        if self._alarms is not None:
            self._alarms.report(command.device, list(faults.values()), part=_WRITES)
