"""A running gateway: creates its components, starts them and stops them in order."""

from __future__ import annotations

import asyncio
import logging
import signal
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from gateway.aio.environment import Environment, current_environment
from gateway.aio.host.process import on_stop_signal
from gateway.aio.tasks.crashes import CrashLog
from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.threads import Worker
from gateway.api.ports import Configuration, Devices, Ports, UplinkMessages
from gateway.change import restart_state
from gateway.config.files import main_file
from gateway.config.resolve.provisional_uids import with_provisional_uids
from gateway.config.site import Site
from gateway.core.alarms import ActiveFaults, ReportedAlarms
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock, TrustedClock
from gateway.core.clock_grace import ClockGrace, GraceClock
from gateway.core.contracts.pulses import SharedPulseStore
from gateway.core.contracts.resume import ResumePositions, ServicePositions
from gateway.core.errors import GatewayError, InvariantError, StorageError
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.probation import Probation
from gateway.core.service import KeepsBacklog, MonitoredPart
from gateway.core.values.written_values import WrittenValues
from gateway.disk import unsaved_files
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.failed_disk import disk_errno
from gateway.disk.ownerless import Ownerless
from gateway.disk.state_directory import BACKLOG_AT_STOP, OUTLINE
from gateway.pipeline.commands.audit import Audit
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.interventions import InterventionFile
from gateway.pipeline.commands.overrides import ManualOverrides
from gateway.pipeline.commands.submissions import IN_FLIGHT_WITH_REJECTED_MAX
from gateway.pipeline.delivery import losses
from gateway.pipeline.delivery.counters import CounterStore
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.advice import open_listeners
from gateway.pipeline.plan.changes.bridge_changes import with_stopped_routes
from gateway.pipeline.plan.changes.returning_writes import WHY_INHIBITED
from gateway.pipeline.plan.compiled import CompiledSite, compile_site, describe_change_on_disk
from gateway.pipeline.status import state_in_memory
from gateway.pipeline.status.health import ClockAndCertificates
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.status.recent_logs import RecentLogs, keep_recent_logs
from gateway.pipeline.status.recorded_tags import ConfiguredTags
from gateway.pipeline.status.status import Status
from gateway.pipeline.status.tag_inputs import TagInputs
from gateway.pipeline.status.write_only import write_only_tags
from gateway.runtime import file_monitor, orphaned_backlog
from gateway.runtime.change_planner import ChangePlanner
from gateway.runtime.changes import Changes
from gateway.runtime.clock_upgrade import ClockUpgrade
from gateway.runtime.config_loader import ActiveConfiguration, ConfigLoader, with_held_ratios
from gateway.runtime.connections.uplinks import Uplinks
from gateway.runtime.core import Core
from gateway.runtime.discovery.discovered_devices import DiscoveredDevicesWriter, DiscoveryPorts
from gateway.runtime.discovery.discovered_tags import DiscoveredTagsWriter
from gateway.runtime.failed_start import report_failed_start, stop_reason
from gateway.runtime.open_listener_monitor import OpenListenerMonitor
from gateway.runtime.probation_monitor import ProbationMonitor
from gateway.runtime.process import MAINTENANCE_TASK, WATCHDOG_TASK, Process
from gateway.runtime.reloader import Reloader
from gateway.runtime.service_list import service_kinds
from gateway.runtime.services import Services
from gateway.runtime.store import Store
from gateway.runtime.systemd import Watchdog, notify_systemd, set_watchdog, watchdog_s
from gateway.runtime.ticker import Ticker

if TYPE_CHECKING:
    from gateway.change.startup import Startup

_log = logging.getLogger("gateway")

MAINTAIN_EVERY_NS: Final = 1_000_000_000
EXIT_RESTART: Final = -1  # not a real exit code: the caller restarts the gateway in the same process


