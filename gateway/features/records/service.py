"""The `records` service, which runs a recorder for each configured record."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator
from typing import Final, TypeAlias

from gateway.aio.supervisor import Supervisor
from gateway.api.ports import Devices, Ports
from gateway.core.command import CommandResult
from gateway.core.components import Component
from gateway.core.metrics import Family, Sample
from gateway.core.ordered_set import OrderedSet
from gateway.core.point import Value
from gateway.features.records.plan import RecordPlan
from gateway.features.records.progress import Progress, RecordStatus
from gateway.features.records.reader import Reader
from gateway.features.records.recorder import Recorder, RecorderPorts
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

    def __init__(self, ports: RecorderPorts, supervisor: Supervisor) -> None:
        self._ports: Final = ports
        self._supervisor: Final = supervisor
        self._recorders: dict[str, Recorder] = {}
        self._running: Final[OrderedSet[str]] = OrderedSet()

    async def start(self, section: Plans) -> None:
        """Start the recorders that are not running."""
        previous, self._recorders = self._recorders, {}
        for plan in section:
            name = plan.spec.name
            if name in self._running:
                self._recorders[name] = previous[name]
                continue
            recorder = self._recorders[name] = self._successor(plan, previous.get(name))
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

    def each_second(self) -> None:
        """Let the recorders notice that reading is paused or has resumed."""
        for name in self._running:
            self._recorders[name].check_journal()

    def status(self) -> list[RecordStatus]:
        """Return the step, problem and counters of each record."""
        return [recorder.progress.status() for recorder in self._recorders.values()]

    def components(self) -> Iterable[Component]:
        """Return a component for each record."""
        return [recorder.progress.component(_task(name)) for name, recorder in self._recorders.items()]

    def metrics(self) -> Iterator[Family]:
        """Yield the counters, labelled with the record's name."""
        records = [recorder.progress.counts for recorder in self._recorders.values()]
        for key, text in _COUNTERS.items():
            samples = [
                Sample(getattr(counts, f"{key}_total"), (("record", counts.name),)) for counts in records
            ]
            yield Family(
                name=f"gateway_record_{key}_total", help=text, kind="counter", samples=tuple(samples)
            )

    def _successor(self, plan: RecordPlan, previous: Recorder | None) -> Recorder:
        """Create a recorder. It continues from the last level of the same trigger, so no edge is lost."""
        if previous is None:
            return Recorder(plan, self._ports, Progress(plan.spec.name, self._ports.clock))
        is_same_trigger = _trigger(previous.plan) == _trigger(plan)
        return Recorder(plan, self._ports, previous.progress, previous.level if is_same_trigger else None)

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


def _trigger(plan: RecordPlan) -> tuple[object, ...]:
    return plan.trigger_key, plan.spec.is_on_rise, plan.trigger.column.point.type


def create(ports: Ports) -> Records:
    """Create the `records` service."""
    hub, commands, journal = ports.host(Hub), ports.host(CommandDispatcher), ports.host(Journal)

    async def write(device: str, tag: str, value: Value, issuer: str) -> CommandResult:
        return await commands.command(device, tag, value, issuer=issuer)

    recorder_ports = RecorderPorts(
        hub=hub,
        reader=Reader(hub=hub, devices=ports.host(Devices), clock=ports.clock),
        clock=ports.clock,
        write=write,
        journal_failure=lambda: str(journal.failure or ""),
    )
    return Records(recorder_ports, ports.supervisor)
