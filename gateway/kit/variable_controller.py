"""The driver for a `VariablePlan`: a `PolledController` that also times pulses and checks `expect`."""

from __future__ import annotations

import abc
import asyncio
import logging
from collections.abc import Hashable, Sequence
from functools import partial
from typing import Final, Generic, TypeVar

import msgspec

from gateway.aio.tasks.backoff import Backoff
from gateway.core import quality as q
from gateway.core.bounded import QueueLimit
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.errors import LinkError
from gateway.core.outputs import overlap, split_output
from gateway.core.point import Layout, Value
from gateway.core.ports import Sink
from gateway.kit.expectations import Expectations, ExpectedWords
from gateway.kit.polled_controller import ClientT, PolledController, ScanT
from gateway.kit.reading import OnReading, Reading
from gateway.kit.variable_plan import VariablePlan, VariableTarget
from gateway.kit.writes.pulses import Effect, HeldEndError, Pulses
from gateway.kit.writes.write_outcome import OnSending

V = TypeVar("V")


class VariableOutput(msgspec.Struct, frozen=True, kw_only=True):
    """The memory that a tag writes. The fields are stored with the end of a pulse."""

    address: str  # as in the key `at`
    extent: str  # as in `gateway.core.outputs`
    expected: tuple[ExpectedWords, ...] = ()  # the layout in which the address has its meaning

    def __str__(self) -> str:
        return self.address

    def overlaps(self, other: VariableOutput) -> bool:
        """Return whether two outputs of one controller may share a bit."""
        (base, steps), (other_base, other_steps) = split_output(self.extent), split_output(other.extent)
        return base == other_base and overlap(steps, other_steps)


class _LayoutError(Exception):
    """The variable of a write may have moved, or the controller lacks it."""

    def result(self, command: Command) -> CommandResult:
        """Return the rejection. A bridge keeps its value until the address is right again."""
        return command.result(Outcome.REJECTED, str(self), is_transient=True)


