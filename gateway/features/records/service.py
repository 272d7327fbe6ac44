"""The `records` service, which runs a recorder for each configured record."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.waiting import wait_at_most
from gateway.api.ports import Devices, Ports
from gateway.core.command import Command, CommandResult
from gateway.core.contracts.resume import ServicePositions
from gateway.core.health.components import Component
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.ordered_set import OrderedSet
from gateway.core.pair.duty import Output, OutputGate
from gateway.core.point import Value
from gateway.features.records.feature import TRIGGERS
from gateway.features.records.message_handshake import MessageHandshake
from gateway.features.records.message_recorder import MessageRecorder
from gateway.features.records.plan import RecordPlan
from gateway.features.records.progress import Progress, RecordStatus
from gateway.features.records.reader import Reader
from gateway.features.records.recorder import Recorder, RecorderPorts
from gateway.features.records.trigger_file import TriggerFile, TriggerState
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.service import FlowService
from gateway.pipeline.journal.journal import Journal

Plans: TypeAlias = tuple[RecordPlan, ...]

FINISH_S: Final = 0.5  # before a stop or reload, for a record that has been read
_COUNTERS: Final = {
    "stored": "Triggered records that were written to the journal.",
    "incomplete": "Triggered records that were published with a tag that could not be read.",
    "missed": "Triggers that got no record.",
    "failed_reads": "Attempts to read a record or its handshake that failed.",
    "acknowledged": "Triggered records that were acknowledged to the device.",
    "failed_acknowledgements": "Commands to an acknowledgement tag that failed.",
    "interruptions": "Periods in which a trigger could not be observed.",
}


class Records(FlowService[Plans]):
    """Runs the recorders. A reload restarts only those whose record or links have changed."""

    def __init__(self, ports: RecorderPorts, supervisor: Supervisor, saved: dict[str, TriggerState]) -> None:
        """`saved` are the states of the previous run."""
        self._ports: Final = ports
        self._supervisor: Final = supervisor
        self._recorders: dict[str, Recorder | MessageRecorder] = {}
        self._handshakes: dict[str, Recorder | MessageHandshake] = {}  # by acknowledgement tag
        self._running: Final[OrderedSet[str]] = OrderedSet()
        self._saved = saved
        ports.triggers.states = self._states

    def connect(self, section: Plans) -> tuple[()]:
        """Create the recorders that are not running. Messages are observed from now on, before `start`."""
        saved, self._saved = self._saved | self._states(), {}
        previous, self._recorders = self._recorders, {}
        for plan in section:
            name = plan.spec.name
            recorder = self._recorders[name] = (
                previous[name]
                if name in self._running
                else self._successor(plan, previous.get(name), saved.get(name))
            )
            if isinstance(recorder, MessageRecorder):
                for layout in plan.pushed:
                    self._ports.hub.messages.add(layout, recorder.on_message)
        self._handshakes = {
            recorder.plan.spec.acknowledge: recorder
            for recorder in self._recorders.values()
            if recorder.plan.spec.acknowledge and isinstance(recorder, Recorder | MessageHandshake)
        }
        if saved and saved != self._states():
            self._ports.triggers.save()  # a level that is no longer followed must not return later
        return ()

    async def start(self, section: Plans) -> None:
        """Start the recorders that are not running."""
        for name in [plan.spec.name for plan in section if plan.spec.name not in self._running]:
            recorder = self._recorders[name]
            recorder.attach()
            self._running.add(name)
            self._supervisor.spawn(_task(name), recorder.run)

    async def release(self, section: Plans) -> int:
        """Stop the recorders that the new configuration changes or removes, while their layouts exist."""
        plans = {plan.spec.name: plan for plan in section}
        changed = [name for name in self._running if plans.get(name) != self._recorders[name].plan]
        await self._stop(changed, "the configuration changed before the tags were read")
        return len(changed)

    async def reload(self, section: Plans) -> bool:
        """Start the recorders that are new or were released."""
        await self.start(section)
        return True

    async def stop(self) -> None:
        """Stop all recorders."""
        await self._stop(list(self._running), "the record was stopped before the tags were read")
        if not self._ports.triggers.receipt.is_committed():
            saved = asyncio.Event()
            self._ports.triggers.receipt.on_commit(saved.set)
            self._ports.hub.commit_soon()
            await wait_at_most(FINISH_S, saved)

    def resume_after_reload(self) -> None:
        """Resume the paused handshakes. Implements `ResumesAfterReload`."""
        for recorder in self._handshakes.values():
            recorder.resume()

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Note a write to an acknowledgement tag, such as an operator's. Implements `CommandListener`."""
        recorder = self._handshakes.get(command.target)
        if recorder is not None and not result.outcome.is_unexecuted:
            recorder.on_written(command.value)

    def each_second(self) -> None:
        """Let the recorders notice that reading is paused or has resumed, and retry a failed save."""
        if self._ports.triggers.problem:
            self._ports.triggers.save()
        for name in self._running:
            self._recorders[name].check_journal()

    def status(self) -> list[RecordStatus]:
        """Return the step, problem and counters of each record."""
        return [recorder.progress.status() for recorder in self._recorders.values()]

    def components(self) -> Iterable[Component]:
        """Return a component for each record."""
        return [recorder.progress.component(_task(name)) for name, recorder in self._recorders.items()]

    def metrics(self) -> Iterator[MetricFamily]:
        """Yield the counters, labelled with the record's name."""
        records = [recorder.progress.counts for recorder in self._recorders.values()]
        for key, text in _COUNTERS.items():
            samples = [
                MetricSample(getattr(counts, f"{key}_total"), (("record", counts.name),))
                for counts in records
            ]
            yield MetricFamily(
                name=f"gateway_record_{key}_total", help=text, kind="counter", samples=tuple(samples)
            )

    def _states(self) -> dict[str, TriggerState]:
        recorders = self._recorders.items()
        return {name: item.state() for name, item in recorders if isinstance(item, MessageRecorder)}

    def _successor(
        self, plan: RecordPlan, previous: Recorder | MessageRecorder | None, saved: TriggerState | None
    ) -> Recorder | MessageRecorder:
        """Create a recorder. It continues from the last level of the same trigger, so no edge is lost."""
        progress = Progress(plan.spec.name, self._ports.clock) if previous is None else previous.progress
        if plan.acknowledge is None:
            progress.resume()
        if plan.is_from_messages:
            kind = MessageRecorder if plan.acknowledge is None else MessageHandshake
            return kind(plan, self._ports, progress, saved)
        if previous is None or previous.plan.trigger_identity != plan.trigger_identity:
            return Recorder(plan, self._ports, progress)
        return Recorder(plan, self._ports, progress, previous.level)

    async def _stop(self, names: list[str], reason: str) -> None:
        async def stop(name: str) -> None:
            recorder = self._recorders[name]
            await recorder.finish(FINISH_S)
            await self._supervisor.stop(_task(name))
            recorder.detach(reason)
            self._running.discard(name)

        await asyncio.gather(*map(stop, names))


def _task(name: str) -> str:
    return f"record {name}"


def create(ports: Ports) -> Records:
    """Create the `records` service."""
    hub, commands, journal = ports.host(Hub), ports.host(CommandDispatcher), ports.host(Journal)

    async def write(device: str, tag: str, value: Value, issuer: str) -> CommandResult:
        return await commands.command(device, tag, value, issuer=issuer)

    def journal_failure() -> str:
        return str(journal.failure or "")

    recorder_ports = RecorderPorts(
        hub=hub,
        reader=Reader(hub=hub, devices=ports.host(Devices), clock=ports.clock),
        clock=ports.clock,
        write=write,
        may_write=lambda: ports.host(OutputGate).allows(Output.WRITE),
        journal_failure=journal_failure,
        positions=ports.host(ServicePositions),
        triggers=TriggerFile(ports.filesystem, ports.state / TRIGGERS, journal_failure),
    )
    return Records(recorder_ports, ports.supervisor, recorder_ports.triggers.read())
