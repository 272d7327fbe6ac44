"""The service `alarms`: the engine with the hub, the disk, uplinks, servers and people around it."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import Final

from gateway.aio.deadline_timer import DeadlineTimer
from gateway.api.ports import Ports
from gateway.core.alarms import AlarmAction, AlarmState, Fault
from gateway.core.batch import Batch
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.metrics import Family
from gateway.core.point import Layout
from gateway.core.service import ServiceHealth
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.features.alarms.actions import Request
from gateway.features.alarms.alarm import ClockReading
from gateway.features.alarms.events import AlarmEvents
from gateway.features.alarms.history import AlarmChange, AlarmHistory
from gateway.features.alarms.layout_alarms import LayoutAlarms
from gateway.features.alarms.operator_actions import OperatorActions
from gateway.features.alarms.payloads import AlarmList, AlarmRequest, AlarmsDone
from gateway.features.alarms.plan import AlarmPlan, PlannedLayout
from gateway.features.alarms.register import AlarmRegister
from gateway.features.alarms.reported import FAULTS_MAX, ReportedFaults
from gateway.features.alarms.silence import LayoutState, SilenceWatch
from gateway.features.alarms.storage import AlarmStorage, SavedAlarms
from gateway.features.alarms.views import AlarmPages
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.service import FlowService, Subscription

_log = logging.getLogger("gateway.alarms")

SAVE_NS_MIN: Final = 1_000_000_000  # between two times that changes of the plant are saved
SAVE_NS_PER_BYTE: Final = 10_000  # a long list is saved less often: 100 kB a second at most
FAULTS: Final = Bound(
    noun="alarm_reported",
    unit="faults",
    what="faults that devices report of themselves and that are in the list of alarms",
    beyond="further ones are not shown",
    lost="refused",
)


class AlarmService(FlowService[AlarmPlan]):
    """Implements `Alarms`, `ReportedAlarms` and `AlarmSource`."""

    def __init__(
        self,
        *,
        hub: Hub,
        clock: Clock,
        filesystem: FileSystem,
        state: Path,
        run_in_thread: RunInThread,
        launch: Launch,
    ) -> None:
        """Reads what was in the list before. `state`: the state directory."""
        self._hub: Final = hub
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._storage: Final = AlarmStorage(filesystem, state)
        self._history: Final = AlarmHistory(filesystem, state)
        self._damage = ""
        self._before: SavedAlarms | None = self._read()
        first = max(self._before.sequence + 1, clock.wall_ns() // 1_000_000)  # higher than any that was told
        self._register: Final = AlarmRegister(self._changed, first=first)
        self._reported: Final = ReportedFaults(self._register)
        self._events: Final = AlarmEvents(note=hub.note, is_blocked=hub.is_blocked, clock=clock)
        self._requests: Final = OperatorActions(
            self._register, self._storage, now=self._now, run_in_thread=run_in_thread, saved=self._to_save
        )
        self._pages: Final = AlarmPages(self._register, self._requests, launch=launch, done=self._settle)
        self._layouts: dict[Layout, tuple[PlannedLayout, LayoutAlarms]] = {}
        self._silences: list[SilenceWatch] = []
        self._told: list[Callable[[AlarmState], None]] = []
        self._followed: set[Layout] = set()
        self._loop: Final = asyncio.get_running_loop()
        self._timer: Final = DeadlineTimer(loop=self._loop, clock=clock, fire=self._on_deadline)
        self._fault_sources: Collection[str] = ()
        self._is_flushing = False
        self._is_saved = True
        self._save_ns = 0  # not before

    def _read(self) -> SavedAlarms:
        try:
            return self._storage.read()
        except StorageError as error:
            self._damage = f"{error}: alarms that were acknowledged, shelved or out of service are not known"
            _log.error("the list of alarms begins anew", extra={"reason": str(error)})
            return SavedAlarms()

    # As a service

    def connect(self, section: AlarmPlan) -> Iterable[Subscription]:
        """As `FlowService.connect`: these are the alarms from now on."""
        now = self._now()
        saved, self._before = self._before, None
        if saved is not None:
            self._reported.restore(saved.faults, saved.alarms)
        self._events.layout = section.events
        self._fault_sources = section.fault_devices
        self._requests.shelve_max_ns = self._register.shelve_max_ns = section.shelve_max_ns
        self._register.set(
            [*section.specs(), *self._reported.specs(section.fault_devices)],
            now,
            known=() if saved is None else saved.alarms,
        )
        self._register.watch_flood(self._register.find(section.flood_spec.name), section.flood)
        if saved is not None:
            self._register.flood.restore(saved.flood, now.wall_ns - now.monotonic_ns, now.monotonic_ns)
        known, self._layouts = self._layouts, {}
        for one in section.layouts:
            before = known.get(one.layout)
            is_same = before is not None and before[0] == one
            self._layouts[one.layout] = (
                before if is_same and before is not None else (one, self._watched(one))
            )
        watches = {watch.alarm: watch for watch in self._silences}
        self._silences = []
        for silence in section.silences:
            alarm = self._register.get(silence.spec.name)
            watch = watches.get(alarm)
            is_same = watch is not None and watch.sources == silence.sources
            self._silences.append(
                watch if is_same and watch is not None else SilenceWatch(alarm, silence.sources, now)
            )
        return ()  # it looks at whole batches: a stream of its own for each layout would cost more

    def _watched(self, one: PlannedLayout) -> LayoutAlarms:
        alarms = [[self._register.get(spec.name) for spec in own] for own in one.specs]
        return LayoutAlarms(self._register, one.columns, alarms)

    async def start(self, section: AlarmPlan) -> None:  # noqa: ARG002 - it is connected
        """Begin to look at values."""
        self._look_at_values()

    async def reload(self, section: AlarmPlan) -> bool:  # noqa: ARG002 - as above
        """As `start`."""
        self._look_at_values()
        return True

    def _look_at_values(self) -> None:
        """Be told of each batch from now on, and of what is known already: it may not come again."""
        image = self._hub.image
        for layout in self._followed - self._layouts.keys():
            if image.has(layout):
                snapshot = image.snapshot(layout)
                snapshot.watchers = tuple([one for one in snapshot.watchers if one != self._take])
        self._followed = set(self._layouts)
        for layout, (plan, alarms) in self._layouts.items():
            snapshot = image.snapshot(layout)
            if self._take not in snapshot.watchers:
                snapshot.watchers = (*snapshot.watchers, self._take)
            if not alarms.has_begun:
                for batch in snapshot.told_again(plan.columns):
                    alarms.take(batch, self._now)
        self._settle()

    async def stop(self) -> None:
        """Save the list."""
        self._timer.cancel()
        self._layouts = {}
        self._look_at_values()
        self._events.flush()
        await self._save()
        await self._run_in_thread(self._history.close)
        self._storage.close()

    def each_second(self) -> None:
        """What depends on time alone."""
        now = self._now()
        self._register.each_second(now)
        self._reported.forget_normal(now)
        for _, alarms in self._layouts.values():
            alarms.each_second(now)
        for watch in self._silences:
            watch.look(self._register, self._known, now)
        self._settle()
        if self._history.is_waiting:
            self._launch("history of alarms", self._write_history())
        if not self._is_saved and now.monotonic_ns >= self._save_ns and not self._requests.turn.locked():
            self._launch("save alarms", self._save())

    # What the plant does

    def _take(self, batch: Batch) -> None:
        """A scan, or events: the hub is not done with it yet."""
        found = self._layouts.get(batch.layout)
        if found is not None and found[1].take(batch, self._now):
            self._settle()

    def report(self, device: str, faults: Collection[Fault], *, part: str = "") -> None:
        """As `ReportedAlarms.report`."""
        self._reported.report(device, faults, part, self._now())
        self._settle()

    def lost(self, device: str) -> None:
        """As `ReportedAlarms.lost`."""
        self._reported.lost(device, self._now())
        self._settle()

    def active_faults(self, device: str, *, part: str = "") -> Collection[Fault]:
        """As `ActiveFaults.active_faults`."""
        return self._reported.active(device, part)

    def fault_sources(self) -> Collection[str]:
        """As `FaultSources.fault_sources`."""
        return self._fault_sources

    def _on_deadline(self, now_ns: int) -> None:
        self._register.due(ClockReading(self._clock.wall_ns(), now_ns))
        self._settle()

    def _settle(self) -> None:
        """After any change: look again when a delay is over, and soon tell uplinks."""
        self._timer.set(self._register.deadline_ns())
        if self._events.are_waiting and not self._is_flushing:
            self._is_flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flushing = False
        self._events.flush()

    def _changed(self, state: AlarmState, before: AlarmState) -> None:
        self._is_saved = False
        self._events.add(state, before)
        if state.is_active is not before.is_active:
            self._history.add(state)
        if state.is_active is not before.is_active and not state.is_silenced:
            facts = {"alarm": state.name, "priority": state.priority.name.lower(), "text": state.text}
            if state.is_active:
                _log.warning("alarm", extra={**facts, "value": state.value})
            else:
                _log.info("alarm is over", extra=facts)
        for told in tuple(self._told):
            try:
                told(state)
            except Exception:  # noqa: BLE001 - the fault of one listener must not stop the reading of devices
                _log.exception("cannot tell of an alarm", extra={"alarm": state.name})

    def _known(self, layout: Layout) -> LayoutState:
        snapshot = self._hub.image.snapshot(layout)
        return LayoutState(snapshot.quality, snapshot.monotonic_ns)

    def _now(self) -> ClockReading:
        return ClockReading(self._clock.wall_ns(), self._clock.monotonic_ns())

    # The disk

    async def _write_history(self) -> None:
        await self._run_in_thread(self._history.write)

    async def past(self, since_ms: int) -> Sequence[AlarmChange]:
        """When alarms became active and when they were over, oldest first."""
        found: list[AlarmChange] = []
        await self._run_in_thread(lambda: found.extend(self._history.read(since_ms)))
        return found

    def _to_save(self, proposed: Iterable[AlarmState] = ()) -> SavedAlarms:
        alarms = tuple(self._register.saved(proposed))
        flood = self._register.flood.saved(self._clock.wall_ns() - self._clock.monotonic_ns())
        return SavedAlarms(self._register.last, alarms, self._reported.saved(), flood)

    async def _save(self) -> None:
        async with self._requests.turn:
            if self._is_saved:
                return
            self._is_saved = True  # what changes from here on is saved next time
            saved, size = self._to_save(), [0]
            try:
                await self._run_in_thread(lambda: size.append(self._storage.save(saved)))
                self._damage = ""
            except StorageError as error:
                self._is_saved = False
                if not self._damage:
                    _log.error("the list of alarms is not kept for a restart", extra={"reason": str(error)})
                self._damage = f"the list of alarms is not kept: {error}"
            pause_ns = max(SAVE_NS_MIN, size[-1] * SAVE_NS_PER_BYTE)
            self._save_ns = self._clock.monotonic_ns() + pause_ns

    # Alarms

    def current(self) -> Sequence[AlarmState]:
        """As `Alarms.current`."""
        return self._pages.current()

    def find(self, name: str) -> AlarmState | None:
        """As `Alarms.find`."""
        alarm = self._register.find(name)
        return None if alarm is None else alarm.shown()

    def configured(self) -> Collection[AlarmState]:
        """As `Alarms.configured`."""
        return [alarm.shown() for alarm in self._register.all()]

    def subscribe(self, told: Callable[[AlarmState], None]) -> Callable[[], None]:
        """As `Alarms.subscribe`."""
        self._told.append(told)

        def end() -> None:
            if told in self._told:
                self._told.remove(told)

        return end

    async def acknowledge(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """As `Alarms.acknowledge`."""
        return await self._do(
            name, Request(action=AlarmAction.ACKNOWLEDGE, by=by, comment=comment, sequence=sequence)
        )

    async def confirm(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """As `Alarms.confirm`."""
        return await self._do(
            name, Request(action=AlarmAction.CONFIRM, by=by, comment=comment, sequence=sequence)
        )

    async def comment(self, name: str, text: str, *, by: str) -> str:
        """As `Alarms.comment`."""
        return await self._do(name, Request(action=AlarmAction.COMMENT, by=by, comment=text))

    async def shelve(
        self, name: str, *, for_ns: int | None, by: str, comment: str = "", once: bool = False
    ) -> str:
        """As `Alarms.shelve`."""
        for_ns = self._requests.shelve_max_ns if for_ns is None else for_ns
        request = Request(action=AlarmAction.SHELVE, by=by, comment=comment, for_ns=for_ns, once=once)
        return await self._do(name, request)

    async def unshelve(self, name: str, *, by: str, comment: str = "") -> str:
        """As `Alarms.unshelve`."""
        return await self._do(name, Request(action=AlarmAction.UNSHELVE, by=by, comment=comment))

    async def take_out_of_service(self, name: str, *, by: str, comment: str = "") -> str:
        """As `Alarms.take_out_of_service`."""
        return await self._do(name, Request(action=AlarmAction.OUT_OF_SERVICE, by=by, comment=comment))

    async def return_to_service(self, name: str, *, by: str, comment: str = "") -> str:
        """As `Alarms.return_to_service`."""
        return await self._do(name, Request(action=AlarmAction.IN_SERVICE, by=by, comment=comment))

    async def _do(self, name: str, request: Request) -> str:
        refused = await self._requests.execute(request, [name])
        self._settle()
        return refused[name]

    # For `/v1/alarms` and messages

    def listed(self) -> AlarmList:
        """As `AlarmSource.listed`."""
        return self._pages.listed()

    def execute(
        self,
        request: AlarmRequest,
        *,
        done: Callable[[AlarmsDone], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `AlarmSource.execute`."""
        self._pages.execute(request, done=done, refused=refused)

    # What is said of it

    def health(self) -> ServiceHealth:
        """That values are read and sent does not depend on it."""
        return ServiceHealth(warnings=(self._damage,) if self._damage else ())

    def status(self) -> object:
        """How many there are."""
        return self._pages.counts()

    def summary(self) -> str:
        """How many wait for somebody."""
        counts = self._pages.counts()
        return f"alarms {counts.active} active" if counts.active else ""

    def levels(self) -> Iterable[Level]:
        """What is bounded here."""
        return (
            self._events.level(),
            self._history.level(),
            FAULTS.at(len(self._reported), FAULTS_MAX, self._reported.refused),
        )

    def metrics(self) -> Iterable[Family]:
        """By priority."""
        return self._pages.metrics()


def create(ports: Ports) -> AlarmService:
    """Create the service `alarms`."""
    return AlarmService(
        hub=ports.host(Hub),
        clock=ports.clock,
        filesystem=ports.filesystem,
        state=ports.state,
        run_in_thread=ports.run_in_thread,
        launch=ports.supervisor.launch,
    )