class VariableController(PolledController[ClientT, ScanT, VariableTarget[V]], Generic[ClientT, ScanT, V]):
    """A `PulsingDriver` and `BusyTarget` whose tags each refer to one variable of the controller."""

    def __init__(
        self,
        plan: VariablePlan[V],
        *,
        sink: Sink,
        clock: Clock,
        backoff: Backoff | None,
        bounds: tuple[QueueLimit, QueueLimit],
        timeout_ns: int,
        open_timeout_s: float = 5.0,
    ) -> None:
        link = plan.link.model
        super().__init__(
            plan, sink=sink, clock=clock, address=link.peer(), backoff=backoff, bounds=bounds,
            open_timeout_s=open_timeout_s,
        )  # fmt: skip
        self._variable_plan: Final = plan
        self._outputs: Final[dict[tuple[str, str], VariableOutput]] = {}  # by device and tag, on first use
        self._expectations: Final = Expectations(clock, self._on_layout_change)
        self._pulses: Final = Pulses(
            link.wire() or link.peer(),  # with the slot, because one host can have several controllers
            VariableOutput,
            self,
            timeout_ns=timeout_ns,
            clock=clock,
            read_tags=self.read_tags,
            log=logging.getLogger(f"drivers.{plan.link.driver}"),
            reconnect_now=self.connection.skip_backoff,
        )
        self.store_pulses_in: Final = self._pulses.use_store
        self.is_pulsing: Final = self._pulses.is_pulsing
        self.end_pulses: Final = self._pulses.end_all

    # The protocol

    @abc.abstractmethod
    async def write_variable(self, client: ClientT, variable: V, value: Value, sending: OnSending) -> None:
        """Write a value, as `write_outcome` describes."""

    @abc.abstractmethod
    def bit_at(self, address: str) -> V:
        """Return the bool variable at a tag's `address()`."""

    async def read_words(self, client: ClientT, entry: ExpectedWords) -> bytes:
        """Read an entry of `expect`, as `ReadWords` describes. Only a driver with that key implements it."""
        raise NotImplementedError

    # Reading

    async def run(self) -> None:
        """Poll the controller and end its pulses until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._pulses.run())
            await super().run()

    def last_bytes(self, layout: Layout, column: int) -> bytes | None:
        """Return the bytes that were last read for a tag, or None if there are none or `expect` fails."""
        is_met = all(map(self._expectations.is_met, self._variable_plan.expected_for(layout, column)))
        return super().last_bytes(layout, column) if is_met else None

    async def _keep_alive(self, client: ClientT) -> None:
        self._expectations.on_connected()
        self._pulses.retry_now()
        await super()._keep_alive(client)

    async def _read(self, layout: Layout, columns: tuple[int, ...] | None, take: OnReading) -> None:
        coverage = self._variable_plan.expected.get(layout)
        if coverage and columns is not None:
            coverage = {
                entry: covered for entry, covered in coverage.items() if covered.intersection(columns)
            }
        if not coverage:
            await super()._read(layout, columns, take)
            return
        client, scan = self.client, partial(super()._read, layout, columns)
        try:
            await self._expectations.scan(partial(self.read_words, client), coverage, scan, take)
        except LinkError as error:
            self._drop(client, error)
            raise

    def _on_layout_change(self) -> None:
        self._pulses.retry_now()
        for layout in self._variable_plan.expected:  # a slow scan would keep its quality until it is due
            self.scan_again(layout)

    # Writing

    def check_action(self, target: VariableTarget[V], command: Command) -> str:
        """Return why the target cannot perform the command's pulse, or ""."""
        try:
            target.on_time_ns(command.value, command.action)
        except ValueError as error:
            return str(error)
        return ""

    def waits(self, target: VariableTarget[V]) -> bool:
        """Return whether a `set` may wait for a free slot, which a pulse must not."""
        return not target.write.is_momentary

    def busy_reason(self, device: str, tag: str) -> str:
        """Return the pulse that occupies the tag's output, or ""; see `BusyTarget`."""
        output = self._output_of(device, tag)
        return "" if output is None else self._pulses.busy_reason((output,), (device, tag))

    async def precheck(self, commands: Sequence[Command]) -> CommandResult | None:
        """Wait for interrupted pulses, and check `expect` and the variables; see `PrecheckingTarget`."""
        checked: set[Hashable] = set()
        for command in commands:
            if (target := self._variable_plan.targets.get((command.device, command.tag))) is not None:
                if failure := await self._admit(command, target):
                    return failure
                try:
                    if failure := await self._send(command, partial(self._precheck, target, checked)):
                        return failure
                except _LayoutError as error:
                    return error.result(command)
        return None

    async def layout_error(self, client: ClientT, target: VariableTarget[V], checked: set[Hashable]) -> str:
        """Check now whether a target may have moved, and return why, or "". Skips and extends `checked`."""
        expected = self._variable_plan.expected_for(target.layout, target.column)
        entries = [entry for entry in expected if entry not in checked]
        checked.update(entries)
        failure = await self._expectations.first_failure(partial(self.read_words, client), entries)
        return failure.reason if failure else ""

    async def _precheck(
        self, target: VariableTarget[V], checked: set[Hashable], client: ClientT, _sending: OnSending
    ) -> None:
        plan = self._variable_plan
        if reason := await self.layout_error(client, target, checked):
            raise _LayoutError(reason)
        if self.last_bytes(target.layout, target.column) is None:  # its last read has failed, or is still due
            readings: list[Reading] = []
            scan = self.make_scan(client, [plan.variables[target.layout][target.column]])
            await scan.read(client, readings.append)
            for reading in readings:
                if any(quality == q.BAD | q.NO_SUCH_ADDRESS for _, (_, quality, _) in reading.cells()):
                    raise _LayoutError(reading.reason or "the controller has no such variable")

    async def operate(
        self,
        command: Command,
        target: VariableTarget[V],
        selection: None,  # noqa: ARG002 - there are no selections
    ) -> CommandResult | None:
        """Write a command's value, or begin its pulse."""
        if failure := await self._admit(command, target):
            return failure
        if duration_ns := target.on_time_ns(command.value, command.action):
            return await self._pulses.begin(command, self._outputs[command.device, command.tag], duration_ns)
        return await self._write_target(command, target)

    async def write(
        self, client: ClientT, target: VariableTarget[V], value: Value, sending: OnSending
    ) -> None:
        """Write a value, unless `layout_error` finds one just before."""
        if reason := await self.layout_error(client, target, set()):
            raise _LayoutError(reason)
        await self.write_variable(client, target.variable, value, sending)

    async def turn_on(
        self,
        command: Command,
        output: VariableOutput,  # noqa: ARG002 - the tag has this output
        duration_ns: int,  # noqa: ARG002 - required by the interface
    ) -> CommandResult | None:
        """Write the beginning of a pulse; see `OutputSwitch`."""
        return await self._write_target(command, self._variable_plan.targets[command.device, command.tag])

    async def turn_off(self, command: Command, output: VariableOutput) -> CommandResult | None:
        """Write the end of a pulse, or hold it while `expect` shows another layout; see `OutputSwitch`.

        If the configuration has followed a download, the end goes to the output that the tag has now.
        """
        outputs = [output]
        target = self._variable_plan.targets.get((command.device, command.tag))
        is_pulsed = target is not None and target.write.pulse_ns is not None
        if is_pulsed and (current := self._output_of(command.device, command.tag)) and current != output:
            has_new_checks = current.address == output.address and not output.expected
            outputs = [current] if has_new_checks else [output, current]

        async def write(client: ClientT, sending: OnSending) -> None:
            read, reason = partial(self.read_words, client), ""
            for candidate in outputs:
                if not (reason := await self._expectations.first_mismatch(read, candidate.expected)):
                    await self.write_variable(client, self.bit_at(candidate.address), False, sending)
                    return
            raise HeldEndError(reason)

        return await self._send(command, write)

    async def _admit(self, command: Command, target: VariableTarget[V]) -> CommandResult | None:
        if (output := self._output_of(command.device, command.tag)) is None:
            return None
        effect = Effect.of(command, target.on_time_ns(command.value, command.action))
        return await self._pulses.admit(command, effect, (output,), (command.device, command.tag))

    async def _write_target(self, command: Command, target: VariableTarget[V]) -> CommandResult | None:
        try:
            return await super().operate(command, target, None)
        except _LayoutError as error:
            return error.result(command)

    def _output_of(self, device: str, tag: str) -> VariableOutput | None:
        plan = self._variable_plan
        if (device, tag) not in self._outputs and (target := plan.targets.get((device, tag))) is not None:
            model = next(spec for spec in plan.devices if spec.name == device).tags[tag].model
            self._outputs[device, tag] = VariableOutput(
                address=model.address(),
                extent=model.field_output(),
                expected=plan.expected_for(target.layout, target.column),
            )
        return self._outputs.get((device, tag))
