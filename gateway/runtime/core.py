"""The core data path: values flow from the links through the hub to the journal, and commands flow back."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Container, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.aio.tasks.deadline_timer import DeadlineTimer
from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.threads import Worker
from gateway.config.resolve.field_points import FieldPoints
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.errors import StorageError
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.point import Layout
from gateway.core.quality import DISABLED
from gateway.core.service import MonitoredPart
from gateway.core.snapshot import LatestReading
from gateway.core.tasks import RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_directory import (
    EARLIER_TAGS,
    HELD_STREAMS,
    LISTENERS,
    PUBLISH_RULES,
    PULSES,
    RENAMED_UPLINKS,
    SERVED_ADDRESSES,
    SERVED_EVENTS,
)
from gateway.kit.served_columns import stale_after
from gateway.pipeline.commands.audit import Audit
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.gatekeeper import Gatekeeper
from gateway.pipeline.commands.interventions import InterventionFile
from gateway.pipeline.commands.overlap_guard import OverlapGuard
from gateway.pipeline.commands.overlaps import Overlaps
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.commands.write_tracker import WriteTracker
from gateway.pipeline.delivery.counters import CounterStore
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.earlier_tags import EarlierTags
from gateway.pipeline.delivery.held_streams import HeldStreams
from gateway.pipeline.delivery.ledger import Ledger
from gateway.pipeline.delivery.listeners import Listeners
from gateway.pipeline.delivery.losses import LossRegister
from gateway.pipeline.delivery.served.addresses import ServedAddresses
from gateway.pipeline.delivery.served.earlier_events import EarlierEvents
from gateway.pipeline.delivery.server_event_log import ServerEventLog
from gateway.pipeline.delivery.stored_consumers import StoredConsumers
from gateway.pipeline.delivery.stored_rules import StoredRules
from gateway.pipeline.flow.calculated.counters import SPANS, CounterFile
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.hub_plan import HubPlan
from gateway.pipeline.flow.service import Subscription
from gateway.pipeline.flow.streams.quiet_values import QuietValues
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.calculated.last_value_plan import plan_last_values
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.history_rule import STREAM as HISTORY_STREAM
from gateway.pipeline.plan.intermediate_times import intermediate_times
from gateway.pipeline.plan.partial_layouts import message_layouts
from gateway.runtime.calculated_state import CalculatedState
from gateway.runtime.connections.links import Links
from gateway.runtime.connections.resume_positions import PositionStore
from gateway.runtime.discarded_values import DiscardedValues, kept_tags
from gateway.runtime.open_rows import OpenRows
from gateway.runtime.pulse_store import StoredPulses
from gateway.runtime.store import Store
from gateway.shipped_features import PAIR_SECTION

if TYPE_CHECKING:
    from gateway.pipeline.windows.engine import TimeWindows

_log = logging.getLogger("gateway")

LINKS_STOP_S: Final = 1.0  # timeout for links to stop; shutdown takes at most 5 s, plus the wait for pulses


class DisabledValues:
    """Publishes one batch for each layout of a disabled device, so that no receiver keeps a good value."""

    def __init__(self, hub: Hub, clock: Clock) -> None:
        self._hub: Final = hub
        self._clock: Final = clock
        self._layouts: frozenset[Layout] = frozenset()
        self._pending: dict[Layout, bool] = {}  # whether it is scanned

    def collect(self, layouts: Sequence[Layout], scans: Container[str]) -> None:
        """Set the layouts of the disabled devices. `scans` has the names of the scan classes."""
        published = self._layouts.difference(self._pending)
        self._pending = {
            layout: layout.scan in scans for layout in layouts if len(layout) and layout not in published
        }
        self._layouts = frozenset(layouts)

    def publish(self) -> None:
        """Publish the pending layouts, unless the storage is full."""
        while self._pending and not self._hub.is_blocked():
            layout, is_scanned = self._pending.popitem()
            self._hub.put(
                Batch(
                    layout=layout,
                    values=(None,) * len(layout),
                    quality=DISABLED,
                    kind=BatchKind.SCAN if is_scanned else BatchKind.EVENT,
                    cause=BatchCause.CYCLIC if is_scanned else BatchCause.EVENT,
                    received_ns=self._clock.wall_ns(),
                    monotonic_ns=self._clock.monotonic_ns(),
                )
            )


class Core:
    """The core components, to which services attach.

    Requires an open journal. Nothing runs before `links.start`.
    """

    def __init__(
        self,
        compiled: CompiledSite,
        *,
        store: Store,
        audit: Audit,
        losses: LossRegister,
        supervisor: Supervisor,
        clock: Clock,
        site_clock: Clock,
        reading: Worker,
        run_in_thread: RunInThread,
        state: Path,
        fail: Callable[[BaseException], None],
        leads: Callable[[], Awaitable[bool]],
        on_result: Callable[[Command, CommandResult], None],
        duty: Duty = Duty.SINGLE,
    ) -> None:
        """`site_clock` is the clock presented to devices, and `reading` the thread that reads the journal.

        `fail(error)` stops the gateway. `leads()` returns whether this gateway executes leader-only commands.
        `on_result(command, result)` is called with the result of each command.
        """
        try:
            opened = audit.open(clock.wall_ns())
        except StorageError as error:
            if not store.can_run_despite(error):
                raise
            opened = audit.open_failed(error)
        for problem in opened.problems:
            _log.warning("problem in the audit file", extra={"found": problem})
        launch, filesystem = supervisor.launch, store.filesystem
        self._fail: Final = fail
        self._store: Final = store
        self.probation: Final = store.probation
        self.ownerless: Final = store.ownerless
        is_paired = PAIR_SECTION in compiled.site.sections | compiled.site.left_out_sections
        self.gate: Final = OutputGate(clock, Duty.STANDBY if is_paired else duty)
        self.links: Final = Links(compiled, supervisor=supervisor, clock=site_clock, state=state)
        gatekeeper = Gatekeeper(
            clock=site_clock,
            audit=audit,
            opened=opened,
            gate=self.gate,
            run_in_thread=run_in_thread,
            launch=launch,
            offline_reason=self.links.offline_reason,
            queued_offline_reason=lambda device: self.links.offline_reason(device, is_queued=True),
        )
        gatekeeper.on_result = on_result
        self._commanded_devices: Final = gatekeeper.busy_devices
        self._on_links_stopped: Final = gatekeeper.on_links_stopped
        self.recipe_devices: Final = gatekeeper.groups.busy_devices
        self._heartbeats: Final = gatekeeper.heartbeats
        self.slow_commands: Final = gatekeeper.slow
        self._unfinished_commands: Final = gatekeeper.unfinished
        self._alarm: Final = DeadlineTimer(
            loop=asyncio.get_running_loop(), clock=clock, fire=self._on_deadline
        )
        self.hub: Final = Hub(
            clock=clock,
            journal=store,
            epoch=store.epoch,
            start_seq=store.journal.start_seq,
            image=Image(()),
            set_alarm=self._alarm.set,
            busy_ns=current_environment().busy_ns,
            marks_time=compiled.site.journal.unsynchronised == "mark",
        )
        self.hub.offline_reason = self._driver_offline_reason
        self.discarded_values: Final = DiscardedValues(self.hub, site_clock)
        self._quiet_values: Final = QuietValues(
            store.journal,
            clock,
            repeat=self.hub.repeat_in_history,
            repeat_scans=self.hub.repeat_scans,
            is_blocked=self.hub.is_blocked,
        )
        self.disabled_values: Final = DisabledValues(self.hub, site_clock)
        self.pulses: Final = StoredPulses(
            AtomicFile(filesystem, state / PULSES), run_in_thread, self.gate, lambda: self.links.site
        )
        self.links.store_pulses_in(self.pulses)
        self.links.store_positions_in(PositionStore(store, self.hub, lambda: self.links.site))
        self.links.find_readings_with(self._find_reading)
        self.links.find_image_with(lambda: self.hub.image)
        self.links.use_gate(self.gate)
        self.links.find_clock_warnings_with(self.hub.source_times.warnings)
        consumers = StoredConsumers(AtomicFile(filesystem, state / RENAMED_UPLINKS), reading)
        earlier_tags = EarlierTags(AtomicFile(filesystem, state / EARLIER_TAGS), reading)
        listeners = Listeners(
            AtomicFile(filesystem, state / LISTENERS),
            reading,
            store.journal,
            self.hub,
            rename=partial(earlier_tags.rename, followed=None),
            fail=fail,
        )
        self.deliveries: Final = Deliveries(
            journal=store.journal,
            hub=self.hub,
            reading=reading,
            least_buffer_bytes=store.min_buffer_bytes,
            spool=store.spool,
            consumers=consumers,
            earlier_tags=earlier_tags,
            probation=store.probation,
            stored=StoredRules(AtomicFile(store.filesystem, state / PUBLISH_RULES), reading),
            held=HeldStreams(AtomicFile(filesystem, state / HELD_STREAMS), reading, store.journal, consumers),
            listeners=listeners,
            ledger=Ledger(store.journal, store.spool, losses, consumers),
            fail=fail,
        )
        self._open_rows: Final = OpenRows(store.journal, self.hub, self.deliveries.ledger, self.gate)
        self.addresses: Final = ServedAddresses(
            AtomicFile(filesystem, state / SERVED_ADDRESSES), store.probation
        )
        self.prepare(compiled)
        self.earlier_events: Final = EarlierEvents(
            filesystem,
            state / SERVED_EVENTS,
            addresses=self.addresses,
            deliveries=self.deliveries,
            journal=store.journal,
            hub=self.hub,
            clock=clock,
            worker=reading,
            ownerless=store.ownerless,
        )
        self.commands: Final = CommandDispatcher(
            gatekeeper=gatekeeper,
            clock=clock,
            launch=launch,
            target_of=self.links.target_of,
            hold=self.hub.hold,
            release=self.hub.release,
            leads=leads,
        )
        self.written: Final = WriteTracker(
            image=lambda: self.hub.image,
            encode=self.commands.written_value,
            read_tags=self.links.read_tags,
            on_ended=self._publish_written,
        )
        gatekeeper.send_combined = self.written.send_combined
        self.server_events: Final = ServerEventLog(
            filesystem, state, hub=self.hub, clock=clock, run_in_thread=run_in_thread, launch=launch
        )
        self.overrides: Final = ManualOverrides(
            file=InterventionFile(filesystem, state),
            audit=audit,
            hub=self.hub,
            clock=site_clock,
            run_in_thread=run_in_thread,
            launch=launch,
            ownerless=store.ownerless,
            driver_of_link=self.links.driver_of_link,
            address_doubts=self.links.address_doubts,
        )
        self.overrides.open()
        self.links.find_inhibits_with(self.overrides.inhibits_on)
        self._overlaps: Final = OverlapGuard(
            clock=clock,
            find_reading=lambda device, tag: self.hub.image.find(device, tag),  # noqa: PLW0108  # it is replaced
            read_tags=self.links.read_tags,
            own_inhibition=self.overrides.rejection_reason,
            target_of=self.links.target_of,
            send=self.written.send,
        )
        gatekeeper.inhibition, gatekeeper.send = self._overlaps.inhibition, self._overlaps.send
        gatekeeper.check_overlaps_with(self._overlaps.check_limits)
        gatekeeper.groups.check_overlaps = self._overlaps.check_group
        gatekeeper.groups.has_overlaps = self._overlaps.has_overlaps
        make_counter_store = partial(CounterStore, clock=clock, run_in_thread=run_in_thread, launch=launch)
        self.counters: Final = make_counter_store(CounterFile(filesystem, state))
        self._journal = store.journal
        self._calculated: Final = CalculatedState(
            hub=self.hub,
            store=store,
            clock=clock,
            gate=self.gate,
            counters=self.counters,
            spans=make_counter_store(CounterFile(filesystem, state, SPANS)),
        )

    def busy_devices(self) -> set[str]:
        """Return the devices with a command whose sender still waits for the response."""
        return self._commanded_devices() | self.written.awaited_devices()

    def _publish_written(self, device: str, tag: str) -> None:
        """Scan after a write for the rules that publish only whole scans."""
        if (place := self.hub.image.place(device, tag)) is not None and self.hub.needs_scan(*place):
            self.links.scan_again(place[0])

    def _driver_offline_reason(self, device: str) -> str:
        return "" if self.links.driver_of(device) is None else self.links.offline_reason(device)

    def _find_reading(self, device: str, tag: str) -> LatestReading | None:
        # looked up on each call, because each configuration has its own image
        return self.hub.image.find(device, tag)

    def prepare(self, compiled: CompiledSite, *, is_rollback: bool = False) -> None:
        """Do the part of `apply` that grows with the tags, and changes nothing yet. Safe in a thread."""
        self.addresses.prepare(compiled, is_rollback=is_rollback)
        image = Image(compiled.layouts)
        last_values = plan_last_values(compiled.site, compiled.virtual, image)
        self.hub.last_values.compute_keys(last_values)
        self._prepared = image, last_values

    def apply(
        self, compiled: CompiledSite, connect: Callable[[CompiledSite], Iterable[Subscription]]
    ) -> None:
        """Apply the rules, process image and commands of a configuration. New links are started separately.

        `connect(compiled)` returns the subscriptions of the services.
        """
        self.hub.derived.end_pending_instants()
        # inner spans must reach their outer spans before the step ends those
        self._calculated.spans.follow_clock()
        site, layouts = compiled.site, compiled.layouts
        self.deliveries.set_site(self.addresses.site, compiled.journal_layouts)
        self.earlier_events.set_site(site)
        self._journal.set_copies(self.deliveries.in_journal(compiled.history_copies))
        self.hub.messages.reset(message_layouts(compiled.links.values()))
        streams: list[Subscription] = [
            *self.deliveries.streams(),
            *((stream, ()) for stream in compiled.history),
            *connect(compiled),
        ]
        self.links.use(compiled)
        self.discarded_values.collect(compiled.links.values(), self.hub.image)
        self.disabled_values.collect(compiled.disabled, site.scans)
        self._configure_hub(compiled, streams)
        self.written.set_site(site)
        self.overrides.apply_to_hub()
        self._overlaps.apply(Overlaps(site, compiled.expressions, compiled.links), compiled.writables)
        self.commands.set_rules(site, layouts, compiled.writables)
        self._heartbeats.apply(site, self.links.target_of)
        self.hub.pace.has_command_rules = bool(site.commands)
        self.earlier_events.send_new_points()

    def _configure_hub(self, compiled: CompiledSite, streams: Iterable[Subscription]) -> None:
        site, (image, last_values), policies = compiled.site, self._prepared, self.links.time_policies()
        plan = HubPlan(
            image=image,
            kept_tags=kept_tags(compiled.links.values()),
            streams=streams,
            history="" if site.journal.history is None else HISTORY_STREAM,
            supplied=frozenset(compiled.supplied),
            time_policies=policies,
            stale_after_ns=stale_after(site, filter(image.has, policies)),
            expressions=compiled.expressions.blocks,
            intermediate_ns=intermediate_times(site, compiled.layouts),
            last_values=last_values,
            calculated=compiled.virtual,
        )
        points = FieldPoints(site, compiled.links, compiled.disabled_links)
        previous = msgspec.structs.replace(
            self._calculated.earlier_state(compiled),
            overrides=lambda: self.overrides.configure(points),
            counters=lambda: self.server_events.resettable_counters(compiled.tallies),
        )
        self.hub.configure(plan, previous)
        self._calculated.report_ownerless()
        resets = self.hub.derived.counters
        self.ownerless.report("counter resets", resets.ownerless, resets.discard)

    @property
    def windows(self) -> TimeWindows | None:
        """The engine of the time-window tags, if it is needed."""
        return self._calculated.spans.windows

    @property
    def parts(self) -> Mapping[str, MonitoredPart]:
        """The core components that contribute to the status, by name."""
        return {
            "journal": self._store,
            "links": self.links,
            "deliveries": self.deliveries,
            "commands": self.commands,
            "interventions": self.overrides,
            **({"calculated tags": self._calculated} if self._calculated.health().warnings else {}),
        }

    def read(self, device: str, tag: str) -> LatestReading | None:
        """Return the latest reading of a tag, or None if there is no such tag."""
        return self.hub.image.find(device, tag)

    def on_started(self) -> None:
        """Record that the start has succeeded, so that an orderly shutdown will call `stop`."""
        self._calculated.is_started = True
        self._unfinished_commands.on_started()

    def maintain(self) -> None:
        """Run the periodic maintenance. Called once per second."""
        self._store.maintain()
        self.deliveries.ledger.count_unstored(self._store.unstored_batches)
        self.hub.each_second()
        self._open_rows.each_second()
        self._quiet_values.each_second()
        self.discarded_values.publish()
        self.disabled_values.publish()
        for device in self.hub.source_times.devices_to_read():
            if self.links.read_now(device):  # rejected, so the doubt stays
                for batch in list(self.hub.source_times.mark_unresolved(device)):
                    self.hub.mark_time(batch)
                    self.hub.dispatch(batch)
        self.overrides.expire()
        self._unfinished_commands.each_second()
        self._calculated.maintain()
        self.server_events.maintain()
        self.earlier_events.each_second()

    async def stop(self) -> None:
        """Stop the links, save the counters and server events, and flush the journal."""
        self._heartbeats.close()
        self.written.close()
        self.hub.derived.begin_stop()
        await self.links.stop(timeout_s=LINKS_STOP_S)
        self._on_links_stopped()
        self.hub.abandon_scans()
        self._open_rows.save()
        self.hub.derived.finish_replays()
        await self.overrides.store_known_values()
        await self._calculated.close()
        await self.server_events.close()
        self._store.flush()

    def is_drained(self) -> bool:
        """Return whether all commands and journal commits have completed. Used during shutdown."""
        return not self.commands.in_flight and not self._store.uncommitted_lanes()

    def _on_deadline(self, now_ns: int) -> None:
        try:
            self.hub.on_deadline(now_ns)
        # fatal: the timer is not rearmed, so deferred changes would never be sent
        except Exception as error:  # noqa: BLE001
            _log.exception("cannot send heartbeats and deferred changes")
            self._fail(error)