class Gateway:
    """The gateway process. `run` runs it until a stop signal, and SIGHUP reloads its configuration."""

    def __init__(
        self,
        config: Path,
        *,
        state: Path,
        environment: Environment | None = None,
        clock: Clock | None = None,
        loaded: Callable[[], None] = lambda: None,
        startup: Startup | None = None,
        duty: Duty = Duty.SINGLE,
    ) -> None:
        """Create a gateway on `environment`, by default the current one. `clock` replaces its clock.

        `loaded()` is called after the start and after each reload, once all long-lived objects exist.
        """
        self._duty: Final = duty  # outside a pair; only the conformance suite sets it
        environment = environment or current_environment()
        environment = self._environment = environment if clock is None else environment.with_clock(clock)
        clock = environment.clock
        self._config = config
        self._loaded = loaded
        self._state = state
        self._clock = clock
        self._site_clock: Clock = clock  # the clock presented to devices, servers and commands
        self._stop = asyncio.Event()
        self._exit_code = 0
        self._stop_reason = ""  # for the last status, if the disk has failed
        self._supervisor = Supervisor()
        self._crashes = CrashLog(clock)
        self._reading = Worker("journal-read", environment)
        self._auditing = Worker("audit", environment)
        self._loading = Worker("config", environment)
        self._changing = Worker("change", environment)
        self._retrying = Worker("state-files", environment)
        self._unsaved = unsaved_files.UnsavedFiles()
        self._startup = startup
        self._restart_state = restart_state.RestartState(fallback="" if startup is None else startup.fallback)
        self.services = Services(service_kinds(), lambda: self._ports)
        self._is_started = False
        self._recent_logs = keep_recent_logs()

    @property
    def is_started(self) -> bool:
        """Whether the start has succeeded."""
        return self._is_started

    @property
    def compiled(self) -> CompiledSite:
        """The active configuration, compiled."""
        return self._active.compiled

    @property
    def site(self) -> Site:
        """The active configuration."""
        return self._active.site

    async def run(self, site: Site) -> int:
        """Run until SIGINT or SIGTERM, and return the exit code.

        Raise `GatewayError` if the gateway cannot start.
        """
        with self._environment.as_current(), self._unsaved.collecting():
            running = self._run(site)
            del site  # a reload replaces it
            try:
                return await running
            except StorageError as error:
                if not self._is_started and disk_errno(error) is not None:
                    await report_failed_start(self.compiled, error, self._clock)
                raise

    async def _run(self, site: Site) -> int:
        # the journal and the status still use the operating system's synchronisation state
        if site.journal.unsynchronised == "trust":
            self._site_clock = TrustedClock(self._clock)
        loop = asyncio.get_running_loop()
        self._probation = ProbationMonitor(
            self._state,
            is_trial_start=self._startup is not None and self._startup.trial is not None,
            worker=self._changing,
            phase=lambda: self._changes.phase(),  # noqa: PLW0108 - created later
            is_settled=lambda: self._is_settled() and not self.status.refused,
        )
        self._probation.probation.on_end(self._remove_leftovers)
        self._planner = ChangePlanner(
            AtomicFile(self._environment.filesystem, self._state / OUTLINE),
            compiled=lambda: self._active.compiled,
            ports=lambda: self._ports,
            probation=self._probation.probation,
            worker=self._loading,
        )
        self._active = ActiveConfiguration(self._compile_for_start(site))
        self._store = Store(
            site,
            state=self._state,
            clock=self._clock,
            notify=loop.call_soon_threadsafe,
            fail=self._fail,
            live_only=self._on_live_only,
            probation=self._probation.probation,
        )
        del site
        for layout, shown in zip(self.compiled.layouts, self.compiled.shown, strict=True):
            layout.uids = shown.uids
        self._store.open(self.compiled.journal_layouts)
        self._losses = losses.LossRegister(
            self._store.filesystem,
            self._state,
            clock=self._clock,
            writing=self._reading,
            auditing=self._auditing,
            run_in_thread=self._auditing.run,
        )
        audit = Audit(self._store.filesystem, self._state / "audit")
        audit.keep_up_to(self.compiled.site.journal.audit_max_bytes)
        try:
            with self._crashes.collecting():
                await self._serve(audit)
        except BaseExceptionGroup as group:
            self._on_invariant_error(group)
        finally:
            await self._close(audit)
        _log.info("stopped", extra={"exit": self._exit_code})
        return self._exit_code

    def _compile_for_start(self, site: Site) -> CompiledSite:
        """Compile a site, and hold back the parts for which a reload would have been rejected."""
        compiled = compile_site(site)
        overrides = InterventionFile(self._environment.filesystem, self._state)
        holds = self._planner.before_start(
            compiled, overrides, is_rollback=self._probation.starts_with_rollback
        )
        if holds.ratios:
            compiled = compile_site(site := with_held_ratios(site, self._config, self._state, holds.ratios))
        if holds.origins.reused:
            compiled = compile_site(with_provisional_uids(site, holds.origins.reused))
        for connection, stopped in compiled.stopped.items():
            _log.error(
                f"{connection.kind} is stopped until its files are usable",
                extra={connection.kind: connection.name, "reason": stopped.reason},
            )
        compiled.bridges = with_stopped_routes(compiled.bridges, holds.bridges)
        compiled.site = compiled.site.without_text()
        return compiled

    def stop(self) -> None:
        """Make `run` return, as SIGTERM does."""
        if self._exit_code == EXIT_RESTART:
            self._exit_code = 0
        self._stop.set()

    async def _serve(self, audit: Audit) -> None:
        """Wire up, run and stop the components that need an open journal."""
        loop = asyncio.get_running_loop()
        self._wire(self.compiled, audit)
        if self._store.is_live_only:
            self._store.maintain()  # reports the failure, now that the deliveries exist
        self._store.report_orphans(self._core.deliveries.draining_rules())
        on_stop_signal(self.stop)
        loop.add_signal_handler(signal.SIGHUP, self._reloader.request)
        failure: GatewayError | None = None
        try:
            async with self._supervisor:
                try:
                    await self._start()
                # raised below, as here it would be wrapped in an exception group
                except GatewayError as error:
                    failure = error
                else:
                    await self._stop.wait()
                    # After STOPPING=1, systemd would kill the restarted process when its stop timeout ends.
                    is_restart = self._exit_code == EXIT_RESTART
                    notify_systemd("RELOADING=1\nSTATUS=restarting" if is_restart else "STOPPING=1")
                    _log.info("stopping: polling ends, messages in flight are being delivered")
                    await self._drain()
        finally:
            await self.services.stop(outlives_links=True)
        if failure is not None:
            raise failure

    async def _start(self) -> None:
        """Start the services and links. Raise `GatewayError` if a vital component fails to start."""
        if self._startup is not None and self._startup.trial is not None:
            self._changes.transaction.expect(self._startup.trial)
        await self._core.overrides.inhibit(self._planner.returning_writes, WHY_INHIBITED)
        await self._core.links.move_files(self._planner.link_successors)
        await self.services.start(self.compiled, outlives_links=True)
        self.links.find_alarms_with(partial(self._ports.service, ActiveFaults))
        self.links.start(self.hub, self._ports.service(ReportedAlarms))
        # started first, because a service may be slow to start
        ticker = Ticker(self._clock, MAINTAIN_EVERY_NS)
        self._supervisor.spawn(MAINTENANCE_TASK, partial(ticker.run, self._maintain))
        self._supervisor.spawn(WATCHDOG_TASK, self._create_watchdog(ticker).run)
        await self.services.start(self.compiled, outlives_links=False)
        self._remove_leftovers()
        self._loaded()
        _log.info(
            "gateway runs",
            extra={
                "gateway": self.site.name,
                "points": len(self.hub.image),
                "links": len(self.links.running),
                "epoch": self.hub.position[0],
                "status": self.services.url(),
            },
        )
        notify_systemd("READY=1")
        self._is_started = True
        self._core.on_started()
        if self._startup is not None:
            set_watchdog()  # restore the timeout that `gateway run` extended for this start
            if self._startup.trial is not None:
                self._changes.transaction.resume(self._startup.trial)
        self._supervisor.launch("change plan", self._planner.start())
        self._reloader.enable()

    def _on_invariant_error(self, group: BaseExceptionGroup[BaseException]) -> None:
        """Log an `InvariantError` and set exit code 1.

        Re-raise the group if it contains any other exception.
        """
        invariant_errors, others = group.split(InvariantError)
        if others is not None or invariant_errors is None:
            raise group
        _log.critical("stopping: internal invariant violated", exc_info=invariant_errors)
        self._exit_code = 1

    # Wiring

    def _wire(self, compiled: CompiledSite, audit: Audit) -> None:
        self._clock_upgrade = ClockUpgrade(
            self._store.journal.clock_grace_end_ns,
            site=lambda: self.site,
            state=self._state,
            clock=self._clock,
            filesystem=self._store.filesystem,
            worker=self._loading,
        )
        if self._clock_upgrade.grace.is_active and compiled.site.journal.unsynchronised != "trust":
            self._site_clock = GraceClock(self._clock, self._clock_upgrade.grace)
        core = self._core = Core(
            compiled,
            store=self._store,
            audit=audit,
            losses=self._losses,
            supervisor=self._supervisor,
            clock=self._clock,
            site_clock=self._site_clock,
            reading=self._reading,
            run_in_thread=self._auditing.run,
            state=self._state,
            fail=self._fail,
            duty=self._duty,
            leads=self.services.leads,
            on_result=self.services.on_command_result,
        )
        self.hub, self.dispatcher, self.links = core.hub, core.commands, core.links
        self._clock_and_certificates = ClockAndCertificates(
            lambda: self.site, clock=self._clock, read_files=self._read_files
        )
        self._state_in_memory = state_in_memory.StateInMemory(lambda: self.site, self._state)
        self._files = file_monitor.FileMonitor(
            lambda: self.compiled,
            clock=self._clock,
            worker=self._loading,
            is_on_probation=lambda: self._probation.probation.is_active,
            retry=lambda: self._reloader.retry_stopped(),  # noqa: PLW0108 - created later
        )
        self._process = Process(threads=self._thread_levels, crashes=self._crashes.totals, links=self.links)
        self.status = Status(
            hub=core.hub,
            parts=self._parts,
            clock=self._clock,
            site=compiled.site,
            inputs=TagInputs(compiled.virtual, compiled.windows, write_only_tags(compiled.links.values())),
            crashes=self._crashes.problems,
            receivers=core.deliveries.accounts,
        )
        self._open_listeners = OpenListenerMonitor(compiled.site, self.status.model.served_hosts)
        loader = ConfigLoader(
            self._config,
            state=self._state,
            active=self._active,
            hub=core.hub,
            links=core.links,
            worker=self._loading,
            planner=self._planner,
        )
        self._reloader = Reloader(
            active=self._active,
            loader=loader,
            planner=self._planner,
            probation=self._probation,
            core=core,
            store=self._store,
            services=self.services,
            status=self.status,
            restart_state=self._restart_state,
            supervisor=self._supervisor,
            worker=self._loading,
            apply=self._apply,
            on_applied=self._on_reloaded,
            is_stopping=self._stop.is_set,
            on_loaded=self._loaded,
        )
        host = self._host_parts(compiled.site, loader)
        ports = self._ports = Ports(
            clock=self._clock,
            site_clock=self._site_clock,
            supervisor=self._supervisor,
            run_in_thread=self._auditing.run,
            filesystem=self._store.filesystem,
            state=self._state,
            site=lambda: self._active.compiled.site,
            read=core.read,
            outage=self.services.outage,
            _host=host,
            _find=self.services.find,
        )
        uplinks = Uplinks(
            ports,
            committed=self._store.committed,
            is_settled=core.is_drained,
            stop_reason=lambda: self._stop_reason,
        )
        host[UplinkMessages] = host[Uplinks] = uplinks
        self._changes = Changes(
            ports,
            loading=self._loading,
            changing=self._changing,
            is_settled=self._is_settled,
        )
        self.services.make(compiled, is_start=True)
        self._left_behind = orphaned_backlog.AbandonedBacklog(
            AtomicFile(self._store.filesystem, self._state / BACKLOG_AT_STOP),
            self._store.directory,
            ports.services(KeepsBacklog, running_only=False),
            is_on_trial=self._store.probation.is_active,
        )
        self._apply(compiled)

    def _host_parts(self, site: Site, loader: ConfigLoader) -> dict[object, object]:
        """Return the host components that `Ports.host` provides, by interface."""
        core, store = self._core, self._store
        history = HistoryService(store.journal, clock=self._clock, entries=store.meter_entries)
        core.links.recall_from(history)

        def try_out(files: Mapping[str, bytes]) -> Site:
            candidate = loader.load(files, may_stop=self.compiled.keeping_stopped()).site
            core.addresses.check(candidate)
            return candidate

        discovery = DiscoveryPorts(
            state=self._state,
            filesystem=store.filesystem,
            launch=self._supervisor.launch,
            run_in_thread=self._loading.run,
            describe_change=lambda: describe_change_on_disk(self.compiled),
            try_out=try_out,
            reload=lambda: self._reloader.reload(is_discovery=True),
            lock=asyncio.Lock(),
            site=lambda: self.site,
        )
        self._tags_writer = DiscoveredTagsWriter(discovery, clock=self._clock, skip_tags=core.links.skip_tags)
        core.links.report_tags_to(self._tags_writer.submit)
        core.links.report_devices_to(DiscoveredDevicesWriter(discovery).add)
        configuration = Configuration(
            directory=site.directory,
            main_file=main_file(self._config),
            journal=store.directory,
            compiled=lambda: self._active.compiled,
            try_out=loader.dry_run,
            validate=loader.validate,
            plan=self._planner.plan,
            reload=self._reloader.reload,
            restart=self._restart,
            restart_pending=lambda: self._restart_state.pending,
            reload_notices=lambda: self._reloader.notices,
            start_failure=lambda: self._restart_state.fallback if self._is_started else None,
            snapshot=lambda probing: self._changes.snapshot(probing),  # noqa: PLW0108 - created later
            transaction=lambda: self._changes.transaction,
            is_changing=lambda: not self._is_settled() or bool(self._changes.phase()),
            before_reload=self._reloader.last_steps.append,
        )
        return {
            Configuration: configuration,
            Devices: core.links,
            WrittenValues: core.written,
            OutputGate: core.gate,
            SharedPulseStore: core.pulses,
            ResumePositions: core.links.resume_positions().of_services(),
            ServicePositions: core.links.resume_positions().of_services(),
            Hub: core.hub,
            CounterStore: core.counters,
            CommandDispatcher: core.commands,
            ManualOverrides: core.overrides,
            Deliveries: core.deliveries,
            losses.LossRegister: self._losses,
            Probation: store.probation,
            unsaved_files.UnsavedFiles: self._unsaved,
            ClockGrace: self._clock_upgrade.grace,
            Ownerless: store.ownerless,
            Journal: store.journal,
            HistoryService: history,
            Status: self.status,
            RecentLogs: self._recent_logs,
            Core: core,  # only for the host's own services
        }

    def _parts(self) -> Mapping[str, MonitoredPart]:
        """Return all components that report status, by name."""
        others: dict[str, MonitoredPart] = {
            "surroundings": self._clock_and_certificates,
            "process": self._process,
        }
        if self._files.has_findings:
            others[file_monitor.NAME] = self._files
        if self._state_in_memory.has_findings:
            others[state_in_memory.NAME] = self._state_in_memory
        if self._clock_upgrade.grace.is_active:
            others["clock upgrade"] = self._clock_upgrade
        if self._restart_state.has_findings:
            others[restart_state.NAME] = self._restart_state
        if self._losses.has_findings or self._losses.save_error:
            others[losses.NAME] = self._losses
        if self._store.ownerless.has_findings:
            others["ownerless"] = self._store.ownerless
        if self._unsaved.has_findings:
            others[unsaved_files.NAME] = self._unsaved
        if self._planner.has_findings:
            others["change plan"] = self._planner
        if self._open_listeners.has_findings:
            others[open_listeners.SUBJECT] = self._open_listeners
        if self._tags_writer.failures:
            others["discovered tags"] = self._tags_writer
        if self._left_behind.elsewhere:
            others[orphaned_backlog.NAME] = self._left_behind
        return {**self._core.parts, **self.services.parts, **others}

    def _apply(self, compiled: CompiledSite) -> None:
        """Make a configuration the active one. New links and services are started separately."""
        self._active.site = compiled.site
        self._store.history_limits.reload(compiled.site)
        self._open_listeners.reload(compiled.site)
        tags = ConfiguredTags(compiled.site, compiled.journal_layouts, compiled)
        backfills = compiled.windows is not None and compiled.windows.backfills_counters
        self._ports.host(HistoryService).use_tags(
            tags, self._store.recorded_tags, backfills_counters=backfills
        )
        self._core.apply(compiled, self.services.connect)
        self._active.compiled = compiled
        self._active.own_layouts = compiled.internal_layouts
        self.status.set_site(
            compiled.site,
            TagInputs(compiled.virtual, compiled.windows, write_only_tags(compiled.links.values())),
        )

    def _on_reloaded(self) -> None:
        if self._reloader.repeats_discovery:
            self._tags_writer.failures.clear()
        self._remove_leftovers()
        self._clock_and_certificates.check_certificates()
        self._files.on_reloaded()

    def _is_settled(self) -> bool:
        return self._is_started and not self._reloader.requested

    def _remove_leftovers(self) -> None:
        if not self._store.probation.is_active:
            self.services.remove_leftovers(self.compiled)

    def _on_live_only(self) -> None:
        self._core.deliveries.disk_failed()

    def _restart(self) -> None:
        """Shut down cleanly and restart, unless the gateway is already stopping."""
        if not self._stop.is_set():
            self._exit_code = EXIT_RESTART
            self._stop.set()

    def _fail(self, error: BaseException) -> None:
        """Log a fatal error and stop the gateway with exit code 1."""
        _log.critical("stopping: fatal error", extra={"reason": str(error)})
        if isinstance(error, StorageError):
            self._stop_reason = self._stop_reason or stop_reason(error)
        self._exit_code = 1
        self._stop.set()

    def _read_files(self, work: Callable[[], None]) -> None:
        """Run file-reading work in a worker thread, because the disk may be slow."""

        def failed(error: BaseException) -> None:
            _log.error("cannot check the certificates", exc_info=error)

        self._auditing.submit(work, done=lambda _: None, failed=failed)

    # Maintenance and shutdown

    def _create_watchdog(self, ticker: Ticker) -> Watchdog:
        journal = self._store.journal
        return Watchdog(
            ping_writers=journal.ping,
            unresponsive_writers=journal.unresponsive_lanes,
            status=self.status.recent_line,
            limit_s=watchdog_s(),
            round_down=ticker.round_down,
        )

    def _maintain(self) -> None:
        self._core.maintain()
        self._losses.maintain()
        self._probation.maintain()
        self._files.maintain()
        self._unsaved.maintain(self._supervisor.launch, self._retrying.run)
        if self._store.ownerless.is_due:
            self._supervisor.launch("ownerless state", self._store.ownerless.maintain(self._auditing.run))
        self.status.each_second()

    async def _drain(self) -> None:
        """Stop reading, then give peers a short time to acknowledge the messages in flight."""
        of_services = self.services.backlog()
        await self.services.stop(outlives_links=False)
        await self._core.stop()
        await self.services.stop(outlives_links=True)
        waiting = [*self._core.deliveries.waiting(), *of_services]
        await self._auditing.run(partial(self._left_behind.record, waiting))
        await self._store.ownerless.save(self._auditing.run)
        await self._supervisor.stop(MAINTENANCE_TASK)

    async def _close(self, audit: Audit) -> None:
        self._losses.stop()
        self._changing.close()
        self._loading.close()
        self._reading.close()
        self._auditing.close()
        self._retrying.close()
        self._unsaved.close()
        audit.close()
        try:
            self._store.close()
        except StorageError as error:
            _log.error("journal did not close cleanly", extra={"reason": str(error)})
            self._exit_code = self._exit_code or 1
        self._losses.close()

    def _thread_levels(self) -> tuple[QueueLevel, ...]:
        """Return the queue depth of each worker thread, with its expected maximum."""
        return (
            self._reading.level(self._core.deliveries.count),
            self._auditing.level(IN_FLIGHT_WITH_REJECTED_MAX),
            self._loading.level(4),  # a reload, discovered tags, and requests from a cloud and from users
        )
