"""The `alarms` service, which connects the alarm engine to the hub, the disk, uplinks, servers
and operators.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from gateway.aio.environment import current_environment
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.api.ports import Ports
from gateway.core.alarms import AlarmState, Fault
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.health.metrics import MetricFamily
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.point import Layout
from gateway.core.probation import Probation
from gateway.core.samples import EPOCHS_SPARE
from gateway.core.service import ServiceHealth
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.disk.ownerless import Ownerless
from gateway.features.alarms.evaluation.alarm import ClockReading
from gateway.features.alarms.evaluation.layout_alarms import LayoutAlarms
from gateway.features.alarms.evaluation.no_data import LayoutState, NoDataWatch
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.evaluation.reported import FAULTS_MAX, ReportedFaults, fault_spec
from gateway.features.alarms.operating.named_actions import NamedActions
from gateway.features.alarms.operating.operator_actions import OperatorActions
from gateway.features.alarms.operating.search import AlarmSearch
from gateway.features.alarms.operating.views import AlarmViews
from gateway.features.alarms.payloads import AlarmList, AlarmRequest, AlarmsDone
from gateway.features.alarms.plan import AlarmPlan, PlannedLayout
from gateway.features.alarms.publishing.events import AlarmEvents, is_quality_change
from gateway.features.alarms.publishing.receivers import AlarmReceivers
from gateway.features.alarms.publishing.restatement import AbsentFault, Restatement
from gateway.features.alarms.publishing.sequence_clock import SequenceClock
from gateway.features.alarms.removal import listed_as
from gateway.features.alarms.saving.history import AlarmHistory, AlarmLog
from gateway.features.alarms.saving.log_names import LogNames
from gateway.features.alarms.saving.ownership import AlarmOwners, Renames, with_current_owners
from gateway.features.alarms.saving.pair_state import PairState
from gateway.features.alarms.saving.run_marks import RunMarks
from gateway.features.alarms.saving.saver import AlarmSaver
from gateway.features.alarms.saving.storage import (
    AlarmStorage,
    SavedAlarms,
    informed_receivers,
    is_last_published,
)
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.service import FlowService, Subscription
from gateway.pipeline.journal.journal import Journal

_log = logging.getLogger("gateway.alarms")

_UNSAVED_CHANGES: Final = 1_000_000  # sequence numbers that a run may have used after its last save
FAULTS: Final = QueueLimit(
    noun="alarm_reported",
    unit="faults",
    what="device-reported faults in the alarm list",
    beyond="further faults are not listed",
    lost="refused",
)


class AlarmService(NamedActions, FlowService[AlarmPlan]):
    """The alarm service. Implements `Alarms`, `ReportedAlarms`, `RepeatsAlarms` and `AlarmSource`."""

    def __init__(
        self,
        *,
        hub: Hub,
        counted_epoch: int = 0,
        clock: Clock,
        filesystem: FileSystem,
        state: Path,
        run_in_thread: RunInThread,
        launch: Launch,
        probation: Probation | None = None,
        ownerless: Ownerless | None = None,
        gate: OutputGate | None = None,
        ports: Ports | None = None,
    ) -> None:
        """Load the saved alarm list from the state directory, `state`. `ports` gives access to uplinks."""
        self._hub: Final = hub
        self._counted_epoch: Final = counted_epoch or hub.position[0]  # see `Journal.counted_epoch`
        self._boot_id: Final = current_environment().boot_id()
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        self._launch: Final = launch
        self._storage: Final = AlarmStorage(filesystem, state)
        self._history: Final = AlarmHistory(filesystem, state)
        self._marks: Final = RunMarks(filesystem, state)
        stored, load_error = self._read()
        self._saved_state: SavedAlarms | None = self._marks.complete(stored)
        self._unsaved_sources: Final = [
            state.source for state in self._saved_state.alarms[len(stored.alarms) :]
        ]
        self._owners: Final = AlarmOwners(probation or Probation(), ownerless, self.save_later)
        self._renames = Renames()  # only while a plan is being connected
        # above any sequence number already published
        last, now_ms = self._saved_state.sequence, clock.wall_ns() // 1_000_000
        first = now_ms if now_ms > last else last + _UNSAVED_CHANGES
        self._register: Final = AlarmRegister(self._on_change, first=first)
        self._gate: Final = gate or OutputGate(clock)
        self.sequence_clock: Final = SequenceClock(clock, first)
        if self._gate.duty is not Duty.SINGLE:
            self._register.sequence_floor = self.sequence_clock.now
        self.first_sequence: Final = first
        self.pair_state: Final = stored.pair or PairState()
        self._reported: Final = ReportedFaults(self._register)
        self._events: Final = AlarmEvents(note=hub.put_server_event, is_blocked=hub.is_blocked, clock=clock)
        # in a pair: gets each new and previous state, and returns whether the partner publishes the change
        self.is_left_to_partner: Callable[[AlarmState, AlarmState], bool] = lambda _state, _before: False
        self.restatement: Final = Restatement(self._register, self._events)
        self.receivers: Final = None if ports is None else AlarmReceivers(self._register, self._events, ports)
        self._requests = OperatorActions(
            self._register,
            self._storage,
            now=self._now,
            run_in_thread=run_in_thread,
            saved=self._to_save,
            on_applied=self._after_change,
        )
        self._pages: Final = AlarmViews(self._register, self._requests, launch=launch)
        self._search: Final = AlarmSearch(self._register, self._requests, clock)
        self._layouts: dict[Layout, tuple[PlannedLayout, LayoutAlarms]] = {}
        self.no_data_watches: list[NoDataWatch] = []
        self._listeners: list[Callable[[AlarmState], None]] = []
        self._watched_layouts: set[Layout] = set()
        self._timer: Final = DeadlineTimer(
            loop=asyncio.get_running_loop(), clock=clock, fire=self._on_deadline
        )
        self._fault_sources: Collection[str] = ()
        self._saver: Final = AlarmSaver(
            storage=self._storage,
            marks=self._marks,
            register=self._register,
            reported=self._reported,
            events=self._events,
            first_sequence=first,
            to_save=self._to_save,
            write_lock=self._requests.write_lock,
            is_blocked=hub.is_blocked,
            clock=clock,
            run_in_thread=run_in_thread,
            launch=launch,
        )
        self._load_error: Final = load_error  # a later save does not bring back what is lost

    def _read(self) -> tuple[SavedAlarms, str]:
        """Return the saved list, or an empty one and a warning."""
        try:
            return self._storage.read(), ""
        except StorageError as error:
            warning = (
                f"{error}: the acknowledged, shelved and out-of-service states of alarms are lost; "
                "set them again; a restart clears this warning once the list has changed"
            )
            _log.error(
                "cannot load the alarm list: starting with an empty list", extra={"reason": str(error)}
            )
            return SavedAlarms(), warning

    # Service lifecycle

    def connect(self, section: AlarmPlan) -> Iterable[Subscription]:
        """Replace the configured alarms with those of the plan. Implements `FlowService.connect`."""
        now, last = self._now(), self._register.last
        saved, self._saved_state = self._saved_state, None
        self._events.select((saved or self._events).selections, section.selections)
        arriving, changed = self._reassign(saved, section, now)
        self._history.names = self._requests.names = LogNames(section.points)
        if section.events is not None and self._events.layout is None and not self._load_error:
            self._saver.is_saved = False  # the next run needs the sequence number if its clock is behind
        self._events.layout = section.events
        self._fault_sources = section.fault_devices
        self._requests.shelve_max_ns = self._register.shelve_max_ns = section.shelve_max_ns
        self._register.set(
            [*section.specs(), *self._reported.specs(section.fault_devices | section.linked_devices)],
            now,
            known=arriving.values(),
        )
        for name in filter(arriving.__contains__, changed):
            self._register.announce(self._register.get(name), now)
        self._register.watch_flood(self._register.find(section.flood_spec.name), section.flood)
        if saved is not None:
            self._register.flood.restore(saved.flood, now.wall_ns - now.monotonic_ns, now.monotonic_ns)
            self._record_removed(saved.alarms, now)
            if self._marks.was_interrupted:
                self.restatement.publish_ended(saved.unsent, now)
                names = [fault.name for fault in saved.faults] + [spec.name for spec in section.specs()]
            else:
                names = [*saved.to_restate, *changed]
                if section.may_run_unrecorded and section.events is not None:
                    names += [state.name for state in saved.alarms if state.is_active]
                    names += [spec.name for spec in section.specs()]
            self.restatement.names = tuple(dict.fromkeys(names))
            is_single = self._gate.duty is Duty.SINGLE  # a partner may have published later changes
            if is_single and is_last_published(saved, self._counted_epoch, now.wall_ns, self._boot_id):
                in_doubt = set(names)
                self._register.resume(state for state in saved.alarms if state.name not in in_doubt)
        self._renames = Renames()
        self._configure_receivers(section, saved, last)
        disabled = {name for name, device in section.points.devices.items() if not device.is_enabled}
        self._reported.set_disabled(disabled, now)
        previous, self._layouts = self._layouts, {}
        for planned in section.layouts:
            before = previous.get(planned.layout)
            is_same = before is not None and before[0] == planned and before[1].is_registered()
            self._layouts[planned.layout] = (
                before if is_same and before is not None else (planned, self._create_layout_alarms(planned))
            )
        watches = {watch.alarm: watch for watch in self.no_data_watches}
        self.no_data_watches = []
        for no_data in section.silences:
            alarm = self._register.get(no_data.spec.name)
            old, watch = watches.get(alarm), NoDataWatch(alarm, no_data.sources, now)
            if old is not None:
                watch.continue_from(old)
            self.no_data_watches.append(old if old is not None and old.sources == watch.sources else watch)
        return ()  # it watches whole batches, which is cheaper than a subscription per layout

    def _configure_receivers(self, plan: AlarmPlan, saved: SavedAlarms | None, last: int) -> None:
        if (receivers := self.receivers) is None:
            return
        if saved is not None:
            receivers.identities = informed_receivers(saved, self._counted_epoch)
            if receivers.identities and self._hub.position[0] - saved.epoch >= EPOCHS_SPARE // 2:
                self._saver.is_saved &= bool(self._load_error)  # after a crash, it would look like a backup
        before = receivers.identities
        receivers.configure(plan, upto=last)
        self._saver.is_saved &= receivers.identities == before or bool(self._load_error)

    def receiver_may_be_empty(self, uplink: str) -> None:
        """As `RepeatsAlarms.receiver_may_be_empty`."""
        if self.receivers is not None:
            self.receivers.may_be_empty(uplink)

    def _reassign(
        self, saved: SavedAlarms | None, plan: AlarmPlan, now: ClockReading
    ) -> tuple[dict[str, AlarmState], list[str]]:
        """Remove the alarms whose state moves. Return the states to restore, and the names that change."""
        if saved is None:
            before = self._owners.annotate(self._to_save(), is_complete=True)
        else:
            before = with_current_owners(saved, self._unsaved_sources, plan)
        states, faults, changed, self._renames = self._owners.reassign(before, plan, now.wall_ns)
        self._saver.is_saved &= not (before.alarms or before.kept)  # the owners may have changed
        if saved is None:
            states = {name: states[name] for name in changed if name in states}
            for alarm in filter(None, map(self._register.find, changed)):
                self._register.remove(alarm, now)
            self._reported.discard_removed()
        self._reported.restore(faults, states.values())
        return states, changed

    def save_later(self) -> None:
        """Have the list saved within about a second."""
        self._saver.is_saved = False

    def _record_removed(self, saved: Iterable[AlarmState], now: ClockReading) -> None:
        """Record and publish the listed alarms that were removed or renamed while the gateway was stopped."""
        for state in saved:
            if self._register.find(state.name) is None and (reasons := listed_as(state)):
                final = replace(state, is_active=False, value=None, changed_ns=now.wall_ns)
                if state.name not in self._renames.old:
                    self._history.add(final, removed_while=reasons)
                self._events.add(self._register.final_state(state, now), state)
                self._saver.is_saved = False

    def _create_layout_alarms(self, planned: PlannedLayout) -> LayoutAlarms:
        alarms = [[self._register.get(spec.name) for spec in column_specs] for column_specs in planned.specs]
        return LayoutAlarms(self._register, planned.columns, alarms, self._hub.derived.proven_value)

    async def start(self, section: AlarmPlan) -> None:  # noqa: ARG002 - `connect` has applied it
        """Start evaluating values."""
        self._watch_values()
        await self._saver.mark_run()

    async def reload(self, section: AlarmPlan) -> bool:  # noqa: ARG002 - `connect` has applied it
        """Start evaluating the values of the new plan's layouts."""
        self._watch_values()
        self._launch("mark unsaved alarms", self._saver.mark_run())
        return True

    def _watch_values(self) -> None:
        """Watch the batches of each planned layout, and evaluate the current values, which may not be sent
        again.
        """
        image = self._hub.image
        for layout in self._watched_layouts - self._layouts.keys():
            if image.has(layout):
                snapshot = image.snapshot(layout)
                snapshot.watchers = tuple(
                    [watcher for watcher in snapshot.watchers if watcher != self._on_batch]
                )
        self._watched_layouts = set(self._layouts)
        for layout, (plan, alarms) in self._layouts.items():
            snapshot = image.snapshot(layout)
            if self._on_batch not in snapshot.watchers:
                snapshot.watchers = (*snapshot.watchers, self._on_batch)
            if not alarms.has_evaluated:
                for batch in snapshot.current_batches(plan.columns):
                    alarms.process(batch, self._now)
        self._after_change()

    async def stop(self) -> None:
        """Stop evaluating values, flush pending changes and save the alarm list."""
        self._timer.cancel()
        self._layouts = {}
        self._watch_values()
        self._saver.end_mark_wait()
        self._saver.is_stopped = True
        self._saver.is_saved &= not self.restatement.names and self._events.layout is None
        await self._saver.save()
        await self._run_in_thread(self._history.close)
        self._storage.close()

    def each_second(self) -> None:
        """Run the time-based checks, and start any history write or save that is due."""
        now = self._now()
        self._register.each_second(now)
        self._reported.remove_normal(now)
        for _, alarms in self._layouts.values():
            alarms.each_second(now)
        is_standby = self._gate.duty is Duty.STANDBY
        for watch in self.no_data_watches:
            watch.check(self._register, self._layout_state, now, is_standby=is_standby)
        is_paused = self._gate.duty is not Duty.SINGLE and self._hub.is_blocked()  # the partner reads on
        if not (is_standby or is_paused):
            self._restate(now)
        if self.receivers is not None:
            self.receivers.publish_lists(self.no_data_watches, now)
        self._after_change()
        if self._history.has_pending:
            self._launch("history of alarms", self._write_history())
        self._saver.save_if_due(now.monotonic_ns)

    def _restate(self, now: ClockReading) -> None:
        last = self._register.last
        self.restatement.publish(self.no_data_watches, now)
        if self.receivers is not None:
            self.receivers.repeat(self.no_data_watches, now)
        self._saver.is_saved &= self._register.last == last

    # Process values and device faults

    def _on_batch(self, batch: Batch) -> None:
        """Evaluate a batch of scanned values or events.

        The hub calls this while it is processing the batch.
        """
        entry = self._layouts.get(batch.layout)
        if entry is not None and entry[1].process(batch, self._now):
            self._after_change()

    def report(self, device: str, faults: Collection[Fault], *, part: str = "") -> None:
        """Replace the active faults of one part of a device. Implements `ReportedAlarms.report`."""
        self._reported.report(device, faults, part, self._now())
        self._after_change()

    def raise_again(self, device: str, code: str, *, part: str = "") -> None:
        """Begin a new occurrence of an active fault. Implements `RepeatedFaults.raise_again`."""
        self._reported.raise_again(device, code, part, self._now())
        self._after_change()

    def restate_absent(self, device: str, fault: Fault, *, part: str) -> None:
        """Tell receivers the state of a fault that is verified to be absent. The list does not change."""
        absent = AbsentFault(device, part, fault)
        if self._gate.duty is Duty.SINGLE:
            self.publish_absent(absent)
        else:  # the alarm that a receiver shows may be the partner's
            self.restatement.absent[fault_spec(*absent).name] = absent

    def publish_absent(self, absent: AbsentFault) -> None:
        """Publish `normal` for a fault that no partner has, or its state if this gateway lists it."""
        self.restatement.publish_absent(fault_spec(*absent), self._now())
        self.save_later()
        self._after_change()

    def publish_ended(self, state: AlarmState) -> None:
        """Publish `normal` for an alarm of the partner that this gateway does not have."""
        self.restatement.publish_ended([state], self._now())
        self._after_change()

    def lost(self, device: str) -> None:
        """Mark a device's alarms as bad because communication is lost. Implements `ReportedAlarms.lost`."""
        self._reported.lost(device, self._now())
        self._after_change()

    def active_faults(self, device: str, *, part: str = "") -> Collection[Fault]:
        """Return the active faults of one part of a device. Implements `ActiveFaults.active_faults`."""
        return self._reported.active(device, part)

    def faulty_devices(self, part: str) -> Collection[str]:
        """Return the devices with an active fault of this part. Implements `FaultyDevices`."""
        return self._reported.faulty_devices(part)

    def fault_sources(self) -> Collection[str]:
        """Return the names of the sources that can report faults. Implements `FaultSources.fault_sources`."""
        return self._fault_sources

    def _on_deadline(self, now_ns: int) -> None:
        self._register.due(ClockReading(self._clock.wall_ns(), now_ns))
        self._after_change()

    def _after_change(self) -> None:
        """After any change, reset the timer for the next delay and schedule publishing to uplinks."""
        self._timer.set(self._register.deadline_ns())
        self._saver.publish_soon()

    def _on_change(self, state: AlarmState, before: AlarmState) -> None:
        self._saver.is_saved = False
        # A standby's first reading would otherwise publish the state that it saved before its start.
        is_outdated = self._gate.duty is Duty.STANDBY and is_quality_change(state, before)
        if not is_outdated and not self.is_left_to_partner(state, before):
            self._events.add(state, before)
        if state.is_active and not before.is_active:
            self._saver.mark_soon(state, is_new=not listed_as(before))
        is_onset = (
            state.is_active and state.onset_sequence == state.sequence and state.onset_ns == state.changed_ns
        )
        is_event = (is_onset and state.sequence != before.sequence) or state.is_active is not before.is_active
        is_removed = self._register.find(state.name) is None
        if state.name in (self._renames.old if is_removed else self._renames.new):
            is_event = False
        elif is_removed:
            self._history.add(state, removed_while=listed_as(before))
        elif is_event:
            self._history.add(state)
        if is_event and not state.is_silenced:
            facts = {"alarm": state.name, "priority": state.priority.name.lower(), "text": state.text}
            if state.is_active:
                _log.warning("alarm", extra={**facts, "value": state.value})
            else:
                _log.info("alarm cleared", extra=facts)
        for listener in tuple(self._listeners):
            try:
                listener(state)
            except Exception:  # noqa: BLE001 - a failing listener must not stop devices from being read
                _log.exception("alarm listener failed", extra={"alarm": state.name})

    def _layout_state(self, layout: Layout) -> LayoutState:
        snapshot = self._hub.image.snapshot(layout)
        return LayoutState(snapshot.quality, snapshot.monotonic_ns)

    def _now(self) -> ClockReading:
        return ClockReading(self._clock.wall_ns(), self._clock.monotonic_ns())

    # Persistence

    async def _write_history(self) -> None:
        await self._run_in_thread(self._history.write)

    async def history_since(self, since_ms: int, *, source: str = "", newest: int | None = None) -> AlarmLog:
        """Return the events since `since_ms`. See `AlarmHistory.read`."""
        return await self._run_in_thread(lambda: self._history.read(since_ms, source, newest))

    def _to_save(self, proposed: Iterable[AlarmState] = ()) -> SavedAlarms:
        alarms = tuple(self._register.persistent_states(proposed))
        flood = self._register.flood.to_saved(self._clock.wall_ns() - self._clock.monotonic_ns())
        to_restate = self.restatement.names if self._saver.is_stopped else ()
        if self.receivers is not None and self._saver.is_stopped:
            to_restate = tuple(dict.fromkeys((*to_restate, *self.receivers.pending())))
        saved = SavedAlarms(self._register.last, alarms, self._reported.to_saved(), flood, to_restate)
        unsent = tuple([state for state in self._events.unsent() if not self._is_configured(state.name)])
        saved = self._owners.annotate(replace(saved, selections=self._events.selections, unsent=unsent))
        receivers = () if self.receivers is None else self.receivers.identities
        epoch = self._hub.position[0] if receivers else 0
        if receivers and self._saver.is_stopped:
            saved = replace(saved, stopped_ns=self._clock.wall_ns(), boot_id=self._boot_id)
        return replace(saved, pair=self.pair_state.to_saved(), receivers=receivers, epoch=epoch)

    def _is_configured(self, name: str) -> bool:
        return (alarm := self._register.find(name)) is not None and alarm.spec.check is not None

    # The `Alarms` interface

    def current(self) -> Sequence[AlarmState]:
        """Return the states of the listed alarms. Implements `Alarms.current`."""
        return self._pages.current()

    def find(self, name: str) -> AlarmState | None:
        """Return the state of the named alarm, or None. Implements `Alarms.find`."""
        alarm = self._register.find(name)
        return None if alarm is None else alarm.current_state()

    def configured(self) -> Collection[AlarmState]:
        """Return the states of all alarms, including normal ones. Implements `Alarms.configured`."""
        return [alarm.current_state() for alarm in self._register.all()]

    def subscribe(self, listener: Callable[[AlarmState], None]) -> Callable[[], None]:
        """Register a listener for alarm changes, and return a function that unsubscribes it."""
        self._listeners.append(listener)

        def unsubscribe() -> None:
            if listener in self._listeners:
                self._listeners.remove(listener)

        return unsubscribe

    # For `/v1/alarms` and uplink commands

    def list_page(self) -> AlarmList:
        """Return the current alarm list. Implements `AlarmSource.list_page`."""
        return self._pages.list_page()

    @property
    def actions(self) -> OperatorActions:
        """The executor of operator actions."""
        return self._requests

    def search(self) -> AlarmSearch:
        """Return the object that filters the alarm list."""
        return self._search

    def execute(
        self,
        request: AlarmRequest,
        *,
        done: Callable[[AlarmsDone], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Execute a request and report the result through a callback. Implements `AlarmSource.execute`."""
        self._pages.execute(request, done=done, refused=refused)

    # Status and metrics

    def health(self) -> ServiceHealth:
        """Report storage errors only as warnings, because reading and publishing values do not depend on
        alarms.
        """
        rejected = () if self.receivers is None else self.receivers.warnings()
        return ServiceHealth(warnings=tuple(filter(None, (self._load_error, self._saver.error, *rejected))))

    def status(self) -> object:
        """Return the alarm counts."""
        return self._pages.counts()

    def summary(self) -> str:
        """Return the number of active alarms as text, or "" if there are none."""
        counts = self._pages.counts()
        return f"alarms {counts.active} active" if counts.active else ""

    def levels(self) -> Iterable[QueueLevel]:
        """Return the depths and limits of the service's queues and fault table."""
        return (
            self._events.level(),
            self._history.level(),
            FAULTS.at(len(self._reported), FAULTS_MAX, self._reported.dropped),
        )

    def metrics(self) -> Iterable[MetricFamily]:
        """Return the alarm metrics, by priority."""
        return self._pages.metrics()


def create(ports: Ports) -> AlarmService:
    """Create the `alarms` service."""
    return AlarmService(
        hub=ports.host(Hub),
        counted_epoch=ports.host(Journal).counted_epoch,
        clock=ports.clock,
        filesystem=ports.filesystem,
        state=ports.state,
        run_in_thread=ports.run_in_thread,
        launch=ports.supervisor.launch,
        probation=ports.host(Probation),
        ownerless=ports.host(Ownerless),
        gate=ports.host(OutputGate),
        ports=ports,
    )
