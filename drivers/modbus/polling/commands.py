"""Command execution for the devices of one link. A command's requests are sent before any queued read."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from drivers.modbus.polling.output import Failure, Output, OutputWriter, Step
from drivers.modbus.polling.request_queue import ConnectionPhase, RequestQueue
from drivers.modbus.polling.requests import URGENT_MAX, Reply
from drivers.modbus.polling.scratch import ScratchWrite
from drivers.modbus.polling.write import Steps
from drivers.modbus.polling.write_targets import WriteTargets
from drivers.modbus.wire.client import ExceptionResponse, Lost, Response
from gateway.aio.endpoint import Endpoint
from gateway.aio.transport.device_socket import Attempt
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.point import Value
from gateway.kit.writes.pulses import Pulses


class Commands:
    """Executes the write commands of a link as a `CommandTarget`, `ValidatingTarget` and `RoundingTarget`."""

    def __init__(
        self,
        link: str,
        targets: WriteTargets,
        *,
        queue: RequestQueue,
        endpoint: Endpoint,
        clock: Clock,
        offline_reason: Callable[[str], str],
        peer: str,
        read_tags: Callable[[str, Iterable[str]], None],
        scratches: Mapping[int, ScratchWrite],
    ) -> None:
        self._link: Final = link
        self._scratches: Final = scratches  # by unit
        self._targets: Final = targets
        self._queue: Final = queue
        self._endpoint: Final = endpoint
        self._clock: Final = clock
        self._offline_reason: Final = offline_reason
        # the last validated command, which is executed next
        self._validated: tuple[Command, Steps] | None = None
        self.writer: Final = OutputWriter(
            self._send_request, clock, targets.read_modify_write_units, targets.neighbours_within_ns
        )
        self.pulses: Final = Pulses(
            peer,
            Output,
            self,
            timeout_ns=queue.timeout_ns,
            clock=clock,
            read_tags=read_tags,
            log=logging.getLogger("drivers.modbus"),
            reconnect_now=endpoint.skip_backoff,
            on_error=endpoint.fail,
        )

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Write one value and read it back if so configured. The result is final."""
        target = self._targets.get(command.device, command.tag)
        if target is None:
            reason = f"{command.target} is not writable"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.NOT_WRITABLE)
        if self._queue.phase is ConnectionPhase.LOST:
            reason = f"link {self._link} is down: {self._offline_reason(command.device)}"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE)
        if not self._queue.urgent.has_capacity():
            return self._crowded(command)
        validated, self._validated = self._validated, None
        try:
            steps = (
                validated[1]
                if validated and validated[0] is command
                else target.steps(command.value, command.action)
            )
        except ValueError as error:
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.VALUE)
        if failure := await self.pulses.admit(command, steps.effect, target.outputs):
            return failure
        return await steps.execute(command, self.writer, self._begin_pulse, on_sent)

    async def precheck(self, commands: Sequence[Command]) -> CommandResult | None:
        """Wait for interrupted pulses, and check `expect` and the scale factors; see `PrecheckingTarget`."""
        replies: dict[bytes, Reply] = {}

        async def send_once(step: Step) -> Reply:
            if step.pdu not in replies:
                replies[step.pdu] = await self._send_request(step)
            return replies[step.pdu]

        for command in commands:
            target = self._targets.get(command.device, command.tag)
            if target is None:
                continue
            try:
                steps = target.steps(command.value, command.action)
            except ValueError as error:  # a reload has changed the tag
                return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.VALUE)
            if failure := await self.pulses.admit(command, steps.effect, target.outputs):
                return failure
            if not target.reads_first:
                continue
            if not self._queue.urgent.has_capacity():
                return self._crowded(command)
            if (failure := await steps.prepare(command, send_once)) is not None:
                return failure
        return None

    def _crowded(self, command: Command) -> CommandResult:
        reason = f"the queue of link {self._link} is full ({URGENT_MAX} requests)"
        return command.result(Outcome.REJECTED, reason, cause=RejectionCause.CROWDED)

    async def _begin_pulse(self, command: Command, output: Output, duration_ns: int) -> Failure | None:
        result = await self.pulses.begin(command, output, duration_ns)
        return None if result is None else Failure(result.outcome, result.reason, result.cause)

    async def turn_on(self, command: Command, output: Output, duration_ns: int) -> CommandResult | None:
        """Write the beginning of a pulse; see `OutputSwitch`."""
        data, deadline_ns = output.state(is_on=True), command.deadline_monotonic_ns
        return _result(
            command, await self.writer.write(output, data, deadline_ns, command, pulse_ns=duration_ns)
        )

    async def turn_off(self, command: Command, output: Output) -> CommandResult | None:
        """Write the end of a pulse, whatever `expect` shows; see `OutputSwitch`."""
        data, deadline_ns = output.state(is_on=False), command.deadline_monotonic_ns
        return _result(command, await self.writer.write(output, data, deadline_ns))

    def busy_reason(self, device: str, tag: str) -> str:
        """Return the pulse that occupies the tag's outputs, or ""; see `BusyTarget`."""
        target = self._targets.get(device, tag)
        return "" if target is None else self.pulses.busy_reason(target.outputs)

    def validate_command(self, command: Command) -> str:
        """Return the reason why the value does not fit its register, or "" if it fits."""
        target = self._targets.get(command.device, command.tag)
        if target is None:
            return ""
        try:
            self._validated = command, target.steps(command.value, command.action)
        except ValueError as error:
            return str(error)
        return ""

    def written_value(self, device: str, tag: str, value: Value) -> Value:
        """Return the value after rounding by the encoding; see `RoundingTarget.written_value`.

        Return None if the scale factor is stored in the device, because it is only read just before a write.
        """
        target = self._targets.get(device, tag)
        return None if target is None or target.by_power is not None else target.decode(target.encode(value))

    async def _send_request(self, step: Step) -> Reply:
        if self._queue.phase is ConnectionPhase.LOST:
            return Lost(None, was_sent=False)
        with Attempt(self._queue.timeout_ns / 1e9) as attempt:
            reply = self._queue.urgent.add(
                step.unit,
                step.pdu,
                step.deadline_ns,
                step.is_withdrawn,
                attempt if step.is_write else None,
                self._scratches.get(step.unit),
            )
            self._queue.fill(self._clock.monotonic_ns())
            self._endpoint.flush()
            event = await reply
            if isinstance(event, Response | ExceptionResponse):
                attempt.mark_answered()
            return event


def _result(command: Command, failure: Failure | None) -> CommandResult | None:
    return None if failure is None else command.result(failure.outcome, failure.reason, cause=failure.cause)
